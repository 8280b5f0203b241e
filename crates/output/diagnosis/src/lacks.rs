//! Recognises the lines with which programs say that their machine lacks a tool, Docker, a token or the rights of root.

use crate::Difference;
use crate::refusals::{ForgeRefusal, find_refusal};

/// Something that a job's machine did not give it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lack {
    /// A program that is not on the `PATH`.
    Tool(String),
    Docker,
    /// The token for the forge.
    Token,
    /// Something that the forge does not allow the job.
    Forge(ForgeRefusal),
    /// The rights to install packages.
    Root,
    /// Something that a plain machine has.
    Sameness(Difference),
}

const NO_DOCKER: [&str; 7] = [
    "Cannot connect to the Docker daemon",
    "failed to connect to the docker API",
    "Could not find a valid Docker environment",
    "Could not find a working container runtime strategy",
    "Error while fetching server API version",
    "connect ENOENT /var/run/docker.sock",
    "rootless Docker not found",
];

const NO_TOKEN: [&str; 6] = [
    "Parameter token or opts.auth is required",
    "set the GH_TOKEN environment variable",
    "gh auth login",
    "No token passed to createTokenAuth",
    "Bad credentials",
    "Requires authentication",
];

const NO_ROOT: [&str; 3] = [
    "), are you root?",
    "Could not open lock file /var/lib/apt/lists/lock - open (13",
    "requested operation requires superuser privilege",
];

/// Returns what a line of output, without colours, says is missing.
#[must_use]
pub fn find_lack(line: &str) -> Option<Lack> {
    if let Some(refusal) = find_refusal(line) {
        return Some(Lack::Forge(refusal));
    }
    let input = line.split_once("Input required and not supplied: ").map(|(_, input)| input.trim());
    let names_token = |input: &str| {
        let input = input.to_ascii_lowercase().replace(['-', '_'], "");
        ["token", "githubtoken", "repotoken", "ghtoken"].contains(&input.as_str())
    };
    if input.is_some_and(names_token) || NO_TOKEN.iter().any(|words| line.contains(words)) {
        return Some(Lack::Token);
    }
    if NO_DOCKER.iter().any(|words| line.contains(words)) {
        return Some(Lack::Docker);
    }
    if NO_ROOT.iter().any(|words| line.contains(words)) {
        return Some(Lack::Root);
    }
    if let Some(difference) = Difference::from_line(line) {
        return Some(Lack::Sameness(difference));
    }
    missing_tool(line.trim_end()).map(|tool| Lack::Tool(tool.to_owned()))
}

fn missing_tool(line: &str) -> Option<&str> {
    let after = |start: &str| line.split_once(start).map(|(_, rest)| rest);
    let tool = if let Some(before) = line.strip_suffix(": command not found") {
        // bash and sudo.
        before.rsplit(' ').next()?
    } else if let Some(before) = line.strip_suffix(": not found") {
        // dash and BusyBox put a line number or their own name first. Other programs use these words for anything.
        let (place, tool) = before.rsplit_once(": ")?;
        (place.ends_with(|c: char| c.is_ascii_digit()) || place.ends_with("sh")).then_some(tool)?
    } else if let Some(before) = line.strip_suffix(": No such file or directory") {
        let (program, tool) = before.split_once(": ")?;
        let is_launcher = program.ends_with("env") || program == "make" || program.starts_with("make[");
        is_launcher.then(|| tool.trim_matches(['\'', '‘', '’']))?
    } else if let Some(rest) = after("Unable to locate executable file: ") {
        // The toolkit of JavaScript actions.
        rest.split(' ').next()?.trim_end_matches('.')
    } else if let Some(before) = line.strip_suffix(" not found in the image") {
        before.strip_prefix("troupe: ")?
    } else {
        // Go's os/exec.
        after("exec: \"")?.split_once("\": executable file not found")?.0
    };
    let is_name = |c: char| c.is_ascii_alphanumeric() || "+-._".contains(c);
    ((1..=64).contains(&tool.len()) && tool.chars().all(is_name)).then_some(tool)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_tool_is_named_however_it_was_started() {
        for line in [
            "/troupe/script-1: line 1: mvn: command not found",
            "/troupe/script-1: 1: mvn: not found",
            "/troupe/script-1: line 1: mvn: not found",
            "sh: mvn: not found",
            "sudo: mvn: command not found\r",
            "/usr/bin/env: ‘mvn’: No such file or directory",
            "make[1]: mvn: No such file or directory",
            "Error: Unable to locate executable file: mvn. Please verify either the file path exists",
            "troupe: mvn not found in the image",
            "exec: \"mvn\": executable file not found in $PATH",
        ] {
            assert_eq!(find_lack(line), Some(Lack::Tool("mvn".to_owned())), "{line}");
        }
    }

    #[test]
    fn missing_files_and_records_are_no_lack() {
        for line in [
            "cat: notes.txt: No such file or directory",
            "/troupe/script-1: 1: ./gradlew: not found",
            "GET /users: alice: not found",
            "Input required and not supplied: npm-token",
        ] {
            assert_eq!(find_lack(line), None, "{line}");
        }
    }

    #[test]
    fn missing_engine_token_and_rights_are_recognised() {
        let docker = "Cannot connect to the Docker daemon at unix:///var/run/docker.sock. Is the docker daemon running?";
        assert_eq!(find_lack(docker), Some(Lack::Docker));
        assert_eq!(find_lack("Error: Input required and not supplied: github-token"), Some(Lack::Token));
        let apt = "E: Unable to acquire the dpkg frontend lock (/var/lib/dpkg/lock-frontend), are you root?";
        assert_eq!(find_lack(apt), Some(Lack::Root));
    }
}
