//! Parses and validates the submodules in an untrusted `.gitmodules` file. Does no I/O.

use std::collections::HashMap;
use std::path::{Component, Path};

use super::{CloneUrl, SubmoduleError};

/// Maximum number of submodules in one checkout, including nested ones.
pub(super) const MAX_SUBMODULES: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Submodule {
    pub(super) name: String,
    /// Relative to the superproject's root.
    pub(super) path: String,
    pub(super) url: String,
}

/// Returns the submodules in a `.gitmodules`, in order. Other settings, such as `update`, are ignored.
///
/// # Errors
/// Fails if there are more than [`MAX_SUBMODULES`].
pub(super) fn parse_submodules(entries: &[(String, String)]) -> Result<Vec<Submodule>, SubmoduleError> {
    let mut all: Vec<Submodule> = Vec::new();
    let mut places: HashMap<&str, usize> = HashMap::new();
    for (key, value) in entries {
        let Some((name, field)) = key.strip_prefix("submodule.").and_then(|rest| rest.rsplit_once('.'))
        else {
            continue;
        };
        let at = *places.entry(name).or_insert_with(|| {
            all.push(Submodule { name: name.to_owned(), path: String::new(), url: String::new() });
            all.len() - 1
        });
        if all.len() > MAX_SUBMODULES {
            return Err(SubmoduleError::TooManyInFile { limit: MAX_SUBMODULES });
        }
        match field {
            "path" => value.clone_into(&mut all[at].path),
            "url" => value.clone_into(&mut all[at].url),
            _ => {}
        }
    }
    // Like git, ignore a submodule without a path.
    all.retain(|submodule| !submodule.path.is_empty());
    Ok(all)
}

