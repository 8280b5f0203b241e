//! The jobs that a bench submits. Their specification is as long as the baseline's records, and no node has
//! their label.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use domain::NewRun;

use super::disk::RECORD_BYTES;
use crate::cli::Failure;
use api::dto::Submit;

#[derive(Debug, Clone)]
pub struct Workload {
    body: Bytes,
    run: Arc<NewRun>,
    /// Prefix of every key, so that no two benches use the same key.
    prefix: Arc<str>,
}

/// A submit with its idempotency key: sending it again gives the same run.
#[derive(Debug, Clone)]
pub struct KeyedSubmit {
    pub key: String,
    /// The body for HTTP.
    pub body: Bytes,
    /// The run that the API makes of that body. Each submit gets its own id.
    pub run: Arc<NewRun>,
}

impl Workload {
    /// Makes an ordinary small job, except for its label. Its stored specification is exactly
    /// [`RECORD_BYTES`] long; the rest of the log entry comes on top.
    pub fn new() -> Result<Self, Failure> {
        let prefix = format!("bench-{:016x}", rand::random::<u64>());
        let mut job = Submit {
            name: "troupe bench".to_owned(),
            image: String::new(),
            script: "true #".to_owned(),
            env: BTreeMap::new(),
            labels: vec![format!("{prefix}-nowhere")],
            cpu_millis: 1000,
            memory_mib: 512,
            priority: 0,
            timeout_seconds: 60,
            ..Submit::default()
        };
        let spec_bytes = |run: &NewRun| run.specs.iter().map(|spec| spec.0.len()).sum::<usize>();
        // Strings longer than 250 bytes need two more bytes for their length.
        let missing = RECORD_BYTES.saturating_sub(spec_bytes(&api::new_run(job.clone())?) + 2);
        job.script.push_str(&"x".repeat(missing));
        let run = api::new_run(job.clone())?;
        debug_assert_eq!(spec_bytes(&run), RECORD_BYTES);
        let body = serde_json::to_string(&job).map_err(std::io::Error::from)?;
        Ok(Self { body: body.into(), run: Arc::new(run), prefix: prefix.into() })
    }

    #[must_use]
    pub fn submit_with_key(&self, stage: usize, number: usize) -> KeyedSubmit {
        let key = format!("{}-{stage}-{number}", self.prefix);
        KeyedSubmit { key, body: self.body.clone(), run: self.run.clone() }
    }
}
