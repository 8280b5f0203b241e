//! Supplies the two things that the pure `workflow` crate cannot create: run ids, which need the node's
//! clock, and specifications in the cluster's encoding.

use domain::RunId;
use parking_lot::Mutex;
use workflow::{EncodeError, Spec};

#[derive(Debug, Clone, Copy)]
pub struct RunFactory;

impl workflow::RunIdsAndEncoding for RunFactory {
    fn run_id(&mut self) -> RunId {
        // Make each id greater than the last. A delivery's runs are created within the same millisecond, and
        // their numeric ids must still differ.
        static LAST: Mutex<RunId> = Mutex::new(RunId(0));
        let mut last = LAST.lock();
        *last = RunId::from_parts(clock::now(), rand::random()).after(*last);
        *last
    }

    fn github_run_id(&self, id: RunId) -> String {
        id.numeric().map_or_else(|| id.to_string(), |number| number.to_string())
    }

    fn encode(&self, spec: Spec<'_>) -> Result<Vec<u8>, EncodeError> {
        let encoded = match spec {
            Spec::Job(spec) => codec::encode(spec),
            Spec::Group(spec) => codec::encode(spec),
            Spec::Undecided(spec) => codec::encode(spec),
        };
        encoded.map_err(|error| EncodeError::Encoder(error.into()))
    }
}
