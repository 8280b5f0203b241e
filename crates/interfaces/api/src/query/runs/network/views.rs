//! Builds the views of network records, for one run and for a search.

use common::text::shorten;
use domain::{
    AttemptId, ContactOrigin, ContactResult, HostRule, JobId, LogRemoval, NetworkContact, RepoId, RunId,
    StoredNetworkRecord,
};
use history::{Condition, RunSearch, Term};

use super::exact_rule;
use super::new_hosts::NewHosts;
use crate::dto::network_records::{
    ContactResultName, NetworkContactView, NetworkRecordState, NetworkRecordView,
};
use crate::page::{Page, PageRequest};
use crate::problem::Problem;
use crate::query::{RunQueries, Runs};

const CONTACTS_PER_PAGE: usize = 5000;
const RUNS_PER_PAGE: usize = 100;
const STEP_NAME_CHARS: usize = 60;

pub(crate) struct HostSearch {
    pub(crate) host: Option<HostRule>,
    pub(crate) repo: Option<RepoId>,
    pub(crate) only_incomplete: bool,
}

impl Runs<'_> {
    /// The snapshot must have the attempt's run.
    pub async fn network_record_view(&self, id: AttemptId) -> Option<NetworkRecordView> {
        let new = self.new_hosts_of(&[id]).await.unwrap_or_default();
        self.known.record_view(id, &new, None)
    }

    /// `only` may be a group. The snapshot must have the run.
    pub(crate) async fn network_records(
        &self,
        run: RunId,
        only: Option<JobId>,
        page: PageRequest<AttemptId>,
    ) -> Page<NetworkRecordView> {
        let state = &self.known.state;
        let is_wanted = |id: &AttemptId| {
            Some(*id) > page.cursor
                && only.is_none_or(|only| state.job_and_enclosing_groups(id.job).any(|job| job == only))
        };
        let attempts = Vec::from_iter(state.attempts_of_run(run).filter(is_wanted).take(page.limit + 1));
        let new = self.new_hosts_of(&attempts).await.unwrap_or_default();
        fill_page(&attempts, page.limit, |id| self.known.record_view(id, &new, None))
    }

    pub(crate) async fn search_hosts(
        &self,
        search: &HostSearch,
        page: PageRequest<AttemptId>,
    ) -> Result<Page<NetworkRecordView>, Problem> {
        // The cursor's own run may have no match left, and one more shows whether there is a next page.
        let limit = page.limit.min(RUNS_PER_PAGE) + 2;
        let mut runs = RunSearch { has_side_runs: true, ..RunSearch::newest(search.repo, limit) };
        runs.conditions.extend(search.host.clone().map(|host| Condition::Text(Term::Host(host))));
        runs.conditions.extend(search.only_incomplete.then_some(Condition::Text(Term::UnknownHosts)));
        if let Some(cursor) = page.cursor {
            runs.ids = RunId(0)..=cursor.job.run;
        }
        let found = self.search(runs).await?;
        let queries = &found.queries;
        let mut attempts = Vec::new();
        for (id, attempt) in found.ids.iter().flat_map(|run| history::own_attempts(&queries.state, *run)) {
            let mut endpoints = attempt.network_record().into_iter().flat_map(|record| record.endpoints());
            if page.cursor.is_none_or(|cursor| id.job.run != cursor.job.run || *id > cursor)
                && search
                    .host
                    .as_ref()
                    .is_none_or(|rule| endpoints.any(|(host, port)| rule.matches(host, port)))
                && (!search.only_incomplete || history::has_unknown_hosts(&queries.state, *id, attempt))
            {
                attempts.push(*id);
            }
        }
        let view = |id| queries.record_view(id, &NewHosts::default(), search.host.as_ref());
        let Page { items, next } = fill_page(&attempts, page.limit, view);
        let end_of =
            |run: &RunId| AttemptId { job: JobId { run: *run, index: u16::MAX }, number: 1 }.to_string();
        Ok(Page { items, next: next.or_else(|| found.ids.get(limit - 1).map(end_of)) })
    }
}