impl Submodule {
    /// Rejects a name or path that could escape the checkout, write into `.git`, or be read as a git option.
    pub(super) fn check(&self) -> Result<(), SubmoduleError> {
        let Self { name, path, .. } = self;
        let short = |text: &str| text.chars().take(80).collect::<String>();
        let climbs = name.split(['/', '\\']).any(|part| part == "..");
        if name.is_empty() || name.len() > 255 || climbs || name.chars().any(char::is_control) {
            return Err(SubmoduleError::Name { start: short(name) });
        }
        let plain = |part: Component<'_>| match part {
            Component::Normal(part) => !part.eq_ignore_ascii_case(".git"),
            _ => false,
        };
        let ok = path.len() <= 1024
            && !path.starts_with(['-', ':'])
            && !path.chars().any(char::is_control)
            && path.split('/').all(|part| !part.is_empty() && part != ".")
            && Path::new(path).components().all(plain);
        if ok {
            return Ok(());
        }
        Err(SubmoduleError::Path { start: short(path) })
    }

    /// Returns the URL to fetch the submodule from. `./` and `../` are relative to the superproject's URL. If
    /// `root` uses HTTP, an SSH URL on the same server becomes an HTTP URL, as in `actions/checkout`. The
    /// credentials of `root` are attached only for repositories on its server that match `scope`.
    ///
    /// # Errors
    /// Fails if the URL is invalid or contains a password. The message never shows credentials.
    pub(super) fn address(
        &self,
        superproject: &CloneUrl,
        root: &CloneUrl,
        scope: &[String],
    ) -> Result<CloneUrl, SubmoduleError> {
        let url = superproject.join(&self.url)?;
        if url.has_password() {
            return Err(SubmoduleError::Password);
        }
        let url = url.with_scheme_of(root);
        let gets_credentials = url.has_same_origin(root) && url.matches_any(scope);
        Ok(if gets_credentials { url.with_credentials_of(root) } else { url.without_credentials() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(name: &str, path: &str, url: &str) -> Submodule {
        Submodule { name: name.to_owned(), path: path.to_owned(), url: url.to_owned() }
    }

    #[test]
    fn only_path_and_url_of_a_submodule_are_read() {
        let entries = [
            ("submodule.a.b.path", "lib/a"),
            ("submodule.a.b.url", "../a"),
            ("submodule.a.b.update", "!touch /x"),
            ("core.sshcommand", "!x"),
            ("submodule.none.url", "https://h/x"),
            ("submodule.empty.path", ""),
            ("submodule.odd", ""),
        ];
        let entries = entries.map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(parse_submodules(&entries).unwrap(), [one("a.b", "lib/a", "../a")]);
    }

    #[test]
    fn too_many_submodules_are_refused() {
        let entries = |number: usize| -> Vec<_> {
            let path = |n: usize| (format!("submodule.{n}.path"), format!("lib/{n}"));
            (0..number).map(path).collect()
        };
        assert!(parse_submodules(&entries(MAX_SUBMODULES)).is_ok_and(|all| all.len() == MAX_SUBMODULES));
        assert!(
            parse_submodules(&entries(58_000))
                .is_err_and(|why| why.to_string().contains("more than 500 submodules"))
        );
    }

    /// Row 23 of docs/internals/bad-input.md: CVE-2018-11235 (names), CVE-2018-17456 (a leading `-`), CVE-2024-32002 (`.git` on the way).
    #[test]
    fn names_and_paths_that_lead_elsewhere_are_refused() {
        for name in ["", "..", "../x", "a/../../x", "a\\..\\x", "a\nb", &"x".repeat(256)] {
            assert!(
                one(name, "p", "u").check().is_err_and(|why| why.to_string().starts_with("invalid name")),
                "{name:?}"
            );
        }
        for path in [
            "../x",
            "/etc",
            "a/../b",
            ".git",
            ".git/hooks",
            "a/.GIT/x",
            "-u",
            "./a",
            "a//b",
            "a/",
            ":(top)a",
            "a\nb",
            ".",
        ] {
            assert!(
                one("n", path, "u").check().is_err_and(|why| why.to_string().starts_with("invalid path")),
                "{path:?}"
            );
        }
        for (name, path) in [("lib/a", "lib/a"), ("a..b", ".github/x"), ("x", "a b/.gitx")] {
            assert!(one(name, path, "u").check().is_ok(), "{name:?} {path:?}");
        }
    }

    #[test]
    fn submodule_urls_resolve_as_in_git_and_are_checked_like_clone_urls()
    -> Result<(), Box<dyn std::error::Error>> {
        let parse = CloneUrl::parse;
        let root = parse("https://h/o/r.git")?.with_token("t0k")?;
        let all = ["*".to_owned()];
        let listed = ["o/lib", "team/*"].map(str::to_owned);
        for (url, gets_token) in [
            ("../lib.git", true),
            ("git@h:O/Lib", true),
            ("../../team/a/b", true),
            ("../lib2", false),
            ("../lib/../secret", false),
            ("https://h/team/%2e%2e/o/secret", false),
            ("https://h/team/..%2fo/secret", false),
            ("https://other/o/lib", false),
        ] {
            let found = one("n", "p", url).address(&root, &root, &listed)?;
            assert_eq!(found.embedded_token().is_some(), gets_token, "{url}");
        }
        for (of, url, wanted) in [
            ("https://h/o/r.git", "../x.git", "https://h/o/x.git"),
            ("https://h/o/r.git", "./x", "https://h/o/r.git/x"),
            ("https://h/o/r/", "../../p/x", "https://h/p/x"),
            ("ssh://git@g/o/r", "../x", "ssh://git@g/o/x"),
            ("git@g:o/r.git", "../../x", "ssh://git@g/x"),
            ("https://h/o/r", "git@h:o/x.git", "https://h/o/x.git"),
            ("https://h/o/r", "ssh://git@g/x", "ssh://git@g/x"),
            ("https://h/o/r", "ssh://git@h:2222/x", "ssh://git@h:2222/x"),
            ("https://h/o/r", "https://ann@h/x", "https://h/x"),
        ] {
            let found = one("n", "p", url).address(&parse(of)?, &root, &all)?;
            assert_eq!(found.redacted(), wanted, "{url} in {of}");
            let secret = found.embedded_token();
            let beside = wanted.starts_with("https://h/");
            assert_eq!(secret.as_deref(), beside.then_some("x-access-token:t0k"), "{url} in {of}");
            let strangers = one("n", "p", url).address(&parse(of)?, &root, &[])?;
            assert_eq!(strangers.embedded_token(), None, "{url} in {of}");
        }
        for url in [
            "../../../x",
            "/srv/git/x",
            "file:///srv/x",
            "ext::sh -c touch% /x",
            "-u./payload",
            "ssh://-oProxyCommand=x/y",
            "../x?y",
            "..",
            "",
            "https://ann:s3cret@h/x",
        ] {
            let refused = one("n", "p", url).address(&root, &root, &all).map(|url| url.redacted());
            assert!(
                refused.as_ref().is_err_and(|why| !why.to_string().contains("s3cret")),
                "{url}: {refused:?}"
            );
        }
        Ok(())
    }
}
