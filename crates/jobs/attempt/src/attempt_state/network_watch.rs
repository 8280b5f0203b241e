//! Puts an attempt under the network guard, and tells its log and its result what the guard has refused.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::error::with_context;
use containers::ContainerEngine;
use domain::{
    ContactOrigin, ContactResult, ListMode, NetworkContact, NetworkRecord, NetworkRuleSource, NetworkRules,
    Outcome,
};
use job_protocol::wire::{Order, Work};
use network_guard::{NetworkWatch, explain};
use tokio::time::Instant;
use traced::blocking;

use crate::disk::stored;
use crate::error::AttemptError;
use crate::inputs::guard_settings::{self, Hindrance};
use crate::node::services::NodeServices;
use crate::steps::log_pump::LogPump;
use crate::steps::outcome::Conclusion;
use crate::work::Task;

/// A node that is killed forgets at most this much.
const SAVE_INTERVAL: Duration = Duration::from_millis(500);
/// How long a running step's output may take to reach the spool.
const NEWS_DELAY: Duration = Duration::from_secs(1);
/// How many hosts get an annotation. The log and the record have the others.
const MAX_ANNOTATED: usize = 10;
pub(crate) const LOST_RULES: &str = "the node's firewall rules are missing, unreadable or behind another program's, so this job's network may have been open for a while";

#[derive(Default)]
pub struct AttemptNetwork {
    /// None if no guard watches the attempt.
    watch: Option<NetworkWatch>,
    engine: Option<Arc<dyn ContainerEngine>>,
    /// The rules that are in force.
    pub rules: NetworkRules,
    /// Each says why a rule is not in force.
    warnings: Vec<String>,
    /// Whether the attempt may have had a container.
    has_begun: bool,
    step: u16,
    /// The refusals that the log does not have yet.
    news: Vec<(Instant, NetworkContact)>,
    saved_at: Option<Instant>,
}

/// What the guard adds to an attempt's result. Everything is masked.
pub(crate) struct NetworkReport {
    pub(crate) record: Option<NetworkRecord>,
    /// Each with its step.
    pub(crate) warnings: Vec<(u16, String)>,
}

impl AttemptNetwork {
    /// Call before anything asks for the name of the attempt's network. `root` is the attempt's directory.
    pub(crate) async fn open(
        node: &NodeServices,
        task: &Task,
        engine: Option<Arc<dyn ContainerEngine>>,
        root: &Path,
    ) -> Result<Self, AttemptError> {
        let unreadable = |error| AttemptError::cannot_prepare(root, error);
        let directory = root.to_owned();
        let job = task.attempt.job;
        let mut network = Self { engine, has_begun: task.adopted, ..Self::default() };
        let mut earlier = None;
        if task.adopted {
            // Its containers have joined the network for the rules that it began with.
            let read = blocking(move || {
                // This file is not synced. The record says that it has a gap in any case.
                let progress = stored::read(&directory, stored::NETWORK_PROGRESS).unwrap_or_default();
                stored::read(&directory, stored::NETWORK_RULES).map(|rules| (rules, progress))
            });
            let (rules, progress): (Option<NetworkRules>, Option<_>) = read.await.map_err(unreadable)?;
            network.rules = rules.unwrap_or_default();
            earlier = Some(progress.unwrap_or_default());
            if network.rules.blocks() && network.guard().is_none() {
                return Err(AttemptError::node(
                    "cannot go on with a restricted job: the network guard is now off",
                ));
            }
        } else {
            network.rules = node.replica.view().network_rules(job);
            if !network.rules.0.is_empty() {
                let required = guard_settings::required_rule(node, job, &network.rules);
                let hindrance = tokio::select! {
                    found = Hindrance::find(node, job, network.engine.as_deref(), required.is_some()) => found,
                    () = task.kill.cancelled() => return Err(AttemptError::Killed),
                    () = task.cancel.cancelled() => return Err(AttemptError::Cancelled),
                };
                hindrance.map_or(Ok(()), |hindrance| network.drop_rules(hindrance, required))?;
                let rules = network.rules.clone();
                blocking(move || stored::write(&directory, stored::NETWORK_RULES, &rules))
                    .await
                    .map_err(unreadable)?;
            }
        }
        if let Some(guard) = network.guard() {
            let settings = guard_settings::read(node, job, network.rules.clone()).await?;
            network.watch = Some(guard.watch(task.attempt, task.slot, settings, earlier));
        }
        if !network.rules.0.is_empty() && guard_settings::encrypted_proxies().next().is_some() {
            network.warnings.push(format!(
                "no rule holds for what the job asks of the proxy: {}",
                Hindrance::EncryptedProxy
            ));
        }
        Ok(network)
    }

