//! The command line, one file per family of commands. docs/cli.md lists the exit codes.
//!
//! Must not depend on the server's internals. Only `node`, `config`, `ca`, `workflow run`, `cluster recover`,
//! `cluster restore` and `cluster backup --verify` bypass the HTTP API.

mod artifacts;
mod backup;
mod bench;
mod caches;
mod client;
mod cluster;
mod colour;
mod deliveries;
mod dispatches;
mod drain;
mod environments;
mod events;
mod failure;
mod feed;
mod follow;
mod git;
mod health;
mod hints;
mod interrupts;
mod jobs;
mod join;
mod lint;
mod live;
mod local;
mod logs;
mod lost_output;
mod nodes;
mod notify;
mod pages;
mod plan;
mod policy_file;
mod queue;
mod recover;
mod reference;
mod removing;
mod repos;
mod reseed;
mod resolve;
mod restore;
mod run;
mod runs;
#[cfg(test)]
mod samples;
mod secrets;
mod span;
mod sse;
mod storage;
mod submit;
mod table;
mod target;
mod text;
mod tokens;
mod told;
mod top;
mod ui;
mod variables;
mod watch;
mod why;
mod workflows;

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

pub use client::Client;
pub use failure::Failure;

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("TROUPE_COMMIT"), ")");

/// Heading of the options that every command takes; the help lists them after the command's own.
const GLOBAL_OPTIONS: &str = "Global options";

/// Run builds on a cluster of identical nodes.
#[derive(Debug, Parser)]
#[command(name = "troupe", bin_name = "troupe", version = VERSION, arg_required_else_help = true)]
pub struct Cli {
    /// Addresses of nodes, separated by commas; the next is tried when one cannot be reached [default:
    /// http://127.0.0.1:7070].
    #[arg(
        long,
        value_name = "URL",
        env = "TROUPE_ADDR",
        hide_env_values = true,
        value_delimiter = ',',
        global = true,
        help_heading = GLOBAL_OPTIONS,
        display_order = 900
    )]
    addr: Vec<String>,
    /// API token; set TROUPE_TOKEN instead to keep it out of the list of processes.
    #[arg(
        long,
        env = "TROUPE_TOKEN",
        default_value = "",
        hide_default_value = true,
        hide_env_values = true,
        global = true,
        help_heading = GLOBAL_OPTIONS,
        display_order = 901
    )]
    token: String,
    /// PEM file with the certificate authorities to trust for HTTPS, instead of the system's.
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath, env = "TROUPE_CA_CERT", hide_env_values = true, global = true, help_heading = GLOBAL_OPTIONS, display_order = 902)]
    // Unlike a path, this may be empty, as variables often are.
    ca_cert: Option<OsString>,
    /// Print JSON instead of tables and sentences.
    #[arg(long, global = true, help_heading = GLOBAL_OPTIONS, display_order = 903)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node until SIGTERM or SIGINT, or show the details of one.
    #[command(args_conflicts_with_subcommands = true)]
    Node {
        /// Configuration file; without one, only defaults and environment variables apply.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Join a cluster first, with a token from `troupe token create NAME --right join`; set TROUPE_JOIN
        /// instead to keep it out of the list of processes.
        #[arg(long, value_name = "TOKEN", env = "TROUPE_JOIN", hide_env_values = true)]
        join: Option<raft_store::Ticket>,
        #[command(subcommand)]
        command: Option<nodes::Command>,
    },
    /// Print a node's configuration, or the reference of all settings.
    #[command(subcommand)]
    Config(local::ConfigCommand),
    /// Create the cluster's certificate authority and issue certificates.
    #[command(subcommand)]
    Ca(local::CaCommand),
    /// Print completions for a shell.
    Completions {
        /// Shell to complete commands in.
        shell: clap_complete::Shell,
    },
    /// Check, plan or run workflow files without a cluster, or list a repository's workflows.
    #[command(subcommand)]
    Workflow(workflows::Command),
    #[command(flatten)]
    Remote(Box<Remote>),
}

