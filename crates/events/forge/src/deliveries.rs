//! Converts a received webhook to deliveries, the form that the cluster stores.

use std::sync::Arc;

use domain::EventKind;
use sha2::{Digest, Sha256};

use crate::{
    Activity, BuildTarget, Commit, Event, ParsedEvent, Person, PullRequest, Push, RefChange, Webhook,
    full_payload, payload,
};

/// The deliveries made from one webhook. Each event in the webhook yields either a delivery or a reason why
/// it starts no run.
#[must_use]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deliveries {
    /// The events that the forge sent, in order. The cluster accepts each delivery separately.
    pub all: Vec<Delivery>,
    /// Events that the forge did not send but that follow from those in `all`. A pull request also triggers
    /// `pull_request_target`, and on some forges a push stands for `create` or `delete`. Few workflows
    /// subscribe to these events.
    pub implied: Vec<Delivery>,
    /// One reason for each part of the webhook that starts no run.
    pub no_runs: Vec<String>,
    pub sender: Person,
    /// The user or organisation that has the fork, if the webhook is about a pull request from one.
    pub fork_owner: Option<String>,
    /// The branches and tags that were deleted, each with its last commit if the forge names it.
    pub deleted: Vec<RefChange>,
}

impl From<Delivery> for Deliveries {
    fn from(delivery: Delivery) -> Self {
        let sender = Person::new(&delivery.event.sender, "");
        Self {
            all: vec![delivery],
            implied: Vec::new(),
            no_runs: Vec::new(),
            sender,
            fork_owner: None,
            deleted: Vec::new(),
        }
    }
}

/// One event in the form that the cluster stores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// The deduplication key: the webhook's key, numbered if the webhook yields several deliveries. Empty if
    /// the forge sent no id. At most 255 bytes.
    pub key: String,
    /// The webhook's digest, rehashed with the delivery's number for every delivery but the first.
    pub digest: [u8; 32],
    /// GitHub's name of the activity type, such as `opened`. Empty if the event has none.
    pub action: String,
    /// The event, with both its normalized and its full payload. [`domain::Event::with_one_payload`] later drops
    /// one of the two.
    pub event: domain::Event,
}

/// Limits the number of reasons shown for one webhook.
const MAX_REASONS: usize = 5;
/// Limits the total payload size of one webhook's deliveries. The total can exceed the webhook's own size,
/// because the payload of each ref repeats the repository and the sender.
const MAX_TOTAL_PAYLOAD_BYTES: usize = 16 << 20;

impl Deliveries {
    /// Summarizes `no_runs` in one line. Returns None if every part of the webhook became a delivery.
    #[must_use]
    pub fn no_run_summary(&self) -> Option<String> {
        let shown: Vec<&str> = self.no_runs.iter().take(MAX_REASONS).map(String::as_str).collect();
        let more = self.no_runs.len() - shown.len();
        match (shown.is_empty(), more) {
            (true, _) => None,
            (false, 0) => Some(shown.join("; ")),
            (false, more) => Some(format!("{}; and {more} more", shown.join("; "))),
        }
    }
}

impl Webhook {
    /// Converts the webhook to deliveries. Keys and digests are deterministic, so if the forge resends a
    /// partly accepted webhook, no delivery is accepted twice.
    pub fn deliveries(&self) -> Deliveries {
        let mut all = Vec::new();
        let mut implied = Vec::new();
        let mut no_runs = Vec::new();
        let mut bytes = 0;
        for (index, what) in self.events.iter().enumerate() {
            if bytes > MAX_TOTAL_PAYLOAD_BYTES {
                let limit = MAX_TOTAL_PAYLOAD_BYTES >> 20;
                no_runs.push(format!(
                    "ignored all refs after the first {index}: their payloads take {limit} MiB"
                ));
                break;
            }
            match self.to_domain_event(what) {
                Ok(event) => {
                    bytes += event.payload.len();
                    all.push(self.delivery(index, what, event));
                }
                Err(reason) => no_runs.push(reason),
            }
            // Implied events are numbered after all others.
            let event = self.implied_event(what);
            implied.extend(event.map(|event| self.delivery(self.events.len() + index, what, event)));
        }
        let deleted = Vec::from_iter(self.events.iter().filter_map(|what| match what {
            ParsedEvent::Event(Event::Deleted(change)) => Some(change.clone()),
            _ => None,
        }));
        Deliveries {
            all,
            implied,
            no_runs,
            sender: self.sender.clone(),
            fork_owner: self.fork_owner(),
            deleted,
        }
    }

    fn fork_owner(&self) -> Option<String> {
        let request = match self.events.first()? {
            ParsedEvent::Event(Event::PullRequest(request)) => &**request,
            ParsedEvent::Event(Event::Activity(activity)) => match &activity.target {
                BuildTarget::PullRequest(request) => request,
                _ => return None,
            },
            _ => return None,
        };
        let (owner, _) = request.head.repository.rsplit_once('/').filter(|_| request.from_fork)?;
        Some(owner.to_owned())
    }

