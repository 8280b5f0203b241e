//! Declares the operations for tokens.

use crate::declaration::operation;
use crate::dto::{CreatedToken, NewToken, TokenRevoked, TokenView};
use crate::page::Page;

operation! {
    /// List the service tokens and join tokens, without their secrets
    ListTokens: GET "/v1/tokens",
    access: Admin,
    tag: "tokens",
    answer: Page<TokenView> { 200 => "All tokens; `next` is null." },
}

operation! {
    /// Create a token
    ///
    /// A token with the right `join` gives no access to the API. It lets one node join the cluster: `troupe
    /// node --join TOKEN`. The right `worker` does the same for a worker.
    /// A token with `repos` or `ad_hoc` sees nothing else: other repositories and their
    /// runs look as if they did not exist, and operations on the cluster itself answer 403.
    CreateToken: POST "/v1/tokens",
    access: Admin,
    tag: "tokens",
    body: NewToken,
    answer: CreatedToken { 201 => "The token was created. Its secret is shown only in this answer." },
}

operation! {
    /// Revoke a token and end the streams that it opened
    RevokeToken: DELETE "/v1/tokens/{token}" { token: String },
    access: Admin,
    tag: "tokens",
    answer: TokenRevoked { 200 => "The token no longer gives access." },
    errors: [NotFound, Conflict],
}
