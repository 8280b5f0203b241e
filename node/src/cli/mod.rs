//! The command line, with one module per group of commands. `failure` maps errors to exit codes.
//!
//! Commands use the HTTP API, except for `join`, `node`, `config`, `ca`, `completions`, `verify`, the offline `workflow`
//! commands, `cluster recover`, `cluster restore`, `cluster backup --verify`, those with `--local`, and benchmarks of the cluster
//! port.

mod artifacts;
mod audit;
mod backup;
mod backup_list;
mod backup_source;
mod bench;
mod ca;
mod caches;
mod checkout_repo;
mod client;
mod cluster;
mod cluster_options;
mod colour;
mod compare;
mod config;
mod confirm_removal;
mod connections;
mod contacts;
mod credential_checks;
mod deletion;
mod deliveries;
mod dispatches;
mod drain;
mod driver;
mod editions;
mod environments;
mod event_stream;
mod events;
mod failed_jobs;
mod failure;
mod forge_repos;
mod git;
mod health;
mod help;
mod hints;
mod identity;
mod images;
mod interrupts;
mod jobs;
pub mod join;
mod left_machines;
mod lint;
mod lint_needs;
mod live_view;
mod local_run;
mod local_token;
mod login;
mod logs;
mod lost_output;
mod migrate;
mod nodes;
mod notify;
mod output;
mod pagination;
mod people;
mod personal_mail;
mod plan;
mod plan_setups;
mod policy_file;
mod pools;
mod queue;
mod rebuild;
mod recover;
mod reference;
mod rejoin;
mod repos;
mod reseed;
mod resolve;
mod restore;
mod roles;
mod run_stream;
mod run_view;
mod runs;
#[cfg(test)]
mod samples;
mod saved_logins;
mod secrets;
mod serve;
mod settings_owner;
mod setup;
mod shell;
mod statements;
mod times;
mod usage;
mod verify;

mod event_file;
mod input;
mod sse;
mod storage;
mod submit;
mod table;
mod target;
mod test_statistics;
mod tokens;
mod top;
mod ui;
mod variables;
mod watch;
mod why;
mod workflow_policies;
mod workflows;

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

pub use client::Client;
use cluster_options::ClusterOptions;
pub use failure::Failure;
use help::Guessable as _;

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("TROUPE_COMMIT"), ")");

/// Help heading for the options that every command accepts. They are listed after the command's own options.
const GLOBAL_OPTIONS: &str = "Global options";

/// Run builds on a cluster of identical peers, with optional workers.
#[derive(Debug, Parser)]
#[command(name = "troupe", bin_name = "troupe", version = VERSION, arg_required_else_help = true, guessable())]
pub struct Cli {
    /// Addresses of nodes, separated by commas; the next is tried when one cannot be reached [default: those of
    /// `troupe login` if no token is given, or else http://127.0.0.1:7070].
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
    /// API token; set TROUPE_TOKEN instead to keep it out of the process list [default: that of `troupe login`].
    #[arg(
        long,
        env = "TROUPE_TOKEN",
        hide_env_values = true,
        global = true,
        help_heading = GLOBAL_OPTIONS,
        display_order = 901
    )]
    token: Option<String>,
    /// PEM file with the certificate authorities to trust for HTTPS, instead of the system's.
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath, env = "TROUPE_CA_CERT", hide_env_values = true, global = true, help_heading = GLOBAL_OPTIONS, display_order = 902)]
    // An `OsString`, because clap rejects an empty `PathBuf` and `TROUPE_CA_CERT` may be set but empty.
    ca_cert: Option<OsString>,
    /// Print JSON instead of tables and sentences.
    #[arg(long, global = true, help_heading = GLOBAL_OPTIONS, display_order = 903)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Make this machine the first node of a new cluster, start it, and print the commands for the others.
    Init {
        #[command(flatten)]
        args: setup::Args,
        #[command(flatten)]
        restore: setup::RestoreArgs,
    },
    /// Make this machine a node of a cluster, and start it.
    Join {
        /// Token from `troupe init`, or from `troupe token create NAME --right join` or `--right worker`. To keep it out
        /// of the process list, give - and send it as the standard input, or set TROUPE_JOIN.
        #[arg(value_name = "TOKEN", value_parser = join::parse_ticket, env = "TROUPE_JOIN", hide_env_values = true)]
        ticket: raft_store::JoinTicket,
        #[command(flatten)]
        args: setup::Args,
        /// Run the jobs on a driver's machines instead of containers: `-- ssh USER@HOST` for a Mac, Windows or another
        /// host, or `-- qemu`, `-- tart` or `-- jail` with their options.
        #[arg(last = true, value_name = "DRIVER")]
        driver: Vec<String>,
    },
    /// Run a node until SIGTERM or SIGINT, or list and show nodes.
    #[command(args_conflicts_with_subcommands = true)]
    Node {
        /// Configuration file; without one, only defaults and environment variables apply.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Join a cluster first, with a token from `troupe token create NAME --right join`. To keep it out of the
        /// process list, give - and send it as the standard input, or set TROUPE_JOIN.
        #[arg(long, value_name = "TOKEN", value_parser = join::parse_ticket, env = "TROUPE_JOIN", hide_env_values = true)]
        join: Option<raft_store::JoinTicket>,
        #[command(subcommand)]
        command: Option<nodes::Command>,
    },
    /// Print a node's configuration, or the reference of all settings.
    #[command(subcommand)]
    Config(config::Command),
    /// Try the driver that gives a node's jobs their machines.
    #[command(subcommand)]
    Driver(driver::Command),
    /// Create the cluster's certificate authority and issue certificates.
    #[command(subcommand)]
    Ca(ca::Command),
    /// Print completions for a shell.
    Completions {
        /// Shell to complete commands in.
        shell: clap_complete::Shell,
    },
    /// Check, plan or try workflow files, or list a repository's workflows.
    #[command(subcommand)]
    Workflow(workflows::Command),
    /// Check a file against its signed statement, without a cluster; the exit code is 1 if it is refused.
    Verify(verify::Args),
    /// Sign in to a cluster, and remember it for later commands.
    Login(login::Args),
    /// Forget the remembered cluster, and revoke its token if that is a person's.
    Logout,
    #[command(flatten)]
    Remote(Box<RemoteCommand>),
}

