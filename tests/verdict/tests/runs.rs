//! Moves on finished runs: reruns, rebuilds, deletion, retention and the archive.

use std::collections::HashSet;

use cluster_state::RerunScope;
use domain::{AttemptId, JobId, RerunOptions, RunId};
use state_machine::{
    Command, DeleteRun, ExpireHistory, ForgetRuns, RebuildJob, Rerun, RerunDebug, RerunFresh, RerunFromForge,
    RerunJobs, StartRerun, StartRollback,
};

use crate::model::{Fault, Origin, Purpose, RunModel, Stage, Start, User};
use crate::world::{NODES, World};
use crate::{product, segments};

/// The index of the job `deploy`.
const DEPLOYMENT: u16 = 2;

impl World {
    pub fn add_run(&mut self, id: RunId, run: RunModel) {
        let record = self.state.runs.get(&id).unwrap();
        let number = record.number;
        let is_held_tag = record.event.is_among_many_tags() && record.rerun_of.is_none();
        if run.start.purpose == Purpose::Shadow && product::counts_for_ref(&self.state, id) {
            self.model.report(Fault::ShadowCounts, format!("#{number} counts for its ref"));
        }
        self.model.add_run(id, RunModel { number, is_held_tag, ..run });
        self.catch_up();
    }

    /// People mostly deal with recent runs, and with those that went wrong.
    pub fn pick_finished_run(&mut self) -> Option<RunId> {
        let among = self.pick([1, 3, usize::MAX])?;
        let wants_spoiled = self.one_in(2);
        let ended = self
            .model
            .runs
            .iter()
            .rev()
            .filter(|(id, run)| run.stage == Stage::Ended && self.state.runs.contains(id));
        let ids = Vec::from_iter(
            ended.filter(|(_, run)| run.is_spoiled || !wants_spoiled).map(|(id, _)| *id).take(among),
        );
        self.pick(ids)
    }

    pub fn repeat_run(&mut self) {
        if self.one_in(6) {
            self.rebuild();
        } else if self.one_in(3) {
            self.roll_back();
        } else if let Some(of) = self.pick_finished_run() {
            self.rerun(of);
        }
    }

    fn rerun(&mut self, of: RunId) {
        let job = self.draw(3) as u16;
        let scope = self.pick([None, None, Some(RerunScope::Failed), Some(RerunScope::Job(job))]).unwrap();
        self.rerun_jobs(of, scope);
    }

    /// Until release 0.5, people have rolled back by running the job again.
    fn roll_back(&mut self) {
        let mut deployed = self.model.deployed_runs();
        deployed.retain(|id| self.model.runs[id].stage == Stage::Ended && self.state.runs.contains(id));
        let Some(of) = self.pick(deployed) else { return };
        if self.one_in(2) {
            // Somebody builds it again in between.
            self.rerun_jobs(of, None);
            self.finish_newest_runs();
        }
        if self.one_in(2) {
            return self.rerun_jobs(of, Some(RerunScope::Job(DEPLOYMENT)));
        }

        let id = RunId(self.new_id());
        let by = self.developer();
        let to = JobId { run: of, index: DEPLOYMENT };
        self.note_run(&format!("{by:?} rolls back to"), of);
        let rollback =
            StartRollback { id, to, reason: String::new(), sender: self.sender(by), key: String::new() };
        if self.apply(Some(by), rollback) {
            self.add_rerun(id, of, Some(RerunScope::Job(DEPLOYMENT)), by);
        }
    }

    fn rerun_jobs(&mut self, of: RunId, scope: Option<RerunScope>) {
        let id = RunId(self.new_id());
        let by = self.developer();
        let is_from_forge = by != User::Robot && self.one_in(5);
        let options = RerunOptions { is_fresh: self.one_in(4), debug_seconds: self.one_in(4).then_some(60) };
        let rerun =
            StartRerun { id, of, scope, options, sender: self.sender(by), is_from_forge, key: String::new() };
        let in_form = self.pick([in_released_form as fn(_) -> _, Command::from]).unwrap();
        self.note_run(
            &format!("{by:?} reruns {} of", scope.map_or("all".to_owned(), |scope| format!("{scope:?}"))),
            of,
        );
        if self.apply((!is_from_forge).then_some(by), in_form(rerun)) {
            self.add_rerun(id, of, scope, by);
        }
    }

    fn add_rerun(&mut self, id: RunId, of: RunId, scope: Option<RerunScope>, by: User) {
        if scope == Some(RerunScope::Job(DEPLOYMENT)) {
            self.model.want_again(of, id);
        }
        for (job, record) in self.state.jobs_of(id) {
            if let Some(old) = self.state.reused.get(&job) {
                self.model
                    .trust
                    .hand_over(AttemptId { job: *old, number: record.attempts }, record.attempt_id(job));
            }
        }
        let old = &self.model.runs[&of];
        // The rerun of one job keeps the failures of the others.
        let is_spoiled = matches!(scope, Some(RerunScope::Job(_)))
            && self.model.runs.values().any(|run| run.first == old.first && run.is_spoiled);
        let is_rollback = self.state.rollback_of(id).is_some();
        let purpose = match old.start.purpose {
            Purpose::Real | Purpose::Rollback if is_rollback => Purpose::Rollback,
            Purpose::Rollback => Purpose::Real,
            other => other,
        };
        let run = RunModel {
            involved: [by].into(),
            is_spoiled,
            is_rollback,
            ..RunModel::new(old.first, Start { purpose, ..old.start.clone() })
        };
        self.let_tag_start(of);
        self.add_run(id, run);
        if product::run_number(&self.state, id) != product::run_number(&self.state, of) {
            self.model
                .report(Fault::RerunOutOfPlace, format!("{} has a new number", self.model.describe(id)));
        }
        let start = &self.model.runs[&id].start;
        if start.purpose == Purpose::Real && start.origin != Origin::Outsider {
            self.model.check_list(&product::listed_runs(&self.state, id));
        }
    }

