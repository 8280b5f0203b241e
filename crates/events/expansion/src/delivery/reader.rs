//! Reads everything that the runs of a delivery are created from: its commit, workflow files and triggers.

use std::sync::Arc;
use std::time::Instant;

use cluster_state::{Ancestry, Arrival, ClusterState};
use common::text::shorten;
use domain::{
    Capability, Delivery, Event, EventKind, MAX_CHAIN_LENGTH, MAX_TAGS_AT_ONCE, ONLY_TRIGGERS, Repo,
    Triggers, VerifiedFacts,
};
use git::{CloneUrl, Error, Mirrors, Source};
use serde_json::json;
use workflow::NoFiles;
use workflow::contexts::RunFacts;

use super::commit_files::CommitFiles;
use super::failure::{ExpansionError, failed_run};
use super::filter_range::FilterRanges;
use super::pins::ActionPins;
use super::runs::{ExpansionInputs, WorkflowSet, Workflows};
use super::sources::WorkflowSources;
use super::subject::{self, EventCommit};
use super::{merging, out_of_order, payloads, skip, trust, warm_up, workflow_run};
use crate::isolation::tasks::{Expand, FillInputs, ReadTriggers, WorkflowFiles};
use crate::published;
use job_context::contexts::{self, needs};
use storage::traced::spawn_blocking;

const MAX_MESSAGE_CHARS: usize = 4096;
const MAX_TITLE_CHARS: usize = 200;

pub(super) async fn read(
    state: &ClusterState,
    sources: &WorkflowSources,
    delivery: &Delivery,
) -> Result<ExpansionInputs, ExpansionError> {
    // Removing a repository also removes its deliveries, so treat a missing repository as temporary.
    let gone = || ExpansionError::Unavailable("its repository was removed".into());
    let repo = state.repos.get(&delivery.repo).ok_or_else(gone)?;
    let mirrors = &sources.mirrors;
    let url = mirrors.clone_url(repo)?;
    let reader = DeliveryReader { state, sources, mirrors, delivery, repo, url, since: Instant::now() };
    if delivery.event.warm_up.is_some() { Box::pin(reader.read_warm_up()).await } else { reader.read().await }
}

struct DeliveryReader<'a> {
    state: &'a ClusterState,
    sources: &'a WorkflowSources,
    mirrors: &'a Mirrors,
    delivery: &'a Delivery,
    repo: &'a Repo,
    url: CloneUrl,
    /// Refs that were fetched after this time count as current.
    since: Instant,
}

/// Where the workflow files of an event come from.
struct WorkflowOrigin {
    commit: String,
    /// The pull request's head, if it differs from the event's commit.
    head: Option<Source>,
    /// Why the pull request cannot be merged.
    conflict: Option<String>,
}

impl Ancestry for DeliveryReader<'_> {
    async fn is_ancestor(&self, earlier: &str, later: &str) -> bool {
        self.mirrors.history_contains(self.delivery.repo, later, earlier).await
    }
}

