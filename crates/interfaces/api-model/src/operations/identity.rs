//! Declares the operations for identity tokens.

use crate::declaration::operation;
use crate::dto::{IdentityView, KeySet, OpenIdConfiguration, RotateKey};

operation! {
    /// Get the discovery document for the jobs' identity tokens
    GetOpenIdConfiguration: GET "/.well-known/openid-configuration",
    access: Anyone,
    tag: "cluster",
    answer: OpenIdConfiguration { 200 => "The document." },
    errors: [NotFound],
}

operation! {
    /// Get the keys that verify the jobs' identity tokens
    GetKeySet: GET "/.well-known/jwks",
    access: Anyone,
    tag: "cluster",
    answer: KeySet { 200 => "The keys that may have signed a valid token, and the next one." },
}

operation! {
    /// Get the issuer of the jobs' identity tokens, and when its keys sign
    GetIdentity: GET "/v1/identity",
    access: Read,
    tag: "cluster",
    answer: IdentityView { 200 => "The issuer." },
    errors: [NotFound],
}

operation! {
    /// Rotate the key that signs identity tokens
    ///
    /// The new key is published at once, and signs after the delay. The old one stays published for 15 minutes after that.
    RotateIdentityKey: POST "/v1/identity/keys",
    access: Admin,
    tag: "cluster",
    body: RotateKey,
    answer: IdentityView { 200 => "The key was committed by a quorum." },
    errors: [NotFound, Conflict],
}
