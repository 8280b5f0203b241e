//! Lists the runs that pass the filters of a request.

pub(crate) mod dates;
pub(super) mod search_text;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use clock::now;
use common::text::shorten;
use domain::{RepoName, RunId, RunKey};
use history::{Condition, RunFilter, RunSearch};

use crate::auth::Caller;
use crate::call::Call;
use crate::declaration::choose;
use crate::dto::RunView;
use crate::dto::names::{EVENTS, RUN_OUTCOMES};
use crate::endpoint::endpoint;
use crate::page::{DEFAULT_LIMIT, Page, PageRequest};
use crate::problem::Problem;
use crate::query::{Named, Queries, RunList};
use crate::services::Api;
pub use api_model::operations::run_list::ListRuns;

endpoint!(ListRuns => list_runs);

async fn list_runs(call: &Call<'_, ListRuns>) -> Result<Page<RunView>, Problem> {
    let params = call.params();
    let query = ListRuns {
        limit: Some(PageRequest::<RunId>::parse(&params.limit, &params.cursor)?.limit),
        cursor: params.cursor.text(),
        repo: params.repo.text(),
        outcome: params.outcome.text(),
        branch: params.branch.text(),
        event: params.event.text(),
        sender: params.sender.text(),
        workflow: params.workflow.text(),
        commit: params.commit.text(),
        number: params.number.value()?,
        github_run_number: params.github_run_number.value()?,
        pull_request: params.pull_request.value()?,
        created: params.created.text(),
        id: params.id.text(),
        search: params.search.text(),
    };
    let (found, next) = find_page(call.api, call.caller, &query).await?;
    Ok(Page { items: found.iter().map(|(id, run)| found.queries.brief_run_view(id, run)).collect(), next })
}

/// Returns one page of runs, and the cursor of the next. Pages call it directly, so that they unpack old runs only once.
pub async fn find_page(
    api: &Api,
    caller: &Caller,
    query: &ListRuns,
) -> Result<(RunList, Option<String>), Problem> {
    let queries = api.queries(Some(caller));
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    let cursor = parse_param::<RunId>("cursor", query.cursor.as_deref())?;
    // `Some(None)` for a repository that is not registered.
    let repo = parse_param::<RepoName>("repo", query.repo.as_deref())?
        .map(|name| queries.find_repo(&name).map(|(id, _)| id));
    let filter = read_filter(&queries, query)?;
    let mut conditions = Vec::from_iter(query.github_run_number.map(Condition::GitHubRunNumber));
    let text = trimmed(query.search.as_deref());
    conditions.extend(search_text::parse(&queries, text, now())?.map(Condition::Text));
    // A list of only the public runs would puzzle somebody who has forgotten their token.
    if caller.is_anonymous() && repo.flatten().is_none() {
        return Err(crate::auth::no_token("listRuns"));
    }
    let mut id =
        prefix_param("id", query.id.as_deref(), 26, "letters and digits", u8::is_ascii_alphanumeric)?;
    if let Ok(key @ RunKey::Number(_)) = id.parse() {
        let named = queries.runs(api).find(Named::Run(key)).await?;
        id = named.find_run(key).map_or(id, |run| run.to_string());
    }
    let Some(ids) = ids_beginning_with(&id).filter(|_| repo != Some(None)) else {
        return Ok((RunList { ids: Vec::new(), queries: queries.open_work() }, None));
    };
    let last = cursor.map_or(*ids.end(), |cursor| RunId(cursor.0.saturating_sub(1)).min(*ids.end()));
    // Collect one run beyond the limit to find out whether there is a next page.
    let search = RunSearch {
        ids: *ids.start()..=last,
        filter,
        conditions,
        ..RunSearch::newest(repo.flatten(), limit + 1)
    };
    let found = queries.runs(api).search(search).await?;
    let Page { items: ids, next } = Page::take(limit, found.ids.iter().map(|id| (*id, *id)));
    Ok((RunList { ids, ..found }, next))
}

pub(super) fn parse_param<T: FromStr<Err: Display>>(
    name: &str,
    text: Option<&str>,
) -> Result<Option<T>, Problem> {
    let parse = |text: &str| {
        text.parse().map_err(|error| Problem::invalid(name, format!("{:?}: {error}", shorten(text, 100))))
    };
    text.map(parse).transpose()
}

fn trimmed(text: Option<&str>) -> &str {
    text.unwrap_or_default().trim()
}

fn read_filter(queries: &Queries, query: &ListRuns) -> Result<RunFilter, Problem> {
    let created = match trimmed(query.created.as_deref()) {
        "" => None,
        text => Some(dates::parse(&text.to_lowercase(), now()).ok_or_else(|| {
            Problem::invalid(
                "created",
                "expected a date such as 2026-03-01, >=2026-03-01 or 2026-03-01..2026-03-07",
            )
        })?),
    };
    Ok(RunFilter {
        outcome: query.outcome.as_deref().map(|name| choose("outcome", name, &RUN_OUTCOMES)).transpose()?,
        event: query.event.as_deref().map(|name| choose("event", name, EVENTS)).transpose()?,
        number: query.number,
        pull_request: query.pull_request,
        created,
        branch: trimmed(query.branch.as_deref()).to_owned(),
        commit: prefix_param(
            "commit",
            query.commit.as_deref(),
            64,
            "hexadecimal digits",
            u8::is_ascii_hexdigit,
        )?,
        workflow: trimmed(query.workflow.as_deref()).to_lowercase(),
        senders: matching_senders(queries, &trimmed(query.sender.as_deref()).to_lowercase()),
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
        .chain(BTreeSet::from(names).into_iter().map(str::to_owned))
        .collect()
}

/// Reads and validates a query parameter that holds an id or commit prefix. Returns it in lower case.
fn prefix_param(
    name: &str,
    text: Option<&str>,
    max: usize,
    expected: &str,
    is_allowed: fn(&u8) -> bool,
) -> Result<String, Problem> {
    let text = trimmed(text).to_ascii_lowercase();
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