/// Commands that send requests to a node.
#[derive(Debug, Subcommand)]
enum RemoteCommand {
    /// Show who you are signed in as, with your roles and your token.
    Whoami,
    /// Submit an ad hoc job and print its run's id.
    Submit(submit::Args),
    /// List runs, newest first.
    Runs(runs::ListArgs),
    /// List, show, watch, control or delete runs.
    #[command(subcommand)]
    Run(runs::Command),
    /// List jobs, newest first.
    Jobs(jobs::ListArgs),
    /// List or show jobs, approve or reject one that waits for approval, or release a kept one.
    #[command(subcommand)]
    Job(jobs::Command),
    /// Explain what a job waits for, or the unfinished jobs of a run.
    Why(resolve::TargetArgs),
    /// Explain what would happen to a job, without submitting it; the exit code is 1 if it could not start
    /// now.
    Plan(why::PlanArgs),
    /// Show the queue's shares, limits and next jobs, or manage its policy.
    Queue(queue::Args),
    /// Print the output of jobs.
    Logs(logs::Args),
    /// Open a shell in a running or kept job, or run a command there; the exit code is the program's.
    Shell(shell::Args),
    /// List or download the artifacts of jobs.
    Artifacts(artifacts::Args),
    /// List, download or delete the artifacts of a run.
    #[command(subcommand)]
    Artifact(artifacts::Command),
    /// Show machine time and waiting time by month, repository and workflow, and jobs whose size is far from their need.
    Usage(usage::Args),
    /// Find which runs built a file, or get the signed statements about artifacts and their key.
    #[command(subcommand)]
    Provenance(statements::Command),
    /// Show what differs between two runs: commits, images, actions, variables and files.
    Compare(compare::Args),
    /// Run a job again on another node, and compare its artifacts; the exit code is 1 unless they are the same.
    Rebuild(rebuild::Args),
    /// Show a repository's flakiest and slowest tests, and the times of its workflows.
    Tests {
        #[arg(help = checkout_repo::REPO_HELP)]
        repo: Option<domain::RepoName>,
    },
    /// Show nodes, queue and runs live on the terminal.
    Top,
    /// Print a one-time link that signs a browser in.
    Ui {
        /// Run or job whose page the link opens [default: the overview].
        target: Option<reference::Reference>,
    },
    /// Follow the changes of runs, jobs and nodes, one per line.
    Events(events::Args),
    /// Manage the rules that send notifications about runs, by webhook or mail, or choose your own mail.
    #[command(subcommand)]
    Notify(notify::Command),
    /// List nodes with their state and load.
    Nodes,
    /// Stop placing jobs on a node, or allow it again with --off.
    Drain(drain::Args),
    /// Manage repositories.
    #[command(subcommand)]
    Repo(repos::Command),
    /// Show what it takes to move a repository or an organisation from its forge's Actions, or move it.
    Migrate(migrate::Args),
    /// Manage the secrets of repositories.
    #[command(subcommand)]
    Secret(secrets::Command),
    /// Manage the variables of repositories, which are not secret.
    #[command(subcommand)]
    Variable(variables::Command),
    /// Manage the environments that jobs run for, and whether those jobs need approval.
    #[command(subcommand)]
    Environment(environments::Command),
    /// Limit the events, actions and permissions of workflows.
    #[command(subcommand)]
    Policy(workflow_policies::Command),
    /// Show the demand for pools, and let them grow and shrink with it.
    #[command(subcommand)]
    Pool(pools::Command),
    /// Show the images that the cluster builds for jobs, or build them again.
    Image(images::Args),
    /// Show which defaults the cluster and its repositories have, or switch to newer ones.
    Edition(editions::Args),
    /// Show, rotate or export the keys that sign the identity tokens of jobs.
    #[command(subcommand)]
    Identity(identity::Command),
    /// List or remove the caches that jobs keep.
    #[command(subcommand)]
    Cache(caches::Command),
    /// Run a workflow by hand and print the delivery's id.
    Dispatch(dispatches::DispatchArgs),
    /// Send a repository an event that starts its repository_dispatch workflows, and print the delivery's id.
    Event(dispatches::EventArgs),
    /// List, show or cancel deliveries: the pushes, dispatches and events that become runs.
    Delivery(deliveries::Args),
    /// Manage API tokens.
    #[command(subcommand)]
    Token(tokens::Command),
    /// Manage the connections to forges and identity providers.
    #[command(subcommand)]
    Connection(connections::Command),
    /// List or remove the people who have signed in.
    #[command(subcommand)]
    Person(people::Command),
    /// Manage the roles that do not come from a forge.
    #[command(subcommand)]
    Role(roles::Command),
    /// Print who changed what as JSON lines, newest first.
    Audit(audit::Args),
    /// Check the cluster's health and suggest fixes; the exit code is 1 if it is unhealthy.
    Health,
    /// Show the cluster's state as seen by the responding node; the exit code is 5 if there is no leader.
    Status,
    /// Manage the members of the cluster, or back it up, restore it and recover it.
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Measure the cluster against baselines of this machine.
    #[command(subcommand, hide = true)]
    Bench(bench::Command),
}

