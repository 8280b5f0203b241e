//! What the steps of a set-up were told and what they answered. A job that reuses the set-up gets the same answers
//! without running them. Pure.

use std::collections::BTreeMap;

use domain::{BuiltinAction, Digest, Outcome};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use workflow::steps::commands::Command;
use workflow::steps::{
    BuiltInResult, EnvironmentFiles, OrderResult, PostState, StepOrder, StepSequencer, StepWork, last_value,
};

use super::error::Obstacle;
use super::facts::{Facts, SCRIPT_FACT};

/// The fact that marks the head of a script. With it, a job never takes a head for a whole script that reads the same.
const HEAD_FACT: &str = "the rest of the script";
/// The fact that marks the orders of a known set-up action.
const ACTION_FACT: &str = "the kind of the action";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Recording {
    /// Order number n is at index n - 1.
    pub orders: Vec<RecordedOrder>,
    pub hashes: Vec<RecordedHash>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RecordedOrder {
    pub step: u16,
    pub facts: Facts,
    /// A checkout is never replaced, because it brings the new commit.
    pub is_checkout: bool,
    /// The cache that the order restored.
    pub cache: Option<Digest>,
    /// The JSON of the problem matchers that the order added.
    pub matchers: Vec<String>,
    /// In the order of [`job_protocol::wire::COMMAND_FILES`].
    files: [Vec<u8>; 5],
    outputs: Vec<(String, String)>,
    /// Whether the post step runs only after a success, and its state.
    post: Option<(bool, String)>,
}

/// The result of a `hashFiles` call.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RecordedHash {
    /// How many orders had run before it.
    pub after: u32,
    pub patterns: Vec<String>,
    pub value: String,
}

impl Recording {
    /// Returns whether the checkout may have fetched submodules or large files.
    #[must_use]
    pub fn has_other_sources(&self) -> bool {
        let checkouts = self.orders.iter().filter(|order| order.is_checkout);
        checkouts
            .map(|order| &order.facts)
            .any(|facts| facts.has_input("submodules") || facts.has_input("lfs"))
    }

    /// Says for each order that the init has run whether it belongs to a known set-up action.
    #[must_use]
    pub fn are_actions(&self) -> Vec<bool> {
        let facts = self.orders.iter().map(|order| &order.facts);
        facts.filter(|facts| facts.has(SCRIPT_FACT)).map(|facts| facts.has(ACTION_FACT)).collect()
    }

    /// Leaves out the last order if it is only the head of a script.
    pub fn whole_orders(&self) -> &[RecordedOrder] {
        self.orders.split_last().filter(|(last, _)| last.is_head()).map_or(&self.orders, |(_, others)| others)
    }

    pub fn hashes_after(&self, orders: u32) -> impl Iterator<Item = (Vec<String>, Result<String, String>)> {
        let wanted = self.hashes.iter().filter(move |hash| hash.after == orders);
        wanted.map(|hash| (hash.patterns.clone(), Ok(hash.value.clone())))
    }
}

impl RecordedOrder {
    /// Returns whether a job must still run the rest of the order's script.
    pub fn is_head(&self) -> bool {
        self.facts.has(HEAD_FACT)
    }

    /// Puts what a head has written before what the rest of its script has.
    pub fn prepend_files(&self, written: &mut EnvironmentFiles) {
        let EnvironmentFiles { output, env, path, summary, state, .. } = written;
        for (file, of_head) in [output, env, path, summary, state].into_iter().zip(&self.files) {
            *file = [of_head.as_slice(), file].concat();
        }
    }

    pub fn result(&self) -> OrderResult {
        let [output, env, path, summary, state] = self.files.clone();
        let post = self.post.clone().map(|(on_success, state)| PostState { on_success, state });
        OrderResult {
            exit_code: Some(0),
            signal: None,
            outcome: Outcome::Succeeded,
            written: EnvironmentFiles { output, env, path, summary, state, unreadable: Vec::new() },
            answer: BuiltInResult { outputs: self.outputs.clone(), post, why: None },
        }
    }

    /// Returns whether the order has set a variable for later steps.
    pub fn sets_variable(&self, name: &str) -> bool {
        let [_, env, ..] = &self.files;
        last_value(env, name).is_some()
    }

    /// Returns whether an action has said that it found no cache.
    pub fn has_missed_cache(&self) -> bool {
        let [output, ..] = &self.files;
        last_value(output, "cache-hit").is_some_and(|value| value == "false")
    }

    /// Returns whether an action has looked in vain for this cache. It keeps the key in its state, to save the cache later.
    pub fn has_missed_key(&self, key: &str) -> bool {
        let [.., state] = &self.files;
        self.has_missed_cache() && String::from_utf8_lossy(state).contains(key)
    }

