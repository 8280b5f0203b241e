//! Checks which URLs may be cloned, and shows them without credentials.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use domain::names;
use git_url::InvalidCloneUrl;
use url::Url;

use crate::relay::RelayAccess;

/// A URL that git may fetch from, with its credentials. It has a host, and its scheme is `https`, `http`,
/// `ssh` or `git`. `Display` and `Debug` leave out the credentials.
#[derive(Clone, PartialEq, Eq)]
pub struct CloneUrl {
    /// The URL without its password, which is kept in `credentials`.
    url: Url,
    credentials: Credentials,
}

/// The credentials for fetching a repository. Does not implement `Debug`, so that they cannot be logged by
/// mistake.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum Credentials {
    #[default]
    Nobody,
    /// User and password, for HTTP.
    Basic(String, String),
    /// A private key as `ssh-keygen` writes it, for SSH.
    Key(String),
    /// Those that a peer has stored. This node is a worker, and never sees them.
    Relayed(RelayAccess),
}

impl Credentials {
    /// Masks the password in a server's message, in case the server echoed it. Covers both the plain password
    /// and its base64 form from the `Authorization` header.
    pub(super) fn redact(&self, words: &str) -> String {
        match self {
            Self::Basic(user, password) if !password.is_empty() => {
                let sent = STANDARD.encode(format!("{user}:{password}"));
                words.replace(&sent, "***").replace(password, "***")
            }
            Self::Basic(..) | Self::Nobody | Self::Key(_) | Self::Relayed(_) => words.to_owned(),
        }
    }
}

/// The default user name sent with a token. GitHub requires this name; GitLab, Gitea and Forgejo accept any.
const TOKEN_USER: &str = "x-access-token";
/// The user name that Bitbucket requires with a token.
const BITBUCKET_TOKEN_USER: &str = "x-token-auth";

impl CloneUrl {
    /// Parses a user-supplied URL, as [`git_url::parse`] does.
    pub fn parse(text: &str) -> Result<Self, InvalidCloneUrl> {
        let url = git_url::parse(text)?;
        let credentials = basic_credentials(&url);
        let mut parsed = Self { url, credentials };
        parsed.url = Url::parse(&parsed.redacted())
            .map_err(|error| InvalidCloneUrl::NotAUrl { why: error.to_string() })?;
        Ok(parsed)
    }

    /// Sets a token as the credentials. `token` is `TOKEN`, or `USER:TOKEN` if the forge needs a specific
    /// user name.
    ///
    /// # Errors
    /// The URL is not http or https.
    pub fn with_token(self, token: &str) -> Result<Self, InvalidCloneUrl> {
        if !self.is_http() {
            let why = "is not http or https; a token can only be sent over those";
            return Err(InvalidCloneUrl::Part { part: "scheme", why });
        }
        let usual = match self.host() {
            "bitbucket.org" => BITBUCKET_TOKEN_USER,
            _ => TOKEN_USER,
        };
        let (user, token) = token.split_once(':').unwrap_or((usual, token));
        let credentials = Credentials::Basic(user.to_owned(), token.to_owned());
        Ok(Self { credentials, ..self })
    }

    /// Sets a private SSH key as the credentials.
    ///
    /// # Errors
    /// The URL is not ssh.
    pub fn with_key(self, key: &str) -> Result<Self, InvalidCloneUrl> {
        if self.url.scheme() != "ssh" {
            let why = "is not ssh; a key can only be used with ssh";
            return Err(InvalidCloneUrl::Part { part: "scheme", why });
        }
        // ssh rejects a key file that does not end with a newline.
        let credentials = Credentials::Key(format!("{}\n", key.trim().replace("\r\n", "\n")));
        Ok(Self { credentials, ..self })
    }

    /// Returns the URL's HTTP credentials as `USER:PASSWORD`, the form that [`CloneUrl::with_token`] accepts.
    #[must_use]
    pub fn embedded_token(&self) -> Option<String> {
        match &self.credentials {
            Credentials::Basic(user, password) => Some(format!("{user}:{password}")),
            Credentials::Nobody | Credentials::Key(_) | Credentials::Relayed(_) => None,
        }
    }

    /// Returns the URL without credentials, which is safe for git's command line and for messages.
    #[must_use]
    pub fn redacted(&self) -> String {
        git_url::redacted(&self.url)
    }

    /// Returns the server's host, and its port if that is not the usual one.
    #[must_use]
    pub fn server(&self) -> String {
        self.url()[url::Position::BeforeHost..url::Position::AfterPort].to_owned()
    }

