//! Checks the manual against the code: the generated pages are current, and all examples parse.

mod operations_page;
mod settings_page;

use std::fs;
use std::path::{Path, PathBuf};

use clap::CommandFactory;
use clap::error::ErrorKind;
use node::cli::Cli;

const COMMANDS_PAGE: &str = "docs/reference/commands.md";

const COMMANDS_HEADER: &str = "# Commands

<!-- Generated from the command line's definition. Do not edit: TROUPE_GOLDEN=write cargo nextest run -p node manual:: -->

The help of every command. [The command line](cli.md) explains names of runs and jobs, output and exit codes.
";

/// Valid values for the placeholders of examples that are not valid themselves.
const PLACEHOLDERS: &[(&str, &str)] = &[
    ("RUN", "demo#1"),
    ("RUN.0", "demo#1.0"),
    ("JOB", "demo#1/test"),
    ("KIND", "github"),
    ("URL", "https://forge.example/team/app"),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Compares a generated page with its file. With `TROUPE_GOLDEN=write`, writes the file first.
pub fn assert_page_is_current(file: &str, page: &str) {
    let path = root().join(file);
    if std::env::var("TROUPE_GOLDEN").as_deref() == Ok("write") {
        fs::write(&path, page).unwrap();
    }
    let is_current = fs::read_to_string(path).unwrap() == page;
    assert!(is_current, "{file} is stale: TROUPE_GOLDEN=write cargo nextest run -p node manual::");
}

/// Appends the help of a command and of its subcommands. Only `troupe` itself lists the global options.
fn append_help(page: &mut String, path: &[&str], command: &clap::Command) {
    let arguments = [path, &["--help"]].concat();
    let help = Cli::command().term_width(100).try_get_matches_from(arguments).unwrap_err().to_string();
    let help = if path.len() > 1 { help.split("\nGlobal options:").next().unwrap() } else { &help };
    let help = Vec::from_iter(help.trim_end().lines().map(str::trim_end)).join("\n");
    let level = if path.len() > 2 { "###" } else { "##" };
    *page = format!("{page}\n{level} `{}`\n\n```text\n{help}\n```\n", path.join(" "));
    for child in command.get_subcommands().filter(|child| !child.is_hide_set()) {
        append_help(page, &[path, &[child.get_name()]].concat(), child);
    }
}

#[test]
fn page_of_commands_is_current() {
    let mut page = COMMANDS_HEADER.to_owned();
    append_help(&mut page, &["troupe"], &Cli::command());
    assert_page_is_current(COMMANDS_PAGE, &page);
}

fn markdown_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(markdown_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            files.push(path);
        }
    }
    files
}

/// Returns the lines of fenced blocks that are marked `sh` or not at all, with continued lines joined.
fn shell_lines(page: &str) -> Vec<String> {
    let mut language = None;
    let mut lines = Vec::new();
    for line in page.replace("\\\n", " ").lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("```") {
            language = if language.is_none() { Some(name) } else { None };
        } else if matches!(language, Some("" | "sh")) {
            lines.push(line.trim_start_matches("$ ").to_owned());
        }
    }
    lines
}

/// Splits a line at the shell's operators into commands, and those into words without their quotes.
pub fn split_commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    for c in line.chars().chain([';']) {
        match c {
            _ if quote == Some(c) => quote = None,
            _ if quote.is_some() => word.get_or_insert_default().push(c),
            '\'' | '"' => quote = Some(c),
            ' ' => words.extend(word.take()),
            '#' if word.is_none() => break,
            ';' | '&' | '|' | '(' | ')' | '<' | '>' => {
                words.extend(word.take());
                commands.push(std::mem::take(&mut words));
            }
            _ => word.get_or_insert_default().push(c),
        }
    }
    commands.push(words);
    commands
}

/// Returns the `troupe` commands in a page's code blocks, without the variables that are set before them.
pub fn examples(page: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::from_iter(shell_lines(page).iter().flat_map(|line| split_commands(line)));
    for words in &mut commands {
        let variables = words.iter().take_while(|word| word.contains('=')).count();
        words.drain(..variables);
    }
    commands.retain(|words| words.first().is_some_and(|program| program == "troupe"));
    commands
}

fn parse_error(example: &[String]) -> Option<clap::Error> {
    let words = example.iter().map(|word| {
        let placeholder = PLACEHOLDERS.iter().find(|(name, _)| *name == word.as_str());
        placeholder.map_or(word.as_str(), |(_, value)| *value)
    });
    let error = Cli::from_words(&Vec::from_iter(words.map(Into::into))).err()?;
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => None,
        // No example can show a valid join token.
        ErrorKind::ValueValidation if example.join(" ").contains("join TOKEN") => None,
        _ => Some(error),
    }
}

#[test]
fn examples_in_the_manual_parse() {
    let mut pages = markdown_files(&root().join("docs"));
    pages.extend(["README.md", "CONTRIBUTING.md"].map(|name| root().join(name)));
    let mut count = 0;
    let mut errors = Vec::new();
    for page in pages {
        for example in examples(&fs::read_to_string(&page).unwrap()) {
            count += 1;
            if let Some(error) = parse_error(&example) {
                errors.push(format!("{}: {}\n{error}", page.display(), example.join(" ")));
            }
        }
    }
    assert!(count > 50, "found only {count} examples");
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn wrong_examples_are_found() {
    let page = "troupe prose\n```sh\ngit push && A=b troupe logs 'demo#1' \\\n --follow > out # troupe x\n\
                troupe logs RUN --folow\ntroupe event\n```\n```text\ntroupe output\n```\n";
    let examples = examples(page);
    assert_eq!(examples[0], ["troupe", "logs", "demo#1", "--follow"]);
    let is_wrong = Vec::from_iter(examples.iter().map(|example| parse_error(example).is_some()));
    assert_eq!(is_wrong, [false, true, true]);
}
