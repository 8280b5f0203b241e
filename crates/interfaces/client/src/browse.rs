//! `troupe browse` and `--web`: open a page of the cluster in the browser.

use std::path::Path;

use common::text::is_commit_id;
use domain::RepoName;
use serde_json::json;

use super::git::Git;
use super::{Client, Failure, checkout_repo, output, system};
use api_model::Problem;

/// Shorter digits are the number of a pull request.
const MIN_COMMIT_LENGTH: usize = 7;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Number of a pull request, or a commit [default: the repository].
    #[arg(value_name = "NUMBER|SHA", group = "page")]
    subject: Option<String>,
    #[arg(long, short = 'R', help = checkout_repo::REPO_HELP)]
    repo: Option<RepoName>,
    /// Open the runs of this branch.
    #[arg(long, short, group = "page")]
    branch: Option<String>,
    /// Open this commit, or the one that is checked out.
    #[arg(long, short, value_name = "SHA", num_args = 0..=1, default_missing_value = "HEAD", group = "page")]
    commit: Option<String>,
    /// Open the repository's settings.
    #[arg(long, short, group = "page")]
    settings: bool,
    /// Only print the URL.
    #[arg(long, short)]
    no_browser: bool,
}

pub async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    let repo = checkout_repo::name_or_default(client, args.repo).await?;
    let number = args.subject.as_ref().filter(|text| text.len() < MIN_COMMIT_LENGTH);
    let url = if let Some(number) = number.and_then(|text| text.trim_start_matches('#').parse::<u64>().ok()) {
        client.page_url(&format!("/pull/{repo}/{number}"), &[])
    } else if let Some(commit) = args.subject.or(args.commit) {
        client.page_url(&format!("/commit/{repo}/{}", resolve_commit(commit).await?), &[])
    } else if let Some(branch) = args.branch {
        client.page_url("/runs", &[("repo", repo), ("branch", branch)])
    } else {
        client.page_url(&format!("/{}/{repo}", if args.settings { "settings" } else { "repos" }), &[])
    };
    if args.no_browser { print_url(&url, json).map(|()| 0) } else { open(&url, json).await }
}

async fn resolve_commit(name: String) -> Result<String, Failure> {
    if is_commit_id(&name) {
        return Ok(name);
    }
    let revision = format!("{name}^{{commit}}");
    let found = Git::in_dir(Path::new(".")).try_run(&["rev-parse", "--verify", "--quiet", &revision]).await?;
    let why = "expected the number of a pull request, or a commit; only the forge shows files";
    found.ok_or_else(|| Problem::invalid(&name, why).into())
}

fn print_url(url: &str, json: bool) -> Result<(), Failure> {
    output::print_result(&json!({ "url": url }), url, json)
}

/// Prints the URL, and opens it with `BROWSER` or the system's browser. A machine without one is no failure.
pub async fn open(url: &str, json: bool) -> Result<u8, Failure> {
    print_url(url, json)?;
    let chosen = std::env::var("BROWSER").ok().filter(|line| !line.trim().is_empty());
    let line = chosen.as_deref().unwrap_or(system::BROWSER);
    // The path of a program may contain spaces.
    let words = if Path::new(line).is_file() { vec![line] } else { line.split_whitespace().collect() };
    let why = match tokio::process::Command::new(words[0]).args(&words[1..]).arg(url).status().await {
        Ok(status) if status.success() => return Ok(0),
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    };
    output::notice(&format!(
        "cannot open a browser with {line}: {why}\nopen the link yourself, or set BROWSER"
    ));
    Ok(0)
}
