//! Reads everything that the runs of a delivery are created from: its commit, workflow files and triggers.
//!
//! [`DeliveryReader::read`] shows the steps. It clones the delivery's event and completes it on the way, because a
//! webhook may name only a branch, and what it claims must be checked against the node's *mirror*: its bare clone of
//! the repository.
//!
//! - The *triggers* are what the default branch's workflows listen for. The cluster stores them after each push
//!   there.
//! - A *trial* is a run of somebody's local changes. Its commit comes with the delivery, not from the forge.
//! - A *move* is the change of a ref to another commit. A ref's *history* lists its moves, which it calls steps.

mod again;

use std::sync::Arc;
use std::time::Instant;

use cluster_state::options::BUILDS_MERGE;
use cluster_state::{Ancestry, Arrival, ClusterState};
use common::text::shorten;
use domain::{
    Delivery, Event, EventKind, MAX_CHAIN_LENGTH, MAX_TAGS_AT_ONCE, ONLY_TRIGGERS, Repo, Triggers,
    VerifiedFacts,
};
use git::{CloneUrl, Error, Mirrors, Source};
use job_context::contexts::{self, needs};
use serde_json::json;
use traced::spawn_blocking;
use workflow::NoFiles;
use workflow::contexts::RunFacts;

use super::capacity::Reservation;
use super::commit_files::CommitFiles;
use super::failure::{ExpansionError, failed_run};
use super::filter_range::FilterRanges;
use super::pins::ActionPins;
use super::runs::{ExpansionInputs, WorkflowSet, Workflows};
use super::sources::WorkflowSources;
use super::subject::{self, EventCommit};
use super::{dropped, holds, merging, out_of_order, payloads, skip, trust, unstarted, warm_up, workflow_run};
use crate::isolation::tasks::{Expand, FillInputs, ReadTriggers, WorkflowFiles};
use crate::published;

pub use again::{RereadError, needs_rereading};

const MAX_MESSAGE_CHARS: usize = 4096;
const MAX_TITLE_CHARS: usize = 200;

pub(super) async fn read(
    state: &ClusterState,
    sources: &WorkflowSources,
    delivery: &Delivery,
) -> Result<ExpansionInputs, ExpansionError> {
    let reader = DeliveryReader::new(state, sources, delivery)?;
    if delivery.event.warm_up.is_some() { Box::pin(reader.read_warm_up()).await } else { reader.read().await }
}

struct DeliveryReader<'a> {
    state: &'a ClusterState,
    sources: &'a WorkflowSources,
    mirrors: &'a Mirrors,
    delivery: &'a Delivery,
    repo: &'a Repo,
    url: CloneUrl,
    /// When the reading began. A ref that was fetched after this time counts as current.
    started_at: Instant,
}

/// Where the workflow files of an event come from.
struct WorkflowOrigin {
    commit: String,
    /// The pull request's head, if it differs from the event's commit.
    head: Option<Source>,
    /// Why the pull request cannot be merged.
    conflict: Option<String>,
}

/// The workflow files that were read, and their place in the node's limited memory for such files.
struct LoadedFiles {
    files: WorkflowFiles,
    reservation: Reservation,
}

impl Ancestry for DeliveryReader<'_> {
    async fn is_ancestor(&self, earlier: &str, later: &str) -> bool {
        self.mirrors.history_contains(self.delivery.repo, later, earlier).await
    }
}

impl<'a> DeliveryReader<'a> {
    fn new(
        state: &'a ClusterState,
        sources: &'a WorkflowSources,
        delivery: &'a Delivery,
    ) -> Result<Self, ExpansionError> {
        // Removing a repository also removes its deliveries, so treat a missing repository as temporary.
        let gone = || ExpansionError::Unavailable("its repository was removed".into());
        let repo = state.repos.get(&delivery.repo).ok_or_else(gone)?;

        let mirrors = &sources.mirrors;
        let url = mirrors.clone_url(repo)?;
        Ok(Self { state, sources, mirrors, delivery, repo, url, started_at: Instant::now() })
    }

