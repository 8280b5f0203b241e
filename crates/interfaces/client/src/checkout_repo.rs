//! Finds the registered repository of a git checkout, and its newest run. Commands take them as defaults.

use std::path::Path;

use domain::{RepoName, is_same_source};

use super::git::Git;
use super::{Client, Failure, output, resolve, run_view, table};
use api_model::dto::RunView;
use api_model::operations::repos::ListRepos;
use api_model::operations::run_list::ListRuns;
use api_model::page;

pub const REPO_HELP: &str = "Name of the repository [default: that of the current checkout]";

/// A repository as an argument, or as gh's option.
#[derive(Debug, clap::Args)]
pub struct RepoArg {
    #[arg(help = REPO_HELP)]
    repo: Option<RepoName>,
    /// Name the repository with this option instead of the argument.
    #[arg(long = "repo", short = 'R', value_name = "REPO", conflicts_with = "repo")]
    repo_option: Option<RepoName>,
}

impl From<Option<RepoName>> for RepoArg {
    fn from(repo: Option<RepoName>) -> Self {
        Self { repo, repo_option: None }
    }
}

impl RepoArg {
    pub async fn resolve(&self, client: &Client) -> Result<String, Failure> {
        name_or_default(client, self.repo.as_ref().or(self.repo_option.as_ref())).await
    }
}

pub struct CheckoutRepo {
    pub name: String,
    /// The checkout's remotes that point to it.
    pub remotes: Vec<String>,
}

/// Returns the registered repositories among the checkout's remotes. Empty outside of a checkout.
pub async fn find_all(client: &Client, git: &Git) -> Result<Vec<CheckoutRepo>, Failure> {
    let listed = git.try_run(&["remote", "--verbose"]).await?.unwrap_or_default();
    let parse = |line: &str| {
        let (name, rest) = line.strip_suffix(" (fetch)")?.split_once('\t')?;
        Some((name.to_owned(), git_url::parse(rest).ok()?))
    };
    let remotes = Vec::from_iter(listed.lines().filter_map(parse));
    let mut same_source = Vec::new();
    let mut same_name = Vec::new();
    let mut request =
        Some(ListRepos { limit: Some(page::MAX_LIMIT), cursor: None }).filter(|_| !remotes.is_empty());
    while let Some(asked) = request {
        let page = client.get(&asked).await?;
        for repo in page.items {
            let matching = |is_same: &dyn Fn(&url::Url) -> bool| {
                let remotes = Vec::from_iter(
                    remotes.iter().filter(|(_, url)| is_same(url)).map(|(name, _)| name.clone()),
                );
                (!remotes.is_empty()).then(|| CheckoutRepo { name: repo.name.clone(), remotes })
            };
            same_source.extend(matching(&|url| is_same_source(&git_url::redacted(url), &repo.clone_url)));
            same_name.extend(matching(&|url| git_url::repository(url).eq_ignore_ascii_case(&repo.name)));
        }
        request = page.next.map(|next| ListRepos { cursor: Some(next), ..asked });
    }
    // The cluster may reach the forge under another host name than this machine does.
    Ok(if same_source.is_empty() { same_name } else { same_source })
}

/// Returns the checkout's only repository, or else that of its remote `origin`.
pub async fn find(client: &Client, git: &Git) -> Result<CheckoutRepo, Failure> {
    choose(find_all(client, git).await?)
}

/// Takes what [`find_all`] has returned.
fn choose(mut all: Vec<CheckoutRepo>) -> Result<CheckoutRepo, Failure> {
    let names = Vec::from_iter(all.iter().map(|repo| repo.name.as_str())).join(", ");
    if all.len() > 1 {
        all.retain(|repo| repo.remotes.iter().any(|remote| remote == "origin"));
    }
    let why = match (all.pop(), all.is_empty()) {
        (Some(only), true) => return Ok(only),
        _ if names.is_empty() => "this folder is not a checkout of a registered repository".to_owned(),
        _ => format!("this checkout belongs to several: {names}"),
    };
    Err(Failure::NoDefault { what: "the repository or the run", why })
}

/// Returns the name that was given, or else that of the current checkout's repository.
pub async fn name_or_default(client: &Client, given: Option<impl ToString>) -> Result<String, Failure> {
    match given {
        Some(name) => Ok(name.to_string()),
        None => Ok(find(client, &Git::in_dir(Path::new("."))).await?.name),
    }
}

/// Returns the newest run of the branch that is checked out, and says which that is. On a detached `HEAD`, any branch
/// counts.
pub async fn newest_run(client: &Client) -> Result<RunView, Failure> {
    let run = find_newest_run(client).await?;
    announce(&run);
    Ok(run)
}

/// Says which run a command has chosen.
pub fn announce(run: &RunView) {
    output::notice(&table::sanitize(&format!("using {}", run_view::summary(run))));
}

/// Like [`newest_run`], but prints nothing.
pub async fn find_newest_run(client: &Client) -> Result<RunView, Failure> {
    let git = Git::in_dir(Path::new("."));
    let repo = find(client, &git).await?.name;
    let branch = git.try_run(&["symbolic-ref", "--quiet", "--short", "HEAD"]).await?;
    let filter = ListRuns { repo: Some(repo.clone()), branch: branch.clone(), ..ListRuns::default() };
    let mut found = resolve::find_runs(client, &filter, 1).await?;
    // The filter leaves trials out.
    let recent = resolve::find_runs(client, &ListRuns { branch: None, ..filter }, page::MAX_LIMIT).await?;
    found
        .extend(recent.into_iter().find(|run| run.trial && branch.as_deref() == Some(run_view::branch(run))));
    let Some(run) = found.into_iter().max_by_key(|run| run.number) else {
        let of_branch = branch.map(|branch| format!(" of the branch {branch}")).unwrap_or_default();
        return Err(Failure::NoDefault { what: "a run", why: format!("{repo} has none{of_branch}") });
    };
    Ok(run)
}
