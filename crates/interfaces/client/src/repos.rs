//! `troupe repo`: adds, shows, lists, publishes and removes repositories.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use domain::RepoName;

use super::failure::EXIT_REFUSED;
use super::forge_repos::{self, ConnectionArg};
use super::pagination::{self, Limit, ListFormat};
use super::{
    Client, Failure, checkout_repo, confirm_removal, contacts, credential_checks, input, output, table, times,
};
use api_model::Problem;
use api_model::dto::{self, PutRepoReply, PutStatuses, RepoView, RootlessDockerName};
use api_model::operations::repos::{GetRepo, ListRepos, PutVisibility, RemoveRepo};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the repositories of a connected forge that you can enable.
    Available {
        #[command(flatten)]
        connection: ConnectionArg,
    },
    /// Enable repositories of a connected forge: create their webhooks and read their workflows. Also switches a
    /// disabled repository on again.
    Enable {
        /// Full names in the forge, such as acme/web.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<RepoName>,
        #[command(flatten)]
        connection: ConnectionArg,
    },
    /// Stop starting runs of a repository; it keeps its runs and settings. Asks first on a terminal.
    Disable {
        /// Name of the repository.
        name: RepoName,
        /// Disable it without asking.
        #[arg(long, short)]
        yes: bool,
    },
    /// Add a repository or change it; secrets that are omitted stay as they are.
    #[command(visible_alias = "edit")]
    Add(Box<AddArgs>),
    /// Show a repository's settings.
    Show {
        #[arg(help = checkout_repo::REPO_HELP)]
        name: Option<RepoName>,
    },
    /// Try a repository's credentials for fetching and for commit statuses; the exit code is 1 if they fail.
    Check {
        /// Name of the repository.
        name: RepoName,
    },
    /// Choose who may read a repository's runs, logs and artifacts.
    Visibility {
        /// Name of the repository.
        name: RepoName,
        /// Who may read them.
        visibility: Visibility,
    },
    /// List repositories by name, with their last webhook, fetch and commit status.
    List {
        #[command(flatten)]
        limit: Limit,
    },
    /// Remove a repository with its secrets, variables, environments and caches; its runs stay. Asks first on
    /// a terminal.
    Remove {
        /// Name of the repository.
        name: RepoName,
        /// Remove it without asking.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Visibility {
    /// Anyone, even without signing in.
    Public,
    /// Only people and tokens that have access to the repository.
    Private,
}

