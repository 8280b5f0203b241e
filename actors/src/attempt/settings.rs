//! The limits of attempts that the whole cluster shares. This node's own values hold until it has adopted some.

use domain::settings::{
    ARTIFACT_FILES, ARTIFACT_MIB, ARTIFACTS_REPOSITORY_MIB, CACHES_REPOSITORY_MIB, PUBLIC_URL,
};
use storage::artifacts::Limits;

use super::Parts;

impl Parts {
    pub(super) fn artifact_limits(&self) -> Limits {
        let (state, own) = (self.replica.state(), self.options.artifacts);
        Limits {
            files: state.agreed(&ARTIFACT_FILES).unwrap_or(own.files),
            bytes: state.agreed(&ARTIFACT_MIB).map_or(own.bytes, |mib| mib << 20),
        }
    }

    pub(super) fn artifacts_quota(&self) -> Option<u64> {
        let agreed = self.replica.state().agreed(&ARTIFACTS_REPOSITORY_MIB);
        agreed.map_or(self.options.artifacts_quota, |mib| (mib > 0).then_some(mib << 20))
    }

    /// Caches beyond this size are deleted, so the largest value of any member counts.
    pub(super) fn caches_quota(&self) -> u64 {
        self.options.caches_bytes.max(self.replica.state().largest(&CACHES_REPOSITORY_MIB) << 20)
    }

    pub(super) fn public_url(&self) -> String {
        self.replica.state().agreed(&PUBLIC_URL).unwrap_or_else(|| self.options.public_url.clone())
    }
}
