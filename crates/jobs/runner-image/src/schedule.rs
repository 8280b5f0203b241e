//! Decides which record of an image a node uses, and when the node builds a new one. Pure.

use std::time::Duration;

use cluster_state::ClusterState;
use domain::{BuiltImage, ImageBuild, ImageKey, MissingTool, NodeId, RunnerImage, Timestamp};

use crate::recipe::version_numbers;
use crate::settings::Settings;

/// The pause after a failed build, unless a job waits for the image.
const RETRY_MILLIS: u64 = 30 * 60 * 1000;
/// Each repair waits until the image is this many times as old as at the last one, since a site may stay out of reach.
const REPAIR_AGE_FACTOR: u64 = 4;
/// Workers can have different settings. They replace each other's image at most this often.
const MIN_POOL_IMAGE_MILLIS: u64 = 3600 * 1000;

/// One node's view of one image.
pub(crate) struct Schedule<'a> {
    pub(crate) state: &'a ClusterState,
    pub(crate) settings: &'a Settings,
    pub(crate) node: NodeId,
    /// The record that this node's builds go to.
    pub(crate) key: &'a ImageKey,
    pub(crate) recipe: &'a str,
    pub(crate) now: Timestamp,
}

impl<'a> Schedule<'a> {
    pub(crate) fn own_record(&self) -> Option<&'a RunnerImage> {
        self.state.runner_images.get(self.key)
    }

    fn peers_record(&self) -> Option<&'a RunnerImage> {
        self.state.runner_images.get(&ImageKey { pool: None, ..self.key.clone() })
    }

    /// Returns the image that jobs get: the peers', or else that of a worker's pool.
    pub(crate) fn current(&self) -> Option<&'a BuiltImage> {
        [self.peers_record(), self.own_record()].into_iter().find_map(|record| record?.built.as_ref())
    }

    /// Returns another node's build whose result this node will use.
    pub(crate) fn build_of_another(&self) -> Option<&'a ImageBuild> {
        let records = [self.peers_record(), self.own_record()].into_iter().flatten();
        records
            .filter_map(|record| self.state.live_build(record, self.now))
            .find(|build| build.node != self.node)
    }

    /// Returns the time before which a build is too old to use.
    pub(crate) fn fresh_since(&self) -> Timestamp {
        let by_age = Timestamp(self.now.0.saturating_sub(millis(self.settings.refresh_after)));
        self.own_record().and_then(|record| record.refresh_asked_at).map_or(by_age, |at| at.max(by_age))
    }

    /// Returns the image that jobs get, unless this node is a worker and the peers keep that image current.
    fn own_current(&self) -> Option<&'a BuiltImage> {
        let uses_peers_image =
            self.key.pool.is_some() && self.peers_record().is_some_and(|it| it.built.is_some());
        self.current().filter(|_| !uses_peers_image)
    }

    /// Returns whether this node should build again for a tool or the base that the image has failed to get.
    pub(crate) fn is_repair_due(&self) -> bool {
        let Some(built) = self.own_current().filter(|built| built.recipe == self.recipe) else {
            return false;
        };
        let failure = self.own_record().and_then(|record| record.failure.as_ref());
        let age_at_failure = failure.map_or(0, |failure| failure.at.millis_since(built.built_at));
        let due_age = age_at_failure.saturating_mul(REPAIR_AGE_FACTOR).max(RETRY_MILLIS);
        self.now.millis_since(built.built_at) >= due_age
            && MissingTool::parse_all(&built.missing).any(|tool| tool.needs_repair())
    }

    /// Returns whether this node should replace the image that jobs get.
    pub(crate) fn is_refresh_due(&self) -> bool {
        let Some(built) = self.own_current() else { return false };
        let is_gone = self.state.copy_locations(&built.blob.digest).is_empty();
        let is_due = is_gone || built.built_at < self.fresh_since() || built.recipe != self.recipe;
        // Otherwise two nodes with different definitions or settings would replace each other's image without end.
        let is_settled =
            self.key.pool.is_none() || self.now.millis_since(built.built_at) >= MIN_POOL_IMAGE_MILLIS;
        let may_change = is_settled && self.has_agreed_settings() && !is_later_version(&built.version);
        is_due && (built.recipe == self.recipe || may_change)
    }

    /// Returns whether a build has failed so recently that only a waiting job justifies another.
    pub(crate) fn is_pausing(&self, since_start: Timestamp) -> bool {
        let failure = self.own_record().and_then(|record| record.failure.as_ref());
        failure.is_some_and(|failure| {
            failure.at >= since_start && self.now.millis_since(failure.at) < RETRY_MILLIS
        })
    }

    fn has_agreed_settings(&self) -> bool {
        let is_agreed = |(name, own)| self.state.settings.get(name).is_none_or(|agreed| agreed == own);
        self.state.peers().count() == 1 && self.key.pool.is_none()
            || self.settings.announced.iter().all(is_agreed)
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn is_later_version(version: &str) -> bool {
    version_numbers(version) > version_numbers(env!("CARGO_PKG_VERSION"))
}

#[cfg(test)]
mod tests {
    use domain::settings::Value;
    use domain::{Blob, Copies, CopyLocation, ImageFailure};

    use super::*;

    const DAY: u64 = 24 * 3600 * 1000;
    const BUILT_AT: u64 = 100 * DAY;
    const BLOB: Blob = Blob { digest: [1; 32], size: 1 };

    fn key(pool: Option<&str>) -> ImageKey {
        ImageKey { name: "ubuntu-latest".into(), arch: "amd64".into(), pool: pool.map(str::to_owned) }
    }

    fn state(pool: Option<&str>, change: impl FnOnce(&mut RunnerImage, &mut BuiltImage)) -> ClusterState {
        let mut built = BuiltImage {
            tag: "tag".to_owned(),
            recipe: "same".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            blob: BLOB,
            built_at: Timestamp(BUILT_AT),
            missing: Vec::new(),
        };
        let mut image = RunnerImage::default();
        change(&mut image, &mut built);
        let mut state = ClusterState::default();
        state.runner_images.insert(key(pool), RunnerImage { built: Some(built), ..image });
        let places = [CopyLocation::Node(NodeId(1))].into();
        state.copies.insert(BLOB.digest, Copies { size: 1, places, uses: 1, forgotten: false.into() });
        state
    }

    fn ask<T>(
        state: &ClusterState,
        pool: Option<&str>,
        age: u64,
        question: impl Fn(&Schedule<'_>) -> T,
    ) -> T {
        let settings = Settings {
            refresh_after: Duration::from_millis(7 * DAY),
            announced: [("image.base".into(), Value::Text("own".to_owned()))].into(),
            ..Settings::default()
        };
        let now = Timestamp(BUILT_AT + age);
        question(&Schedule {
            state,
            settings: &settings,
            node: NodeId(1),
            key: &key(pool),
            recipe: "same",
            now,
        })
    }

    fn is_due(state: &ClusterState, pool: Option<&str>, age: u64) -> bool {
        ask(state, pool, age, |schedule| schedule.is_refresh_due())
    }

    #[test]
    fn image_is_refreshed_when_old_asked_for_or_gone() {
        let mut plain = state(None, |_, _| {});
        assert!(!is_due(&plain, None, 6 * DAY) && is_due(&plain, None, 8 * DAY));
        assert!(is_due(
            &state(None, |image, _| image.refresh_asked_at = Some(Timestamp(BUILT_AT + 1))),
            None,
            2
        ));
        plain.copies.remove(&BLOB.digest);
        assert!(is_due(&plain, None, 1));
    }

    #[test]
    fn other_recipe_is_replaced_only_with_agreed_settings_and_no_older_binary() {
        let mut other = state(None, |_, built| built.recipe = "other".to_owned());
        assert!(is_due(&other, None, 1));
        other.settings.insert("image.base".into(), Value::Text("agreed".to_owned()));
        assert!(!is_due(&other, None, 8 * DAY));
        let later = state(None, |_, built| {
            built.recipe = "other".to_owned();
            built.version = "10.0.0".to_owned();
        });
        assert!(!is_due(&later, None, 8 * DAY));
    }

    #[test]
    fn worker_uses_the_peers_image_and_refreshes_only_that_of_its_pool() {
        let of_peers = state(None, |_, _| {});
        assert!(ask(&of_peers, Some("a"), 1, |schedule| schedule.current().is_some()));
        assert!(!is_due(&of_peers, Some("a"), 8 * DAY));
        let of_pool = state(Some("a"), |_, built| built.recipe = "other".to_owned());
        assert!(!is_due(&of_pool, Some("a"), 1) && is_due(&of_pool, Some("a"), DAY));
        for stranger in [None, Some("b")] {
            assert!(ask(&of_pool, stranger, 1, |schedule| schedule.current().is_none()));
        }
    }

    #[test]
    fn failed_download_is_tried_again_soon_and_then_less_often() {
        let is_repair_due = |line: &str, failed_at_age: Option<u64>, age| {
            let state = state(None, |image, built| {
                built.missing = vec![line.to_owned()];
                let failed_at = failed_at_age.map(|age| Timestamp(BUILT_AT + age));
                image.failure = failed_at.map(|at| ImageFailure { node: NodeId(1), at, why: String::new() });
            });
            ask(&state, None, age, |schedule| schedule.is_repair_due())
        };
        for line in ["yq: 503", &MissingTool::fallback_line("a", "b", "dpkg failed")] {
            assert!(!is_repair_due(line, None, 1) && is_repair_due(line, None, RETRY_MILLIS));
            assert!(!is_repair_due(line, Some(DAY), 3 * DAY) && is_repair_due(line, Some(DAY), 4 * DAY));
        }
        for line in ["yq: no URL is set for its download", "zsync: the base has no such package"] {
            assert!(!is_repair_due(line, None, DAY));
        }
    }

    #[test]
    fn failure_pauses_builds_for_a_while_or_until_a_restart() {
        let failure = ImageFailure { node: NodeId(1), at: Timestamp(BUILT_AT), why: String::new() };
        let failed = state(None, |image, _| image.failure = Some(failure));
        let pauses =
            |age, started| ask(&failed, None, age, |schedule| schedule.is_pausing(Timestamp(started)));
        assert_eq!([pauses(5, 0), pauses(RETRY_MILLIS, 0), pauses(5, BUILT_AT + 1)], [true, false, false]);
    }
}
