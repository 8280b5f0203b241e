//! Which jobs may take which shortcuts. Pure.

use std::sync::Arc;

use cluster_state::JobView;
use cluster_state::options::REUSE_SETUP;
use domain::{Event, EventKind, JobId, TrustLevel};
use job_context::contexts;

use crate::node_payoffs::Gauge;

/// All that the rule knows of a shortcut.
#[derive(Debug, Clone, Copy)]
pub struct Terms {
    /// Differs from that of every other shortcut.
    pub name: &'static str,
    pub basis: Basis,
    /// Whether the repository's option `reuse-setup` turns it off.
    pub can_be_turned_off: bool,
    pub lowest_trust: TrustLevel,
    /// None if the node does not measure whether it pays.
    pub gauge: Option<Gauge>,
}

/// What shows that a shortcut gives the result of a fresh machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Basis {
    /// A digest covers the inputs, or the tool itself checks what it gets.
    Content,
    /// The workflow names what it wants. An earlier job of the run may have just published under such a name.
    Names,
    /// Nothing does: it keeps what the network once answered, as Docker's layers do. So it serves only what does not ship.
    EarlierAnswers,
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
    #[error("protected refs build afresh")]
    ProtectedRef,
    #[error("reruns build afresh")]
    Rerun,
    #[error("jobs that can act outside the cluster build afresh")]
    MayActOutside,
    #[error("the node has restarted during the job")]
    Adopted,
    #[error(transparent)]
    Slower(crate::payoff::Loss),
}

/// All that the rule knows of a job.
#[derive(Debug, Clone)]
pub struct Situation {
    pub event: Arc<Event>,
    pub has_reuse_on: bool,
    pub is_side_run: bool,
    pub has_environment: bool,
    pub follows_effects: bool,
    /// Whether a step may get the attempt's mark (docs/adr/0054).
    pub may_act_outside: bool,
    pub restores_caches: bool,
    pub is_rerun: bool,
    pub is_fresh_rerun: bool,
}

impl Situation {
    /// Returns None for a job without a repository.
    pub fn read(state: &JobView, job: JobId, may_act_outside: bool) -> Option<Self> {
        let run = state.runs().get(&job.run)?;
        let repo = state.repos().get(&run.repo?)?;
        let record = state.jobs().get(&job)?;
        Some(Self {
            event: Arc::clone(&run.event),
            has_reuse_on: REUSE_SETUP.get(repo),
            is_side_run: state.purpose(job.run).is_side_run(),
            has_environment: record.environment.is_some(),
            follows_effects: *record.follows_effects,
            may_act_outside,
            restores_caches: contexts::cache_access(state, job)?.mode().restores(),
            is_rerun: run.rerun_of.is_some(),
            is_fresh_rerun: state.rerun_options(job.run).is_fresh,
        })
    }

    pub fn check_may_take(&self, terms: &Terms) -> Result<(), Denial> {
        self.check_may_keep(terms)?;
        Err(match terms.basis {
            _ if self.is_fresh_rerun => Denial::FreshRerun,
            _ if !self.restores_caches => Denial::CacheMode,
            Basis::EarlierAnswers if self.event.privilege() == TrustLevel::ProtectedRef => {
                Denial::ProtectedRef
            }
            Basis::EarlierAnswers if self.is_rerun => Denial::Rerun,
            _ => return Ok(()),
        })
    }

    /// Says whether the job's work is kept for later jobs, provided that it may save caches.
    pub fn check_may_keep(&self, terms: &Terms) -> Result<(), Denial> {
        let event = &self.event;
        Err(match terms.basis {
            _ if terms.can_be_turned_off && !self.has_reuse_on => Denial::TurnedOff,
            _ if self.is_side_run => Denial::SideRun,
            _ if event.kind.runs_fresh() => Denial::Event(event.kind),
            _ if event.git_ref.starts_with("refs/tags/") => Denial::Tag,
            _ if self.has_environment => Denial::Environment,
            _ if event.trust() < terms.lowest_trust => Denial::Trust(event.trust()),
            Basis::Names | Basis::EarlierAnswers if self.follows_effects => Denial::AfterEffects,
            // The later runs of this job would not take the work either. That of a protected ref also serves other refs,
            // where a condition may keep the job from acting.
            Basis::EarlierAnswers
                if self.may_act_outside && event.privilege() != TrustLevel::ProtectedRef =>
            {
                Denial::MayActOutside
            }
            _ => return Ok(()),
        })
    }
}
