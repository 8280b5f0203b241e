//! Checks which URLs may be cloned, and shows them without credentials. Nodes and the command line must agree on both.

use url::Url;

/// Why a clone URL is refused. Never shows the URL's credentials.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCloneUrl {
    #[error("not a URL: {why} (expected https://, http://, ssh:// or git://)")]
    NotAUrl { why: String },
    /// The scheme is not allowed. Other schemes could make git run commands or read local files.
    #[error("the scheme {found:?} is not allowed; use https, http, ssh or git")]
    Scheme { found: String },
    /// A missing host, or a host or path that git could take for an option.
    #[error("its {part} {why}")]
    Part { part: &'static str, why: &'static str },
    /// A submodule's `./` or `../` URL leaves the server, or gives no valid URL.
    #[error("{start:?} is not valid relative to {base}")]
    Relative { start: String, base: String },
}

/// Parses a user-supplied URL. Also accepts `user@host:path` as short for `ssh://user@host/path`.
///
/// # Errors
/// [`InvalidCloneUrl`] for every scheme but the four allowed, for `ext::` and other remote helpers, for
/// a leading `-` anywhere git could see one, and for control characters.
pub fn parse(text: &str) -> Result<Url, InvalidCloneUrl> {
    if text.len() > 2048 {
        return Err(InvalidCloneUrl::Part { part: "length", why: "is over 2048 characters" });
    }
    if text.chars().any(|c| c.is_control() || c.is_whitespace()) {
        return Err(InvalidCloneUrl::Part { part: "text", why: "contains spaces or control characters" });
    }
    if let Some((helper, _)) = text.split_once("::")
        && !helper.contains(['/', '['])
    {
        return Err(InvalidCloneUrl::Scheme { found: format!("{}::", shorten(helper)) });
    }
    if text.starts_with('-') {
        return Err(InvalidCloneUrl::Part { part: "text", why: "begins with -" });
    }
    let url = match expand_short_ssh(text) {
        Some(long) => Url::parse(&long),
        None => Url::parse(text),
    }
    .map_err(|e| InvalidCloneUrl::NotAUrl { why: e.to_string() })?;
    if !matches!(url.scheme(), "https" | "http" | "ssh" | "git") {
        return Err(InvalidCloneUrl::Scheme { found: shorten(url.scheme()) });
    }
    let host = url.host_str().unwrap_or_default();
    if host.is_empty() {
        return Err(InvalidCloneUrl::Part { part: "host", why: "is missing" });
    }
    if host.starts_with('-') || url.username().starts_with('-') {
        return Err(InvalidCloneUrl::Part { part: "host or user", why: "begins with -" });
    }
    if url.path().trim_start_matches('/').starts_with('-') {
        return Err(InvalidCloneUrl::Part { part: "path", why: "begins with -" });
    }
    if url.query().is_some() || url.fragment().is_some() {
        return Err(InvalidCloneUrl::Part { part: "query", why: "is not allowed" });
    }
    Ok(url)
}

/// Returns whether this is an HTTP(S) URL with a user or a password.
#[must_use]
pub fn has_credentials(url: &Url) -> bool {
    matches!(url.scheme(), "https" | "http") && (!url.username().is_empty() || url.password().is_some())
}

/// Returns the URL without credentials.
#[must_use]
pub fn redacted(url: &Url) -> String {
    let mut url = url.clone();
    // An ssh user is part of the address, not a secret.
    let keep_user = matches!(url.scheme(), "ssh" | "git");
    let _ = url.set_password(None);
    if !keep_user {
        let _ = url.set_username("");
    }
    url.into()
}

/// Returns the repository's name on its server: the URL path in lower case, without `.git`.
#[must_use]
pub fn repository(url: &Url) -> String {
    let path = url.path().trim_matches('/').to_lowercase();
    path.strip_suffix(".git").map_or_else(|| path.clone(), str::to_owned)
}

/// Expands git's short SSH form `user@host:path` to an `ssh://` URL. Returns None for any other text.
fn expand_short_ssh(text: &str) -> Option<String> {
    if text.contains("://") {
        return None;
    }
    let (address, path) = text.split_once(':')?;
    (address.contains('@') && !address.contains('/')).then(|| format!("ssh://{address}/{path}"))
}

fn shorten(text: &str) -> String {
    text.chars().take(40).collect()
}