/// How long background tasks may keep running after the command has finished.
const SHUTDOWN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// Parses this process's arguments and runs the command.
#[must_use]
pub fn main() -> ExitCode {
    if std::env::args_os().skip(1).eq([expansion::isolation::CHILD_ARGUMENT]) {
        return serve_expansions();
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
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    match ended {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            // Do not report a closed pipe: the reader, such as `head`, stopped on purpose.
            if !failure.is_closed_pipe() {
                output::notice(&format!("{failure}\n{}", hints::for_failure(&failure).unwrap_or_default()));
            }
            ExitCode::from(failure.exit_code())
        }
    }
}

/// Runs this process as a node's expander, the child process that parses workflow files.
fn serve_expansions() -> ExitCode {
    match expansion::isolation::serve() {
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

/// Makes argument errors show the same usage line as `--help`. By default, clap lists every option that was
/// given, even through an environment variable, as if it were required.
fn with_fixed_usage(mut command: clap::Command) -> clap::Command {
    let usage = command.render_usage().to_string();
    command.override_usage(usage.trim_start_matches("Usage: ").to_owned()).mut_subcommands(with_fixed_usage)
}

/// Dispatches to the selected command and returns its exit code.
async fn run(cli: Cli) -> Result<u8, Failure> {
    let ca = cli.ca_cert.as_deref().filter(|path| !path.is_empty()).map(Path::new);
    let options = ClusterOptions { addrs: &cli.addr, token: cli.token.as_deref(), ca };
    let client = || options.client();
    match cli.command {
        Command::Node { config, join, command: None } => serve::run(config.as_deref(), join.as_ref()).await?,
        Command::Node { command: Some(command), .. } => {
            return nodes::run(&client()?, command, cli.json).await;
        }
        Command::Init { args, restore } => Box::pin(setup::init(&args, &restore, cli.json)).await?,
        Command::Join { ticket, args, driver } => {
            Box::pin(setup::join(&args, &driver, &ticket, cli.json)).await?
        }
        Command::Driver(command) => Box::pin(driver::run(&command, cli.json)).await?,
        Command::Config(command) => config::run(&command, cli.json)?,
        Command::Ca(command) => ca::run(&command, cli.json)?,
        Command::Completions { shell } => {
            // Generate into a buffer, because `clap_complete` panics when it writes to a closed pipe.
            let mut text = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "troupe", &mut text);
            std::io::stdout().write_all(&text)?;
        }
        Command::Workflow(command) => return workflows::run(client, command, cli.json).await,
        Command::Verify(args) => return verify::run(&args, cli.json),
        Command::Login(args) => return login::login(options, &args, cli.json).await,
        Command::Logout => return login::logout(options, cli.json).await,
        Command::Remote(command) => {
            // A benchmark must not flood a cluster only because it is remembered.
            let is_bench = matches!(*command, RemoteCommand::Bench(_));
            let client = if is_bench { options.client_without_login() } else { client() };
            return Box::pin(run_remote(&client?, *command, cli.json)).await;
        }
    }
    Ok(0)
}

async fn run_remote(client: &Client, command: RemoteCommand, json: bool) -> Result<u8, Failure> {
    match command {
        RemoteCommand::Whoami => login::whoami(client, json).await,
        RemoteCommand::Submit(args) => submit::run(client, args, json).await,
        RemoteCommand::Runs(args) => runs::list(client, &args, json).await,
        RemoteCommand::Run(command) => runs::run(client, command, json).await,
        RemoteCommand::Jobs(args) => jobs::list(client, &args, json).await,
        RemoteCommand::Job(command) => jobs::run(client, &command, json).await,
        RemoteCommand::Why(target) => why::run(client, &target, json).await,
        RemoteCommand::Plan(args) => why::plan(client, args, json).await,
        RemoteCommand::Queue(args) => queue::run(client, &args, json).await,
        RemoteCommand::Logs(args) => logs::run(client, &args, json).await,
        RemoteCommand::Shell(args) => shell::run(client, args, json).await,
        RemoteCommand::Artifacts(args) => artifacts::run(client, &args, json).await,
        RemoteCommand::Artifact(command) => artifacts::run_command(client, command, json).await,
        RemoteCommand::Usage(args) => usage::run(client, args, json).await,
        RemoteCommand::Provenance(command) => statements::run(client, command, json).await,
        RemoteCommand::Compare(args) => compare::run(client, &args, json).await,
        RemoteCommand::Rebuild(args) => rebuild::run(client, &args, json).await,
        RemoteCommand::Tests { repo } => test_statistics::run(client, repo, json).await,
        RemoteCommand::Top => top::run(client, json).await,
        RemoteCommand::Ui { target } => ui::run(client, target.as_ref(), json).await,
        RemoteCommand::Events(args) => events::run(client, args, json).await,
        RemoteCommand::Notify(command) => notify::run(client, command, json).await,
        RemoteCommand::Nodes => nodes::list(client, json).await,
        RemoteCommand::Drain(args) => drain::run(client, &args, json).await,
        RemoteCommand::Repo(command) => repos::run(client, command, json).await,
        RemoteCommand::Migrate(args) => migrate::run(client, args, json).await,
        RemoteCommand::Secret(command) => secrets::run(client, command, json).await,
        RemoteCommand::Variable(command) => variables::run(client, command, json).await,
        RemoteCommand::Environment(command) => environments::run(client, command, json).await,
        RemoteCommand::Image(args) => images::run(client, args, json).await,
        RemoteCommand::Edition(args) => editions::run(client, args, json).await,
        RemoteCommand::Pool(command) => pools::run(client, command, json).await,
        RemoteCommand::Policy(command) => workflow_policies::run(client, command, json).await,
        RemoteCommand::Identity(command) => identity::run(client, command, json).await,
        RemoteCommand::Cache(command) => caches::run(client, command, json).await,
        RemoteCommand::Dispatch(args) => dispatches::dispatch(client, args, json).await,
        RemoteCommand::Event(args) => dispatches::event(client, args, json).await,
        RemoteCommand::Delivery(args) => deliveries::run(client, args, json).await,
        RemoteCommand::Token(command) => tokens::run(client, command, json).await,
        RemoteCommand::Connection(command) => connections::run(client, command, json).await,
        RemoteCommand::Person(command) => people::run(client, command, json).await,
        RemoteCommand::Role(command) => roles::run(client, command, json).await,
        RemoteCommand::Audit(args) => audit::run(client, args).await,
        RemoteCommand::Health => health::run(client, json).await,
        RemoteCommand::Status => nodes::status(client, json).await,
        RemoteCommand::Cluster(command) => cluster::run(client, command, json).await,
        RemoteCommand::Bench(command) => bench::run(client, command, json).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_are_consistent() {
        Cli::command().debug_assert();
    }
}