impl DeliveryReader<'_> {
    async fn read(&self) -> Result<ExpansionInputs, ExpansionError> {
        let Self { state, sources, mirrors, delivery, repo, since, .. } = *self;
        let source = |git_ref: &str, commit: &str| self.source(git_ref, commit);
        let mut event = (*delivery.event).clone();
        if self.dispatches_main().await? {
            event.git_ref = "main".to_owned();
        }
        if self.builds_merge() {
            event.merge = merging::find_merge_on_base(mirrors, &event, source).await?.map(Arc::new).into();
        }
        let EventCommit { git_ref, commit, is_own } = match event.is_trial() {
            true => subject::resolve_trial(state, mirrors, &event, source("", "")).await?,
            false => subject::resolve(mirrors, &event, source, since).await?,
        };
        event.commit = commit;
        let arrival = self.check_order(&event).await?;
        let is_late = !matches!(arrival, Arrival::InOrder);
        if let Some(why) = arrival.skip_reason(&event.git_ref) {
            return Ok(ExpansionInputs {
                event,
                workflows: Workflows::Skipped(why),
                triggers: None,
                is_late,
            });
        }
        let warning = self.complete_ref_and_payload(&mut event, git_ref);
        self.add_head_commit(&mut event).await?;
        let WorkflowOrigin { commit, head, conflict } = self.resolve_origin(&mut event, is_own).await?;
        let default_ref = mirrors.default_branch(delivery.repo).await?;
        if state.release.has(Capability::TrustLevels) {
            let verified = trust::verify(
                state,
                mirrors,
                repo,
                &event,
                source("", ""),
                default_ref.clone(),
                conflict.is_some(),
            )
            .await?;
            let chain_length = state.chain_length(delivery).into();
            let has_committed_actions = repo.edition().has(domain::NewDefault::CommittedActions).into();
            let workflow_commit =
                if state.release.has(Capability::CommitFeatures) { commit.clone() } else { String::new() }
                    .into();
            event.verified = Some(Arc::new(VerifiedFacts {
                chain_length,
                workflow_commit,
                has_committed_actions,
                has_token_aliases: repo.edition().has(domain::NewDefault::TokenAliases).into(),
                is_private: trust::is_private(state, delivery.repo, &event).into(),
                ..verified
            }))
            .into();
        }
        let (files, reservation) = match sources.read_workflows(delivery.repo, &commit).await {
            // Trying again would not help, so create a failed run that the person who pushed can see.
            Err(Error::TooLarge { path, why }) => {
                let workflows = Workflows::Unusable(failed_run(&path, &why).into());
                return Ok(ExpansionInputs { event, workflows, triggers: None, is_late });
            }
            read => read?,
        };
        let triggers = match event.kind {
            EventKind::Push if event.git_ref == default_ref && !event.is_trial() => {
                self.read_triggers(&event, &files).await?
            }
            _ => None,
        };
        if *delivery.only_path == *ONLY_TRIGGERS {
            let why = "it only read the workflows: the repository was enabled, or a job's token has pushed"
                .to_owned();
            return Ok(ExpansionInputs { event, workflows: Workflows::Skipped(why), triggers, is_late });
        }
        if let Some(why) = self.why_skipped(&event).await? {
            return Ok(ExpansionInputs { event, workflows: Workflows::Skipped(why), triggers, is_late });
        }
        // A wrong name or input says nothing about the commit, so it gets neither a run nor a status.
        let event = match self.fill_inputs(&event, &files).await? {
            Ok(event) => event,
            Err(why) => {
                return Ok(ExpansionInputs { event, workflows: Workflows::Skipped(why), triggers, is_late });
            }
        };
        let ranges = FilterRanges::find(state, mirrors, delivery, &event).await;
        let task = self.expand_task(event, files, &default_ref, &ranges);
        let event = task.event.clone();
        let shared = published::shared_repositories(state, mirrors, &repo.name, &event);
        let pins =
            ActionPins::new(mirrors.clone(), Arc::new(sources.rules.with_cluster_settings(state)), shared);
        let commit_files = CommitFiles::new(
            mirrors.clone(),
            pins,
            delivery.repo,
            commit,
            Arc::clone(&task.files),
            event.clone(),
            head,
        );
        let settings = repo.trust.clone();
        let searched = Arc::clone(&task.files);
        let unknown_ids =
            spawn_blocking(move || trust::unknown_id_warnings(&settings, &searched)).await.unwrap_or_else(
                |error| vec![(None, format!("could not search the files for the forge's ids: {error}"))],
            );
        let of_chain = event.ends_long_chain().then(|| {
            format!(
                "this run waits for approval, because runs seem to start each other: {MAX_CHAIN_LENGTH} in a row had the \
                 same sender, and each began while the one before it had credentials"
            )
        });
        let of_tags = event.is_among_many_tags().then(|| {
            format!(
                "this run waits for approval, because more than {MAX_TAGS_AT_ONCE} tags were pushed at once"
            )
        });
        let of_all = warning.into_iter().chain(of_chain).chain(of_tags).map(|text| (None, text));
        let warnings = of_all.chain(unknown_ids).collect();
        let commit_files = Arc::new(commit_files.with_ranges(ranges));
        let isolation = sources.isolation.clone();
        let files =
            WorkflowSet { task, commit_files, isolation, conflict, warnings, _reservation: reservation };
        Ok(ExpansionInputs { event, workflows: Workflows::Files(files.into()), triggers, is_late })
    }

    /// Reads the newest commit of the base, and nothing of the run that has caused the warm-up.
    async fn read_warm_up(&self) -> Result<ExpansionInputs, ExpansionError> {
        let Self { state, sources, mirrors, delivery, repo, .. } = *self;
        let commit = self.current_commit(&delivery.event.git_ref).await?;
        let default_ref = mirrors.default_branch(delivery.repo).await?;
        let mut event = Event { commit: commit.clone(), ..(*delivery.event).clone() };
        event.verified = Some(Arc::new(warm_up::verify(&event, repo, &default_ref))).into();
        warm_up::complete(&mut event, &contexts::repository_facts(delivery.repo, repo), &default_ref);
        let (files, reservation) = sources.read_workflows(delivery.repo, &commit).await?;
        let shared = published::shared_repositories(state, mirrors, &repo.name, &event);
        let pins =
            ActionPins::new(mirrors.clone(), Arc::new(sources.rules.with_cluster_settings(state)), shared);
        let commit_files = CommitFiles::new(
            mirrors.clone(),
            pins,
            delivery.repo,
            commit,
            Arc::clone(&files),
            event.clone(),
            None,
        );
        let set = WorkflowSet {
            task: self.expand_task(event.clone(), files, &default_ref, &FilterRanges::default()),
            commit_files: Arc::new(commit_files),
            isolation: sources.isolation.clone(),
            conflict: None,
            warnings: Vec::new(),
            _reservation: reservation,
        };
        Ok(ExpansionInputs { event, workflows: Workflows::Files(set.into()), triggers: None, is_late: false })
    }

    fn source(&self, git_ref: &str, commit: &str) -> Source {
        Source {
            repo: self.delivery.repo,
            url: self.url.clone(),
            git_ref: git_ref.to_owned(),
            commit: commit.to_owned(),
        }
    }

    fn builds_merge(&self) -> bool {
        self.repo.checks.builds_merge && self.delivery.event.kind.builds_pull_request()
    }

    async fn current_commit(&self, git_ref: &str) -> Result<String, Error> {
        Ok(self.mirrors.resolve_ref(&self.source(git_ref, ""), self.since).await?.commit)
    }

    /// Asks git whether a later move of the same ref was reported or built before this event.
    async fn check_order(&self, event: &Event) -> Result<Arrival, Error> {
        if let Some(steps) = self.state.possibly_newer_steps(self.delivery) {
            return if steps.is_empty() {
                Ok(Arrival::InOrder)
            } else {
                self.compare_with_steps(event).await
            };
        }
        let Event { git_ref, commit, .. } = event;
        for later in out_of_order::possibly_newer_commits(self.state, self.delivery, commit) {
            // The event is not outdated if a force push has moved the branch back to this commit.
            if self.mirrors.history_contains(self.delivery.repo, later, commit).await
                && self.current_commit(git_ref).await? != *commit
            {
                return Ok(Arrival::Outdated { newer: later.to_owned() });
            }
        }
        Ok(Arrival::InOrder)
    }

    async fn compare_with_steps(&self, event: &Event) -> Result<Arrival, Error> {
        // This fetch also brings the newer commits into a mirror that lacks them.
        let tip = match self.current_commit(&event.git_ref).await {
            Ok(tip) => Some(tip),
            // Some forges have no refs for pull requests.
            Err(Error::NoSuchCommit { .. }) => None,
            Err(error) => return Err(error),
        };
        Ok(self.state.arrival(self.delivery, &event.commit, tip.as_deref(), self).await)
    }

    /// Returns a skip reason if the commit message contains a marker such as `[skip ci]`.
    async fn why_skipped(&self, event: &Event) -> Result<Option<String>, Error> {
        // Do not read the message of a merged pull request, because its head commit may be gone.
        let is_merged = event.merge.as_ref().is_some_and(|merge| merge.object.is_empty());
        if is_merged || event.is_trial() || !matches!(event.kind, EventKind::Push | EventKind::PullRequest) {
            return Ok(None);
        }
        let message = self.mirrors.commit_message(self.delivery.repo, &event.commit).await?;
        Ok(skip::find_marker(&message).map(|marker| format!("the message of {} says {marker}", event.commit)))
    }

    /// Completes a push that a comparison has found. A list of refs has no commit messages.
    async fn add_head_commit(&self, event: &mut Event) -> Result<(), Error> {
        if let Some(mut payload) = payloads::of_found_push(event) {
            let message = self.mirrors.commit_message(self.delivery.repo, &event.commit).await?;
            let message = shorten(message.trim_end(), MAX_MESSAGE_CHARS);
            event.title = shorten(message.lines().next().unwrap_or_default(), MAX_TITLE_CHARS);
            payload["head_commit"] = json!({ "id": event.commit, "message": message });
            event.payload = payload.to_string();
        }
        Ok(())
    }

    /// Returns whether this is a dispatch without a ref, for which the repository's edition takes the branch `main`.
    async fn dispatches_main(&self) -> Result<bool, ExpansionError> {
        let event = &self.delivery.event;
        let lacks_ref = event.kind == EventKind::WorkflowDispatch && event.git_ref.is_empty();
        // During an upgrade, the branch must not depend on which node expands the event.
        let prefers_main = self.state.release.has(Capability::StrictEditions)
            && !self.state.has_default(self.repo, domain::NewDefault::DefaultBranchDispatch);
        if !lacks_ref || !prefers_main {
            return Ok(false);
        }
        match self.mirrors.resolve_ref(&self.source("refs/heads/main", ""), self.since).await {
            Ok(_) => Ok(true),
            Err(git::Error::NoSuchCommit { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Sets the event's full ref name, and builds the payload of a `workflow_run` event. Returns a warning if
    /// the event's ref does not contain its commit.
    fn complete_ref_and_payload(&self, event: &mut Event, git_ref: String) -> Option<String> {
        let warning = (git_ref.is_empty() && !event.git_ref.is_empty()).then(|| {
            format!(
                "this run has no ref: the event names {}, which does not contain its commit",
                event.git_ref
            )
        });
        if !event.git_ref.starts_with("refs/") {
            if event.kind == EventKind::WorkflowDispatch {
                event.payload = payloads::with_ref(&event.payload, &git_ref);
            }
            event.git_ref = git_ref;
        }
        if let Some(cause) = event.cause {
            event.payload = workflow_run::payload(self.state, cause, &event.payload);
        }
        warning
    }

    /// Finds the commit to read workflow files from. Also merges a pull request, if the repository builds
    /// merges.
    async fn resolve_origin(&self, event: &mut Event, is_own: bool) -> Result<WorkflowOrigin, Error> {
        let source = |git_ref: &str, commit: &str| self.source(git_ref, commit);
        // Outsiders must not control what runs, so a pull request from a fork uses its target branch's
        // workflows.
        let is_untrusted = (event.has_foreign_head() || !is_own) && event.merge.is_none();
        let mut conflict = None;
        if self.builds_merge() && is_own && event.merge.is_none() {
            match merging::try_merge(self.mirrors, event, source, self.since).await? {
                Ok(merge) => event.merge = merge.map(Arc::new).into(),
                Err(unmergeable) => conflict = Some(unmergeable.to_string()),
            }
        }
        let commit = match is_untrusted {
            true => self.current_commit(&event.base_ref).await?,
            false => event.ref_and_commit().1.to_owned(),
        };
        let head = subject::pull_request_source(event, source, is_own);
        if !is_own {
            event.commit.clone_from(&commit);
        }
        Ok(WorkflowOrigin { commit, head, conflict })
    }

    /// Reads the default branch's triggers after a push to it. Uses the branch's current head rather than the
    /// pushed commit, because pushes may be expanded out of order.
    async fn read_triggers(
        &self,
        event: &Event,
        pushed: &WorkflowFiles,
    ) -> Result<Option<Triggers>, ExpansionError> {
        let head = match self.current_commit(&event.git_ref).await {
            // The branch was deleted in the meantime.
            Err(Error::NoSuchCommit { .. }) => return Ok(None),
            found => found?,
        };
        let files = match head == event.commit {
            true => Arc::clone(pushed),
            false => match self.mirrors.read_workflows(self.delivery.repo, &head).await {
                // Keep the previous triggers. The push that made the files too large gets its own failed run.
                Err(Error::TooLarge { .. }) => return Ok(None),
                read => read?.into(),
            },
        };
        let task = ReadTriggers { files, git_ref: event.git_ref.clone() };
        Ok(Some(self.sources.isolation.run(task, Arc::new(NoFiles)).await?))
    }

    /// Fills in the default inputs of a dispatch, as a forge would. The inner error says why it is refused.
    async fn fill_inputs(
        &self,
        event: &Event,
        files: &WorkflowFiles,
    ) -> Result<Result<Event, String>, ExpansionError> {
        if event.kind != EventKind::WorkflowDispatch || self.delivery.only_path.is_empty() {
            return Ok(Ok(event.clone()));
        }
        let (path, bytes) = match workflow::find_workflow(files, &self.delivery.only_path) {
            Ok(found) => found,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let task = FillInputs { event: event.clone(), workflow: bytes.clone() };
        Ok(self.sources.isolation.run(task, Arc::new(NoFiles)).await?.map_err(|why| format!("{path}: {why}")))
    }

    /// Builds the task for the child process. Fills in the event's `repository` field, as a forge would.
    fn expand_task(
        &self,
        mut event: Event,
        files: WorkflowFiles,
        default_ref: &str,
        ranges: &FilterRanges,
    ) -> Expand {
        use EventKind::{RepositoryDispatch, Schedule, WorkflowDispatch, WorkflowRun};
        let Self { state, delivery, repo, .. } = *self;
        let facts = RunFacts {
            variables: needs::variables(state, Some(delivery.repo)),
            labels: contexts::cluster_labels(state),
            sender_name: contexts::actor_name(state, Some(repo), &event.sender),
            ..contexts::repository_facts(delivery.repo, repo)
        };
        if matches!(event.kind, RepositoryDispatch | Schedule | WorkflowDispatch | WorkflowRun)
            || event.is_trial()
            || payloads::of_found_push(&event).is_some()
        {
            event.payload =
                payloads::with_repository(&event.payload, &facts, default_ref).unwrap_or(event.payload);
        }
        Expand {
            files,
            event,
            with_own_range: ranges.workflows_with_own_range(),
            only_path: Arc::clone(&delivery.only_path),
            facts,
            release: state.release,
        }
    }
}