fn fill_page(
    attempts: &[AttemptId],
    limit: usize,
    view: impl Fn(AttemptId) -> Option<NetworkRecordView>,
) -> Page<NetworkRecordView> {
    let mut items = Vec::new();
    let mut contacts = 0;
    for (at, id) in attempts.iter().enumerate() {
        let Some(item) = view(*id) else { continue };
        contacts += item.contacts.len();
        items.push(item);
        if at + 1 < attempts.len() && (items.len() >= limit || contacts >= CONTACTS_PER_PAGE) {
            return Page { items, next: Some(id.to_string()) };
        }
    }
    Page::complete(items)
}

impl RunQueries {
    /// Returns None also for a record that was deleted.
    pub(super) fn network_record(&self, id: AttemptId) -> Option<&StoredNetworkRecord> {
        self.attempt(id)?.network_record().filter(|_| self.log_removal(id) != Some(LogRemoval::Deleted))
    }

    fn record_view(
        &self,
        id: AttemptId,
        new: &NewHosts,
        only: Option<&HostRule>,
    ) -> Option<NetworkRecordView> {
        let job = self.job(id.job)?;
        let attempt = self.attempt(id)?;
        let record = attempt.network_record();
        let new_hosts = new.by_job.get(&job.key);
        let mut contacts = Vec::from_iter(record.into_iter().flat_map(|record| record.contacts()));
        contacts.retain(|one| only.is_none_or(|rule| rule.matches(&one.host, one.port)));
        contacts.sort_by(|one, other| one.origin.cmp(&other.origin));
        let steps = if contacts.is_empty() { Vec::new() } else { self.attempt_view(id, attempt).steps };
        let mut contacts = Vec::from_iter(contacts.into_iter().map(contact_view));
        for contact in &mut contacts {
            let step = contact.step.and_then(|number| steps.get(usize::from(number - 1)));
            contact.step_name =
                step.filter(|step| !step.name.is_empty()).map(|step| shorten(&step.name, STEP_NAME_CHARS));
            contact.is_new = new_hosts.is_some_and(|hosts| hosts.contains_key(&contact.host));
        }
        Some(NetworkRecordView {
            run: id.job.run.to_string(),
            run_name: self.run_name(id.job.run),
            job: id.job.to_string(),
            job_key: job.key.to_string(),
            attempt: id.number,
            started_at: crate::dto::time(attempt.started_at),
            state: match record {
                None if attempt.outcome.is_none() => NetworkRecordState::Running,
                None => NetworkRecordState::NotRecorded,
                Some(_) if self.network_record(id).is_none() => NetworkRecordState::Deleted,
                Some(_) => NetworkRecordState::Recorded,
            },
            rules: record.into_iter().flat_map(|record| &record.rules).map(Into::into).collect(),
            gaps: record.into_iter().flat_map(|record| &record.gaps).map(|gap| (*gap).into()).collect(),
            compared_with: new_hosts.map(|_| new.git_ref.clone()),
            contacts,
        })
    }
}

fn contact_view(contact: NetworkContact) -> NetworkContactView {
    let (step, service) = match contact.origin {
        ContactOrigin::Step(index) => (Some(index.saturating_add(1)), None),
        ContactOrigin::Service(name) => (None, Some(name)),
    };
    let (result, source) = match &contact.result {
        ContactResult::Allowed => (ContactResultName::Allowed, None),
        ContactResult::Warned(source) => (ContactResultName::Warned, Some(source)),
        ContactResult::Refused(source) => (ContactResultName::Refused, Some(source)),
    };
    NetworkContactView {
        step,
        step_name: None,
        service,
        result,
        rule: source.map(ToString::to_string),
        remedy: source
            .and_then(|source| Some(source.remedy(&exact_rule(&contact.host, contact.port)?.to_string()))),
        host: contact.host,
        port: Some(contact.port).filter(|port| *port > 0),
        protocol: NetworkContactView::protocol_name(contact.protocol).to_owned(),
        count: contact.count,
        is_new: false,
    }
}
