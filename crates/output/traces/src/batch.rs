//! Packs the traces of several runs, or a part of a large one, into one request. Does no I/O.

use cluster_state::ClusterState;
use domain::ChangeId;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use prost::Message as _;

use crate::spans::RunTrace;
use crate::{Origin, PendingRun, resource};

/// A batch of this size takes no further job. That leaves room for the last job below 1 MiB, which is the most that nginx
/// takes by default.
const FULL_BYTES: usize = 512 << 10;

/// The body of one request, and what it covers.
#[derive(Debug, Default)]
pub struct Batch {
    /// An encoded `ExportTraceServiceRequest`. Empty if all runs were removed.
    pub body: Vec<u8>,
    pub spans: usize,
    /// How many runs have left the state before their export.
    pub removed_runs: usize,
    pub(crate) last_whole_run: Option<ChangeId>,
    /// What remains of a run that did not fit.
    pub(crate) rest: Option<PendingRun>,
}

impl Batch {
    /// Takes runs from the start of `runs` until the batch is full.
    #[must_use]
    pub fn from_state(state: &ClusterState, origin: &Origin, runs: &[PendingRun]) -> Self {
        let mut batch = Self::default();
        let mut request = ExportTraceServiceRequest::default();
        let mut bytes = 0;
        for pending in runs {
            if let Some(run) = state.runs.get(&pending.id) {
                let resource = resource::of_run(state, origin, pending.id, run);
                bytes += resource.encoded_len();
                let trace = RunTrace { state, base_url: &origin.base_url, id: pending.id, run };
                let (spans, next_job) = take_spans(&trace, pending.next_job, &mut bytes);
                batch.spans += spans.len();
                batch.rest = next_job.map(|next_job| PendingRun { next_job, ..*pending });
                request.resource_spans.push(ResourceSpans {
                    resource: Some(resource),
                    scope_spans: vec![in_scope(spans)],
                    ..ResourceSpans::default()
                });
            } else {
                batch.removed_runs += 1;
            }
            if batch.rest.is_none() {
                batch.last_whole_run = Some(pending.finished);
            }
            if bytes >= FULL_BYTES {
                break;
            }
        }
        batch.body = request.encode_to_vec();
        batch
    }
}

/// Returns the spans of at least one job, and the index of the first job that did not fit. Adds their size to `bytes`.
/// The root span comes last, because some backends take it as the sign that a trace is complete.
fn take_spans(trace: &RunTrace<'_>, first_job: u16, bytes: &mut usize) -> (Vec<Span>, Option<u16>) {
    let mut spans = Vec::new();
    for (id, job) in trace.state.jobs_of(trace.id).filter(|(id, _)| id.index >= first_job) {
        if *bytes >= FULL_BYTES && !spans.is_empty() {
            return (spans, Some(id.index));
        }
        for span in trace.job_spans(id, job) {
            *bytes += span.encoded_len();
            spans.push(span);
        }
    }
    let root = trace.root_span();
    *bytes += root.encoded_len();
    spans.push(root);
    (spans, None)
}

fn in_scope(spans: Vec<Span>) -> ScopeSpans {
    let scope = InstrumentationScope {
        name: "troupe".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ..InstrumentationScope::default()
    };
    ScopeSpans { scope: Some(scope), spans, ..ScopeSpans::default() }
}
