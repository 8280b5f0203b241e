//! Names the jobs that a restored or recovered cluster leaves to a person.

use cluster_state::ClusterState;
use domain::{JobId, JobState};
use serde::Serialize;

use super::{Failure, output, table};

#[derive(Debug, Serialize)]
pub struct UnsafeJobs(Vec<UnsafeJob>);

#[derive(Debug, Serialize)]
struct UnsafeJob {
    id: String,
    /// Such as `team/app#12`.
    run: String,
    name: String,
    environment: Option<String>,
    commit: String,
    had_started: bool,
}

impl UnsafeJobs {
    pub fn find(state: &ClusterState) -> Self {
        let describe = |id: JobId| {
            let job = state.jobs.get(&id)?;
            let run = state.runs.get(&id.run)?;
            let repo = run.repo.and_then(|repo| state.repos.get(&repo));
            Some(UnsafeJob {
                id: id.to_string(),
                run: format!("{}#{}", repo.map_or("", |repo| repo.name.as_str()), run.number),
                name: job.name.to_string(),
                environment: job.environment.as_deref().map(str::to_owned),
                commit: run.event.commit.clone(),
                had_started: job.state == JobState::Running,
            })
        };
        Self(state.open_unsafe_jobs().filter_map(describe).collect())
    }

    pub fn print(&self) -> Result<(), Failure> {
        if self.0.is_empty() {
            return Ok(());
        }
        let row = |job: &UnsafeJob| {
            vec![
                job.id.clone(),
                job.run.clone(),
                table::sanitize(&job.name),
                table::sanitize(job.environment.as_deref().unwrap_or_default()),
                job.commit.chars().take(8).collect(),
                if job.had_started { "yes" } else { "no" }.to_owned(),
            ]
        };
        table::print(
            &["unsafe job", "run", "name", "environment", "commit", "had started"],
            self.0.iter().map(row),
        )?;
        output::notice(
            "the old cluster may have run these jobs, so none starts by itself. Check what is deployed, then use \
             `troupe job approve` or `troupe job reject`. One that had started may end as lost; rerun it if needed",
        );
        Ok(())
    }
}
