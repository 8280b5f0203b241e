//! Declares the operations for connections.

use crate::declaration::operation;
use crate::declaration::parameters::any_text;
use crate::dto::{self, ConnectionCheckView, ConnectionRemoved, ConnectionView, PutConnectionReply};
use crate::page::Page;

operation! {
    /// List the connections to forges and identity providers, without their secrets
    ListConnections: GET "/v1/connections",
    access: Read,
    tag: "connections",
    answer: Page<ConnectionView> { 200 => "All connections; `next` is null." },
}

operation! {
    /// Connect a forge or an identity provider, or change the connection
    ///
    /// The credentials are tried first. If the server refuses them, nothing is stored.
    PutConnection: PUT "/v1/connections/{connection}" { connection: String },
    access: Admin,
    tag: "connections",
    body: dto::PutConnection,
    answer: PutConnectionReply {
        201 => "The connection was added.",
        200 if |put| put.existed => "The connection existed and was changed.",
    },
    errors: [NotFound, Conflict],
}

operation! {
    /// Remove a connection with its people, their tokens and their roles
    ///
    /// Its repositories stay registered, but can no longer be fetched with its credentials.
    RemoveConnection: DELETE "/v1/connections/{connection}" { connection: String },
    access: Admin,
    tag: "connections",
    answer: ConnectionRemoved { 200 => "The connection was removed." },
    errors: [NotFound],
}

operation! {
    /// Try each permission of a connection, and each direction in which it talks to its forge
    ///
    /// Changes nothing in the forge, except for a job's token that it creates and revokes.
    CheckConnection: POST "/v1/connections/{connection}/check" { connection: String },
    access: Admin,
    tag: "connections",
    query: { repo: String = any_text("Try this repository. Default: one of each organisation.", "acme/web") },
    answer: Page<ConnectionCheckView> { 200 => "The results, even if checks have failed; `next` is null." },
    errors: [NotFound, Conflict],
}