    pub(super) fn url(&self) -> &Url {
        &self.url
    }

    pub(super) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    #[must_use]
    pub fn is_http(&self) -> bool {
        matches!(self.url.scheme(), "https" | "http")
    }

    pub(super) fn host(&self) -> &str {
        self.url.host_str().unwrap_or_default()
    }

    /// Returns the port in the URL, or the scheme's default.
    pub(super) fn port(&self) -> u16 {
        let usual = match self.url.scheme() {
            "https" => 443,
            "http" => 80,
            "ssh" => 22,
            _ => 9418,
        };
        self.url.port().unwrap_or(usual)
    }

    /// Resolves a relative URL (`./` or `../`) of a submodule as git does: each `../` removes the last part
    /// of the path. None if it leaves the server or is not a valid URL.
    fn join_relative(&self, text: &str) -> Option<Self> {
        let mut parts: Vec<&str> = self.url.path().split('/').filter(|part| !part.is_empty()).collect();
        let mut rest = text;
        loop {
            if let Some(behind) = rest.strip_prefix("../") {
                parts.pop()?;
                rest = behind;
            } else if let Some(behind) = rest.strip_prefix("./") {
                rest = behind;
            } else {
                break;
            }
        }
        parts.push(rest);
        let server = &self.url[..url::Position::BeforePath];
        Self::parse(&format!("{server}/{}", parts.join("/"))).ok()
    }

    /// Resolves a URL from `.gitmodules` against this repository's URL. Returns None if the result is not a
    /// valid clone URL.
    #[must_use]
    pub fn submodule_url(&self, text: &str) -> Option<Self> {
        Some(self.join(text).ok()?.with_scheme_of(self))
    }

    /// Resolves a URL that may be relative to this one. The error message never contains credentials.
    pub(super) fn join(&self, text: &str) -> Result<Self, InvalidCloneUrl> {
        if !text.starts_with("./") && !text.starts_with("../") {
            return Self::parse(text);
        }
        self.join_relative(text).ok_or_else(|| InvalidCloneUrl::Relative {
            start: text.chars().take(80).collect(),
            base: self.redacted(),
        })
    }

    /// Rewrites an SSH URL to use the scheme and port of `other`, if `other` is an HTTP(S) URL on the same
    /// host.
    pub(super) fn with_scheme_of(self, other: &Self) -> Self {
        let same = self.url.scheme() == "ssh" && other.is_http() && self.host() == other.host();
        if !same || self.port() != 22 {
            return self;
        }
        let server = &other.url[..url::Position::BeforePath];
        Self::parse(&format!("{server}{}", self.url.path())).unwrap_or(self)
    }

    pub(super) fn with_credentials_of(self, other: &Self) -> Self {
        Self { credentials: other.credentials.clone(), ..self }
    }

    pub(super) fn through(self, relay: RelayAccess) -> Self {
        Self { credentials: Credentials::Relayed(relay), ..self }
    }

    pub(super) fn without_credentials(self) -> Self {
        Self { credentials: Credentials::Nobody, ..self }
    }

    pub(super) fn has_password(&self) -> bool {
        matches!(&self.credentials, Credentials::Basic(_, password) if !password.is_empty())
    }

    /// Returns the repository's name on its server: the URL path in lower case, without `.git`.
    #[must_use]
    pub fn repository(&self) -> String {
        git_url::repository(&self.url)
    }

    /// Whether one of these [patterns](names) matches [`CloneUrl::repository`].
    pub(super) fn matches_any(&self, patterns: &[String]) -> bool {
        let name = self.repository();
        // A server may decode `%`, `\` or `;` into a step to a parent directory, so names with these
        // characters must not match by prefix.
        let is_plain = !name.contains(['%', '\\', ';']);
        patterns.iter().any(|one| one == names::ANY || *one == name || is_plain && names::matches(one, &name))
    }

    /// Whether both URLs have the same scheme, host and port.
    #[must_use]
    pub fn has_same_origin(&self, other: &Self) -> bool {
        self.url.scheme() == other.url.scheme() && self.host() == other.host() && self.port() == other.port()
    }
}

/// Extracts and percent-decodes the user and password of an HTTP(S) URL.
fn basic_credentials(url: &Url) -> Credentials {
    if !git_url::has_credentials(url) {
        return Credentials::Nobody;
    }
    Credentials::Basic(percent_decode(url.username()), percent_decode(url.password().unwrap_or_default()))
}

