//! Groups the commands by task in `troupe --help`, and gives their verbs the spellings that people guess.

use std::fmt::Write as _;

use clap::Command;

/// Each group has its heading, and its commands with a few words.
pub const GROUPS: [(&str, &[(&str, &str)]); 6] = [
    (
        "Follow and fix builds",
        &[
            ("run", "List, watch, cancel, rerun and delete runs"),
            ("job", "List, show, approve and reject jobs"),
            ("logs", "Print the output of jobs, or only why they failed"),
            ("pr", "Show the checks of a pull request"),
            ("search", "Search runs, or the logs of many runs"),
            ("why", "Explain what a job waits for"),
            ("shell", "Open a shell in a job"),
            ("artifact", "List, download and delete artifacts"),
            ("tests", "Show the flakiest and slowest tests"),
            ("compare", "Show what differs between two runs"),
            ("browse", "Open a page in the browser"),
            ("ui", "Print a link that signs a browser in"),
        ],
    ),
    (
        "Start work",
        &[
            ("workflow", "Check, plan, try and list workflow files"),
            ("dispatch", "Run a workflow by hand"),
            ("event", "Send a repository an event"),
            ("submit", "Submit an ad hoc job"),
            ("schedule", "Run an ad hoc job at certain times"),
            ("plan", "Explain what would happen to an ad hoc job"),
        ],
    ),
    (
        "Manage repositories",
        &[
            ("repo", "Enable and change repositories"),
            ("secret", "Manage secrets"),
            ("variable", "Manage variables"),
            ("environment", "Manage environments, and show their deployments"),
            ("notify", "Manage notifications, and your own mail"),
            ("cache", "List and remove caches"),
            ("delivery", "See what became of pushes and other events"),
            ("usage", "Show what builds cost"),
            ("migrate", "Move from the forge's own Actions"),
        ],
    ),
    (
        "Control access and prove origins",
        &[
            ("login", "Sign in to a cluster"),
            ("logout", "Sign out"),
            ("whoami", "Show who you are signed in as"),
            ("token", "Manage API tokens"),
            ("connection", "Connect forges and identity providers"),
            ("person", "List and remove people"),
            ("role", "Give and take roles"),
            ("policy", "Limit what workflows may do"),
            ("network", "See and limit where jobs connect"),
            ("audit", "Print who changed what"),
            ("identity", "Manage the keys that sign identity tokens"),
            ("provenance", "Find which run built a file"),
            ("verify", "Check a file against its signed statement"),
            ("rebuild", "Run a job again, and compare its artifacts"),
        ],
    ),
    (
        "Operate the cluster",
        &[
            ("health", "Check the cluster's health, and suggest fixes"),
            ("status", "Show the cluster as one node sees it"),
            ("top", "Show nodes, queue and runs live"),
            ("events", "Follow the changes of runs, jobs and nodes"),
            ("queue", "Show the queue, or manage its policy"),
            ("node", "Run a node, or list and show nodes"),
            ("drain", "Stop placing jobs on a node"),
            ("pool", "Let pools of workers grow and shrink"),
            ("image", "Show or rebuild the images for jobs"),
            ("cluster", "Manage members and backups"),
            ("settings", "Export, compare and apply the stored settings"),
            ("api", "Send a request to the API"),
        ],
    ),
    (
        "Set up a machine",
        &[
            ("init", "Start a new cluster on this machine"),
            ("join", "Add this machine to a cluster"),
            ("doctor", "Try this machine with a small job, and suggest fixes"),
            ("config", "Print a node's configuration, or all settings"),
            ("driver", "Try the machines of a node's driver"),
            ("ca", "Create the cluster's certificates"),
            ("completions", "Print completions for a shell"),
        ],
    ),
];

/// What `troupe` prints without a command.
pub(super) const DAILY_COMMANDS: &str = "\
Usage: troupe COMMAND

Everyday commands:
  login URL          Sign in to a cluster
  runs               List the newest runs
  run watch          Follow the runs of your commit until they end
  logs --failed      Print why a run has failed
  run rerun          Run a workflow again
  pr checks          Show the checks of a pull request
  why RUN            Explain what a run waits for
  workflow lint      Check the workflow files
  workflow run FILE  Run a workflow on this machine
  browse             Open a page in the browser

To see all commands: troupe --help
";

/// These are short for `NOUN list`.
pub const PLURALS: [&str; 4] = ["runs", "jobs", "nodes", "artifacts"];

/// Verbs that mean the same. A command with one of them also answers to the others, unless a sibling does.
const SYNONYMS: [&[&str]; 4] =
    [&["list", "ls"], &["show", "view"], &["remove", "delete", "rm"], &["add", "create"]];

pub(super) trait Guessable {
    fn guessable(self) -> Self;
}

impl Guessable for Command {
    fn guessable(self) -> Self {
        let styles = self.get_styles();
        let heading = styles.get_header();
        let name = styles.get_literal();
        let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
        for (title, commands) in GROUPS {
            let _ = writeln!(template, "\n{heading}{title}:{heading:#}");
            for (command, summary) in commands {
                let _ = writeln!(template, "  {name}{command:<12}{name:#} {summary}");
            }
        }
        let _ = write!(
            template,
            "\n{heading}{}:{heading:#}\n{{options}}\n\n\
             Most nouns take list, show, edit and remove; {} are short for their lists.\n\
             To see the help of a command: troupe COMMAND --help\n",
            crate::program::GLOBAL_OPTIONS,
            PLURALS.join(", "),
        );
        self.help_template(template).mut_subcommands(with_synonyms)
    }
}

fn with_synonyms(noun: Command) -> Command {
    let names = |verb: &Command| {
        Vec::from_iter([verb.get_name()].into_iter().chain(verb.get_all_aliases()).map(str::to_owned))
    };
    let taken = Vec::from_iter(noun.get_subcommands().flat_map(names));
    noun.mut_subcommands(|verb| {
        let own = names(&verb);
        let group = SYNONYMS.into_iter().find(|group| own.iter().any(|name| group.contains(&name.as_str())));
        verb.aliases(
            group
                .unwrap_or_default()
                .iter()
                .copied()
                .filter(|synonym| !taken.iter().any(|name| name == synonym)),
        )
    })
}
