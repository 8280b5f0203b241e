//! Which jobs may take which shortcuts.

use cluster_state::JobView;
use cluster_state::options::REUSE_SETUP;
use domain::{Event, EventKind, JobId, Resource, TrustLevel, WarmUpWork};
use job_context::contexts;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortcut {
    Setup,
    /// Includes the downloads of package managers.
    Compilers,
    Layers,
    /// The node's copies of the public images that the job's engine has pulled before.
    PulledImages,
    Tools,
}

/// Why a job does the work itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("the job has no repository")]
    NoRepository,
    #[error("reuse was turned off")]
    TurnedOff,
    #[error("rebuilds and the builds of snapshots always run fresh")]
    SideRun,
    #[error("the event `{}` always runs fresh", .0.as_str())]
    Event(EventKind),
    #[error("tags always run fresh")]
    Tag,
    #[error("jobs with an environment always run fresh")]
    Environment,
    #[error("the job comes after one that may publish or deploy")]
    AfterEffects,
    #[error("the trust level `{0}` is too low")]
    Trust(TrustLevel),
    #[error("the job's cache-mode does not let it restore")]
    CacheMode,
    #[error("the rerun is fresh")]
    FreshRerun,
    #[error("the node has restarted during the job")]
    Adopted,
    #[error(transparent)]
    Slower(super::payoff::Loss),
}

/// By these events, workflows may release, deploy, or find out what has changed outside.
fn runs_fresh(event: EventKind) -> bool {
    matches!(
        event,
        EventKind::Release
            | EventKind::Deployment
            | EventKind::Schedule
            | EventKind::RegistryPackage
            | EventKind::DeploymentStatus
            | EventKind::WorkflowDispatch
            | EventKind::RepositoryDispatch
            | EventKind::WorkflowRun
    )
}

pub fn check(state: &JobView, job: JobId, shortcut: Shortcut) -> Result<(), Denial> {
    Situation::read(state, job).ok_or(Denial::NoRepository)?.check(shortcut)
}

/// Says whether the job's work is kept for later jobs, provided that it may save caches.
pub fn check_may_keep(state: &JobView, job: JobId, shortcut: Shortcut) -> Result<(), Denial> {
    Situation::read(state, job).ok_or(Denial::NoRepository)?.check_may_keep(shortcut)
}

/// All that the rule knows of a job.
#[derive(Clone, Copy)]
pub struct Situation<'a> {
    pub event: &'a Event,
    pub has_reuse_on: bool,
    pub is_side_run: bool,
    pub has_environment: bool,
    pub follows_effects: bool,
    pub restores_caches: bool,
    pub is_fresh_rerun: bool,
}

impl<'a> Situation<'a> {
    fn read(state: &'a JobView, job: JobId) -> Option<Self> {
        let run = state.runs().get(&job.run)?;
        let repo = state.repos().get(&run.repo?)?;
        let record = state.jobs().get(&job)?;
        Some(Self {
            event: &run.event,
            has_reuse_on: REUSE_SETUP.get(repo),
            is_side_run: state.purpose(job.run).is_side_run(),
            has_environment: record.environment.is_some(),
            follows_effects: *record.follows_effects,
            restores_caches: contexts::cache_access(state, job)?.mode().restores(),
            is_fresh_rerun: state.rerun_options(job.run).is_fresh,
        })
    }

    pub fn check(self, shortcut: Shortcut) -> Result<(), Denial> {
        self.check_may_keep(shortcut)?;
        if self.is_fresh_rerun {
            Err(Denial::FreshRerun)
        } else if !self.restores_caches {
            Err(Denial::CacheMode)
        } else {
            Ok(())
        }
    }

    pub fn check_may_keep(self, shortcut: Shortcut) -> Result<(), Denial> {
        let event = self.event;
        Err(match shortcut {
            Shortcut::Setup | Shortcut::Compilers if !self.has_reuse_on => Denial::TurnedOff,
            _ if self.is_side_run && event.warm_up_work() != Some(WarmUpWork::Job) => Denial::SideRun,
            _ if runs_fresh(event.kind) => Denial::Event(event.kind),
            _ if event.git_ref.starts_with("refs/tags/") => Denial::Tag,
            _ if self.has_environment => Denial::Environment,
            // These keep what a name has stood for, and the job may want what was just published under it.
            Shortcut::Setup | Shortcut::Layers | Shortcut::PulledImages if self.follows_effects => {
                Denial::AfterEffects
            }
            // Layers may hold private submodules, which take no secret.
            Shortcut::Layers if !event.trust().allows(Resource::Submodules) => Denial::Trust(event.trust()),
            Shortcut::Tools if !event.may_use(Resource::ToolCopies) => Denial::Trust(event.trust()),
            _ => return Ok(()),
        })
    }
}
