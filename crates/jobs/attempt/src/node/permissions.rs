//! Decides what a job's tokens may do, from its workflow file, its trust level and the policies.

use cluster_state::JobView;
use domain::{Event, IDENTITY_PERMISSION, JobId, PolicyViolation, Resource};
use forge::github::Permissions;
use job_context::contexts::identity_claims;

use super::peer::PeerServices;

#[derive(Default)]
pub(crate) struct JobPermissions {
    pub(crate) granted: Permissions,
    /// What the job would have beyond the policies.
    pub(crate) violations: Vec<PolicyViolation>,
    pub(crate) asks_for_identity: bool,
}

impl JobPermissions {
    /// A job that builds a snapshot has none.
    pub(crate) fn of(state: &JobView, job: JobId) -> Self {
        let run = state.runs().get(&job.run).filter(|_| state.purpose(job.run).may_get_credentials());
        let Some((run, repo)) = run.and_then(|run| Some((run, state.repos().get(&run.repo?)?))) else {
            return Self::default();
        };
        let stated = state.stated_permissions(job);
        let asks_for_identity = stated.as_ref().is_some_and(|all| all.contains_key(IDENTITY_PERMISSION));
        let mut granted = for_event(stated, &run.event);
        if state.is_rebuild_without_secrets(job.run) {
            only_read(&mut granted);
        }
        let violations = state.limit_permissions(&repo.name, &mut granted);
        Self { granted, violations, asks_for_identity }
    }

    /// Returns what the job may write. All but `id-token` need a token of the forge.
    pub(crate) fn into_writes(self, has_forge_token: bool) -> impl Iterator<Item = String> {
        let writes = self.granted.into_iter().filter(|(_, level)| level == "write").map(|(name, _)| name);
        writes.filter(move |name| has_forge_token || name == IDENTITY_PERMISSION)
    }

    /// The error says why the job gets no identity token.
    pub(crate) fn check_identity(
        &self,
        state: &JobView,
        job: JobId,
        peer: &dyn PeerServices,
    ) -> Result<(), &'static str> {
        let run = state.runs().get(&job.run).filter(|_| self.asks_for_identity);
        let run = run.ok_or("its `permissions` lack `id-token: write`")?;
        identity_claims::why_refused(&run.event).map_or(Ok(()), Err)?;
        self.granted
            .get(IDENTITY_PERMISSION)
            .filter(|level| *level == "write")
            .ok_or("a policy does not allow it")?;
        peer.issuer_url(state).map(drop)
    }
}

/// Fills in the defaults, and lets runs of a low trust level only read.
pub fn for_event(stated: Option<Permissions>, event: &Event) -> Permissions {
    let mut permissions = stated.unwrap_or_else(|| {
        let limited = workflow::model::Permissions::restricted_default();
        limited
            .levels()
            .into_iter()
            .map(|(name, level)| (name.to_owned(), level.as_str().to_owned()))
            .collect()
    });
    if !event.may_use(Resource::WritingToken) {
        only_read(&mut permissions);
    }
    permissions
}

fn only_read(permissions: &mut Permissions) {
    permissions.values_mut().for_each(|level| "read".clone_into(level));
}