    async fn read(&self) -> Result<ExpansionInputs, ExpansionError> {
        // Find the commit, and drop the event if a newer one has overtaken it.
        let mut event = (*self.delivery.event).clone();
        let EventCommit { git_ref, commit, is_own } = self.resolve_commit(&mut event).await?;
        event.commit = commit;

        let arrival = self.check_order(&event).await?;
        // A late event has a newer commit on its ref. It is still built, unless `skip_reason` finds that needless.
        let is_late = !matches!(arrival, Arrival::InOrder);
        let skipped = |event, why, triggers| {
            Ok(ExpansionInputs { event, workflows: Workflows::Skipped(why), triggers, is_late })
        };
        if let Some(why) = arrival.skip_reason(&event.git_ref) {
            return skipped(event, why, None);
        }

        // Complete the event with what git knows.
        let ref_warning = complete_ref(&mut event, git_ref);
        if let Some(cause) = event.cause {
            // The payload of a `workflow_run` event describes the run that has caused it.
            event.payload = workflow_run::payload(self.state, cause, &event.payload);
        }
        self.add_head_commit(&mut event).await?;
        let origin = self.resolve_origin(&mut event, is_own).await?;
        let default_ref = self.mirrors.default_branch(self.delivery.repo).await?;
        let facts = self.verify(&event, &origin, &default_ref).await?;
        event.verified = Some(Arc::new(facts)).into();

        // Read the files.
        let loaded = match self.load_files(&origin.commit).await {
            Ok(loaded) => loaded,
            // Trying again would not help, so create a failed run that the person who pushed can see.
            Err(Error::TooLarge { path, why }) => {
                let workflows = Workflows::Unusable(failed_run(&path, &why).into());
                return Ok(ExpansionInputs { event, workflows, triggers: None, is_late });
            }
            Err(error) => return Err(error.into()),
        };
        let pushes_default_branch =
            event.kind == EventKind::Push && event.git_ref == default_ref && !event.is_trial();
        let triggers =
            if pushes_default_branch { self.read_triggers(&event, &loaded.files).await? } else { None };

        // Decide whether the event starts workflows at all.
        if let Some(why) = self.why_skipped(&event).await? {
            return skipped(event, why, triggers);
        }
        let event = match self.fill_inputs(&event, &loaded.files).await? {
            Ok(with_inputs) => with_inputs,
            // A wrong name or input says nothing about the commit, so it gets neither a run nor a status.
            Err(why) => return skipped(event, why, triggers),
        };

        let mut set = self.workflow_set(event, origin, loaded, &default_ref, ref_warning).await;
        dropped::add_missing_workflows(self.state, self.sources, self.delivery, &mut set).await?;
        set.unstarted.extend(triggers.iter().flat_map(unstarted::beyond_limits));
        let event = set.task.event.clone();
        Ok(ExpansionInputs { event, workflows: Workflows::Files(set.into()), triggers, is_late })
    }

    /// Reads the files for a warm-up, which is a run that only stores a snapshot of a branch's set-up for later
    /// runs. It uses the base branch's newest commit, and nothing of the run that asked for it.
    async fn read_warm_up(&self) -> Result<ExpansionInputs, ExpansionError> {
        let Self { sources, mirrors, delivery, repo, .. } = *self;
        let commit = self.current_commit(&delivery.event.git_ref).await?;
        let default_ref = mirrors.default_branch(delivery.repo).await?;

        let mut event = Event { commit: commit.clone(), ..(*delivery.event).clone() };
        event.verified = Some(Arc::new(warm_up::verify(&event, repo, &default_ref))).into();
        warm_up::complete(&mut event, &contexts::repository_facts(delivery.repo, repo), &default_ref);

        let LoadedFiles { files, reservation } = self.load_files(&commit).await?;
        let commit_files = self.commit_files(&event, &files, commit, None);
        let set = WorkflowSet {
            task: self.expand_task(event.clone(), files, &default_ref, &FilterRanges::default()),
            commit_files: Arc::new(commit_files),
            isolation: sources.isolation.clone(),
            conflict: None,
            warnings: Vec::new(),
            unstarted: Vec::new(),
            dropped: Vec::new(),
            _reservation: reservation,
        };
        Ok(ExpansionInputs { event, workflows: Workflows::Files(set.into()), triggers: None, is_late: false })
    }

