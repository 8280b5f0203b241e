//! Declares the operations for all stored settings at once, and for a repository's options.

use crate::declaration::operation;
use crate::declaration::parameters::flag;
use crate::dto::PutRepoReply;
use crate::dto::RepoOptions;
use crate::dto::stored_settings::{SettingsExport, SettingsReport, WantedSettings};

operation! {
    /// Export the stored settings, without secrets
    ///
    /// Fails with `conflict` if they are too large to be applied, which is beyond 64 MiB or two million values.
    ExportSettings: GET "/v1/settings",
    access: Admin,
    tag: "cluster",
    query: { secret_names: bool = flag("True to include the names and limits of the secrets for jobs.") },
    answer: SettingsExport { 200 => "All settings at one moment." },
    errors: [Conflict, Unavailable],
}

operation! {
    /// Apply settings, or compare them with the stored ones
    ///
    /// All changes are tried on a copy of the state first, so invalid settings change nothing. The error's `field` is
    /// their dotted key. If a node or a forge fails later, the error says so, and the same request does the rest.
    ApplySettings: POST "/v1/settings",
    access: Admin,
    tag: "cluster",
    body: WantedSettings,
    answer: SettingsReport { 200 => "What has changed, or would change with `dry_run`." },
    errors: [NotFound, Conflict, LiftsProtection],
}

operation! {
    /// Change the options of a repository that its maintainers may choose
    PutRepoOptions: PUT "/v1/options/{repo}" { repo: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    body: RepoOptions,
    answer: PutRepoReply { 200 => "The options apply from now on." },
    errors: [NotFound],
}
