//! Adds the groups of a segment to the index.

use cluster_state::ClusterState;
use domain::{Outcome, Run, RunId, TrustLevel};
use rusqlite::{Connection, params};

use super::deployments::is_deployment;
use super::filter::{file_name, outcome_name, pull_request_branch, pull_request_number};
use super::hosts::{host_text, run_has_unknown_hosts};
use super::signatures::write::BlockWriter;
use super::sql::{id_value, job_value, number, repo_value};
use super::texts::{failure_text, job_text, title_text};
use super::tokens::{field_tokens, text_tokens};
use crate::Error;
use crate::segment::{self, ArchivedGroup};

pub(crate) fn insert(connection: &Connection, source: i64, segment: &[u8]) -> Result<(), Error> {
    let mut blocks = BlockWriter::new(connection, source)?;
    for frame in segment::split(segment)? {
        let mut state = ClusterState::default();
        state.show_group(ArchivedGroup::from_frame(frame)?.group);
        let group = connection
            .prepare_cached("INSERT INTO groups (source, frame) VALUES (?, ?)")?
            .insert(params![source, frame])?;
        for (id, run) in state.runs.iter() {
            insert_run(connection, &mut blocks, group, &state, *id, run)?;
        }
        let mut insert = connection.prepare_cached("INSERT INTO deliveries VALUES (?, ?, ?)")?;
        for (id, delivery) in state.deliveries.iter() {
            insert.execute(params![repo_value(Some(delivery.repo)), id_value(id.0), group])?;
        }
        let mut insert = connection.prepare_cached("INSERT INTO deployments VALUES (?, ?, ?, ?, ?, ?)")?;
        for (id, job) in state.jobs.iter().filter(|(id, job)| is_deployment(&state, **id, job)) {
            let environment = job.environment.as_deref().map(str::to_lowercase);
            let succeeded_at = (job.outcome() == Some(Outcome::Succeeded)).then(|| number(job.finished_at.0));
            insert.execute(params![
                repo_value(state.repo_of(id.run)),
                job_value(*id),
                group,
                environment,
                succeeded_at,
                number(job.finished_at.0)
            ])?;
        }
    }
    blocks.flush()
}

fn insert_run(
    connection: &Connection,
    blocks: &mut BlockWriter<'_>,
    group: i64,
    state: &ClusterState,
    id: RunId,
    run: &Run,
) -> Result<(), Error> {
    let event = &run.event;
    let first = state.first_run_id(id);
    let title = title_text(run);
    let jobs = job_text(state, id);
    let failures = failure_text(state, id, run);
    blocks.add(id, run, text_tokens(&title, &jobs, &failures).chain(field_tokens(state, id, run)))?;
    let detail_id = connection
        .prepare_cached("INSERT INTO details (grp, jobs_key, failures_key, hosts, has_unknown_hosts) VALUES (?, ?, ?, ?, ?)")?
        .insert(params![group, jobs, failures, host_text(state, id), run_has_unknown_hosts(state, id)])?;
    let mut insert = connection.prepare_cached(
        "INSERT INTO runs
         VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
    )?;
    insert.execute(params![
        repo_value(run.repo),
        id_value(id.0),
        group,
        !state.purpose(id).is_side_run(),
        title,
        event.commit,
        outcome_name(run),
        event.kind.as_str(),
        event.git_ref,
        pull_request_branch(run),
        event.sender.to_lowercase(),
        run.rerun_by.as_deref().map(str::to_lowercase),
        run.name.to_lowercase(),
        run.path.to_lowercase(),
        file_name(&run.path).to_lowercase(),
        &*run.path,
        event.is_trial(),
        event.counts_for_ref(),
        run.jobs,
        number(run.number),
        first.numeric().map(number),
        run.delivery.map(|delivery| id_value(delivery.0)),
        event.status_commit(),
        artifact_list(state, id),
        state.github_run_number(id, run).map(number),
        pull_request_number(run).map(number),
        number(run.created_at.0),
        detail_id,
        event.trust() == TrustLevel::ProtectedRef,
    ])?;
    Ok(())
}

pub(super) fn artifact_list(state: &ClusterState, run: RunId) -> String {
    let uploads = state.uploads(run).map(|((_, name), entry)| format!("/{name}/:{}/", entry.id));
    // Release 0.1 listed each file in its attempt.
    let attempts = state.jobs_of(run).flat_map(|(job, _)| state.attempts_of(job));
    let files =
        attempts.flat_map(|(_, attempt)| attempt.artifacts.chunk_by(|one, next| one.name == next.name));
    let names = files
        .map(|files| &files[0].name)
        .filter(|name| ![domain::STEP_SUMMARY, domain::TEST_RESULTS].contains(&name.as_str()));
    uploads.chain(names.map(|name| format!("/{name}/"))).collect()
}
