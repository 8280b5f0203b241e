//! Declares the operations that read where jobs have connected.

use crate::declaration::operation;
use crate::declaration::parameters::{JOB, LIMIT, Parameter, Values, any_text, cursor, flag, text};
use crate::dto::names::{ATTEMPT_ID, JOB_ID, REPO_NAME};
use crate::dto::network_records::{NetworkProposalView, NetworkRecordView};
use crate::page::Page;

pub const DEFAULT_PROPOSAL_DAYS: u64 = 90;
pub const MAX_PROPOSAL_DAYS: u64 = 3650;

const ATTEMPT_CURSOR: Parameter = cursor(ATTEMPT_ID, "01J9ZC3V5W6X7Y8Z9A0B1C2D3E.0/1");
const DAYS: Parameter = Parameter::new(
    "Use the runs of this many days.",
    Values::Integer { min: 1, max: MAX_PROPOSAL_DAYS, default: Some(DEFAULT_PROPOSAL_DAYS) },
);

operation! {
    /// List the hosts that the jobs of a run have contacted
    ///
    /// Has one entry for each attempt. A page ends early once it has 5,000 contacts.
    ListRunHosts: GET "/v1/runs/{run}/network" { run: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "runs",
    query: {
        limit: usize = LIMIT,
        cursor: String = ATTEMPT_CURSOR,
        job: String = text("Return only the attempts of this job, or of the jobs in this group.", JOB_ID, JOB),
    },
    answer: Page<NetworkRecordView> { 200 => "One page of records." },
    errors: [NotFound],
}

operation! {
    /// Find the jobs that have contacted a host, newest run first
    ///
    /// Searches all runs that are kept and that the caller may see. A page may end early, so go on until `next` is null.
    SearchHosts: GET "/v1/network-records",
    access: Read,
    limited_tokens: true,
    tag: "jobs",
    query: {
        limit: usize = LIMIT,
        cursor: String = ATTEMPT_CURSOR,
        host: String = any_text(
            "Return only contacts with this name, wildcard, address or range. A port may follow.",
            "*.example.com:443",
        ),
        repo: String = text("Return only jobs of this repository.", REPO_NAME, "team/app"),
        incomplete: bool = flag(
            "True to return only attempts that a search can miss: their record is missing or deleted, or has gaps or masked hosts.",
        ),
    },
    answer: Page<NetworkRecordView> { 200 => "One page of records." },
    errors: [NotFound],
}

operation! {
    /// Propose an allow-list of hosts for a repository
    ///
    /// Reads the green runs of protected refs, with their snapshot runs and warm-ups. Changes nothing.
    ProposeHosts: GET "/v1/network-proposals/{repo}" { repo: String },
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: {
        environment: String = any_text("Use only the jobs of this environment.", "production"),
        days: u64 = DAYS,
    },
    answer: NetworkProposalView { 200 => "The list, and what it is based on." },
    errors: [NotFound],
}