pub(super) fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

impl fmt::Display for CloneUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.redacted())
    }
}

impl fmt::Debug for CloneUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.redacted())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_hex_digits_make_an_escape() {
        assert_eq!(percent_decode("a%40%+1%4"), "a@%+1%4");
    }

    #[test]
    fn plain_and_encoded_credentials_are_masked_in_server_messages() {
        let basic = Credentials::Basic("ann".to_owned(), "s3cret".to_owned());
        let output = "no s3cret, nor Basic YW5uOnMzY3JldA==";
        assert_eq!(basic.redact(output), "no ***, nor Basic ***");
        assert_eq!(Credentials::Basic("ann".to_owned(), String::new()).redact(output), output);
        assert_eq!(Credentials::Nobody.redact(output), output);
    }

    #[test]
    fn dangerous_urls_are_refused() {
        for (bad, reason) in [
            ("ext::sh -c touch% /tmp/x", "its text contains spaces"),
            ("ext::sh", "the scheme \"ext::\""),
            ("file:///etc/passwd", "the scheme \"file\""),
            ("/srv/git/x", "not a URL"),
            ("-oProxyCommand=x", "its text begins with -"),
            ("--upload-pack=x", "its text begins with -"),
            ("ssh://-oProxyCommand=x/y", "its host or user begins with -"),
            ("ssh://-l@host/y", "its host or user begins with -"),
            ("https://host/-x", "its path begins with -"),
            ("ftp://host/x", "the scheme \"ftp\""),
            ("https://", "not a URL"),
            ("https://host/x\n", "its text contains spaces or control characters"),
            ("fd::17", "the scheme \"fd::\""),
            ("https://host/x?y=1", "its query is not allowed"),
        ] {
            let error = CloneUrl::parse(bad).expect_err(bad).to_string();
            assert!(error.starts_with(reason), "{bad:?}: {error}");
        }
    }

    #[test]
    fn usual_urls_are_accepted() -> Result<(), InvalidCloneUrl> {
        for good in ["https://h/o/r.git", "http://127.0.0.1:8080/r", "ssh://git@h/o/r", "git://h/r"] {
            assert_eq!(CloneUrl::parse(good)?.redacted(), good);
        }
        assert_eq!(CloneUrl::parse("git@h:o/r.git")?.redacted(), "ssh://git@h/o/r.git");
        Ok(())
    }

    #[test]
    fn credentials_are_never_shown() -> Result<(), InvalidCloneUrl> {
        let url = CloneUrl::parse("https://us%40er:s3cret@h/o/r.git")?;
        assert_eq!(format!("{url} {url:?} {}", url.redacted()), "https://h/o/r.git ".repeat(3).trim_end());
        assert_eq!(url.embedded_token().as_deref(), Some("us@er:s3cret"));
        let error = CloneUrl::parse("https://u:s3cret@/x").map(|_| ()).unwrap_err().to_string();
        assert!(!error.contains("s3cret"), "{error}");
        Ok(())
    }

    #[test]
    fn a_token_goes_over_http_and_a_key_over_ssh_alone() -> Result<(), InvalidCloneUrl> {
        let basic = |url: &str, token: &str| {
            CloneUrl::parse(url)?.with_token(token).map(|url| url.embedded_token().unwrap_or_default())
        };
        assert_eq!(basic("https://h/o/r.git", "t0k")?, "x-access-token:t0k");
        assert_eq!(basic("https://old:one@h/o/r.git", "t0k")?, "x-access-token:t0k");
        assert_eq!(basic("https://bitbucket.org/o/r.git", "t0k")?, "x-token-auth:t0k");
        assert_eq!(basic("https://h/o/r.git", "ann:t0k:en")?, "ann:t0k:en");
        for url in ["ssh://git@h/o/r", "git://h/o/r"] {
            let error = basic(url, "t0k").unwrap_err().to_string();
            assert!(error.contains("scheme") && !error.contains("t0k"), "{error}");
        }
        for url in ["https://h/o/r", "git://h/o/r"] {
            let refused = CloneUrl::parse(url)?.with_key("k");
            assert!(matches!(refused, Err(InvalidCloneUrl::Part { part: "scheme", .. })), "{url}");
        }
        let url = CloneUrl::parse("git@h:o/r.git")?.with_key("a\r\nb")?;
        assert!(matches!(url.credentials(), Credentials::Key(key) if key == "a\nb\n"));
        Ok(())
    }
}
