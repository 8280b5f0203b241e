//! The jobs whose steps write to the ledger. Each has a workflow of its own. Pure.

use fixtures::effects::{self, Step};

use super::ledger::script;
use crate::cluster::IMAGE;

/// The name of each step that acts outside. It has no word from which Troupe could guess that.
pub const EFFECT_NAME: &str = "Act outside";
/// The secret that some effects get.
pub const SECRET: &str = "DATABASE_URL";
/// The service of [`SLOW_START`] is healthy once this file exists in its container.
pub const SERVICE_READY: &str = "/tmp/ready";
/// The default of `x-troupe.retry.attempts`.
const MAX_ATTEMPTS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Job {
    pub key: &'static str,
    has_check: bool,
    effect: Option<Sign>,
    environment: Option<&'static str>,
    group: Option<Group>,
    asks_for_retry: bool,
    has_service: bool,
}

/// What shows that a step acts outside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sign {
    Secret,
    Command(&'static str),
    /// Only the job's environment or its group.
    Lock,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Group {
    /// A group of the job, in which others wait.
    Queueing(&'static str),
    /// The usual group of a test workflow, with `cancel-in-progress`.
    Cancelling,
}

pub const TEST: Job = Job {
    key: "test",
    has_check: true,
    effect: None,
    environment: None,
    group: None,
    asks_for_retry: false,
    has_service: false,
};
pub const CANCELLING_TEST: Job = Job { key: "usual", group: Some(Group::Cancelling), ..TEST };
pub const LATE_SECRET: Job = Job { key: "coverage", effect: Some(Sign::Secret), ..TEST };
pub const MIGRATION: Job = Job { key: "migrate", has_check: false, ..LATE_SECRET };
pub const TERRAFORM: Job =
    Job { key: "infrastructure", effect: Some(Sign::Command("terraform apply -auto-approve")), ..MIGRATION };
pub const RETRIED: Job = Job { key: "retried", asks_for_retry: true, ..MIGRATION };
pub const QUEUEING: Job =
    Job { key: "queueing", effect: Some(Sign::Lock), group: Some(Group::Queueing("ci")), ..MIGRATION };
pub const DEPLOYMENT: Job =
    Job { key: "ship", environment: Some("live"), group: Some(Group::Queueing("live")), ..QUEUEING };
/// Takes turns with [`DEPLOYMENT`].
pub const OTHER_DEPLOYMENT: Job = Job { key: "ship-again", ..DEPLOYMENT };
/// A deployment whose first step waits for a service.
pub const SLOW_START: Job = Job { key: "slow-start", group: None, has_service: true, ..DEPLOYMENT };

impl Job {
    /// Returns its workflow file. `ledger` is the name of the ledger.
    #[must_use]
    pub fn workflow(&self, ledger: &str) -> String {
        let mut text = "on: push\n".to_owned();
        if self.group == Some(Group::Cancelling) {
            text += "concurrency: { group: '${{ github.workflow }}-${{ github.ref }}', cancel-in-progress: true }\n";
        }

        text += &format!("jobs:\n  {}:\n    runs-on: linux\n", self.key);
        text += &self.settings();

        text += "    steps:\n";
        if self.has_check {
            text += &format!("      - run: {}\n", script(ledger, Step::Check));
        }
        if let Some(sign) = self.effect {
            text += &effect_step(sign, ledger);
        }
        text
    }

    fn settings(&self) -> String {
        let retry = if self.asks_for_retry { ", retry: { on: [lost] }" } else { "" };
        let mut text = format!("    x-troupe: {{ resources: {{ cpus: 0.3, memory: 64 }}{retry} }}\n");

        if let Some(environment) = self.environment {
            text += &format!("    environment: {environment}\n");
        }
        if let Some(Group::Queueing(group)) = self.group {
            text += &format!("    concurrency: {group}\n");
        }
        if self.has_service {
            let health = format!(
                "--health-cmd 'test -e {SERVICE_READY}' --health-interval 200ms --health-retries 900"
            );
            text += &format!("    services:\n      database:\n        image: {IMAGE}\n");
            text += &format!("        command: sleep 600\n        options: {health}\n");
        }
        text
    }

    /// Returns what the check of the ledger must know of this job before it has run.
    #[must_use]
    pub fn to_record(self) -> effects::Job {
        let group = self.group.map(|group| match group {
            Group::Queueing(name) => name.to_owned(),
            Group::Cancelling => self.key.to_owned(),
        });

        effects::Job {
            name: self.key.to_owned(),
            has_check: self.has_check,
            has_effect: self.effect.is_some(),
            has_environment: self.environment.is_some(),
            group,
            asks_for_retry: self.asks_for_retry,
            max_attempts: MAX_ATTEMPTS,
            ..effects::Job::default()
        }
    }
}

fn effect_step(sign: Sign, ledger: &str) -> String {
    let script = script(ledger, Step::Effect);
    let rest = match sign {
        Sign::Secret => format!("{script}\n        env: {{ URL: '${{{{ secrets.{SECRET} }}}}' }}"),
        Sign::Command(command) => format!("echo {command}; {script}"),
        Sign::Lock => script,
    };
    format!("      - name: {EFFECT_NAME}\n        run: {rest}\n")
}
