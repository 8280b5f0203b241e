//! Runs finished runs again, as a whole or in part.

use cluster_state::RerunScope;
use domain::{JobForm, RunId};
use state_machine::RerunJobs;

use super::{Move, Reply, World};

impl World {
    pub(super) fn rerun(&mut self, one: Move) -> Result<(), String> {
        let Some(of) = self.any_run(one.a) else { return Ok(()) };
        if one.b.is_multiple_of(2) {
            return self.rerun_part(of, one.b / 2);
        }
        let id = RunId(self.mint());
        let reply =
            self.apply(state_machine::Rerun { id, of, sender: "someone".to_owned(), key: String::new() })?;
        self.seen.reruns += u64::from(matches!(reply, Reply::Run { .. }));
        Ok(())
    }

    pub fn rerun_largest(&mut self, one: Move) -> Result<(), String> {
        let largest = self.state.runs.iter().max_by_key(|(_, run)| run.jobs).map(|(id, _)| *id);
        largest.map_or(Ok(()), |of| self.rerun_part(of, one.b))
    }

    /// The command must do what the query has announced.
    fn rerun_part(&mut self, of: RunId, bits: u64) -> Result<(), String> {
        let index = (bits / 2 % (1 + self.state.jobs_of(of).count() as u64)) as u16;
        let scope = if bits.is_multiple_of(2) { RerunScope::Failed } else { RerunScope::Job(index) };
        let id = RunId(self.mint());
        let announced = self.state.jobs_to_rerun(of, scope);
        let rerun = RerunJobs { id, of, scope, sender: "someone".to_owned(), key: String::new() };
        let again = match (self.apply(rerun)?, announced) {
            (Reply::Run { .. }, Ok(again)) => again,
            (Reply::Refused(refusal), Err(announced)) if refusal == announced => return Ok(()),
            other => return Err(format!("a partial rerun differs from its announcement: {other:?}")),
        };
        let jobs =
            |run| self.state.jobs_of(run).filter(|(_, job)| !matches!(job.form, JobForm::Group { .. }));
        // A partial rerun goes on from the newest run of its family.
        let newest = again.first().map_or(of, |job| job.run);
        let kept = jobs(newest).filter(|(id, _)| !again.contains(id));
        let kept: Vec<_> = kept.map(|(_, job)| (&job.key, job.state)).collect();
        let reused = jobs(id).filter(|(id, _)| self.state.reused.contains(id));
        let reused: Vec<_> = reused.map(|(_, job)| (&job.key, job.state)).collect();
        if kept != reused {
            return Err(format!(
                "{again:?} were to run again and {kept:?} to stay, but {reused:?} were reused"
            ));
        }
        self.seen.reused += reused.len() as u64;
        Ok(())
    }
}
