//! Declares the operations for the audit log.

use crate::declaration::operation;
use crate::declaration::parameters::{LIMIT, Parameter, Values, any_text, cursor};
use crate::dto::AuditView;
use crate::page::Page;

const SINCE: Parameter = Parameter::new(
    "Only records from this time on, in milliseconds since 1970.",
    Values::Integer { min: 0, max: u64::MAX, default: None },
);

operation! {
    /// List audit records, newest first
    ///
    /// Each change, sign-in and backup has one record. A page may have fewer records than `limit`, or none, although
    /// more follow: go on until `next` is null.
    ListAudit: GET "/v1/audit",
    access: Admin,
    tag: "people",
    query: {
        limit: usize = LIMIT,
        cursor: String = cursor("^[0-9]{1,19}$", "1024"),
        actor: String = any_text("Only records of this person, or of `token:NAME`. Case does not matter.", "ada"),
        repo: String = any_text("Only records of this repository, or of a prefix followed by `*`.", "team/app"),
        action: String = any_text("Only actions that begin with this text.", "secret."),
        since: u64 = SINCE,
    },
    answer: Page<AuditView> { 200 => "One page of records." },
    errors: [OutputUnavailable],
}
