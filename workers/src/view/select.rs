//! Chooses the records that a worker's jobs need, for each table of the [`cluster_state::JobView`].

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::options::REUSE_SETUP;
use cluster_state::{ClusterState, ValueScope};
use domain::{
    AttemptId, Blob, CloneCredential, DownloadKey, ForgeAccess, JobForm, JobId, NodeId, Repo, RepoId, Run,
    RunId, Sealed, Sender, StatusApi, Token, names,
};
use git::CloneUrl;
use job_context::contexts::{cache_access, needs};

use super::{OtherRuns, View};

/// The sections of the cluster's settings that a worker needs. They have no credential.
const SECTIONS: [&str; 8] =
    ["actions.", "artifacts.", "caches.", "http.", "identity.", "image.", "network.", "runner."];

fn is_for_workers(name: &str) -> bool {
    SECTIONS.iter().any(|section| name.starts_with(section))
}

/// Defines a method for each table, through which this file adds records to the view.
///
/// An unused method fails the build. Otherwise a new table could have records on a peer, and none on a worker.
macro_rules! table_accessors {
    ($($table:ident: $row:ident($key:ty => $value:ty),)*) => {
        #[deny(dead_code, reason = "choose the records that a worker gets of this table")]
        impl View {
            $(fn $table(&mut self) -> &mut BTreeMap<$key, $value> {
                &mut self.$table
            })*
        }
    };
}

cluster_state::job_view_tables!(table_accessors);

/// Copies the record with this key from each of these tables that has one.
macro_rules! copy {
    ($selector:ident, $key:expr => $($table:ident),+) => {{
        let key = &$key;
        $($selector.view.$table().extend($selector.state.$table.get(key).map(|value| (Clone::clone(key), Clone::clone(value))));)+
    }};
}

struct Selector<'a> {
    state: &'a ClusterState,
    view: View,
    worker: NodeId,
}

impl View {
    #[must_use]
    pub fn of(state: &ClusterState, worker: NodeId, others: &OtherRuns) -> Self {
        let mut selector = Selector { state, view: Self::default(), worker };
        copy!(selector, worker => workers, nodes, traits, contents);
        state.peers().for_each(|(id, _)| copy!(selector, *id => nodes, peer_index));
        // Only workers of release 0.6 read these.
        copy!(selector, () => recorded_defaults, recorded_kept_release);
        selector.runner_images();
        for (name, _) in state.stored_config.iter().filter(|(name, _)| is_for_workers(name)) {
            copy!(selector, *name => stored_config);
        }
        let mut repos = Vec::new();
        for (id, job) in state.held_jobs(worker) {
            let attempt = job.attempt_id(id);
            selector.own_attempt(attempt);
            others.iter().filter(|(by, _)| *by == attempt).for_each(|(_, run)| selector.artifacts(*run));
            repos.push(state.repo_of(id.run).and_then(|repo| Some(&state.repos.get(&repo)?.name)));
        }
        if !repos.is_empty() {
            // A worker's pool builds its images with its own files, and not with those of the peers.
            let is_for_jobs = |name: &str| is_for_workers(name) && !name.starts_with("image.");
            let settings = state.settings.iter().filter(|(name, _)| is_for_jobs(name));
            selector.view.settings().extend(settings.map(|(name, value)| (name.clone(), value.clone())));
            selector
                .view
                .stored_policy()
                .insert((), Arc::new(state.policy().only_machines_of(repos.into_iter().flatten())));
        }
        selector.view
    }
}