    pub fn let_tag_start(&mut self, run: RunId) {
        if let Some(may_start) =
            self.model.builds.many_tags.get_mut(&self.model.runs[&run].start.work.git_ref)
        {
            *may_start = true;
        }
    }

    fn rebuild(&mut self) {
        let state = self.state.clone();
        let Some(job) = self.pick(state.artifacts.iter().map(|((attempt, _), _)| attempt.job)) else {
            return;
        };
        let id = RunId(self.new_id());
        let by = self.developer();
        self.note_run(&format!("{by:?} rebuilds a job of"), job.run);
        if self.apply(
            Some(by),
            RebuildJob { id, job, with_secrets: true, on_any_node: true, sender: None, key: String::new() },
        ) {
            let start = self.model.runs[&job.run].start.clone();
            self.add_run(
                id,
                RunModel { is_rebuild: true, involved: [by].into(), ..RunModel::new(id, start) },
            );
        }
    }

    pub fn remove_or_restore_runs(&mut self) {
        match self.draw(10) {
            0..5 => self.delete_run(),
            5 | 6 => self.archive_runs(),
            7 => self.restore_runs(),
            _ => self.expire_oldest_run(),
        }
    }

    fn delete_run(&mut self) {
        let Some(run) = self.pick_finished_run() else { return };
        self.note_run("somebody deletes", run);
        if self.apply(Some(User::Admin), DeleteRun { run }) {
            let first = self.model.runs[&run].first;
            for attempt in self.model.runs.values_mut().filter(|other| other.first == first) {
                attempt.stage = attempt.stage.max(Stage::Removed);
            }
        }
    }

    fn archive_runs(&mut self) {
        self.seal_and_sign();
        let Some(run) = self.pick_finished_run() else { return };
        let state = self.state.clone();
        let links = |id: &RunId| state.links_of(*id, state.runs.get(id).unwrap());
        let mut runs = vec![run];
        loop {
            let known: HashSet<_> = runs.iter().flat_map(links).collect();
            let linked = Vec::from_iter(
                state.runs.iter().map(|(id, _)| *id).filter(|id| links(id).any(|link| known.contains(&link))),
            );
            if linked == runs {
                break;
            }
            runs = linked;
        }
        let group = state.run_group(&runs);
        self.note_run("the leader archives the group of", run);
        if self.apply(None, segments::archive(&group, NODES[0], state.now)) {
            self.archive.insert(self.last_index(), group);
        }
    }

    fn restore_runs(&mut self) {
        let Some(segment) = self.pick(Vec::from_iter(self.archive.keys().copied())) else { return };
        let group = self.archive.remove(&segment).unwrap();
        let (run, _) = group.runs().next().unwrap();
        self.note_run("a node restores the group of", run);
        self.must(segments::restore(segment, group));
        if self.one_in(2) {
            self.rerun(run);
        }
    }

    fn expire_oldest_run(&mut self) {
        // Retention takes far longer than the outbox or an expansion.
        self.empty_outbox();
        let Some((&run, RunModel { stage: Stage::Ended, .. })) =
            self.model.runs.iter().find(|(_, run)| run.stage < Stage::Removed)
        else {
            return;
        };
        if self
            .state
            .deliveries
            .iter()
            .any(|(id, one)| one.event.cause == Some(run) && self.state.pending_deliveries.contains(id))
        {
            return;
        }
        self.note_run("retention removes", run);
        if let Some((&segment, _)) =
            self.archive.iter().find(|(_, group)| group.runs().any(|(id, _)| id == run))
        {
            self.must(ExpireHistory { segments: vec![segment], outputs: Vec::new() });
            self.archive.remove(&segment).unwrap().runs().for_each(|(id, _)| self.model.expire_run(id));
        } else {
            self.must(ForgetRuns { runs: vec![run] });
            self.model.expire_run(run);
        }
    }
}

/// Returns the command that release 0.3 has logged for this rerun.
fn in_released_form(start: StartRerun) -> Command {
    let StartRerun { id, of, scope, options, sender, is_from_forge, key } = start;
    let RerunOptions { is_fresh, debug_seconds } = options;
    let rerun = Rerun { id, of, sender, key };
    match (debug_seconds, scope) {
        _ if is_from_forge => RerunFromForge { rerun, scope }.into(),
        (Some(keep_seconds), _) => RerunDebug { rerun, scope, is_fresh, keep_seconds }.into(),
        _ if is_fresh => RerunFresh { rerun, scope }.into(),
        (None, Some(scope)) => RerunJobs { id, of, scope, sender: rerun.sender, key: rerun.key }.into(),
        (None, None) => rerun.into(),
    }
}