#[derive(Debug, Args)]
pub struct AddArgs {
    /// Name of the repository: letters, digits, . _ and -, in parts separated by /.
    name: RepoName,
    /// URL to clone it from: https, http, ssh or git. Omit it to change other settings of a repository.
    clone_url: Option<String>,
    /// Secret that signs its webhooks, 8 to 256 bytes; required for a new repository without --poll. Set
    /// TROUPE_WEBHOOK_SECRET instead to keep it out of the process list.
    #[arg(long, env = "TROUPE_WEBHOOK_SECRET", hide_env_values = true)]
    secret: Option<String>,
    /// Ask its git server for changed branches and tags this often, such as 1m, so that it needs no webhook. 0 stops that.
    #[arg(long, value_name = "DURATION", value_parser = common::duration::parse_seconds::<u32>)]
    poll: Option<u32>,
    /// Label to add to each of its jobs; can be repeated.
    #[arg(long)]
    label: Vec<String>,
    /// Add no labels to its jobs from now on.
    #[arg(long, conflicts_with = "label")]
    no_label: bool,
    /// File with the token, or USER:TOKEN, to fetch it with over HTTP.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// File with the private key to fetch it with over SSH.
    #[arg(long, value_name = "FILE", conflicts_with = "token_file")]
    ssh_key_file: Option<PathBuf>,
    /// Fetch it without credentials from now on.
    #[arg(long, conflicts_with_all = ["token_file", "ssh_key_file"])]
    anonymous: bool,
    /// Base URL of the API to send commit statuses to, such as https://api.github.com.
    #[arg(long, value_name = "URL", requires = "status_forge")]
    status_api: Option<String>,
    /// Kind of forge at that URL: github, gitlab, gitea, forgejo, bitbucket or bitbucket-data-center.
    #[arg(long, value_name = "KIND", requires = "status_api")]
    status_forge: Option<String>,
    /// File with a token that may set commit statuses.
    #[arg(long, value_name = "FILE", requires = "status_api")]
    status_token_file: Option<PathBuf>,
    /// Send no commit statuses from now on.
    #[arg(long, conflicts_with = "status_api")]
    no_status: bool,
    /// Hold runs for commits from forks until somebody approves them.
    #[arg(long, value_name = "true|false")]
    approve_forks: Option<bool>,
    /// Give its jobs a Docker engine with root instead of a rootless one. This lets everybody who can push to the
    /// repository become root on the nodes; runs for forks and outside events never get such an engine. false turns
    /// the rootless engine off too, unless --rootless-docker has chosen otherwise.
    #[arg(long, value_name = "true|false")]
    docker: Option<bool>,
    /// Choose which runs get a rootless Docker engine; trusted means all but those for forks and outside events.
    #[arg(long, value_name = "off|trusted|all", value_parser = parse_rootless_docker)]
    rootless_docker: Option<RootlessDockerName>,
    /// Let other repositories use its actions and workflows, even if it is private. Applies to the
    /// repositories in --share-with, or else to all with the same owner.
    #[arg(long, value_name = "true|false")]
    share_actions: Option<bool>,
    /// Repository that may use its actions, such as acme/web or 'acme/*'; can be repeated, and replaces the
    /// list.
    #[arg(long, value_name = "NAME")]
    share_with: Vec<String>,
    /// Branch or full ref to trust like the default branch, such as 'release/*' or 'refs/tags/v*'; can be
    /// repeated, and replaces the list.
    #[arg(long, value_name = "PATTERN")]
    protected_ref: Vec<String>,
    /// Protect only the default branch from now on, and those that a connected forge protects.
    #[arg(long, conflicts_with = "protected_ref")]
    no_protected_ref: bool,
    /// Repository on the same server that its token or key may fetch as a submodule, such as acme/lib or
    /// 'acme/*'; can be repeated, and replaces the list.
    #[arg(long, value_name = "PATH")]
    submodule: Vec<String>,
    /// Fetch no other repository with its token or key from now on.
    #[arg(long, conflicts_with = "submodule")]
    no_submodule: bool,
    /// Use separate named volumes for protected refs, and give runs for outside events no named volumes.
    #[arg(long, value_name = "true|false")]
    separate_volumes: Option<bool>,
    /// The repository's id on its forge, which jobs see as github.repository_id.
    #[arg(long, value_name = "ID")]
    forge_id: Option<u64>,
    /// The owner's id on the forge, which jobs see as github.repository_owner_id.
    #[arg(long, value_name = "ID")]
    forge_owner_id: Option<u64>,
    /// Keep its secrets, caches and runs although the URL changes, because it is still the same repository.
    #[arg(long)]
    renamed: bool,
    /// Let everybody read its status badges, without a token.
    #[arg(long, value_name = "true|false")]
    public_badges: Option<bool>,
    /// Start jobs from a snapshot of their set-up; an unpinned package may then be a day old.
    #[arg(long, value_name = "true|false")]
    reuse_setup: Option<bool>,
    /// Retry a job once if all its failed tests are known to be flaky.
    #[arg(long, value_name = "true|false")]
    retry_flaky: Option<bool>,
    /// Cancel the runs that a newer commit replaces, unless they may deploy or their branch is protected.
    #[arg(long, value_name = "true|false")]
    cancel_replaced: Option<bool>,
    /// Build each pull request as merged into its base, rather than its head.
    #[arg(long, value_name = "true|false")]
    build_merge: Option<bool>,
    /// Name the commit statuses of its merge queue like those of pull requests.
    #[arg(long, value_name = "true|false")]
    share_status_names: Option<bool>,
    /// Send a commit status for each job too, so that single jobs can be required.
    #[arg(long, value_name = "true|false")]
    job_statuses: Option<bool>,
    /// Send the status `troupe`, which covers all workflows of a commit.
    #[arg(long, value_name = "true|false")]
    combined_status: Option<bool>,
    /// Allow shells in its jobs [default: true].
    #[arg(long, value_name = "true|false")]
    shells: Option<bool>,
    /// Allow trials [default: true].
    #[arg(long, value_name = "true|false")]
    trials: Option<bool>,
    /// Store tokens and keys without trying them.
    #[arg(long)]
    no_check: bool,
}