impl Selector<'_> {
    /// Adds the images of the peers and of the worker's pool. Their builds go on after the job that asked for them.
    fn runner_images(&mut self) {
        let state = self.state;
        let pool = state.workers.get(&self.worker).map(|worker| &worker.pool);
        for (key, image) in
            state.runner_images.iter().filter(|(key, _)| key.pool.is_none() || key.pool.as_ref() == pool)
        {
            copy!(self, *key => runner_images);
            image.built.iter().for_each(|built| self.blob(built.blob));
        }
    }

    /// Adds the copies of Node.js that the worker may use, and those of the run's actions.
    fn downloads(&mut self, run: RunId) {
        let state = self.state;
        let actions = state.actions.get(&run).map_or(&[][..], |all| all);
        let pool = state.workers.get(&self.worker).map(|worker| &worker.pool);
        for (key, kept) in state.kept_downloads.iter() {
            let is_needed = match key {
                DownloadKey::NodeJs { .. } => key.pool().is_none() || key.pool() == pool,
                DownloadKey::Action { .. } => actions.iter().any(|action| *action.commit == kept.commit),
            };
            if is_needed {
                copy!(self, *key => kept_downloads);
                self.blob(kept.blob);
            }
        }
    }

    fn own_attempt(&mut self, attempt: AttemptId) {
        let state = self.state;
        let id = attempt.job;
        copy!(self, attempt => attempts, paused_attempts, kept_attempts, influences);
        copy!(self, id => devices, preempted);
        copy!(self, (self.worker, id) => held);
        copy!(self, id.run => paused_runs, fresh_runs, debug_runs, snapshot_builders, rebuild_origins, run_orders);
        copy!(self, state.repo_of(id.run) => artifact_bytes);
        state.shells_of(attempt).for_each(|(shell, _)| copy!(self, (attempt, shell) => shells));
        state
            .uploads(id.run)
            .filter(|((by, _), _)| by.job == id)
            .for_each(|(key, _)| copy!(self, *key => artifacts));
        for (target, _) in state.network_lists_over(state.listed_name_of(id.run)) {
            copy!(self, *target => network_lists);
        }
        self.definition(id);
        self.artifacts(id.run);
        self.caches(id);
        self.downloads(id.run);
        if let Some(origin) = state.purpose(id.run).repeated_job() {
            self.definition(origin);
            self.attempts(origin);
            state.rebuild(id.run).inspect(|(original, _)| copy!(self, (*original, id.run) => rebuilds));
            state.rebuild_inputs(id.run).into_iter().for_each(|(name, (by, _))| self.artifact(by, name));
        }
        let Some(run) = state.runs.get(&id.run) else { return };
        run.event.trial.iter().for_each(|trial| copy!(self, trial.delivery => trial_packs));
        run.event.cause.into_iter().for_each(|cause| self.artifacts(cause));
        if let Some((repo, record)) = run.repo.and_then(|repo| Some((repo, state.repos.get(&repo)?))) {
            self.repository(repo, record, run);
            if REUSE_SETUP.get(record)
                && let Some((builder, _)) = state.latest_snapshot_builder(id)
            {
                copy!(self, builder => runs, snapshot_builders);
                self.attempts(JobId { run: builder, index: 0 });
            }
        }
    }

    /// Adds what the job's contexts are built from.
    fn definition(&mut self, id: JobId) {
        let state = self.state;
        let (Some(run), Some(job)) = (state.runs.get(&id.run), state.jobs.get(&id)) else { return };
        copy!(self, id.run => runs, first_runs);
        let mut next = Some(id);
        while let Some((at, job)) = next.and_then(|at| Some((at, state.jobs.get(&at)?))) {
            copy!(self, at => jobs, specs, contexts);
            job.needs.iter().for_each(|index| self.result(JobId { index: *index, ..id }));
            next = job.group.map(|index| JobId { index, ..id });
        }
        for sender in [run.event.sender.as_str()].into_iter().chain(run.rerun_by.as_deref()) {
            let Sender::Token(id) = Sender::from_stored(sender) else { continue };
            let name_only = |token: &Token| Token {
                hash: [0; 32],
                grant: None.into(),
                owner: None.into(),
                ..token.clone()
            };
            self.view.tokens().extend(state.tokens.get(&id).map(|token| (id, name_only(token))));
        }
        if let Some((repo, environment)) = run.repo.zip(job.environment.as_deref()) {
            for (name, value) in state.variables_in(&ValueScope::Environment(repo, environment.to_owned())) {
                self.view
                    .environment_variables()
                    .insert((repo, environment.to_lowercase().into(), name.into()), value.into());
            }
        }
    }

    fn result(&mut self, id: JobId) {
        copy!(self, id => jobs, outputs);
        if self.state.jobs.get(&id).is_some_and(|job| matches!(job.form, JobForm::Group { .. })) {
            copy!(self, id => specs, contexts);
            self.state.members(id.run, id.index).for_each(|(member, _)| self.result(member));
        }
    }

    fn attempts(&mut self, job: JobId) {
        copy!(self, job => jobs);
        self.state.attempts_of(job).for_each(|(id, _)| copy!(self, *id => attempts));
    }

    fn repository(&mut self, id: RepoId, repo: &Repo, run: &Run) {
        let state = self.state;
        let visible = state
            .repos
            .iter()
            .filter(|(other, record)| **other == id || record.shares_actions_with(&repo.name, &run.event));
        self.view.repos().extend(visible.map(|(id, record)| (*id, without_credentials(record))));
        // The `prefix_variables` stay empty. They are sent as the repository's own.
        let _left_empty = self.view.prefix_variables();
        self.view.variables().extend(
            needs::variables(state, Some(id), &run.event)
                .into_iter()
                .map(|(name, value)| ((id, name.into()), value.into())),
        );
        for (repos, _) in
            state.workflow_policies.iter().filter(|(repos, _)| names::matches(repos, repo.name.as_str()))
        {
            copy!(self, *repos => workflow_policies);
        }
        copy!(self, (id, self.worker) => tool_generations);
        copy!(self, (id, self.worker, repo.volume_scope(&run.event)) => volume_generations);
        if run.event.verified.is_none() {
            copy!(self, id => triggers);
        }
    }

    fn artifacts(&mut self, run: RunId) {
        let state = self.state;
        copy!(self, run => runs, first_runs);
        state.artifacts_of_run(run).into_iter().for_each(|(name, (by, _))| self.artifact(by, name));
        // Release 0.1 kept artifacts in the attempt's record.
        let [first, last] = [0, u16::MAX].map(|index| AttemptId { job: JobId { run, index }, number: index });
        for (id, old) in state
            .attempts
            .range(first..=last)
            .filter(|(_, one)| one.details.is_none() && !one.artifacts.is_empty())
        {
            self.attempts(id.job);
            old.artifacts.iter().for_each(|file| self.blob(file.blob()));
        }
    }

    fn artifact(&mut self, by: AttemptId, name: &str) {
        let state = self.state;
        let key = (by, Arc::from(name));
        copy!(self, key => artifacts);
        copy!(self, by => influences);
        copy!(self, by.job => jobs);
        state.jobs.get(&by.job).inspect(|job| copy!(self, (job.node, by.job) => held));
        state
            .artifacts
            .get(&key)
            .into_iter()
            .flat_map(|entry| entry.pack.blobs())
            .for_each(|blob| self.blob(blob));
    }

    fn caches(&mut self, job: JobId) {
        let Some(access) = cache_access(self.state, job) else { return };
        access.restorable(self.state).into_iter().for_each(|entry| self.blob(entry.blob()));
        for (id, entry) in self.state.caches_of(access.repo()) {
            // A job must know which keys are taken, even if it may only save.
            if self.view.may_read(&entry.digest)
                || access.check_save().is_ok() && entry.scope == access.own_scope()
            {
                self.view.caches().insert(id.clone(), entry.clone());
            }
        }
    }

    fn blob(&mut self, blob: Blob) {
        self.view.readable.insert(blob.digest);
        copy!(self, blob.digest => copies);
    }
}

/// Keeps only the fact that there are credentials, which makes the worker fetch through a peer.
fn without_credentials(repo: &Repo) -> Repo {
    let url = CloneUrl::parse(&repo.clone_url).ok();
    let cleaned = url.filter(|url| url.embedded_token().is_some()).map(|url| url.redacted());
    let clone = match repo.access.clone {
        CloneCredential::Nobody if cleaned.is_none() => CloneCredential::Nobody,
        _ => CloneCredential::Token(Sealed::default()),
    };
    let status = repo.access.status.clone().map(|api| StatusApi { token: Sealed::default(), ..api });
    let clone_url = cleaned.unwrap_or_else(|| repo.clone_url.clone());
    Repo {
        clone_url,
        webhook_secret: Sealed::default(),
        access: ForgeAccess { clone, status },
        next_number: 0,
        ..repo.clone()
    }
}
