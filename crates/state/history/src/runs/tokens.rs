//! The tokens that a run has, and those that a search needs. A run that matches a search has all the needed ones.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use cluster_state::ClusterState;
use domain::{HostRule, Run, RunId, Timestamp};

use super::filter::{file_name, outcome_name, pull_request_branch, pull_request_number, short_ref};
use super::hosts::{endpoints, run_has_unknown_hosts};
use crate::{RunFilter, Term};

/// A text has a token for each sequence of up to this many bytes.
const GRAM_BYTES: usize = 3;
/// Further ones would rule out hardly any more runs.
const MAX_NEEDED_GRAMS: usize = 128;
const COMMIT_DIGITS: usize = 5;

/// The hash of a field and a value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Token(pub(super) u64);

#[derive(Clone, Copy)]
enum Field {
    Title,
    Job,
    Failure,
    Repo,
    Outcome,
    Event,
    Branch,
    Commit,
    Workflow,
    Sender,
    Number,
    PullRequest,
    GitHubRunId,
    GitHubRunNumber,
    Host,
    UnknownHosts,
}

impl Field {
    fn token(self, value: impl AsRef<[u8]>) -> Token {
        Token(value.as_ref().iter().fold(mix(self as u64 + 1), |hash, byte| mix(hash ^ u64::from(*byte))))
    }

    fn need(self, value: impl AsRef<[u8]>) -> Need {
        Need::All(self.token(value).doubled().map(Need::Token).into())
    }

    fn need_text(self, text: &str) -> Need {
        // A short word has too few long sequences to rule out enough runs.
        let shortest = if text.len() > GRAM_BYTES { GRAM_BYTES } else { 1 };
        let grams = (shortest..=GRAM_BYTES).rev().flat_map(|size| text.as_bytes().windows(size));
        Need::All(grams.take(MAX_NEEDED_GRAMS).map(|gram| Need::Token(self.token(gram))).collect())
    }
}

impl Token {
    /// A whole value gets two tokens, because one alone lets about one run in a hundred pass by chance.
    fn doubled(self) -> [Self; 2] {
        [self, Self(!self.0)]
    }
}

/// The finalizer of SplitMix64. Tokens are stored, so their hash must not change with the compiler.
pub(super) fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

pub(super) fn text_tokens<'a>(
    title: &'a str,
    jobs: &'a str,
    failures: &'a str,
) -> impl Iterator<Item = Token> + 'a {
    [(Field::Title, title), (Field::Job, jobs), (Field::Failure, failures)].into_iter().flat_map(
        |(field, text)| {
            (1..=GRAM_BYTES)
                .flat_map(move |size| text.as_bytes().windows(size))
                .map(move |gram| field.token(gram))
        },
    )
}

pub(super) fn field_tokens(state: &ClusterState, id: RunId, run: &Run) -> Vec<Token> {
    let event = &run.event;
    let mut all = vec![Field::Outcome.token(outcome_name(run)), Field::Event.token(event.kind.as_str())];
    all.extend(run.repo.map(|repo| Field::Repo.token(repo.0.to_le_bytes())));
    let branches = [event.git_ref.as_str(), short_ref(&event.git_ref), pull_request_branch(run)];
    all.extend(branches.map(|name| Field::Branch.token(name)));
    let beginnings = (1..=COMMIT_DIGITS).filter_map(|digits| event.commit.get(..digits));
    all.extend(beginnings.map(|digits| Field::Commit.token(digits)));
    let workflows = [&*run.name, &*run.path, file_name(&run.path)];
    all.extend(workflows.map(|name| Field::Workflow.token(name.to_lowercase())));
    let senders = run.rerun_by.as_deref().into_iter().chain([event.sender.as_str()]);
    all.extend(senders.map(|name| Field::Sender.token(name.to_lowercase())));
    for (field, number) in [
        (Field::Number, Some(run.number)),
        (Field::PullRequest, pull_request_number(run)),
        (Field::GitHubRunId, state.first_run_id(id).numeric()),
        (Field::GitHubRunNumber, state.github_run_number(id, run)),
    ] {
        all.extend(number.map(|number| field.token(number.to_le_bytes())));
    }
    for host in BTreeSet::from_iter(endpoints(state, id).map(|(host, _)| host)) {
        let path = host.parse().map(|rule: HostRule| rule.index_path()).unwrap_or_default();
        all.extend((1..=path.len()).map(|parts| Field::Host.token(path[..parts].join("."))));
    }
    all.extend(run_has_unknown_hosts(state, id).then(|| Field::UnknownHosts.token("")));
    all.into_iter().flat_map(Token::doubled).collect()
}

/// What a run must have to be worth a test.
#[derive(Debug)]
pub(super) enum Need {
    All(Vec<Need>),
    Any(Vec<Need>),
    Token(Token),
    Ids(RangeInclusive<RunId>),
    Created(RangeInclusive<Timestamp>),
}

impl Need {
    pub(super) fn from_term(term: &Term) -> Self {
        match term {
            Term::All(terms) => Self::All(terms.iter().map(Self::from_term).collect()),
            Term::Any(terms) => Self::Any(terms.iter().map(Self::from_term).collect()),
            Term::Title(text) => Field::Title.need_text(text),
            Term::Job(text) => Field::Job.need_text(text),
            Term::Failure(text) => Field::Failure.need_text(text),
            Term::Host(rule) => Field::Host.need(rule.index_path().join(".")),
            Term::UnknownHosts => Field::UnknownHosts.need(""),
            Term::Filter(filter) => Self::All(Self::from_filter(filter)),
            Term::Repo(repo) => Field::Repo.need(repo.0.to_le_bytes()),
            Term::Ids(ids) => Self::Ids(ids.clone()),
            Term::GitHubRunId(id) => Field::GitHubRunId.need(id.to_le_bytes()),
            Term::GitHubRunNumber(number) => Field::GitHubRunNumber.need(number.to_le_bytes()),
        }
    }

    pub(super) fn from_filter(filter: &RunFilter) -> Vec<Self> {
        let mut all = Vec::from_iter(filter.created.clone().map(Self::Created));
        all.extend(filter.number.map(|number| Field::Number.need(number.to_le_bytes())));
        all.extend(filter.pull_request.map(|number| Field::PullRequest.need(number.to_le_bytes())));
        for (field, value) in [
            (Field::Outcome, filter.outcome.unwrap_or_default()),
            (Field::Event, filter.event.unwrap_or_default()),
            (Field::Branch, filter.branch.as_str()),
            (Field::Commit, filter.commit.get(..COMMIT_DIGITS).unwrap_or(&filter.commit)),
            (Field::Workflow, filter.workflow.as_str()),
        ] {
            all.extend((!value.is_empty()).then(|| field.need(value)));
        }
        if !filter.senders.is_empty() {
            all.push(Self::Any(filter.senders.iter().map(|name| Field::Sender.need(name)).collect()));
        }
        all
    }
}
