//! Decides which of a forge's events may start runs, and builds the commands that accept them.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use clock::now;
use cluster_state::ClusterState;
use cluster_state::options::APPROVE_FORKS;
use domain::{
    DeliveryId, Event, EventKind, MoveFacts, MoveNews, MoveSource, ONLY_TRIGGERS, RefClass, RepoId, RunId,
    Timestamp,
};
use forge::{Deliveries, Delivery};
use sha2::{Digest, Sha256};
use state_machine::{AcceptDelivery, AcceptForgeDispatch, ClosePullRequest, Command, MoveRefs};
use workflow::contexts::payload_text;

use crate::{Connector, Error};

const CAUSED_BY_JOB: &str = "a job's token has caused it, so it starts no run";
/// Forges wait five to ten seconds for the answer to a webhook.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);

/// The actions of a pull request that a comparison of refs stands in for.
const NEW_COMMIT_ACTIONS: [&str; 3] = ["opened", "reopened", "synchronize"];

/// What follows from one webhook.
#[derive(Debug)]
pub struct Admission {
    pub(crate) deliveries: Vec<AcceptDelivery>,
    /// Why the webhook, or a part of it, starts no run.
    pub reason: Option<String>,
    /// Whether a job's token has caused the event.
    pub(crate) is_by_job: bool,
}

impl Admission {
    /// Propose them one after the other, so that they are built in the order of the push. If one fails, all can be tried
    /// again, because the earlier ones are recognized by their keys.
    #[must_use]
    pub fn commands(&self) -> Vec<Command> {
        let command = |accept: AcceptDelivery| match accept.event.kind.is_dispatch() {
            true => AcceptForgeDispatch(Box::new(accept)).into(),
            false => Command::from(accept),
        };
        self.deliveries.iter().cloned().map(command).collect()
    }
}

impl Connector {
    /// Drops the events that no workflow listens for, so that they never reach the Raft log: forges send a webhook for
    /// every comment.
    pub async fn admit(&self, repo: RepoId, mut reported: Deliveries) -> Result<Admission, Error> {
        self.end_waiting_runs_if_closed(repo, &reported).await?;
        self.end_refs(repo, &reported).await?;
        describe_moves(&self.state(), repo, &mut reported);

        let is_by_job = self.is_job_sender(repo, &reported.sender).await?;
        if is_by_job && brings_commit_to_pull_request(&reported) {
            // As on GitHub, these runs wait for a person, so that the pull request can get its required statuses.
            reported.implied.retain(|one| one.event.kind == EventKind::PullRequestTarget);
            for one in reported.all.iter_mut().chain(&mut reported.implied) {
                *one.event.is_by_job = true;
            }
        } else if is_by_job && !reported.all.iter().any(|one| one.event.kind.is_dispatch()) {
            // A job's push can still change the triggers.
            reported.all.retain(|one| one.event.kind == EventKind::Push);
            reported.implied.clear();
            reported.no_runs.push(CAUSED_BY_JOB.to_owned());
        }

        let is_from_member = self.is_from_member(repo, &reported).await;
        name_head_in_target_event(&self.state(), repo, &mut reported);
        let is_ignored = |one: &Delivery| ignore_reason(&self.state(), repo, one).is_some();
        if reported.all.iter().chain(&reported.implied).any(is_ignored) {
            // Catch up before dropping an event: this node may not have applied the push that added its workflow.
            self.0.replica.current().await?;
        }
        let state = self.state();
        let summary = reported.no_run_summary();
        let mut kept = Vec::new();
        let mut ignored = Vec::new();
        for one in reported.all {
            match ignore_reason(&state, repo, &one) {
                Some(why) => ignored.push(why),
                None => kept.push(one),
            }
        }
        let reason = summary.or_else(|| ignored.into_iter().next().filter(|_| kept.is_empty()));
        // Keep an implied event only if a workflow is known to listen for it, except for `pull_request_target`.
        // Otherwise almost every push to a new repository would add a `create` delivery.
        let is_subscribed = |one: &Delivery| {
            let kind = one.event.kind;
            let action = &one.action;
            let has_known_listener = || state.has_listener(repo, kind, action) == Some(true);
            ignore_reason(&state, repo, one).is_none()
                && (kind == EventKind::PullRequestTarget || has_known_listener())
        };
        kept.extend(reported.implied.into_iter().filter(is_subscribed));
        let accept = |(mut delivery, index): (Delivery, u64)| {
            delivery.event.is_from_member = (is_from_member && delivery.event.has_foreign_head()).into();
            // Add the index to the time, so that ids created in the same millisecond keep the webhook's order.
            let id = DeliveryId::from_parts(Timestamp(now().0 + index), rand::random());
            let only_path = only_path(&delivery, is_by_job && !*delivery.event.is_by_job);
            AcceptDelivery { only_path, ..accept_command(id, repo, delivery) }
        };
        Ok(Admission { deliveries: kept.into_iter().zip(0..).map(accept).collect(), reason, is_by_job })
    }