impl AddArgs {
    fn body(self, clone_url: String) -> Result<dto::PutRepo, Failure> {
        let file = |path: &Option<PathBuf>| path.as_deref().map(input::read_secret_file).transpose();
        let statuses = match (self.status_api, self.status_forge) {
            (Some(api_url), Some(forge)) => {
                Some(Some(PutStatuses { forge, api_url, token: file(&self.status_token_file)? }))
            }
            _ => self.no_status.then_some(None),
        };
        let cleared = self.anonymous.then_some(None);
        Ok(dto::PutRepo {
            clone_url,
            webhook_secret: self.secret,
            labels: (self.no_label || !self.label.is_empty()).then_some(self.label),
            token: file(&self.token_file)?.map(Some).or(cleared.clone()),
            ssh_key: file(&self.ssh_key_file)?.map(Some).or(cleared),
            statuses,
            approve_forks: self.approve_forks,
            docker: self.docker,
            rootless_docker: self.rootless_docker,
            shares_actions: self.share_actions,
            public_badges: self.public_badges,
            reuse_setup: self.reuse_setup,
            retry_flaky: self.retry_flaky,
            cancel_replaced: self.cancel_replaced,
            builds_merge: self.build_merge,
            shares_status_names: self.share_status_names,
            job_statuses: self.job_statuses,
            combined_status: self.combined_status,
            poll_seconds: self.poll,
            shells: self.shells,
            trials: self.trials,
            protected_refs: (self.no_protected_ref || !self.protected_ref.is_empty())
                .then_some(self.protected_ref),
            submodules: (self.no_submodule || !self.submodule.is_empty()).then_some(self.submodule),
            shares_actions_with: Some(self.share_with).filter(|users| !users.is_empty()),
            separate_volumes: self.separate_volumes,
            forge_id: self.forge_id,
            forge_owner_id: self.forge_owner_id,
            renamed: self.renamed,
        })
    }
}

fn parse_rootless_docker(text: &str) -> Result<RootlessDockerName, &'static str> {
    serde_json::from_value(text.into()).map_err(|_| "expected off, trusted or all")
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Available { connection } => forge_repos::list(client, connection, json).await?,
        Command::Enable { names, connection } => {
            return forge_repos::enable(client, &names, connection, json).await;
        }
        Command::Disable { name, yes } => return forge_repos::disable(client, &name, yes, json).await,
        Command::Add(args) => return add(client, *args, json).await,
        Command::Check { name } => return credential_checks::run(client, &name, json).await,
        Command::Visibility { name, visibility } => {
            let body = dto::Visibility { public: visibility == Visibility::Public };
            let answer = client.call_with(&PutVisibility { repo: name.to_string() }, &body).await?;
            let result =
                if body.public { "public: anyone can read its runs, logs and artifacts" } else { "private" };
            output::print_result(&answer, &format!("repository {name} is {result}"), json)?;
        }
        Command::Show { name } => {
            let answer =
                client.call(&GetRepo { repo: checkout_repo::name_or_default(client, name).await? }).await?;
            if json { output::print_json(&answer)? } else { show(&answer.parse()?)? }
        }
        Command::List { limit } => list(client, limit, json).await?,
        Command::Remove { name, yes } => {
            if !yes && !json && !confirm_removal::confirm_repo(client, &name).await? {
                return Ok(EXIT_REFUSED);
            }
            let answer = client.call(&RemoveRepo { repo: name.to_string() }).await?;
            output::print_result(&answer, &format!("repository {name} is removed; its runs stay"), json)?;
        }
    }
    Ok(0)
}

