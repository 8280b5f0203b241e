//! The `[mail]` configuration section. Its doc comments become `config/reference.toml`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The mail server for notifications.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Mail {
    /// URL of the mail server: `smtps://HOST` (TLS, port 465), `smtp://HOST` (STARTTLS, port 587) or
    /// `smtp://HOST:25?tls=none` (not encrypted). Leave it empty to send no mail.
    pub url: String,
    /// User name for the mail server. Leave it empty if the server needs no authentication.
    pub user: String,
    /// File with the password for `user`. `troupe cluster set` takes the password itself, as `mail.password`.
    pub password_file: PathBuf,
    /// Sender of the messages, such as `Troupe <ci@example.com>`.
    pub from: String,
}
