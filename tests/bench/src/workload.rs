//! Builds the job that a benchmark submits. Its spec is as large as a record of the disk baseline. It
//! requires a label that no node has, so it never starts.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use domain::NewRun;

use super::disk::RECORD_BYTES;
use api::dto::Submit;
use client::Failure;

#[derive(Debug, Clone)]
pub struct Workload {
    body: Bytes,
    run: Arc<NewRun>,
    /// Random prefix for idempotency keys, so that separate benchmarks never share a key.
    prefix: Arc<str>,
}

/// A submit with its idempotency key. Sending it again returns the same run.
#[derive(Debug, Clone)]
pub struct KeyedSubmit {
    pub key: String,
    /// The JSON request body, used for submits over HTTP.
    pub body: Bytes,
    /// The equivalent of `body` for submits to the cluster port. Its run id is replaced for each submit.
    pub run: Arc<NewRun>,
}

impl Workload {
    /// Builds a small job, padded so that its encoded spec is exactly [`RECORD_BYTES`] long. The whole Raft
    /// entry is somewhat larger.
    pub fn new() -> Result<Self, Failure> {
        let prefix = format!("bench-{:016x}", rand::random::<u64>());
        let mut job = Submit {
            name: "troupe-bench".to_owned(),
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
        // Subtract two bytes, because the length prefix grows by that much once a string exceeds 250 bytes.
        let missing = RECORD_BYTES.saturating_sub(spec_bytes(&api::new_run(job.clone())?) + 2);
        job.script.push_str(&"x".repeat(missing));
        let run = api::new_run(job.clone())?;
        assert_eq!(spec_bytes(&run), RECORD_BYTES);
        let body = serde_json::to_string(&job).map_err(std::io::Error::from)?;
        Ok(Self { body: body.into(), run: Arc::new(run), prefix: prefix.into() })
    }

    #[must_use]
    pub fn keyed_submit(&self, stage: usize, number: usize) -> KeyedSubmit {
        let key = format!("{}-{stage}-{number}", self.prefix);
        KeyedSubmit { key, body: self.body.clone(), run: self.run.clone() }
    }
}