async fn add(client: &Client, mut args: AddArgs, json: bool) -> Result<u8, Failure> {
    let name = args.name.clone();
    let no_check = args.no_check;
    let (clone_url, hooks) = match &args.clone_url {
        Some(url) if args.poll.is_some_and(|seconds| seconds > 0) => {
            (url.clone(), "; what is pushed from now on is built".to_owned())
        }
        Some(url) => (url.clone(), format!("; send its webhooks to /v1/hooks/{name} on any node")),
        None => {
            let known = known_repo(client, &name).await?;
            // The forge has the secret that the connection chose, and TROUPE_WEBHOOK_SECRET may be set for others.
            args.secret = args.secret.filter(|_| known.connection.is_none());
            (known.clone_url, String::new())
        }
    };
    let body = args.body(clone_url)?;
    if !body.renamed && !json && !confirm_removal::confirm_new_url(client, &name, &body.clone_url).await? {
        return Ok(EXIT_REFUSED);
    }
    let answer = super::repo_options::put_repo(client, &name, &body).await?;
    let PutRepoReply { existed, dropped_secrets, replaced, .. } = answer.parse()?;
    let done = if existed { "changed" } else { "added" };
    output::print_result(&answer, &format!("repository {name} is {done}{hooks}"), json)?;

    if replaced {
        output::notice(
            "the new URL leads to another repository, which starts without the old one's variables, \
             caches, runs and rights; --renamed would have kept them",
        );
    }
    let lists = [&body.protected_refs, &body.submodules, &body.shares_actions_with];
    if !json && (body.shares_actions == Some(true) || lists.iter().any(|list| list.is_some())) {
        table::print_fields(&rights_fields(&client.get(&GetRepo { repo: name.to_string() }).await?))?;
    }
    if !dropped_secrets.is_empty() {
        output::notice(&format!(
            "removed these secrets, because the new URL leads to another repository: {}",
            dropped_secrets.join(", ")
        ));
    }
    if !no_check && is_worth_trying(&body) {
        credential_checks::warn_of_failures(client, &name).await;
    }
    Ok(0)
}

async fn known_repo(client: &Client, name: &RepoName) -> Result<RepoView, Failure> {
    match client.get(&GetRepo { repo: name.to_string() }).await {
        Err(failure) if failure.is_not_found() => {
            Err(Problem::invalid("CLONE_URL", format!("required, because there is no repository {name} yet"))
                .into())
        }
        found => found,
    }
}

fn is_worth_trying(body: &dto::PutRepo) -> bool {
    body.poll_seconds.is_some_and(|seconds| seconds > 0)
        || matches!(body.token, Some(Some(_)))
        || matches!(body.ssh_key, Some(Some(_)))
        || matches!(body.statuses, Some(Some(PutStatuses { token: Some(_), .. })))
        || git_url::parse(&body.clone_url).is_ok_and(|url| git_url::has_credentials(&url))
}

async fn list(client: &Client, limit: Limit, json: bool) -> Result<(), Failure> {
    let list = pagination::fetch(client, limit, |limit, cursor| ListRepos { limit, cursor }).await?;
    let columns = [
        "name",
        "clone_url",
        "cloned_with",
        "statuses",
        "labels",
        "age",
        "last_webhook",
        "last_fetch",
        "last_status",
    ];
    let row = |repo: RepoView| {
        let labels = table::or_dash(Some(&repo.labels.join(",")));
        let statuses = table::or_dash(repo.statuses.map(|to| to.forge).as_deref());
        let age = times::age(Some(repo.created_at));
        let mut row = vec![repo.name, repo.clone_url, repo.cloned_with, statuses, labels, age];
        row.extend(
            repo.contacts.all().map(|(_, contact)| table::or_dash(contact.map(contacts::state).as_deref())),
        );
        row
    };
    ListFormat { noun: "repositories", columns: &columns, row: &row }.print(&list, json)?;
    if json {
        return Ok(());
    }
    // Errors are too long for the table.
    for repo in list.parse()?.items {
        output::warn(
            repo.inactive.iter().map(|why| format!("{} starts no runs, because it is {why}", repo.name)),
        );
        output::warn(
            repo.contacts.failed().map(|(kind, contact)| contacts::describe(&repo.name, kind, contact)),
        );
    }
    Ok(())
}