    /// Records that refs are deleted or a pull request is closed, also if no workflow listens for that.
    async fn end_refs(&self, repo: RepoId, reported: &Deliveries) -> Result<(), Error> {
        let closed = reported
            .all
            .iter()
            .find(|one| is_closing(one))
            .map(|one| (&one.event.git_ref, &one.event.commit));
        if closed.is_none() && reported.deleted.is_empty() {
            return Ok(());
        }
        self.0.replica.current().await?;
        let moves = {
            let state = self.state();
            let ended = reported.deleted.iter().map(|one| (&one.git_ref, &one.commit)).chain(closed);
            Vec::from_iter(ended.filter_map(|(git_ref, commit)| state.end_of_ref(repo, git_ref, commit)))
        };
        if moves.is_empty() {
            return Ok(());
        }
        match self.commit(MoveRefs { repo, moves, deliveries: Vec::new() }).await {
            // Another report has moved or ended the ref meanwhile.
            Ok(_) | Err(Error::Refused(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Does so also if no workflow listens for the closing of pull requests.
    async fn end_waiting_runs_if_closed(&self, repo: RepoId, reported: &Deliveries) -> Result<(), Error> {
        let Some(Delivery { event, .. }) = reported.all.iter().find(|one| is_closing(one)) else {
            return Ok(());
        };
        self.0.replica.current().await?;
        let close = ClosePullRequest { runs: waiting_runs_of(&self.state(), repo, event) };
        if !close.runs.is_empty() {
            self.commit(close).await?;
        }
        Ok(())
    }

    /// Returns whether both the sender and the owner of a pull request's fork may push to the repository. If the forge
    /// does not say so in time, the run waits for an approval like any other.
    async fn is_from_member(&self, id: RepoId, reported: &Deliveries) -> bool {
        let state = self.state();
        let repo = state.repos.get(&id).filter(|repo| APPROVE_FORKS.get(repo));
        let Some(((owner, repo), link)) = reported
            .fork_owner
            .as_deref()
            .filter(|_| !reported.sender.login.is_empty())
            .zip(repo)
            .zip(state.repo_status(id).link)
        else {
            return false;
        };
        let ask = async {
            let server = self.server(&link.connection).await?;
            let name = repo.name.as_str();
            let token = server.token_for(name).await?;
            let api = server.api(&token)?;
            let sender = &reported.sender.login;
            Ok::<_, Error>(
                api.may_push(name, owner).await? && (owner == sender || api.may_push(name, sender).await?),
            )
        };
        match tokio::time::timeout(MEMBER_TIMEOUT, ask).await {
            Ok(Ok(is_member)) => is_member,
            failed => {
                tracing::info!(repository = %repo.name, ?failed, "cannot find out whether a fork is a member's");
                false
            }
        }
    }
}

/// Returns the runs of a pull request that need an approval. Leaves out those of its closing, whose webhook may come twice.
fn waiting_runs_of(state: &ClusterState, repo: RepoId, closing: &Event) -> Vec<RunId> {
    let payload =
        |event: &Event| serde_json::from_str::<serde_json::Value>(&payload_text(event)).unwrap_or_default();
    let number = payload(closing)["pull_request"]["number"].as_u64();
    let is_of_request = |event: &Event| {
        let is_about_one = event.kind.builds_pull_request() || event.kind == EventKind::PullRequestTarget;
        let own = is_about_one.then(|| payload(event));
        own.is_some_and(|own| {
            number.is_some() && own["pull_request"]["number"].as_u64() == number && own["action"] != "closed"
        })
    };
    let open = state
        .runs_of([repo], Bound::Unbounded)
        .filter(|(id, run)| run.outcome.is_none() && state.needs_approval(*id));
    open.map(|(id, _)| id)
        .filter(|id| state.run_and_causes(*id).last().is_some_and(|(_, first)| is_of_request(&first.event)))
        .collect()
}

/// Lets a commit's verdict wait for a `pull_request_target`, which has that commit only in its payload.
fn name_head_in_target_event(state: &ClusterState, repo: RepoId, reported: &mut Deliveries) {
    let is_needed = state.repos.get(&repo).is_some_and(|repo| repo.access.status.is_some());
    let request = reported.all.iter().find(|one| {
        one.event.kind == EventKind::PullRequest
            && one.event.commit.len() != domain::ABBREVIATED_COMMIT_DIGITS
    });
    let Some(request) = request.filter(|_| is_needed) else { return };
    for one in reported.implied.iter_mut().filter(|one| one.event.kind == EventKind::PullRequestTarget) {
        one.event.set_pull_request_head(&request.event.commit);
    }
}

fn only_path(delivery: &Delivery, is_by_job: bool) -> String {
    if delivery.event.kind.is_dispatch() {
        let payload: serde_json::Value = serde_json::from_str(&delivery.event.payload).unwrap_or_default();
        return payload["workflow"].as_str().unwrap_or_default().to_owned();
    }
    if is_by_job { ONLY_TRIGGERS } else { "" }.to_owned()
}

fn brings_commit_to_pull_request(reported: &Deliveries) -> bool {
    let brings_commit = |one: &Delivery| {
        one.event.kind == EventKind::PullRequest && NEW_COMMIT_ACTIONS.contains(&one.action.as_str())
    };
    !reported.all.is_empty() && reported.all.iter().all(brings_commit)
}

fn is_closing(delivery: &Delivery) -> bool {
    delivery.event.kind == EventKind::PullRequest && delivery.action == "closed"
}

/// Adds to the events what the histories of their refs need from the payloads.
fn describe_moves(state: &ClusterState, repo: RepoId, reported: &mut Deliveries) {
    for one in reported.all.iter_mut().filter(|one| one.event.ref_move.is_none()) {
        one.event.ref_move = move_facts(one).map(Arc::new).into();
    }
    let pushes = reported.all.iter().filter(|one| one.event.kind == EventKind::Push);
    if state.are_many_tags(repo, pushes.map(|one| one.event.git_ref.as_str())) {
        hold_tags(reported);
    }
    // The state machine recognizes the move, but not the events that follow from it.
    if !reported.all.is_empty() && reported.all.iter().all(|one| is_repeated_pull_request(state, repo, one)) {
        reported.implied.clear();
    }
}

/// Makes the runs of pushed tags wait for an approval.
pub(crate) fn hold_tags(reported: &mut Deliveries) {
    for Delivery { event, .. } in &mut reported.all {
        if event.kind == EventKind::Push && RefClass::from_name(&event.git_ref) == RefClass::Tag {
            event.mark_as_among_many_tags();
        }
    }
}

fn move_facts(delivery: &Delivery) -> Option<MoveFacts> {
    let Delivery { event, action, .. } = delivery;
    let payload = || serde_json::from_str::<serde_json::Value>(&event.payload).unwrap_or_default();
    match event.kind {
        EventKind::Push if event.before.is_empty() && payload()["created"] == true => {
            Some(MoveFacts::default())
        }
        EventKind::PullRequest if NEW_COMMIT_ACTIONS.contains(&action.as_str()) => {
            let payload = payload();
            let name = payload["pull_request"]["head"]["ref"].as_str().filter(|_| !event.has_foreign_head());
            Some(MoveFacts {
                branch: name.map(|name| format!("refs/heads/{name}")).unwrap_or_default(),
                is_reopening: action == "reopened",
                is_among_many_tags: false,
            })
        }
        _ => None,
    }
}

/// Returns false while the webhook's own keys still tell which of its events were accepted.
fn is_repeated_pull_request(state: &ClusterState, repo: RepoId, delivery: &Delivery) -> bool {
    let event = &delivery.event;
    let is_webhook = !domain::is_recovered_delivery(&delivery.key);
    let history = state.ref_history(repo, &event.git_ref);
    let Some(history) =
        history.filter(|_| is_webhook && event.kind == EventKind::PullRequest && event.moves_ref())
    else {
        return false;
    };
    let source = MoveSource::from_digest(&digest_in(repo, delivery));
    match state.classify_move(repo, event, source, state.now.max(now())) {
        MoveNews::Repeat { step, delivery } => {
            let is_old = |first: &domain::Delivery| {
                now().millis_since(first.accepted_at) > domain::limits::KEY_WINDOW_MILLIS
            };
            let known = &history.steps[step];
            known.is_found
                || known.webhook != source.webhook()
                || state.deliveries.get(&delivery).is_none_or(is_old)
        }
        MoveNews::Move | MoveNews::Return => false,
    }
}

/// Returns why an event cannot start a run, or `None` if it might start one.
fn ignore_reason(state: &ClusterState, repo: RepoId, delivery: &Delivery) -> Option<String> {
    let kind = delivery.event.kind;
    let action = &*delivery.action;
    let name =
        if action.is_empty() { kind.as_str().to_owned() } else { format!("{} {action}", kind.as_str()) };
    if let Some(why) = state.repo_status(repo).inactivity {
        return Some(format!("the repository starts no runs, because it is {}", why.as_str()));
    }
    let lacks_listener =
        kind.builds_default_branch() && state.has_listener(repo, kind, action) == Some(false);
    lacks_listener.then(|| format!("no workflow of the default branch runs for {name}"))
}

/// The forge's digest covers only the event and the body, so this one adds the repository.
fn digest_in(repo: RepoId, delivery: &Delivery) -> [u8; 32] {
    Sha256::new().chain_update(repo.to_string()).chain_update(delivery.digest).finalize().into()
}

fn accept_command(id: DeliveryId, repo: RepoId, delivery: Delivery) -> AcceptDelivery {
    let digest = digest_in(repo, &delivery);
    let event = delivery.event.with_one_payload();
    AcceptDelivery { id, repo, key: delivery.key, digest, event, only_path: String::new() }
}
