//! Declares the operations for sessions.

use crate::declaration::operation;
use crate::dto::SignInLink;

operation! {
    /// Create a one-time link that signs a browser in with this token
    CreateSignInLink: POST "/v1/sign-in-links",
    access: Read,
    limited_tokens: true,
    tag: "tokens",
    answer: SignInLink { 201 => "The link works once, within an hour." },
}
