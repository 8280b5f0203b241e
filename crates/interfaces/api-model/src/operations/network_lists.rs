//! Declares the operations for allow-lists.

use crate::declaration::operation;
use crate::declaration::parameters::{Parameter, any_text, flag};
use crate::dto::network_lists::{NetworkListChange, NetworkListReply, NetworkListsView};

const REPOS: Parameter =
    any_text("Only the lists that concern this repository, or this prefix followed by `*`.", "acme/*");
const ENVIRONMENT: Parameter = any_text("Select the list for the jobs of this environment.", "production");
const OUTSIDERS: Parameter = flag("Select the private hosts that forks and outside events may reach.");

operation! {
    /// List the allow-lists of hosts
    ///
    /// A token for some repositories gets the lists that cover those.
    ListNetworkLists: GET "/v1/network/lists",
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: { repos: String = REPOS },
    answer: NetworkListsView { 200 => "The lists." },
    errors: [NotFound],
}

operation! {
    /// Add hosts to an allow-list, take some out, or change its mode
    ///
    /// A connection must pass every list that covers its job.
    ChangeNetworkList: POST "/v1/network/lists/{repos}" { repos: String },
    access: Admin,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT, outsiders: bool = OUTSIDERS },
    body: NetworkListChange,
    answer: NetworkListReply { 200 => "The list applies to the jobs that start from now on." },
    errors: [NotFound],
}

operation! {
    /// Remove an allow-list
    RemoveNetworkList: DELETE "/v1/network/lists/{repos}" { repos: String },
    access: Admin,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT, outsiders: bool = OUTSIDERS },
    answer: NetworkListReply { 200 => "The list was removed." },
    errors: [NotFound],
}