    fn guard(&self) -> Option<&network_guard::NetworkGuard> {
        self.engine.as_ref()?.network_guard()
    }

    /// Replaces the rules that cannot hold here with warnings. Fails if the job must not run without one of them.
    fn drop_rules(
        &mut self,
        hindrance: Hindrance,
        required: Option<NetworkRuleSource>,
    ) -> Result<(), AttemptError> {
        if let Some(source) = required.filter(|_| !matches!(hindrance, Hindrance::LocalRun)) {
            return Err(hindrance.into_error(&source));
        }
        let can_warn = self.guard().is_some();
        let dropped = self.rules.0.extract_if(.., |rule| rule.list.mode == ListMode::Block || !can_warn);
        self.warnings.extend(dropped.map(|rule| format!("{} is not in force: {hindrance}", rule.source)));
        Ok(())
    }

    pub fn is_restricted(&self) -> bool {
        self.watch.as_ref().is_some_and(NetworkWatch::is_restricted)
    }

    /// Waits until the guard serves. Call before the attempt gets its first container.
    pub(crate) async fn wait_for_guard(&self) -> Result<(), AttemptError> {
        let Some((engine, watch)) = self.engine.as_ref().zip(self.watch.as_ref()) else { return Ok(()) };
        engine.ensure_network_guard().await.map_err(AttemptError::node)?;
        if watch.is_restricted() {
            // The engine may not have answered when the attempt was opened.
            if !engine.enforces_network_rules() {
                return Err(AttemptError::node(Hindrance::Podman));
            }
            let confirmed = watch.confirm_rules().await;
            confirmed.map_err(|error| {
                AttemptError::node(with_context("cannot restrict the job's network", error))
            })?;
        }
        Ok(())
    }

    /// Takes the result of [`Self::wait_for_guard`], and says in the log which rules apply.
    pub(crate) async fn begin(
        &mut self,
        guarded: Result<(), AttemptError>,
        log: &mut LogPump,
    ) -> Result<(), AttemptError> {
        match guarded {
            Err(error) if self.is_restricted() => return Err(error),
            // Health reports this. A job that is only recorded need not fail for it.
            Err(error) => {
                self.watch = None;
                let dropped = self.rules.0.drain(..);
                self.warnings.extend(dropped.map(|rule| format!("{} is not in force: {error}", rule.source)));
            }
            Ok(()) => self.has_begun = true,
        }
        for rule in &self.rules.0 {
            let effect = if rule.list.mode == ListMode::Block { "is in force" } else { "only warns" };
            log.write_message(0, &format!("network: {} {effect}", rule.source)).await;
        }
        for warning in &self.warnings {
            log.write_message(0, &format!("warning: {warning}")).await;
        }
        Ok(())
    }

    /// Call before the init gets the order.
    pub(crate) fn begin_order(&mut self, order: &Order) {
        if !matches!(order.work, Work::Finish { .. }) {
            self.begin_step(order.step);
        }
    }

    pub(crate) fn begin_step(&mut self, step: u16) {
        self.step = step;
        self.watch.iter().for_each(|watch| watch.set_origin(ContactOrigin::Step(step)));
    }

    /// A service can connect before its addresses are known. No step runs yet, so those contacts must be its own.
    pub fn begin_service(&self, name: &str) {
        self.watch.iter().for_each(|watch| watch.set_origin(ContactOrigin::Service(name.to_owned())));
    }

    pub fn add_service(&mut self, name: &str, addresses: Vec<IpAddr>) {
        if let Some(watch) = &self.watch {
            addresses.into_iter().for_each(|address| watch.add_service(address, name.to_owned()));
        }
        self.begin_step(self.step);
    }

    pub(crate) fn has_lost_rules(&self) -> bool {
        self.watch.as_ref().is_some_and(NetworkWatch::has_lost_rules)
    }

