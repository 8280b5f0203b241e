//! Compares clone URLs.

/// Returns whether two clone URLs lead to the same repository, regardless of protocol and user.
pub fn is_same_source(one: &str, other: &str) -> bool {
    let one = RepoLocation::from_url(one);
    let other = RepoLocation::from_url(other);
    let is_same = |web: &RepoLocation, ssh: &RepoLocation| {
        web.is_web && !ssh.is_web && web.path_after_scm() == Some(&ssh.path)
    };
    one.host == other.host && (one.path == other.path || is_same(&one, &other) || is_same(&other, &one))
}

pub fn is_same_server(one: &str, other: &str) -> bool {
    RepoLocation::from_url(one).host == RepoLocation::from_url(other).host
}

/// A clone URL, normalized for comparison. The port is dropped, because it differs between HTTP and SSH.
struct RepoLocation {
    is_web: bool,
    host: String,
    path: String,
}

impl RepoLocation {
    fn from_url(url: &str) -> Self {
        let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let host = authority.rsplit('@').next().unwrap_or(authority);
        let is_port = |port: &str| !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit());
        let host = host.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(host, |(host, _)| host);
        let path = path.trim_matches('/');
        let path = path.strip_suffix(".git").unwrap_or(path);
        Self { is_web: scheme.starts_with("http"), host: host.to_lowercase(), path: path.to_lowercase() }
    }

    /// Returns the part after `scm/` in a Bitbucket Data Center HTTP path, which equals the repository's SSH
    /// path.
    fn path_after_scm(&self) -> Option<&str> {
        self.path.strip_prefix("scm/").or_else(|| self.path.split_once("/scm/").map(|(_, path)| path))
    }
}
