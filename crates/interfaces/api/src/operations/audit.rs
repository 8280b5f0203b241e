//! Reads the audit log, and adds the records of what changes nothing in the state.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use clock::now;
use domain::{AuditRecord, Capability, LogIndex, Timestamp};
use replication::AuditKey;
use state_machine::{RecordAction, RecordRefusedSignIn};

use crate::auth::Caller;
use crate::call::Call;
use crate::declaration::Declaration;
use crate::dto::AuditView;
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::{OrProblem as _, Problem};
use crate::request::Request;
use crate::services::Api;
use crate::settings::describe_audited_changes;
pub use api_model::operations::audit::ListAudit;

/// A page ends after this many archives that may have wanted records, with a cursor to go on.
const MAX_ARCHIVES_PER_PAGE: usize = 4;
/// Anyone can fail to sign in, and any token can be refused. A node records this many of each in a minute, and only
/// logs the others.
const MAX_REFUSALS_PER_MINUTE: u64 = 120;

endpoint!(ListAudit => list_audit);

#[derive(Clone)]
struct Filter {
    actor: Option<String>,
    repo: Option<String>,
    action: String,
    since: Timestamp,
}

impl Filter {
    fn passes(&self, record: &AuditRecord) -> bool {
        record.at >= self.since && self.passes_key(record.into())
    }

    fn passes_key(&self, key: AuditKey<'_>) -> bool {
        let is_of = |pattern: &String| {
            key.repo.is_some_and(|repo| domain::names::matches(pattern, repo))
                || key.prefix.is_some_and(|prefix| {
                    pattern.starts_with(prefix) || domain::names::matches(pattern, prefix)
                })
        };
        key.action.starts_with(&self.action)
            && self.actor.as_ref().is_none_or(|actor| actor.eq_ignore_ascii_case(key.actor))
            && self.repo.as_ref().is_none_or(is_of)
    }

    fn takes_every_key(&self) -> bool {
        self.actor.is_none() && self.repo.is_none() && self.action.is_empty()
    }
}

async fn list_audit(call: &Call<'_, ListAudit>) -> Result<Page<AuditView>, Problem> {
    let params = call.params();
    let PageRequest { limit, cursor } = PageRequest::<LogIndex>::parse(&params.limit, &params.cursor)?;
    let filter = Filter {
        actor: params.actor.text(),
        repo: params.repo.text(),
        action: params.action.text().unwrap_or_default(),
        since: Timestamp(params.since.value()?.unwrap_or(0)),
    };
    call.api.store.linearizable().await.or_problem()?;
    let queries = call.queries();
    let before = cursor.unwrap_or(LogIndex::MAX);
    let view = |(index, record): (LogIndex, &AuditRecord)| {
        (index < before && filter.passes(record)).then(|| {
            (index, AuditView::from_record(index, record, describe_audited_changes(&record.details.changes)))
        })
    };
    // Collect one record beyond the limit to find out whether there is a next page.
    let mut found: Vec<_> = queries.audit_before(before).filter_map(view).take(limit + 1).collect();
    let own = filter.clone();
    let mut skipped = BTreeSet::new();
    if found.len() <= limit && !filter.takes_every_key() {
        skipped = call.api.storage.audit_archives_without(move |key| own.passes_key(key)).await;
    }
    let archives =
        queries.audit_archives_before(before).take_while(|(_, archive)| archive.until >= filter.since);
    let archives = archives.filter(|(_, archive)| !skipped.contains(&archive.blob));
    for (number, (last, archive)) in
        Vec::from_iter(archives.take(MAX_ARCHIVES_PER_PAGE + 1)).into_iter().enumerate()
    {
        if found.len() > limit {
            break;
        }
        let read = match number < MAX_ARCHIVES_PER_PAGE {
            true => Some(call.api.storage.read_audit_archive(archive.blob).await),
            false => None,
        };
        match read {
            Some(Ok(records)) => {
                let matching = records.iter().rev().filter_map(|(index, record)| view((*index, record)));
                found.extend(matching.take(limit + 1 - found.len()));
            }
            Some(Err(error)) if found.is_empty() => {
                let why = format!(
                    "cannot read the audit records {0} to {last}: {error}; older ones follow the cursor {0}",
                    archive.first
                );
                return Err(Problem::new(crate::Code::OutputUnavailable, why));
            }
            // Return what was found. If the archive is unreadable, the next page says so.
            _ => {
                return Ok(Page {
                    next: Some((last + 1).to_string()),
                    ..Page::take(limit, found.into_iter())
                });
            }
        }
    }
    Ok(Page::take(limit, found.into_iter()))
}

/// Records a request that was answered with 403.
pub(crate) async fn record_denial(
    api: &Api,
    caller: &Caller,
    operation: &Declaration,
    request: &Request,
    problem: &Problem,
) {
    static RECORDED: RefusalCounter = RefusalCounter::new();
    // Leave out the id of a token, because people paste secrets there by mistake.
    let values = request.path_values.0.iter().filter(|(name, _)| *name != "token");
    let values = values.map(|(_, value)| common::text::shorten(value, 200).to_string());
    let target = Vec::from_iter([operation.id()].into_iter().chain(values)).join(" ");
    let repo = request.path_values.get("repo").parse().ok();
    let command =
        RecordAction { action: "denied".to_owned(), target, repo, refusal: Some(problem.detail.clone()) };
    tracing::warn!(what = operation.id(), token = %caller.token, why = problem.detail, "refused a request");
    if RECORDED.try_count()
        && let Err(error) = record(api, caller, command).await
    {
        tracing::info!(%error, "cannot write a refused request to the audit log");
    }
}

/// Records what the caller did without changing the state. Does nothing in a cluster without an audit log,
/// so that a backup can be taken while an upgrade from such a release is held up.
pub(crate) async fn record(api: &Api, caller: &Caller, command: RecordAction) -> Result<(), Problem> {
    if api.queries(None).release().has(Capability::AuditLog) {
        api.store.on_behalf_of(&caller.bearer).propose(command.into()).await.or_problem()?;
    }
    Ok(())
}

pub(super) async fn record_sign_in(api: &Api, command: RecordRefusedSignIn) {
    static RECORDED: RefusalCounter = RefusalCounter::new();
    tracing::info!(address = ?command.address, why = command.refusal, "refused a sign-in");
    if RECORDED.try_count()
        && let Err(error) = api.store.propose(command.into()).await
    {
        tracing::info!(%error, "cannot write a refused sign-in to the audit log");
    }
}

/// Holds the current minute times 1000, plus the number of records in it.
struct RefusalCounter(AtomicU64);

impl RefusalCounter {
    const fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    /// Returns false if this minute has its limit of records.
    fn try_count(&self) -> bool {
        let minute = now().0 / 60_000 * 1000;
        let count =
            |known: u64| Some(known.max(minute) + 1).filter(|next| next - minute <= MAX_REFUSALS_PER_MINUTE);
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, count).is_ok()
    }
}
