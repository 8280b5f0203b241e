//! Applies settings twice: to a copy of the state, and to the cluster if nothing was refused there.

use super::describe_changes;
use super::plan::Plan;
use super::write::{Destination, Writer};
use crate::context::Context;
use crate::dto::stored_settings::{SettingsReport, WantedSettings};
use crate::problem::{Code, OrProblem as _, Problem};
use crate::query::Queries;

pub(crate) async fn apply(call: &Context<'_>, wanted: &WantedSettings) -> Result<SettingsReport, Problem> {
    let before = call.queries();
    let stored = before.scan(Queries::stored_settings).await??;
    let plan = Plan::new(wanted, &before, &stored)?;
    let expected =
        Box::pin(Writer::new(call, &plan, Destination::Copy, before.clone(), stored).run()).await?;
    if wanted.dry_run {
        return Ok(expected);
    }
    if let Some(first) = expected.missing.first().filter(|_| !wanted.skip_missing) {
        let all = Vec::from_iter(expected.missing.iter().map(|one| format!("{}: {}", one.key, one.reason)));
        return Err(Problem {
            field: Some(first.key.clone()),
            ..Problem::new(Code::Conflict, all.join("; "))
        });
    }
    if !wanted.lift_protections && !expected.lifted_protections.is_empty() {
        return Err(Problem::new(Code::LiftsProtection, expected.lifted_protections.join("; ")));
    }
    if expected.changes.is_empty() {
        return Ok(expected);
    }
    // Asking the forges may have taken long.
    call.api.store.linearizable().await.or_problem()?;
    let current = call.queries();
    for change in describe_changes(&current.setting_changes_since(&before)) {
        if plan.listed.keys().chain(&plan.removals).any(|key| key.to_string() == change.key) {
            return Err(Problem::new(
                Code::Conflict,
                format!("somebody has just changed {}; try again", change.key),
            ));
        }
    }
    let stored = current.scan(Queries::stored_settings).await??;
    Box::pin(Writer::new(call, &plan, Destination::Cluster, current, stored).run()).await.map_err(|problem| {
        let detail =
            format!("{}; earlier changes are stored, and applying again does the rest", problem.detail);
        // These codes promise that nothing was changed.
        let code = if matches!(problem.code, Code::Unavailable | Code::NoSpace) {
            Code::OutcomeUnknown
        } else {
            problem.code
        };
        Problem { field: problem.field, ..Problem::new(code, detail) }
    })
}