    pub fn output(&self, name: &str) -> Option<&str> {
        self.outputs.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

/// Returns the facts of an order that a set-up's sequencer has just given.
pub fn facts_of(order: &StepOrder, sequencer: &StepSequencer) -> Facts {
    let mut facts = Facts::of_order(order);
    if sequencer.has_split_script() {
        facts.add(HEAD_FACT, &());
    }
    if sequencer.is_in_setup_action() {
        facts.add(ACTION_FACT, &());
    }
    facts
}

pub fn leave_out_head(order: &mut StepOrder) {
    if let StepWork::Run { script, .. } = &mut order.what
        && let Some(split) = workflow::setup::split_script(script)
    {
        *script = split.rest;
    }
}

/// Returns the inputs of an order that restores a cache.
pub fn cache_inputs(order: &StepOrder) -> Option<&BTreeMap<String, String>> {
    match &order.what {
        StepWork::Native { what: BuiltinAction::Cache | BuiltinAction::CacheRestore, with, .. } => Some(with),
        _ => None,
    }
}

/// Builds a recording while a set-up runs.
#[derive(Debug, Clone, Default)]
pub struct Recorder {
    pub recording: Recording,
    /// The inputs of each order that restored a cache, by its index.
    pub cache_inputs: Vec<(usize, BTreeMap<String, String>)>,
    /// Why the recording must not be used.
    pub obstacle: Option<Obstacle>,
    current: RecordedOrder,
    /// The token of the cache service.
    token: String,
}

impl Recorder {
    pub fn new(token: &str) -> Self {
        Self { token: token.to_owned(), ..Self::default() }
    }

    /// Stores a command as the lines in a command file that have the same effect.
    pub fn add_command(&mut self, command: &Command) {
        let [output, env, path, _, state] = &mut self.current.files;
        let pair = |name: &str, value: &str| {
            let end = hex::encode(Sha256::digest(value));
            format!("{name}<<{end}\n{value}\n{end}\n").into_bytes()
        };
        match command {
            Command::Output(name, value) => output.extend(pair(name, value)),
            Command::State(name, value) => state.extend(pair(name, value)),
            Command::Env(name, value) => env.extend(pair(name, value)),
            Command::Path(added) => path.extend(format!("{added}\n").bytes()),
            Command::Matchers { add, remove } if remove.is_empty() => self.current.matchers.push(add.clone()),
            Command::Matchers { .. } => self.refuse(Obstacle::RemovesMatcher),
            // `@actions/cache` masks the addresses that the node has signed with its token, which no snapshot may hold.
            Command::Mask(value) if !self.token.is_empty() && value.contains(&self.token) => {}
            Command::Mask(value) if !value.trim().is_empty() => self.refuse(Obstacle::MasksValue),
            _ => {}
        }
    }

    pub fn add_order(&mut self, order: &StepOrder, result: &OrderResult, sequencer: &StepSequencer) {
        // `continue-on-error` lets the job go on, but a snapshot would keep the failure.
        if result.outcome != Outcome::Succeeded || !result.written.unreadable.is_empty() {
            self.refuse(Obstacle::StepFailed(order.step));
        }
        let mut recorded = std::mem::take(&mut self.current);
        if sequencer.has_split_script() && !recorded.matchers.is_empty() {
            self.refuse(Obstacle::MatcherInHead);
        }
        let EnvironmentFiles { output, env, path, summary, state, .. } = &result.written;
        for (file, written) in recorded.files.iter_mut().zip([output, env, path, summary, state]) {
            file.extend(written);
        }
        self.cache_inputs.extend(cache_inputs(order).map(|with| (self.recording.orders.len(), with.clone())));
        self.recording.orders.push(RecordedOrder {
            step: order.step,
            facts: facts_of(order, sequencer),
            is_checkout: matches!(order.what, StepWork::Native { what: BuiltinAction::Checkout, .. }),
            outputs: result.answer.outputs.clone(),
            post: result.answer.post.clone().map(|post| (post.on_success, post.state)),
            ..recorded
        });
    }

    pub fn add_hash(&mut self, patterns: &[String], result: &Result<String, String>) {
        if patterns.iter().any(|pattern| pattern.split(['/', '\n']).any(|part| part == ".git")) {
            self.refuse(Obstacle::HashesGit);
        }
        let after = self.recording.orders.len() as u32;
        let patterns = patterns.to_vec();
        match result {
            Ok(value) => self.recording.hashes.push(RecordedHash { after, patterns, value: value.clone() }),
            Err(why) => self.refuse(Obstacle::HashFailed(why.clone())),
        }
    }

    fn refuse(&mut self, obstacle: Obstacle) {
        self.obstacle.get_or_insert(obstacle);
    }
}
