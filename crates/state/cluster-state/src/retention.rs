//! How long runs, logs and artifacts are kept, and what is past that time.

use domain::limits::DAY_MILLIS;
use domain::settings::SettingType;
use domain::settings::{ARTIFACT_DAYS, LOG_DAYS, RETENTION_HOURS, Setting, Values};
use domain::{Capability, RunId, Timestamp};

use crate::ClusterState;

/// Keeps a command small.
pub const MAX_EXPIRED: usize = 256;

/// The three settings. In each, 0 stands for the cluster's default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retention {
    pub run_hours: u64,
    pub log_days: u64,
    pub artifact_days: u64,
}

/// The times that hold in a cluster. None if nothing may be deleted, because the peers do not agree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AgreedRetention {
    pub run_millis: Option<u64>,
    pub log_millis: Option<u64>,
}

impl Retention {
    /// The number of days that means "as long as the run".
    pub const WITH_RUN: u64 = 36_500;
    const WITH_CHOSEN_RUNS: Self =
        Self { run_hours: 0, log_days: Self::WITH_RUN, artifact_days: Self::WITH_RUN };
    const DEFAULT: Self = Self { run_hours: 400 * 24, log_days: 90, artifact_days: 90 };

    fn read(value: impl Fn(&Setting<u64>) -> Option<u64>) -> Self {
        let [run_hours, log_days, artifact_days] =
            [RETENTION_HOURS, LOG_DAYS, ARTIFACT_DAYS].map(|setting| value(&setting).unwrap_or(0));
        Self { run_hours, log_days, artifact_days }
    }

    #[must_use]
    pub fn to_values(self) -> Values {
        [
            RETENTION_HOURS.with(self.run_hours),
            LOG_DAYS.with(self.log_days),
            ARTIFACT_DAYS.with(self.artifact_days),
        ]
        .into()
    }

    /// Replaces each 0. Whoever has chosen a time for runs keeps their output that long, too.
    #[must_use]
    pub fn with_defaults(self) -> Self {
        let default = if self.run_hours == 0 { Self::DEFAULT } else { Self::WITH_CHOSEN_RUNS };
        let choose = |own, default| if own == 0 { default } else { own };
        Self {
            run_hours: choose(self.run_hours, default.run_hours),
            log_days: choose(self.log_days, default.log_days),
            artifact_days: choose(self.artifact_days, default.artifact_days),
        }
    }

    /// Returns a node's settings as it announces them, with the defaults filled in.
    #[must_use]
    pub fn fill_in(mut values: Values) -> Values {
        let own = Self::read(|setting| u64::from_value(values.get(setting.name)?));
        values.extend(own.with_defaults().to_values());
        values
    }

    #[must_use]
    pub fn agreed_in(self, state: &ClusterState) -> AgreedRetention {
        let run_hours = state.stored_setting(&RETENTION_HOURS).unwrap_or(self.run_hours);
        let own = Self { run_hours, ..self }.with_defaults();

        let millis =
            |setting, own, unit| Some(state.setting_for_deletion(setting, own)?.saturating_mul(unit));
        AgreedRetention {
            run_millis: millis(&RETENTION_HOURS, own.run_hours, DAY_MILLIS / 24),
            log_millis: millis(&LOG_DAYS, own.log_days, DAY_MILLIS),
        }
    }
}

impl ClusterState {
    fn adopted_retention(&self) -> Retention {
        let mut adopted =
            Retention::read(|setting| u64::from_value(self.settings.get(&setting.name.into())?));

        // The nodes announce the default that goes with their files, and not with a stored time for runs.
        let is_default = self.stored_setting(&ARTIFACT_DAYS).is_none()
            && adopted.artifact_days == Retention::DEFAULT.artifact_days;
        if is_default && self.stored_setting(&RETENTION_HOURS).is_some() {
            adopted.artifact_days = Retention::WITH_RUN;
        }
        adopted
    }

    /// Returns for how many days an artifact is kept that names no time. None keeps it as long as its run.
    pub fn default_artifact_days(&self) -> Option<u64> {
        // The voters may have adopted it while another peer still runs a release that ignores it.
        let days =
            self.release.has(Capability::ArtifactRetention).then(|| self.adopted_retention().artifact_days);
        days.filter(|days| (1..Retention::WITH_RUN).contains(days))
    }

    pub fn is_older(&self, at: Timestamp, millis: Option<u64>, now: Timestamp) -> bool {
        at.0 > 0 && millis.is_some_and(|millis| self.has_passed(at.plus_millis(millis), now))
    }

    fn finished_before(&self, millis: Option<u64>, now: Timestamp) -> impl Iterator<Item = RunId> {
        self.runs
            .iter()
            .filter(move |(_, run)| self.is_older(run.finished_at, millis, now))
            .map(|(id, _)| *id)
    }

    /// Returns some of the state's runs that are past their time.
    #[must_use]
    pub fn expired_runs(&self, keep: AgreedRetention, now: Timestamp) -> Vec<RunId> {
        self.finished_before(keep.run_millis, now).take(MAX_EXPIRED).collect()
    }

    #[must_use]
    pub fn runs_with_expired_logs(&self, keep: AgreedRetention, now: Timestamp) -> Vec<RunId> {
        self.finished_before(keep.log_millis, now).filter(|id| self.has_logs(*id)).take(MAX_EXPIRED).collect()
    }

    #[must_use]
    pub fn expired_artifacts(&self, now: Timestamp) -> Vec<domain::ArtifactKey> {
        let expired = self
            .artifacts
            .iter()
            .filter(|(_, entry)| entry.expires_at.is_some_and(|at| self.has_passed(at, now)));
        expired.map(|(key, _)| key.clone()).take(MAX_EXPIRED).collect()
    }
}