fn show(repo: &RepoView) -> Result<(), Failure> {
    let number = |id: Option<u64>| id.map(|id| id.to_string()).unwrap_or_default();
    let mut fields = vec![
        ("name", repo.name.clone()),
        ("starts no runs", repo.inactive.clone().unwrap_or_default()),
        ("in shadow", if repo.shadow { "true" } else { "" }.to_owned()),
        (
            "polled every",
            Some(u64::from(repo.poll_seconds) * 1000)
                .filter(|millis| *millis > 0)
                .map(common::duration::format)
                .unwrap_or_default(),
        ),
        ("clone url", repo.clone_url.clone()),
        ("cloned with", repo.cloned_with.clone()),
        ("connection", repo.connection.clone().unwrap_or_default()),
        ("forge id", number(repo.forge_id)),
        ("forge owner id", number(repo.forge_owner_id)),
        (
            "statuses",
            repo.statuses.as_ref().map_or("none".to_owned(), |to| format!("{} at {}", to.forge, to.api_url)),
        ),
        ("labels", repo.labels.join(", ")),
    ];
    let switches = [
        ("approve forks", repo.approve_forks),
        ("build merge", repo.builds_merge),
        ("job statuses", repo.job_statuses),
        ("combined status", repo.combined_status),
        ("share status names", repo.shares_status_names),
        ("public", repo.public),
        ("public badges", repo.public_badges),
        ("reuse set-up", repo.reuse_setup),
        ("retry flaky", repo.retry_flaky),
        ("cancel replaced", repo.cancel_replaced),
        ("docker", repo.docker),
        ("shells", !repo.shells_off),
        ("trials", !repo.trials_off),
        ("separate volumes", repo.separate_volumes),
    ];
    fields.extend(switches.map(|(name, value)| (name, value.to_string())));
    fields.push(("rootless docker", domain::RootlessDocker::from(repo.rootless_docker).as_str().to_owned()));
    fields.push(("edition", table::or_dash(Some(repo.edition.as_str()).filter(|name| !name.is_empty()))));
    fields.extend(rights_fields(repo));
    let dto::Contacts { webhook, fetch, status, unsigned_request, deployment } = &repo.contacts;
    for (name, contact) in [
        ("last webhook", webhook),
        ("last fetch", fetch),
        ("last status", status),
        ("last deployment report", deployment),
        ("last unsigned request", unsigned_request),
    ] {
        fields.extend(contact.as_ref().map(|contact| (name, contacts::state_with_error(contact))));
    }
    table::print_fields(&fields)
}

/// Formats the repository's access lists: protected refs, private submodules, and who may use its actions.
fn rights_fields(repo: &RepoView) -> [(&'static str, String); 3] {
    let list = |list: Option<&[String]>| match list {
        None => "all".to_owned(),
        Some([]) => "none".to_owned(),
        Some(names) => names.join(", "),
    };
    let others =
        Some(domain::full_refs(&[&repo.protected_refs[..], &repo.forge_protected_branches].concat()))
            .filter(|refs| !refs.is_empty());
    let users = if repo.shares_actions { repo.shares_actions_with.as_deref() } else { Some(&[][..]) };
    [
        (
            "protected refs",
            format!("the default branch{}", others.map(|refs| format!(", {refs}")).unwrap_or_default()),
        ),
        ("private submodules", list(repo.submodules.as_deref())),
        ("actions shared with", list(users)),
    ]
}
