//! Chooses the command that runs a script. Rules: GitHub, "Workflow syntax", `jobs.<job_id>.steps[*].shell`;
//! actions/runner `src/Runner.Worker/Handlers/ScriptHandler.cs` and `ScriptHandlerHelpers.cs`.

use common::system::System;

use super::error::StepError;

/// Returns a shell's command line, with `{0}` in place of the script file. Returns an empty list for the
/// default shell, which the caller picks from the installed shells.
pub(super) fn argv(shell: &str, system: System) -> Result<Vec<String>, StepError> {
    if system == System::Windows {
        return windows_argv(shell.trim());
    }
    let words = |words: &[&str]| Ok(words.iter().map(|word| (*word).to_owned()).collect());
    match shell.trim() {
        "" => words(&[]),
        "bash" => words(&["bash", "--noprofile", "--norc", "-eo", "pipefail", "{0}"]),
        "sh" => words(&["sh", "-e", "{0}"]),
        "python" => words(&["python", "{0}"]),
        "pwsh" => words(&["pwsh", "-command", ". '{0}'"]),
        own if own.contains("{0}") => split(own),
        other => Err(StepError::UnknownShell { shell: other.to_owned() }),
    }
}

/// On Windows each program splits its own command line, so the arguments stay one text.
fn windows_argv(shell: &str) -> Result<Vec<String>, StepError> {
    let (program, own) = match shell.strip_prefix('"') {
        Some(quoted) => {
            quoted.split_once('"').ok_or_else(|| StepError::UnclosedQuote { command: shell.to_owned() })?
        }
        None => shell.split_once(' ').unwrap_or((shell, "")),
    };
    let arguments = match (program.to_ascii_lowercase().as_str(), own.trim()) {
        ("", "") => return Ok(Vec::new()),
        ("cmd", "") => r#"/D /E:ON /V:OFF /S /C "CALL "{0}"""#,
        ("pwsh" | "powershell", "") => r#"-command ". '{0}'""#,
        ("bash", "") => r#"--noprofile --norc -e -o pipefail "{0}""#,
        ("sh", "") => r#"-e "{0}""#,
        ("python", "") => r#""{0}""#,
        (_, own) if own.contains("{0}") => own,
        _ => return Err(StepError::UnknownShell { shell: shell.to_owned() }),
    };
    Ok(vec![program.to_owned(), arguments.to_owned()])
}

/// Returns the text of a script's file. PowerShell is made to stop on errors and to exit with the last program's exit
/// code, and cmd not to echo its commands.
pub(super) fn wrap_script(argv: &[String], script: String, system: System) -> String {
    let is_windows = system == System::Windows;
    let script = match (argv.first().map(String::as_str), is_windows) {
        (Some("pwsh"), _) | (Some("powershell") | None, true) => {
            let end = "if ((Test-Path -LiteralPath variable:\\LASTEXITCODE)) { exit $LASTEXITCODE }";
            format!("$ErrorActionPreference = 'stop'\n{script}\n{end}\n")
        }
        (Some("cmd"), true) => format!("@echo off\n{script}"),
        _ => script,
    };
    if is_windows { script.replace("\r\n", "\n").replace('\n', "\r\n") } else { script }
}

/// Splits at white space outside double quotes.
fn split(command: &str) -> Result<Vec<String>, StepError> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quoted = false;
    for letter in command.chars() {
        match letter {
            '"' => {
                quoted = !quoted;
                word.get_or_insert_default();
            }
            space if space.is_whitespace() && !quoted => words.extend(word.take()),
            letter => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    if quoted { Err(StepError::UnclosedQuote { command: command.to_owned() }) } else { Ok(words) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_shells_keep_their_arguments_as_one_text() {
        for (shell, wanted) in [
            ("", ""),
            ("cmd", r#"cmd|/D /E:ON /V:OFF /S /C "CALL "{0}"""#),
            ("powershell", r#"powershell|-command ". '{0}'""#),
            (r#"cmd /C "CALL "{0}"""#, r#"cmd|/C "CALL "{0}"""#),
            (r#""C:\Program Files\a.exe" -x {0}"#, r"C:\Program Files\a.exe|-x {0}"),
        ] {
            assert_eq!(argv(shell, System::Windows).map(|words| words.join("|")), Ok(wanted.to_owned()));
        }
        let framed = |argv: &[String]| wrap_script(argv, "a\r\nb\n".to_owned(), System::Windows);
        assert_eq!(framed(&["cmd".to_owned()]), "@echo off\r\na\r\nb\r\n");
        assert!(framed(&[]).starts_with("$ErrorActionPreference = 'stop'\r\na\r\n"));
        assert!(argv("cmd", System::Linux).is_err());
    }

    #[test]
    fn shells_have_githubs_flags() {
        let argv = |shell| argv(shell, System::Linux);
        for (shell, wanted) in [
            ("", ""),
            ("bash", "bash|--noprofile|--norc|-eo|pipefail|{0}"),
            ("sh", "sh|-e|{0}"),
            ("python", "python|{0}"),
            ("perl -w {0}", "perl|-w|{0}"),
            ("a \"b c\"  {0} \"\"", "a|b c|{0}|"),
        ] {
            assert_eq!(argv(shell).map(|words| words.join("|")), Ok(wanted.to_owned()), "{shell}");
        }
        let framed = |shell| wrap_script(&argv(shell).unwrap_or_default(), "x".to_owned(), System::Linux);
        assert_eq!(framed("bash"), "x");
        assert!(framed("pwsh").starts_with("$ErrorActionPreference = 'stop'\nx\nif "));
        assert!(argv("perl").is_err_and(|error| error.to_string().contains("{0}")));
        assert!(argv("a \" {0}").is_err());
    }
}