    /// Finds the event's commit, and fetches it into the mirror.
    async fn resolve_commit(&self, event: &mut Event) -> Result<EventCommit, ExpansionError> {
        let source = |git_ref: &str, commit: &str| self.source(git_ref, commit);

        if self.builds_merge() {
            // A pull request that is merged already is built at the commit that merged it. For any other pull request,
            // `event.merge` is None until `resolve_origin` merges it.
            event.merge =
                merging::find_merge_on_base(self.mirrors, event, source).await?.map(Arc::new).into();
        }

        // A trial's commit comes with the delivery. Any other commit comes from the forge.
        if event.is_trial() {
            subject::resolve_trial(self.state, self.mirrors, event, self.repo_source()).await
        } else {
            subject::resolve(self.mirrors, event, source, self.started_at).await
        }
    }

    /// Establishes how far the event's runs are trusted, and the other facts that jobs may rely on.
    async fn verify(
        &self,
        event: &Event,
        origin: &WorkflowOrigin,
        default_ref: &str,
    ) -> Result<VerifiedFacts, Error> {
        let Self { state, mirrors, delivery, repo, .. } = *self;
        let source = self.repo_source();
        let has_conflict = origin.conflict.is_some();
        let verified =
            trust::verify(state, mirrors, repo, event, source, default_ref.to_owned(), has_conflict).await?;

        let is_private = trust::is_private(state, delivery.repo, event);
        Ok(VerifiedFacts {
            hold: holds::find(state, delivery.repo, repo, event, is_private).into(),
            chain_length: state.chain_length(delivery).into(),
            workflow_commit: origin.commit.clone().into(),
            is_private: is_private.into(),
            ..verified
        })
    }

    async fn load_files(&self, commit: &str) -> Result<LoadedFiles, Error> {
        let (files, reservation) = self.sources.read_workflows(self.delivery.repo, commit).await?;
        Ok(LoadedFiles { files, reservation })
    }

    /// Gathers all that is needed to expand the files.
    async fn workflow_set(
        &self,
        event: Event,
        origin: WorkflowOrigin,
        loaded: LoadedFiles,
        default_ref: &str,
        ref_warning: Option<String>,
    ) -> WorkflowSet {
        // The ranges of commits whose changed paths the workflows' `paths` filters see.
        let ranges = FilterRanges::find(self.state, self.mirrors, self.delivery, &event).await;
        let task = self.expand_task(event, loaded.files, default_ref, &ranges);
        let commit_files = self.commit_files(&task.event, &task.files, origin.commit, origin.head);

        // A warning without a path applies to all runs.
        let for_all_runs = ref_warning.into_iter().chain(approval_warnings(&task.event));
        let mut warnings = Vec::from_iter(for_all_runs.map(|text| (None, text)));
        warnings.extend(self.unknown_id_warnings(&task.files).await);

        WorkflowSet {
            task,
            commit_files: Arc::new(commit_files.with_ranges(ranges)),
            isolation: self.sources.isolation.clone(),
            conflict: origin.conflict,
            warnings,
            unstarted: Vec::new(),
            dropped: Vec::new(),
            _reservation: loaded.reservation,
        }
    }

    /// Gives the expansion access to the commit's other files, and to actions in other repositories.
    fn commit_files(
        &self,
        event: &Event,
        files: &WorkflowFiles,
        commit: String,
        head: Option<Source>,
    ) -> CommitFiles {
        let Self { state, sources, mirrors, delivery, repo, .. } = *self;
        // The private repositories that let this one use their actions.
        let shared = published::shared_repositories(state, mirrors, &repo.name, event);
        let rules = Arc::new(sources.rules.with_cluster_settings(state));
        // Resolves the ref of each action to a commit, which *pins* the action.
        let keeps_copies = !event.has_foreign_head();
        let pins = ActionPins::new(mirrors.clone(), rules, shared).with_fallback(keeps_copies);

        CommitFiles::new(mirrors.clone(), pins, delivery.repo, commit, Arc::clone(files), event.clone(), head)
    }

