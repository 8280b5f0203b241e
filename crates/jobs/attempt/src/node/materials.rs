//! Records the images, sources and caches that attempts use, and holds a rebuild to the recorded ones.

use std::io;

use domain::{AttemptId, Material, MaterialKind};
use storage::materials::MaterialLog;

use super::services::NodeServices;

/// The name under which the image of the job's own container is recorded.
pub const JOB_CONTAINER: &str = "job";
/// What stands for a secret in a recorded text.
pub const MASK: &str = "***";

/// Returns whether masking secrets in `name` can give `recorded`. A rebuild does not know the secrets.
pub fn may_stand_for(recorded: &str, name: &str) -> bool {
    let mut parts = Vec::from_iter(recorded.split(MASK)).into_iter();
    let Some((first, last)) = parts.next().zip(parts.next_back()) else { return false };
    let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    middle.and_then(|middle| parts.try_fold(middle, |rest, part| Some(rest.split_once(part)?.1))).is_some()
}

impl NodeServices {
    pub fn material_log(&self, attempt: AttemptId) -> MaterialLog {
        MaterialLog::new(&self.attempt_directory(attempt))
    }

    pub async fn record(&self, attempt: AttemptId, material: Material) -> io::Result<()> {
        self.material_log(attempt).add(material).await
    }

    /// Returns what the attempt must use under this name, if it is a rebuild.
    pub fn pinned(&self, attempt: AttemptId, kind: MaterialKind, name: &str) -> Option<Material> {
        let state = self.replica.view();
        let all = state.pinned_materials(attempt.job.run)?;
        all.find(kind, name).or_else(|| all.of_kind(kind).find(|one| may_stand_for(&one.name, name))).cloned()
    }
}