/// Commands that send requests to a node.
#[derive(Debug, Subcommand)]
enum Remote {
    /// Submit an ad hoc job and print its run's id.
    Submit(submit::Args),
    /// List runs, newest first.
    Runs(runs::List),
    /// List, show, watch or control runs.
    #[command(subcommand)]
    Run(runs::Command),
    /// List jobs, newest first.
    Jobs(jobs::List),
    /// Approve or reject a job that waits for approval.
    #[command(subcommand)]
    Job(jobs::Command),
    /// Explain what a job waits for, or the unfinished jobs of a run.
    Why(resolve::TargetArgs),
    /// Explain what would happen to a job, without submitting it; the exit code is 1 if it could not start now.
    Plan(why::PlanArgs),
    /// Show the queue's shares, limits and next jobs, or manage its policy.
    Queue(queue::Args),
    /// Print the output of jobs.
    Logs(logs::Args),
    /// List or download the artifacts of jobs.
    Artifacts(artifacts::Args),
    /// Show nodes, queue and runs live on the terminal.
    Top,
    /// Print a link that signs a browser in, once.
    Ui {
        /// Run or job whose page the link opens [default: the overview].
        target: Option<reference::Reference>,
    },
    /// Follow the changes of runs, jobs and nodes, one per line.
    Events(feed::Args),
    /// Manage the rules that tell people about runs, by webhook or mail.
    #[command(subcommand)]
    Notify(notify::Command),
    /// List nodes with their state and load.
    Nodes,
    /// Stop placing jobs on a node, or allow it again with --off.
    Drain(drain::Args),
    /// Manage repositories.
    #[command(subcommand)]
    Repo(repos::Command),
    /// Manage the secrets of repositories.
    #[command(subcommand)]
    Secret(secrets::Command),
    /// Manage the variables of repositories, which are not secret.
    #[command(subcommand)]
    Variable(variables::Command),
    /// Manage the environments that jobs run for, and whether those jobs need approval.
    #[command(subcommand)]
    Environment(environments::Command),
    /// List or remove the caches that jobs keep.
    #[command(subcommand)]
    Cache(caches::Command),
    /// Run a workflow by hand and print the delivery's id.
    Dispatch {
        /// Name of the repository.
        repo: domain::RepoName,
        /// Path of the workflow in the repository, or its file name.
        workflow: String,
        /// Branch, tag or full ref to run it for.
        #[arg(long, value_name = "REF", default_value = "main")]
        git_ref: String,
        /// Input of the workflow; can be repeated.
        #[arg(long, value_name = "NAME=VALUE", value_parser = dispatches::input)]
        input: Vec<(String, String)>,
    },
    /// Send a repository an event that starts its repository_dispatch workflows, and print the delivery's id.
    Event {
        /// Name of the repository.
        repo: domain::RepoName,
        /// Type of the event, as workflows list it under `types`.
        event_type: String,
        /// JSON object that workflows read as github.event.client_payload.
        #[arg(long, value_name = "JSON", default_value = "{}", value_parser = dispatches::object)]
        payload: serde_json::Map<String, serde_json::Value>,
    },
    /// List, show or cancel deliveries: the pushes, dispatches and events that become runs.
    Delivery(deliveries::Args),
    /// Manage API tokens.
    #[command(subcommand)]
    Token(tokens::Command),
    /// Say whether the cluster is well, and what to do if not; the exit code is 1 if it is unwell.
    Health,
    /// Show the cluster as the node that answers sees it; the exit code is 5 if it has no leader.
    Status,
    /// Manage the members of the cluster, or back it up, restore it and recover it.
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Measure the cluster against baselines of this machine.
    #[command(subcommand)]
    Bench(bench::Command),
}

/// Time limit for background tasks to finish after the command has.
const WIND_UP: std::time::Duration = std::time::Duration::from_secs(1);

/// Parses this process's arguments and runs the command.
#[must_use]
pub fn main() -> ExitCode {
    if std::env::args_os().skip(1).eq([actors::isolation::CHILD_ARGUMENT]) {
        return expander();
    }
    let cli = parse();
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("troupe: cannot start: {error}");
            return ExitCode::from(6);
        }
    };
    let ended = runtime.block_on(run(cli));
    // Shut down before printing the error, so that no log line follows it.
    runtime.shutdown_timeout(WIND_UP);
    match ended {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            // A closed pipe is no error to report: the reader chose to stop.
            if !failure.is_closed_pipe() {
                table::say(&format!("{failure}\n{}", hints::after(&failure).unwrap_or_default()));
            }
            ExitCode::from(failure.exit_code())
        }
    }
}

/// Runs as the child process in which a node reads workflow files.
fn expander() -> ExitCode {
    match actors::isolation::serve() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("troupe: cannot read workflow files for a node: {error}");
            ExitCode::from(6)
        }
    }
}

/// Parses the arguments, or ends the process with the help or an error.
fn parse() -> Cli {
    Cli::try_parse().unwrap_or_else(|error| {
        if error.get(clap::error::ContextKind::Usage).is_none() {
            error.exit();
        }
        let mut command = Cli::command();
        command.build();
        with_fixed_usage(command).try_get_matches().err().unwrap_or(error).exit()
    })
}

