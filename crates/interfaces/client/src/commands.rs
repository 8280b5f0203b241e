//! The commands that `troupe` has on every system.

use std::io::Write as _;

use clap::{CommandFactory, Subcommand};

use super::cluster_options::ClusterOptions;
use super::{
    Client, Failure, Host, artifacts, audit, browse, caches, checkout_repo, cluster, compare, connections,
    deliveries, dispatches, drain, environments, events, health, identity, images, jobs, login, logs,
    migrate, network, nodes, notify, output, people, pools, pull_requests, queue, raw_api, rebuild,
    reference, repos, resolve, roles, runs, search, secrets, shell, statements, stored_settings, submit,
    test_statistics, tokens, top, ui, usage, variables, verify, why, workflow_policies, workflows,
};

#[derive(Debug, Subcommand)]
pub enum Command {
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
pub enum RemoteCommand {
    /// Show who you are signed in as, with your roles and your token.
    Whoami,
    /// Show who you are signed in as, in gh's spelling.
    #[command(subcommand, hide = true)]
    Auth(login::AuthCommand),
    /// Show the checks of a pull request.
    #[command(subcommand)]
    Pr(pull_requests::Command),
    /// Open the page of a repository, a pull request or a commit in the browser.
    Browse(browse::Args),
    /// Send a request to the cluster's API, and print the answer.
    Api(raw_api::Args),
    /// Submit an ad hoc job and print its run's id.
    Submit(submit::Args),
    /// Run an ad hoc job at certain times, without a repository.
    Schedule(super::schedules::Args),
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
    /// See where jobs connect, and allow only the hosts that they need.
    #[command(subcommand)]
    Network(network::Command),
    /// Show the demand for pools, and let them grow and shrink with it.
    #[command(subcommand)]
    Pool(pools::Command),
    /// Show the images that the cluster builds for jobs, or build them again.
    Image(images::Args),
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
    /// Search runs, or the logs of many runs.
    #[command(subcommand)]
    Search(search::Command),
    /// Export the stored settings, compare them with a file, or apply one.
    #[command(subcommand)]
    Settings(stored_settings::Command),
    /// Print who changed what as JSON lines, newest first.
    Audit(audit::Args),
    /// Check the cluster's health and suggest fixes; the exit code is 1 if it is unhealthy.
    Health {
        /// Also list the background tasks of all nodes, each with its last success and error.
        #[arg(long)]
        tasks: bool,
    },
    /// Show the cluster's state as seen by the responding node; the exit code is 5 if there is no leader.
    Status,
    /// Manage the members of the cluster, or back it up, restore it and recover it.
    #[command(subcommand)]
    Cluster(cluster::Command),
}

impl Command {
    /// Returns the exit code. `Program` is the whole command line, which the completions describe.
    pub async fn run<Program: CommandFactory, H: Host>(
        self,
        options: ClusterOptions<'_>,
        json: bool,
    ) -> Result<u8, Failure> {
        match self {
            Self::Completions { shell } => {
                // Generate into a buffer, because `clap_complete` panics when it writes to a closed pipe.
                let mut text = Vec::new();
                clap_complete::generate(shell, &mut Program::command(), "troupe", &mut text);
                output::Results.write_all(&text)?;
                Ok(0)
            }
            Self::Workflow(command) => workflows::run::<H>(|| options.client(), command, json).await,
            Self::Verify(args) => verify::run(&args, json),
            Self::Login(args) => login::login::<H>(options, &args, json).await,
            Self::Logout => login::logout(options, json).await,
            Self::Remote(command) => Box::pin(run_remote::<H>(&options.client()?, *command, json)).await,
        }
    }
}

async fn run_remote<H: Host>(client: &Client, command: RemoteCommand, json: bool) -> Result<u8, Failure> {
    match command {
        RemoteCommand::Whoami | RemoteCommand::Auth(login::AuthCommand::Status) => {
            login::whoami(client, json).await
        }
        RemoteCommand::Pr(command) => pull_requests::run(client, command, json).await,
        RemoteCommand::Browse(args) => browse::run(client, args, json).await,
        RemoteCommand::Api(args) => raw_api::run(client, args).await,
        RemoteCommand::Schedule(args) => super::schedules::run(client, args, json).await,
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
        RemoteCommand::Events(args) => {
            events::run(client, args, json).await.or_else(Failure::ignore_closed_pipe)
        }
        RemoteCommand::Notify(command) => notify::run(client, command, json).await,
        RemoteCommand::Nodes => nodes::list(client, json).await,
        RemoteCommand::Drain(args) => drain::run(client, &args, json).await,
        RemoteCommand::Repo(command) => repos::run(client, command, json).await,
        RemoteCommand::Migrate(args) => migrate::run(client, args, json).await,
        RemoteCommand::Secret(command) => secrets::run(client, command, json).await,
        RemoteCommand::Variable(command) => variables::run(client, command, json).await,
        RemoteCommand::Environment(command) => environments::run(client, command, json).await,
        RemoteCommand::Image(args) => images::run(client, args, json).await,
        RemoteCommand::Pool(command) => pools::run(client, command, json).await,
        RemoteCommand::Network(command) => network::run(client, command, json).await,
        RemoteCommand::Policy(command) => workflow_policies::run(client, command, json).await,
        RemoteCommand::Identity(command) => identity::run(client, command, json).await,
        RemoteCommand::Cache(command) => caches::run(client, command, json).await,
        RemoteCommand::Dispatch(args) => dispatches::dispatch(client, args, json).await,
        RemoteCommand::Event(args) => dispatches::event(client, args, json).await,
        RemoteCommand::Delivery(args) => deliveries::run(client, args, json).await,
        RemoteCommand::Token(command) => tokens::run::<H>(client, command, json).await,
        RemoteCommand::Connection(command) => connections::run(client, command, json).await,
        RemoteCommand::Person(command) => people::run(client, command, json).await,
        RemoteCommand::Role(command) => roles::run(client, command, json).await,
        RemoteCommand::Search(command) => {
            search::run(client, command, json).await.or_else(Failure::ignore_closed_pipe)
        }
        RemoteCommand::Settings(command) => stored_settings::run(client, command, json).await,
        RemoteCommand::Audit(args) => audit::run(client, args).await.or_else(Failure::ignore_closed_pipe),
        RemoteCommand::Health { tasks } => health::run(client, tasks, json).await,
        RemoteCommand::Status => nodes::status(client, json).await,
        RemoteCommand::Cluster(command) => cluster::run::<H>(client, command, json).await,
    }
}