    /// Writes the refusals that have waited long enough, or all of them between two steps. Call when the log has the
    /// job's whole output, which may have asked to mask a host just before its use.
    pub(crate) async fn log_news(&mut self, log: &mut LogPump, has_step_ended: bool) {
        let new = self.watch.as_ref().map(NetworkWatch::take_news).unwrap_or_default();
        self.news.extend(new.into_iter().map(|contact| (Instant::now(), contact)));
        let due = self.news.partition_point(|(at, _)| has_step_ended || at.elapsed() >= NEWS_DELAY);
        for (_, contact) in self.news.drain(..due) {
            if let Some((step, line)) = describe(&masked(contact, log)) {
                log.write_message(step, &line).await;
            }
        }
    }

    /// Stores what a restarted node needs, if that is due.
    pub(crate) async fn save(&mut self, root: &Path) {
        let watch =
            self.watch.as_ref().filter(|_| self.saved_at.is_none_or(|at| at.elapsed() >= SAVE_INTERVAL));
        let Some(progress) = watch.and_then(NetworkWatch::take_progress) else { return };
        let root = root.to_owned();
        if let Err(error) =
            blocking(move || stored::write_unsynced(&root, stored::NETWORK_PROGRESS, &progress)).await
        {
            tracing::warn!(%error, "cannot save the contacts of a job; a restart of this node would lose them");
        }
        self.saved_at = Some(Instant::now());
    }

    /// Call after the attempt's containers have ended. Adds a refusal to the reason of a step that has failed.
    pub(crate) async fn finish(
        mut self,
        log: &mut LogPump,
        conclusion: &mut Conclusion,
        failed_step: Option<u16>,
    ) -> NetworkReport {
        let mut warnings = Vec::from_iter(self.warnings.drain(..).map(|warning| (0, warning)));
        let Some(watch) = &self.watch else {
            return NetworkReport { record: None, warnings };
        };
        let mut record = watch.finish();
        if !self.has_begun {
            record.rules.0.clear();
        } else if let Some(engine) = self.engine.as_ref().filter(|_| watch.is_restricted()) {
            // A statement is about to say that the rules were in force. Running the job again would not undo anything.
            let have_held = match conclusion.outcome {
                Outcome::Succeeded => {
                    engine.ensure_network_guard().await.is_ok() && watch.have_rules_held().await
                }
                _ => !watch.has_lost_rules(),
            };
            for rule in record.rules.0.extract_if(.., |_| !have_held) {
                let warning = format!(
                    "cannot confirm that {} was in force throughout: the node's firewall rules were changed, or could not be checked",
                    rule.source
                );
                log.write_message(0, &format!("warning: {warning}")).await;
                warnings.push((0, warning));
            }
        }
        self.log_news(log, true).await;
        record.contacts = record.contacts.into_iter().map(|contact| masked(contact, log)).collect();
        let refused = || record.contacts.iter().filter(|one| matches!(one.result, ContactResult::Refused(_)));
        let of_step =
            refused().rfind(|one| failed_step.is_none_or(|step| one.origin == ContactOrigin::Step(step)));
        let of_service = || refused().rfind(|one| matches!(one.origin, ContactOrigin::Service(_)));
        let cause = of_step.or_else(of_service).filter(|_| conclusion.outcome.is_failure());
        if let Some((_, line)) = cause.and_then(describe) {
            conclusion.reason = format!("{}{}{line}", conclusion.reason, domain::BEFORE_REFUSAL);
        }
        let others = record.contacts.iter().filter(|contact| Some(*contact) != cause);
        warnings.extend(cause.into_iter().chain(others).filter_map(describe).take(MAX_ANNOTATED));
        NetworkReport { record: Some(record), warnings }
    }
}

/// The job chooses its hosts, and an administrator may paste one into a shell. So only plain characters stay.
fn masked(contact: NetworkContact, log: &LogPump) -> NetworkContact {
    let is_odd = |one: char| !one.is_ascii_alphanumeric() && !matches!(one, '.' | '-' | '_' | ':');
    let plain = log.split_at_secrets(&contact.host).into_iter().map(|part| part.replace(is_odd, "%"));
    NetworkContact { host: Vec::from_iter(plain).join("***"), ..contact }
}

/// Returns the step and the text for a contact that a rule does not allow.
fn describe(contact: &NetworkContact) -> Option<(u16, String)> {
    let line = explain(contact)?;
    Some(match &contact.origin {
        ContactOrigin::Step(step) => (*step, line),
        ContactOrigin::Service(name) => (0, format!("{line} (for the service {name})")),
    })
}