    fn delivery(&self, number: usize, what: &ParsedEvent, event: domain::Event) -> Delivery {
        // Attach the forge's full payload only to a single event. With several events, the body describes all
        // of them at once.
        // A dispatch keeps the short one, to which the defaults of its inputs are added.
        let whole: Arc<[u8]> = match self.events.len() {
            1 if !event.kind.is_dispatch() => {
                full_payload::build_compressed(self.forge, &self.json, &event.payload).into()
            }
            _ => Arc::default(),
        };
        let event = domain::Event { whole: whole.into(), ..event };
        let action = match what {
            ParsedEvent::Event(Event::PullRequest(request)) => request.action.as_str(),
            ParsedEvent::Event(Event::Activity(activity)) => &activity.action,
            _ => "",
        };
        let key = self.delivery_key(number);
        let digest = self.delivery_digest(number);
        // Two dispatches can have the same body.
        let digest =
            if event.kind.is_dispatch() && !key.is_empty() { Sha256::digest(&key).into() } else { digest };
        Delivery { key, digest, action: action.to_owned(), event }
    }

    /// Returns the key of the delivery with this number. The key depends only on the event's position in the
    /// webhook, so it stays the same when the webhook is resent.
    fn delivery_key(&self, number: usize) -> String {
        match self.key.split_once(':') {
            Some((forge, id)) if number > 0 => format!("{forge}#{number}:{id}"),
            _ => self.key.clone(),
        }
    }

    fn delivery_digest(&self, number: usize) -> [u8; 32] {
        if number == 0 {
            return self.digest;
        }
        Sha256::new().chain_update(self.digest).chain_update((number as u64).to_le_bytes()).finalize().into()
    }

    fn to_domain_event(&self, what: &ParsedEvent) -> Result<domain::Event, String> {
        match what {
            ParsedEvent::Event(Event::Push(push)) => Ok(self.push(push)),
            ParsedEvent::Event(Event::Created(change)) => {
                Ok(self.activity(&Activity::from_ref_change(EventKind::Create, change)))
            }
            ParsedEvent::Event(Event::Deleted(change)) if self.event_name == "delete" => {
                Ok(self.activity(&Activity::from_ref_change(EventKind::Delete, change)))
            }
            ParsedEvent::Event(Event::Deleted(change)) => Err(format!("{} was deleted", change.git_ref)),
            ParsedEvent::Event(Event::PullRequest(request)) => Ok(self.pull_request(request)),
            ParsedEvent::Event(Event::Activity(activity)) => Ok(self.activity(activity)),
            ParsedEvent::NoRun(reason) => Err(reason.clone()),
        }
    }

    fn implied_event(&self, what: &ParsedEvent) -> Option<domain::Event> {
        // Forges whose push event is named `push` send separate `create` and `delete` events. For the other
        // forges, derive these events from the push.
        let is_alone = self.event_name != "push";
        match what {
            ParsedEvent::Event(Event::PullRequest(request)) => Some(self.pull_request_target(request)),
            ParsedEvent::Event(Event::Push(push)) if push.created && is_alone => {
                let change = RefChange { git_ref: push.git_ref.clone(), commit: push.commit.clone() };
                Some(self.activity(&Activity::from_ref_change(EventKind::Create, &change)))
            }
            ParsedEvent::Event(Event::Deleted(change)) if is_alone && self.event_name != "delete" => {
                Some(self.activity(&Activity::from_ref_change(EventKind::Delete, change)))
            }
            _ => None,
        }
    }

    fn push(&self, push: &Push) -> domain::Event {
        domain::Event {
            git_ref: push.git_ref.clone(),
            commit: push.commit.clone(),
            before: push.before.clone(),
            sender: self.sender.login_or_name().to_owned(),
            title: push.head.as_ref().map(Commit::title).unwrap_or_default(),
            payload: payload::push(self, push),
            ..domain::Event::new(EventKind::Push)
        }
    }

    /// Builds the `pull_request` event for any action. Workflows do their own filtering by action.
    fn pull_request(&self, request: &PullRequest) -> domain::Event {
        let git_ref = match request.fetch_ref.as_str() {
            "" => format!("refs/pull/{}/head", request.number),
            known => known.to_owned(),
        };
        domain::Event {
            git_ref,
            commit: request.head.commit.clone(),
            before: request.before.clone(),
            sender: self.sender.login_or_name().to_owned(),
            title: request.title.clone(),
            payload: payload::pull_request(self, request),
            from_fork: request.from_fork,
            base_ref: format!("refs/heads/{}", request.base.branch),
            ..domain::Event::new(EventKind::PullRequest)
        }
    }

    /// Builds the `pull_request_target` event. Its runs get secrets, so they build the default branch and
    /// never the pull request's code. The ref and commit therefore stay empty, and `from_fork` is false.
    fn pull_request_target(&self, request: &PullRequest) -> domain::Event {
        domain::Event {
            sender: self.sender.login_or_name().to_owned(),
            title: request.title.clone(),
            payload: payload::pull_request(self, request),
            base_ref: format!("refs/heads/{}", request.base.branch),
            ..domain::Event::new(EventKind::PullRequestTarget)
        }
    }

    fn activity(&self, activity: &Activity) -> domain::Event {
        let event = match &activity.target {
            BuildTarget::DefaultBranch => domain::Event::new(activity.kind),
            BuildTarget::Ref { git_ref, commit } => domain::Event {
                git_ref: git_ref.clone(),
                commit: commit.clone(),
                ..domain::Event::new(activity.kind)
            },
            BuildTarget::PullRequest(request) => {
                domain::Event { kind: activity.kind, ..self.pull_request(request) }
            }
        };
        domain::Event {
            sender: self.sender.login_or_name().to_owned(),
            title: activity.title.clone(),
            payload: payload::activity(self, activity),
            ..event
        }
    }
}
