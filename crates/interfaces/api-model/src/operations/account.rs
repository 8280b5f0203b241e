//! Declares the operations for the caller's own account.

use crate::declaration::operation;
use crate::dto::{CreatedToken, MeView, NewOwnToken, TokenRevoked, TokenView};
use crate::page::Page;

operation! {
    /// Get the caller's token and person
    GetMe: GET "/v1/me",
    access: Read,
    limited_tokens: true,
    tag: "people",
    answer: MeView { 200 => "The caller." },
}

operation! {
    /// List the caller's own tokens and signed-in browsers
    ListOwnTokens: GET "/v1/me/tokens",
    access: Read,
    limited_tokens: true,
    tag: "people",
    answer: Page<TokenView> { 200 => "All of them; `next` is null." },
    errors: [Forbidden],
}

operation! {
    /// Create a token for the caller's person
    ///
    /// The token never allows more than the person's roles, and ends when the person loses access. Unless the
    /// request comes from a signed-in browser, the new token cannot allow more or last longer than the caller's.
    CreateOwnToken: POST "/v1/me/tokens",
    access: Read,
    limited_tokens: true,
    tag: "people",
    body: NewOwnToken,
    answer: CreatedToken { 201 => "The token was created. Its secret is shown only in this answer." },
    errors: [Forbidden, Conflict],
}

operation! {
    /// Revoke one of the caller's own tokens, or sign a browser out
    RevokeOwnToken: DELETE "/v1/me/tokens/{token}" { token: String },
    access: Read,
    limited_tokens: true,
    tag: "people",
    answer: TokenRevoked { 200 => "The token no longer gives access." },
    errors: [Forbidden, NotFound],
}
