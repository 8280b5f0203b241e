//! Names Troupe's equivalent for the commands and options of gh that it lacks.

use clap::error::{ContextKind, ErrorKind};

const CHOOSE_WORKFLOW: &str = "to choose a workflow: troupe workflow list";
const FAILED_RUNS: &str = "to list the failed runs: troupe runs --outcome failed";
const FORGE_PAGES: &str = "that page is the forge's; `troupe browse` opens the builds of a repository";
const SELECTED_REPOS: &str = "set it in each repository with --repo OWNER/NAME, or in all that share a prefix with --repo 'OWNER/PREFIX*'";

/// The beginning of a command, the words that it refuses, and the advice. Without words, a row is for a missing argument
/// or an unknown verb. The first match counts.
const ADVICE: &[(&str, &[&str], &str)] = &[
    ("auth", &["login", "refresh", "switch"], "to sign in: troupe login URL"),
    ("auth", &["logout"], "to sign out: troupe logout"),
    (
        "auth",
        &["token", "--show-token", "-t"],
        "to get a token for a program: troupe token create NAME --own",
    ),
    ("auth", &["--active", "-a"], "`troupe auth status` shows only the login that is in use"),
    ("", &["--template", "-t"], "Troupe has no Go templates; use --jq, as in --jq '.[] | \"\\(.name)\"'"),
    ("", &["rerun", "retry"], "to run a workflow again: troupe run rerun RUN"),
    ("", &["cancel"], "to cancel a run: troupe run cancel RUN"),
    ("", &["watch"], "to follow a run: troupe run watch"),
    (
        "",
        &["approve"],
        "to approve a deployment: troupe job approve JOB; to approve a fork's run: troupe run approve RUN",
    ),
    ("", &["rollback"], "to deploy an earlier build again: troupe environment rollback"),
    ("", &["deployments", "deployment"], "to see what is deployed: troupe environment show NAME"),
    ("", &["deploy"], "to start a workflow: troupe dispatch WORKFLOW"),
    ("", &["version"], "to see the version: troupe --version"),
    ("run", &["logs", "log"], "to read a run's logs: troupe logs RUN"),
    ("runs", &["--failed"], FAILED_RUNS),
    ("run list", &["--failed"], FAILED_RUNS),
    ("", &["lint"], "to check workflow files: troupe workflow lint"),
    ("", &["--hostname"], "choose the cluster with --addr URL"),
    ("", &["--fields"], "this command has no list of fields; use --json alone, or select with --jq"),
    ("api", &["--verbose"], "to see the status and the headers: troupe api --include"),
    (
        "api",
        &["--cache", "--preview", "-p"],
        "`troupe api` has no cache and no previews; leave the option out",
    ),
    ("browse", &["--projects", "-p", "--releases", "-r", "--wiki", "-w"], FORGE_PAGES),
    ("pr", &["--required"], "only the forge knows which checks it requires; `troupe pr checks` shows all"),
    ("pr", &[], "pull requests are the forge's; to see the checks of one: troupe pr checks NUMBER"),
    ("run download", &["--name"], "to download several artifacts: troupe run download -n NAME -n NAME"),
    ("run delete", &[], "to choose a run: troupe run list"),
    (
        "secret",
        &["--user", "-u"],
        "Troupe has no Codespaces; without --user, `troupe secret` manages a repository's secrets",
    ),
    ("secret", &["--app"], "all secrets are for workflows here; use `troupe secret` without --app"),
    ("secret", &["--no-store"], "only the cluster can encrypt a secret; to store it: troupe secret set NAME"),
    ("secret", &["--repos", "-r", "--no-repos-selected"], SELECTED_REPOS),
    ("variable", &["--repos", "-r"], SELECTED_REPOS),
    (
        "workflow show",
        &["--yaml", "-y", "--ref", "-r"],
        "`troupe workflow view NAME` shows the file's path; to print the file: git show REF:PATH",
    ),
    (
        "workflow run",
        &[],
        "choose one from `troupe workflow list`, and start it with `troupe dispatch WORKFLOW`",
    ),
    ("workflow show", &[], CHOOSE_WORKFLOW),
    ("workflow enable", &[], CHOOSE_WORKFLOW),
    ("workflow disable", &[], CHOOSE_WORKFLOW),
];

/// `command` has the names without aliases, such as `run show`.
pub fn for_error(command: &str, error: &clap::Error) -> Option<&'static str> {
    let refused =
        error.get(ContextKind::InvalidArg).or(error.get(ContextKind::InvalidSubcommand))?.to_string();
    let word = refused.split([' ', '=']).next()?;
    let lacks_subject = error.kind() == ErrorKind::InvalidSubcommand
        || error.kind() == ErrorKind::MissingRequiredArgument && word.starts_with('<');
    // With a wrong field, clap lists the right ones.
    if word == "--fields" && error.kind() != ErrorKind::UnknownArgument {
        return None;
    }
    let is_about = |start: &str| start.is_empty() || format!("{command} ").starts_with(&format!("{start} "));
    let row = ADVICE.iter().find(|(start, words, _)| {
        is_about(start) && (words.contains(&word) || words.is_empty() && lacks_subject)
    });
    row.map(|(.., advice)| *advice)
}
