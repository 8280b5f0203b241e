//! Jobs and their attempts.

use domain::{Attempt, AttemptId, JobId, Waits};
use futures::future::join_all;
use warp::http::StatusCode;

use super::dto::names::JOB_STATES;
use super::dto::{AttemptView, JobView};
use super::page::{Page, Wanted};
use super::problem::Problem;
use super::request::Request;
use super::routes::Api;
use super::{Answer, artifacts, json};

pub(super) fn list(api: &Api, request: &Request) -> Answer {
    let wanted = Wanted::<JobId>::of(request)?;
    let filter = request.choice("state", &JOB_STATES)?;
    let state = api.store.state();
    let waits = Waits::new(&state, crate::api::now());
    let newest_first: Box<dyn Iterator<Item = _>> = match wanted.cursor {
        Some(cursor) => Box::new(state.jobs.range(..cursor).rev()),
        None => Box::new(state.jobs.iter().rev()),
    };
    let entries = newest_first
        .filter(|(_, job)| filter.is_none_or(|text| job.state.as_str() == text))
        .map(|(id, job)| (*id, JobView::of(&state, &waits, *id, job)));
    json(StatusCode::OK, &Page::take(wanted.limit, entries))
}

pub(super) fn get(api: &Api, request: &Request) -> Answer {
    let key: JobId = super::runs::job_named(api, request)?;
    let state = api.store.state();
    let job = state.jobs.get(&key).ok_or_else(|| Problem::not_found("job", &key))?;
    json(StatusCode::OK, &JobView::of(&state, &Waits::new(&state, crate::api::now()), key, job))
}

pub(super) async fn attempts(api: &Api, request: &Request) -> Answer {
    let job: JobId = super::runs::job_named(api, request)?;
    let state = api.store.state();
    if !state.jobs.contains(&job) {
        return Err(Problem::not_found("job", &job));
    }
    let views: Vec<_> = state.attempts_of(job).map(|(id, attempt)| view(api, *id, attempt)).collect();
    json(StatusCode::OK, &Page { items: join_all(views).await, next: None })
}

pub(super) fn find(api: &Api, request: &Request) -> Result<(AttemptId, Attempt), Problem> {
    let key = AttemptId { job: super::runs::job_named(api, request)?, number: request.id("number")? };
    let state = api.store.state();
    let attempt = state.attempts.get(&key).ok_or_else(|| Problem::not_found("attempt", &key))?;
    Ok((key, attempt.clone()))
}

pub(super) async fn attempt(api: &Api, request: &Request) -> Answer {
    let (key, attempt) = find(api, request)?;
    json(StatusCode::OK, &view(api, key, &attempt).await)
}

async fn view(api: &Api, id: AttemptId, attempt: &Attempt) -> AttemptView {
    let files = artifacts::first_files(api, id).await;
    AttemptView::of(&api.store.state(), id, attempt, files)
}
