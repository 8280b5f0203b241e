//! Decides which of a forge's events may start runs, and builds the commands that accept them.

use clock::now;
use domain::{
    AcceptDelivery, AcceptForgeDispatch, ClusterState, Command, DeliveryId, EventKind, ONLY_TRIGGERS,
    Release, RepoId, Timestamp,
};
use forge::{Deliveries, Delivery};
use sha2::{Digest, Sha256};

use crate::{Connector, Error};

const CAUSED_BY_JOB: &str = "a job's token has caused it, so it starts no run";

/// What follows from one webhook.
#[derive(Debug)]
pub struct Admission {
    /// Propose them one after the other, so that they are built in the order of the push. If one fails, all can be tried
    /// again, because the earlier ones are recognized by their keys.
    pub commands: Vec<Command>,
    /// Why the webhook, or a part of it, starts no run.
    pub reason: Option<String>,
}

impl Connector {
    /// Drops the events that no workflow listens for, so that they never reach the Raft log: forges send a webhook for
    /// every comment.
    pub async fn admit(&self, repo: RepoId, mut reported: Deliveries) -> Result<Admission, Error> {
        let sender = reported.all.iter().chain(&reported.implied).map(|one| &one.event.sender).next();
        let is_by_job = self.is_job_sender(repo, sender.map_or("", String::as_str)).await?;
        if is_by_job && !reported.all.iter().any(|one| one.event.kind.is_dispatch()) {
            // A job's push can still change the triggers.
            reported.all.retain(|one| one.event.kind == EventKind::Push);
            reported.implied.clear();
            reported.no_runs.push(CAUSED_BY_JOB.to_owned());
        }
        if reported
            .all
            .iter()
            .chain(&reported.implied)
            .any(|one| ignore_reason(&self.state(), repo, one).is_some())
        {
            // Catch up before dropping an event: this node may not have applied the push that added its workflow.
            self.0.replica.current().await?;
        }
        let state = self.state();
        let reason = reported.no_run_summary().or_else(|| {
            let reasons = reported.all.iter().map(|one| ignore_reason(&state, repo, one));
            reasons.collect::<Option<Vec<_>>>()?.into_iter().next()
        });
        let has_listener = |one: &Delivery| ignore_reason(&state, repo, one).is_none();
        // Keep an implied event only if a workflow is known to listen for it, except for `pull_request_target`.
        // Otherwise almost every push to a new repository would add a `create` delivery.
        let is_subscribed = |one: &Delivery| {
            let (kind, action) = (one.event.kind, &one.action);
            let has_known_listener = || state.has_listener(repo, kind, action) == Some(true);
            has_listener(one) && (kind == EventKind::PullRequestTarget || has_known_listener())
        };
        let kept = reported
            .all
            .into_iter()
            .filter(has_listener)
            .chain(reported.implied.into_iter().filter(is_subscribed));
        let command = |(delivery, index)| {
            // Add the index to the time, so that ids created in the same millisecond keep the webhook's order.
            let id = DeliveryId::from_parts(Timestamp(now().0 + index), rand::random());
            into_command(accept_command(id, repo, delivery, state.release), is_by_job)
        };
        Ok(Admission { commands: kept.zip(0_u64..).map(command).collect(), reason })
    }
}

fn into_command(mut accept: AcceptDelivery, is_by_job: bool) -> Command {
    if accept.event.kind.is_dispatch() {
        let payload: serde_json::Value = serde_json::from_str(&accept.event.payload).unwrap_or_default();
        payload["workflow"].as_str().unwrap_or_default().clone_into(&mut accept.only_path);
        return AcceptForgeDispatch(Box::new(accept)).into();
    }
    if is_by_job {
        ONLY_TRIGGERS.clone_into(&mut accept.only_path);
    }
    accept.into()
}

/// Returns why an event cannot start a run, or `None` if it might start one.
fn ignore_reason(state: &ClusterState, repo: RepoId, delivery: &Delivery) -> Option<String> {
    let (kind, action) = (delivery.event.kind, &*delivery.action);
    let name =
        if action.is_empty() { kind.as_str().to_owned() } else { format!("{} {action}", kind.as_str()) };
    let since = if kind.is_dispatch() { Release::FOURTH } else { kind.since() };
    if state.release < since {
        return Some(format!("{name} starts runs once all nodes have release {since}"));
    }
    if let Some(why) = state.inactivity(repo) {
        return Some(format!("the repository starts no runs, because it is {}", why.as_str()));
    }
    let lacks_listener =
        kind.builds_default_branch() && state.has_listener(repo, kind, action) == Some(false);
    lacks_listener.then(|| format!("no workflow of the default branch runs for {name}"))
}

#[must_use]
pub fn accept_command(id: DeliveryId, repo: RepoId, delivery: Delivery, release: Release) -> AcceptDelivery {
    // The forge's digest covers only the event and the body. Add the repository to keep repositories apart.
    let digest = Sha256::new().chain_update(repo.to_string()).chain_update(delivery.digest).finalize().into();
    let event = delivery.event.for_release(release);
    AcceptDelivery { id, repo, key: delivery.key, digest, event, only_path: String::new() }
}