    /// Warns about files that use the forge's id of the repository or its owner, if Troupe does not know that id.
    async fn unknown_id_warnings(&self, files: &WorkflowFiles) -> Vec<(Option<String>, String)> {
        let settings = self.repo.trust.clone();
        let files = Arc::clone(files);

        match spawn_blocking(move || trust::unknown_id_warnings(&settings, &files)).await {
            Ok(warnings) => warnings,
            Err(error) => vec![(None, format!("could not search the files for the forge's ids: {error}"))],
        }
    }

    /// Names the repository, without a ref or a commit.
    fn repo_source(&self) -> Source {
        self.source("", "")
    }

    /// Says where to fetch a ref or a commit. Either may be empty.
    fn source(&self, git_ref: &str, commit: &str) -> Source {
        Source {
            repo: self.delivery.repo,
            url: self.url.clone(),
            git_ref: git_ref.to_owned(),
            commit: commit.to_owned(),
        }
    }

    /// Returns whether the event is for a pull request, and the runs build its merge with the base instead of its
    /// head.
    fn builds_merge(&self) -> bool {
        BUILDS_MERGE.get(self.repo) && self.delivery.event.kind.builds_pull_request()
    }

    async fn current_commit(&self, git_ref: &str) -> Result<String, Error> {
        Ok(self.mirrors.resolve_ref(&self.source(git_ref, ""), self.started_at).await?.commit)
    }

