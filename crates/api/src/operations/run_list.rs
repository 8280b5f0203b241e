//! Lists the runs that pass the filters of a request.

use std::ops::RangeInclusive;

use domain::{RepoName, RunId, RunKey};
use history::{Condition, RunFilter, RunSearch};

use crate::call::Call;
use crate::dto::RunView;
use crate::dto::names::{EVENTS, RUN_OUTCOMES};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;
use crate::query::{Named, Queries};
use crate::request::Request;
pub use api_model::operations::run_list::ListRuns;

/// Bounds the cost of a search, which looks for every word in every run.
const MAX_SEARCH_WORDS: usize = 20;

endpoint!(ListRuns => list_runs);

async fn list_runs(call: &Call<'_, ListRuns>) -> Result<Page<RunView>, Problem> {
    let PageRequest { limit, cursor } = PageRequest::<RunId>::from_request(call.request)?;
    let queries = call.queries();
    // `Some(None)` for a repository that is not registered.
    let repo = call.request.param::<RepoName>("repo")?.map(|name| queries.find_repo(&name).map(|(id, _)| id));
    let filter = read_filter(&queries, call.request)?;
    let build_number = call.request.param::<u64>("github_run_number")?;
    let conditions = Vec::from_iter(build_number.map(Condition::GitHubRunNumber));
    // A list of only the public runs would puzzle somebody who has forgotten their token.
    if call.caller.is_anonymous() && repo.flatten().is_none() {
        return Err(crate::auth::no_token("listRuns"));
    }
    let mut id = prefix_param(call.request, "id", 26, "letters and digits", u8::is_ascii_alphanumeric)?;
    if let Ok(key @ RunKey::Number(_)) = id.parse() {
        let named = queries.runs(call.api).find(Named::Run(key)).await?;
        id = named.find_run(key).map_or(id, |run| run.to_string());
    }
    let Some(ids) = ids_beginning_with(&id).filter(|_| repo != Some(None)) else {
        return Ok(Page::complete(Vec::new()));
    };
    let last = cursor.map_or(*ids.end(), |cursor| RunId(cursor.0.saturating_sub(1)).min(*ids.end()));
    // Collect one run beyond the limit to find out whether there is a next page.
    let search = RunSearch {
        ids: *ids.start()..=last,
        filter,
        conditions,
        ..RunSearch::newest(repo.flatten(), limit + 1)
    };
    let found = queries.runs(call.api).search(search).await?;
    Ok(Page::take(limit, found.iter().map(|(id, run)| (id, found.queries.brief_run_view(id, run)))))
}

fn read_filter(queries: &Queries, request: &Request) -> Result<RunFilter, Problem> {
    let text = |name| request.param::<String>(name).map(|text| text.unwrap_or_default().trim().to_owned());
    let words: Vec<_> = text("search")?.split_whitespace().map(str::to_lowercase).collect();
    if words.len() > MAX_SEARCH_WORDS {
        return Err(Problem::invalid(
            "search",
            format!("{} words, expected at most {MAX_SEARCH_WORDS}", words.len()),
        ));
    }
    let branch = text("branch")?;
    let older_repos = queries.repos_without(domain::NewDefault::PullRequestBranches);
    Ok(RunFilter {
        outcome: request.choice("outcome", &RUN_OUTCOMES)?,
        event: request.choice("event", EVENTS)?,
        number: request.param("number")?,
        repos_by_ref_only: if branch.is_empty() { Vec::new() } else { older_repos.collect() },
        branch,
        commit: prefix_param(request, "commit", 64, "hexadecimal digits", u8::is_ascii_hexdigit)?,
        workflow: text("workflow")?.to_lowercase(),
        senders: matching_senders(queries, &text("sender")?.to_lowercase()),
        words,
    })
}

/// Returns the sender values that match a user or token name. Runs record a token by its id, but people
/// search by its name.
fn matching_senders(queries: &Queries, name: &str) -> Vec<String> {
    if name.is_empty() {
        return Vec::new();
    }
    let names = [name, name.trim_start_matches("token:"), name.trim_start_matches('@')];
    let tokens = queries.tokens().filter(|(_, token)| names.contains(&token.name.to_lowercase().as_str()));
    tokens
        .map(|(id, _)| domain::Sender::Token(id).to_string().to_lowercase())
        .chain(names.map(str::to_owned))
        .collect()
}

/// Reads and validates a query parameter that holds an id or commit prefix. Returns it in lower case.
fn prefix_param(
    request: &Request,
    name: &str,
    max: usize,
    expected: &str,
    is_allowed: fn(&u8) -> bool,
) -> Result<String, Problem> {
    let text = request.param::<String>(name)?.unwrap_or_default().trim().to_ascii_lowercase();
    if text.len() > max || !text.as_bytes().iter().all(is_allowed) {
        return Err(Problem::invalid(name, format!("expected at most {max} {expected}")));
    }
    Ok(text)
}

/// Returns the range of run ids with this prefix, or `None` if no id can have it.
fn ids_beginning_with(prefix: &str) -> Option<RangeInclusive<RunId>> {
    match prefix.chars().next() {
        None => Some(RunId(0)..=RunId(u128::MAX)),
        // The first character of a ULID encodes only three bits.
        Some('0'..='7') => {
            Some(format!("{prefix:0<26}").parse().ok()?..=format!("{prefix:Z<26}").parse().ok()?)
        }
        Some(_) => None,
    }
}
