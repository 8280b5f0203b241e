//! Declares the operations for what builds have cost.

use crate::declaration::parameters::{Parameter, flag, text};
use crate::declaration::{Media, Raw, operation};
use crate::dto::UsageView;
use crate::dto::names::REPO_NAME;

const REPO: Parameter = text("Count only this repository.", REPO_NAME, "team/app");
const MONTH: Parameter =
    text("Count only this month or year, in UTC.", "^[0-9]{4}(-(0[1-9]|1[0-2]))?$", "2026-03");
pub const CSV: &str = "text/csv; charset=utf-8";

operation! {
    /// Get machine time and waiting time by month, repository and workflow
    GetUsage: GET "/v1/usage",
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: {
        repo: String = REPO,
        month: String = MONTH,
        waste: bool = flag("True to search up to 5,000 runs for waste, which takes longer."),
    },
    answer: UsageView { 200 => "The usage of the repositories for which the caller has a role." },
    errors: [NotFound],
}

operation! {
    /// Get the same as a table for a spreadsheet
    ///
    /// A name that a spreadsheet could take for a formula or a number gets an apostrophe in front.
    GetUsageCsv: GET "/v1/usage.csv",
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: { repo: String = REPO, month: String = MONTH },
    answer: Raw as [Media::Text(CSV)] { 200 => "A header, and a line for each of the `items` of `getUsage`." },
    errors: [NotFound],
}