    /// Asks git whether a later move of the same ref was reported or built before this event.
    async fn check_order(&self, event: &Event) -> Result<Arrival, Error> {
        // The ref's history, if the state has one, shows which moves may be newer.
        if let Some(steps) = self.state.possibly_newer_steps(self.delivery) {
            if steps.is_empty() {
                return Ok(Arrival::InOrder);
            }
            return self.compare_with_history(event).await;
        }

        let Event { git_ref, commit, .. } = event;
        // Without such a history, ask git about each commit that may be newer.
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

    async fn compare_with_history(&self, event: &Event) -> Result<Arrival, Error> {
        // This fetch also brings the newer commits into a mirror that lacks them.
        let tip = match self.current_commit(&event.git_ref).await {
            Ok(tip) => Some(tip),
            // Some forges have no refs for pull requests.
            Err(Error::NoSuchCommit { .. }) => None,
            Err(error) => return Err(error),
        };

        Ok(self.state.arrival(self.delivery, &event.commit, tip.as_deref(), self).await)
    }

    /// Returns why the delivery starts no workflows: it only asks for the triggers, or its commit message has a
    /// marker such as `[skip ci]`.
    async fn why_skipped(&self, event: &Event) -> Result<Option<String>, Error> {
        if *self.delivery.only_path == *ONLY_TRIGGERS {
            let why = "it only read the workflows: the repository was enabled, or a job's token has pushed";
            return Ok(Some(why.to_owned()));
        }

        // The comment quotes a log, and a workflow could take a line of it for a command of the cluster's account.
        let comment =
            || workflow::contexts::text_at(&workflow::contexts::payload(event), &["comment", "body"]);
        if event.kind.as_str() == "issue_comment" && comment().starts_with(domain::FAILURE_COMMENT_MARK) {
            return Ok(Some("it is Troupe's own comment about failures".to_owned()));
        }

        // Do not read the message of a merged pull request, because its head commit may be gone. Only a merge that
        // Troupe has made itself has an `object`.
        let is_merged = event.merge.as_ref().is_some_and(|merge| merge.object.is_empty());
        if is_merged || event.is_trial() || !matches!(event.kind, EventKind::Push | EventKind::PullRequest) {
            return Ok(None);
        }

        let message = self.mirrors.commit_message(self.delivery.repo, &event.commit).await?;
        Ok(skip::find_marker(&message).map(|marker| format!("the message of {} says {marker}", event.commit)))
    }

    /// Adds the commit's message to a push that Troupe found by comparing refs, and so has no webhook's payload.
    async fn add_head_commit(&self, event: &mut Event) -> Result<(), Error> {
        let Some(mut payload) = payloads::of_found_push(event) else { return Ok(()) };

        let whole_message = self.mirrors.commit_message(self.delivery.repo, &event.commit).await?;
        let message = shorten(whole_message.trim_end(), MAX_MESSAGE_CHARS);
        event.title = shorten(message.lines().next().unwrap_or_default(), MAX_TITLE_CHARS);

        payload["head_commit"] = json!({ "id": event.commit, "message": message });
        event.payload = payload.to_string();
        Ok(())
    }

    /// Finds the commit to read workflow files from. Also merges a pull request, if the repository builds merges.
    ///
    /// `is_own` is false in one case: a closed pull request claims to come from the repository itself, but no branch or
    /// tag has its commit. The commit could then be an outsider's. A pull request from a fork has `is_own` set.
    async fn resolve_origin(&self, event: &mut Event, is_own: bool) -> Result<WorkflowOrigin, Error> {
        let source = |git_ref: &str, commit: &str| self.source(git_ref, commit);
        let is_merged_already = event.merge.is_some();
        // Outsiders must not control what runs. So until their pull request is merged, it uses the workflows of its
        // target branch.
        let is_untrusted = (event.has_foreign_head() || !is_own) && !is_merged_already;

        let mut conflict = None;
        if self.builds_merge() && is_own && !is_merged_already {
            match merging::try_merge(self.mirrors, event, source, self.started_at).await? {
                Ok(merge) => event.merge = merge.map(Arc::new).into(),
                Err(unmergeable) => conflict = Some(unmergeable.to_string()),
            }
        }

        let commit = if is_untrusted {
            self.current_commit(&event.base_ref).await?
        } else {
            let (_, checked_out) = event.ref_and_commit();
            checked_out.to_owned()
        };
        let head = subject::pull_request_source(event, source, is_own);

        // The runs must not build a commit of unknown origin. They build the target branch's commit instead.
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

        let files = if head == event.commit {
            Arc::clone(pushed)
        } else {
            match self.mirrors.read_workflows(self.delivery.repo, &head).await {
                // Keep the previous triggers. The push that made the files too large gets its own failed run.
                Err(Error::TooLarge { .. }) => return Ok(None),
                read => read?.into(),
            }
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
        let filled = self.sources.isolation.run(task, Arc::new(NoFiles)).await?;
        Ok(filled.map_err(|why| format!("{path}: {why}")))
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
            variables: needs::variables(state, Some(delivery.repo), &event),
            labels: contexts::cluster_labels(state),
            sender_name: contexts::token_name(state, &event.sender),
            ..contexts::repository_facts(delivery.repo, repo)
        };

        let may_lack_repository =
            matches!(event.kind, RepositoryDispatch | Schedule | WorkflowDispatch | WorkflowRun)
                || event.is_trial()
                || payloads::of_found_push(&event).is_some();
        if may_lack_repository
            && let Some(payload) = payloads::with_repository(&event.payload, &facts, default_ref)
        {
            event.payload = payload;
        }

        Expand {
            files,
            event,
            with_own_range: ranges.workflows_with_own_range(),
            only_path: Arc::clone(&delivery.only_path),
            facts,
        }
    }
}

/// Replaces a short or missing ref in the event with `full_ref`, the ref that contains the commit. `full_ref` is empty
/// if no such ref is known. Returns a warning if the event names a ref that does not contain its commit.
fn complete_ref(event: &mut Event, full_ref: String) -> Option<String> {
    let has_wrong_ref = full_ref.is_empty() && !event.git_ref.is_empty();
    let warning = has_wrong_ref.then(|| {
        format!("this run has no ref: the event names {}, which does not contain its commit", event.git_ref)
    });

    if !event.git_ref.starts_with("refs/") {
        if event.kind == EventKind::WorkflowDispatch {
            event.payload = payloads::with_ref(&event.payload, &full_ref);
        }
        event.git_ref = full_ref;
    }
    warning
}

/// Explains why the event's runs wait for approval, where the reason is not obvious.
fn approval_warnings(event: &Event) -> Vec<String> {
    let mut warnings = Vec::new();
    if event.ends_long_chain() {
        warnings.push(format!(
            "this run waits for approval, because runs seem to start each other: {MAX_CHAIN_LENGTH} in a row had the \
             same sender, and each began while the one before it had credentials"
        ));
    }
    if event.is_among_many_tags() {
        warnings.push(format!(
            "this run waits for approval, because more than {MAX_TAGS_AT_ONCE} tags were pushed at once"
        ));
    }
    warnings
}
