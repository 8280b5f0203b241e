//! The manifest of a snapshot, and the test of whether a job would run the same steps. Pure.

use std::collections::BTreeMap;

use domain::{Blob, Digest, Outcome};
use serde::{Deserialize, Serialize};
use workflow::expression::{Environment, EnvironmentError, Status, Value};
use workflow::steps::{ActionLookup, NextAction, StepSequencer};

use super::error::Difference;
use super::facts::Facts;
use super::recording::{Recording, cache_inputs, facts_of};
use super::tracked::TrackedInputs;
use crate::Rights;
use crate::resolutions::Resolutions;

pub const MAX_MANIFEST_BYTES: usize = 16 << 20;

/// Begins the blob of a manifest. Those of release 0.6 lack it, and prove neither their rights nor that their installs are
/// fixed.
pub const HEADER: &[u8] = b"\xfftroupe set-up manifest 2\n";

/// Stored in a blob. A change to it needs a new [`HEADER`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// The number of the run whose set-up was repeated.
    pub run_number: u64,
    /// How long the steps took that the snapshot replaces.
    pub millis: u32,
    pub rights: Rights,
    pub container: Facts,
    pub recording: Recording,
    /// None if the set-up has no checkout.
    pub tracked: Option<TrackedInputs>,
    /// The digests of the caches that were restored, also by actions themselves. Hexadecimal.
    pub caches: Vec<String>,
    pub resolutions: Resolutions,
    pub files: Blob,
    pub layer_offset: u64,
}

/// What a job would do if it ran its set-up.
pub struct DryRun<'a> {
    /// As the attempt that builds a snapshot would get it.
    pub sequencer: StepSequencer,
    /// The outputs of a checkout.
    pub checkout: &'a [(String, String)],
    /// Returns the cache that a step with these inputs would restore.
    pub find_cache: &'a dyn Fn(&BTreeMap<String, String>) -> Option<Digest>,
}

impl DryRun<'_> {
    /// Goes through the set-up with the recorded answers, and fails with the first difference. The files that
    /// `hashFiles` reads must have been compared before.
    pub fn check_same(self, recording: &Recording) -> Result<(), Difference> {
        let mut sequencer = self.sequencer;
        for recorded in &recording.orders {
            let other_steps = || Difference::Steps(recorded.step);
            let NextAction::Order(order) = next(&mut sequencer, recording) else { return Err(other_steps()) };
            if order.step != recorded.step {
                return Err(other_steps());
            }
            let in_step =
                |difference| Difference::InStep { step: order.step, difference: Box::new(difference) };
            recorded.facts.check_same(&facts_of(&order, &sequencer)).map_err(in_step)?;
            if cache_inputs(&order).is_some_and(|with| (self.find_cache)(with) != recorded.cache) {
                return Err(in_step(Difference::Cache));
            }
            let mut result = recorded.result();
            if recorded.is_checkout {
                result.answer.outputs = self.checkout.to_vec();
            }
            sequencer.order_started(order.number);
            sequencer.complete_order(order.number, result);
        }
        match next(&mut sequencer, recording) {
            NextAction::Done(end) if end.outcome == Outcome::Succeeded => Ok(()),
            _ => Err(Difference::FurtherSteps),
        }
    }
}

fn next(sequencer: &mut StepSequencer, recording: &Recording) -> NextAction {
    loop {
        match sequencer.next(&RecordedHashes(recording, sequencer.order_count())) {
            // The job checks out the commit from which its actions were compiled.
            NextAction::Read(wanted) => sequencer.provide_action(wanted.step, ActionLookup::Unchanged),
            next => return next,
        }
    }
}

/// Answers `hashFiles` as it was answered after this many orders.
struct RecordedHashes<'a>(&'a Recording, u32);

impl Environment for RecordedHashes<'_> {
    fn status(&self, _: Status, _: &[Value]) -> Result<bool, EnvironmentError> {
        Err(EnvironmentError::StatusOutsideCondition)
    }

    fn hash_files(&self, patterns: &[String]) -> Result<String, EnvironmentError> {
        let found = self.0.hashes_after(self.1).find(|(known, _)| known == patterns);
        let (_, hash) = found.ok_or(EnvironmentError::HashNotInSnapshot)?;
        hash.map_err(|recorded| EnvironmentError::HashFailed { recorded })
    }
}