/// Makes errors show the usage line of the help. The library's own lists every option that has a value, even
/// from the environment, as if it were required.
fn with_fixed_usage(mut command: clap::Command) -> clap::Command {
    let usage = command.render_usage().to_string();
    command.override_usage(usage.trim_start_matches("Usage: ").to_owned()).mut_subcommands(with_fixed_usage)
}

async fn run(cli: Cli) -> Result<u8, Failure> {
    let ca = cli.ca_cert.as_deref().filter(|path| !path.is_empty()).map(Path::new);
    let client = || Client::with_ca(&cli.addr, &cli.token, ca);
    match cli.command {
        Command::Node { config, join, command: None } => {
            local::node(config.as_deref(), join.as_ref()).await?
        }
        Command::Node { command: Some(command), .. } => {
            return nodes::run(&client()?, command, cli.json).await;
        }
        Command::Config(command) => local::config(&command, cli.json)?,
        Command::Ca(command) => local::ca(&command, cli.json)?,
        Command::Completions { shell } => {
            // The library panics if the reader has gone, so write its text ourselves.
            let mut text = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "troupe", &mut text);
            std::io::stdout().write_all(&text)?;
        }
        Command::Workflow(command) => return workflows::run(client, command, cli.json).await,
        Command::Remote(command) => return remote(&client()?, *command, cli.json).await,
    }
    Ok(0)
}

async fn remote(client: &Client, command: Remote, json: bool) -> Result<u8, Failure> {
    match command {
        Remote::Submit(args) => submit::run(client, args, json).await,
        Remote::Runs(what) => runs::list(client, &what, json).await,
        Remote::Run(command) => runs::run(client, command, json).await,
        Remote::Jobs(what) => jobs::list(client, &what, json).await,
        Remote::Job(command) => jobs::run(client, &command, json).await,
        Remote::Why(target) => why::run(client, &target, json).await,
        Remote::Plan(args) => why::plan(client, args, json).await,
        Remote::Queue(args) => queue::run(client, &args, json).await,
        Remote::Logs(args) => logs::run(client, &args, json).await,
        Remote::Artifacts(args) => artifacts::run(client, &args, json).await,
        Remote::Top => top::run(client, json).await,
        Remote::Ui { target } => ui::run(client, target.as_ref(), json).await,
        Remote::Events(args) => feed::run(client, args, json).await,
        Remote::Notify(command) => notify::run(client, command, json).await,
        Remote::Nodes => nodes::list(client, json).await,
        Remote::Drain(args) => drain::run(client, &args, json).await,
        Remote::Repo(command) => repos::run(client, command, json).await,
        Remote::Secret(command) => secrets::run(client, command, json).await,
        Remote::Variable(command) => variables::run(client, command, json).await,
        Remote::Environment(command) => environments::run(client, command, json).await,
        Remote::Cache(command) => caches::run(client, command, json).await,
        Remote::Dispatch { repo, workflow, git_ref, input } => {
            dispatches::dispatch(client, &repo, (workflow, git_ref, input), json).await
        }
        Remote::Event { repo, event_type, payload } => {
            dispatches::event(client, &repo, (event_type, payload), json).await
        }
        Remote::Delivery(args) => deliveries::run(client, args, json).await,
        Remote::Token(command) => tokens::run(client, command, json).await,
        Remote::Health => health::run(client, json).await,
        Remote::Status => nodes::status(client, json).await,
        Remote::Cluster(command) => cluster::run(client, command, json).await,
        Remote::Bench(command) => bench::run(client, command, json).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = include_str!("../../../docs/cli.md");

    /// Collects the commands and options that the page lacks, such as `run show` and `run show --steps`.
    fn walk(path: &str, command: &clap::Command, missing: &mut Vec<String>) {
        for option in command.get_arguments().filter(|option| !option.is_global_set()) {
            let long = option.get_long().map(|long| format!("--{long}"));
            missing.extend(long.filter(|long| !PAGE.contains(long)).map(|long| format!("{path} {long}")));
        }
        for child in command.get_subcommands() {
            let path = format!("{path} {}", child.get_name());
            let path = path.trim_start();
            let known = PAGE.contains(&format!("`{path}`")) || PAGE.contains(&format!("`{path} "));
            if !known && !child.has_subcommands() {
                missing.push(path.to_owned());
            }
            walk(path, child, missing);
        }
    }

    #[test]
    fn the_page_about_the_command_line_has_every_command_and_option() {
        let mut missing = Vec::new();
        walk("", &Cli::command(), &mut missing);
        assert_eq!(missing, Vec::<String>::new(), "docs/cli.md does not mention these");
    }

    #[test]
    fn the_commands_are_consistent() {
        Cli::command().debug_assert();
    }
}
