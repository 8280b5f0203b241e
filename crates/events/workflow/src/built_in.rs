//! Lists the inputs of the built-in actions, and detects inputs that they do not support. A step with such
//! inputs runs the published action instead.

use std::collections::BTreeMap;

use domain::{BuiltinAction, Variables};

use crate::contexts;
use crate::expression::Value;

/// Returns two space-separated lists of input names: the inputs that the built-in action implements, and the
/// inputs that it accepts but ignores.
#[must_use]
pub fn input_names(what: BuiltinAction) -> (&'static str, &'static str) {
    let of_caches = "upload-chunk-size save-always";
    match what {
        BuiltinAction::Checkout => (
            "repository ref token ssh-key ssh-known-hosts ssh-strict ssh-user persist-credentials path clean \
             sparse-checkout sparse-checkout-cone-mode fetch-depth fetch-tags lfs submodules allow-unsafe-pr-checkout trusted-ref",
            "set-safe-directory github-server-url show-progress filter",
        ),
        BuiltinAction::Cache | BuiltinAction::CacheRestore => {
            ("key path restore-keys lookup-only fail-on-cache-miss enablecrossosarchive", of_caches)
        }
        BuiltinAction::CacheSave => ("key path enablecrossosarchive", of_caches),
        // `compression-level` is ignored: Troupe compresses each block if that makes the block smaller.
        BuiltinAction::UploadArtifact => (
            "name path if-no-files-found retention-days overwrite include-hidden-files archive",
            "compression-level",
        ),
        // Troupe always verifies digests. `skip-decompress` is implemented only by the published action.
        BuiltinAction::DownloadArtifact => (
            "name artifact-ids path pattern merge-multiple repository run-id github-token",
            "digest-mismatch skip-decompress",
        ),
    }
}

/// Returns true if [`unsupported_feature`] might reject these inputs once their expressions are evaluated.
pub(crate) fn may_be_unsupported(what: BuiltinAction, with: &Variables) -> bool {
    let given =
        |name: &str| with.iter().rfind(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, text)| text);
    let is_computed = given("").is_some();
    is_computed
        || match what {
            BuiltinAction::Checkout => {
                let has_more = given("submodules").is_some() || given("lfs").is_some();
                given("github-server-url").is_some() || given("repository").is_some() && has_more
            }
            BuiltinAction::DownloadArtifact if given("repository").or(given("skip-decompress")).is_some() => {
                true
            }
            _ => given("path").is_some_and(|text| text.contains("..") || text.contains("${{")),
        }
}

/// Returns the feature that these evaluated inputs need and the built-in action lacks, if any. The text is
/// worded to follow "the built-in action cannot".
pub(crate) fn unsupported_feature(
    what: BuiltinAction,
    with: &BTreeMap<String, String>,
    github: &Value,
) -> Option<&'static str> {
    let find = |name: &str| with.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
    let input = |name: &str| find(name).map_or("", |(_, value)| value.trim());
    let is_other = |name: &str, own: &str| {
        let given = input(name).trim_end_matches('/');
        let own = contexts::text_at(github, &[own]);
        !given.is_empty() && !given.eq_ignore_ascii_case(own.trim_end_matches('/'))
    };
    let is_on = |name: &str| ["true", "recursive"].iter().any(|word| input(name).eq_ignore_ascii_case(word));
    let climbs = || {
        input("path")
            .lines()
            .any(|line| line.trim().trim_start_matches('!').split('/').any(|part| part == ".."))
    };
    match what {
        BuiltinAction::Checkout if is_other("github-server-url", "server_url") => {
            Some("check out from another server")
        }
        BuiltinAction::Checkout => (is_other("repository", "repository")
            && (is_on("submodules") || is_on("lfs")))
        .then_some("fetch submodules or large files of another repository"),
        BuiltinAction::DownloadArtifact
            if find("github-token").is_some() && is_other("repository", "repository") =>
        {
            Some("download from another repository")
        }
        BuiltinAction::DownloadArtifact if is_on("skip-decompress") => Some("keep an artifact as a zip file"),
        _ => climbs().then_some("follow `..` in a path"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_shortfall_is_foreseen() {
        let github = [("repository", "team/app"), ("server_url", "http://forge.example")];
        let github = Value::object(github.map(|(name, value)| (name, Value::text(value))));
        for (what, with, falls_short) in [
            (BuiltinAction::Checkout, &[("repository", "team/lib"), ("submodules", "recursive")][..], true),
            (BuiltinAction::Checkout, &[("repository", "team/lib"), ("LFS", "true")], true),
            (BuiltinAction::Checkout, &[("repository", "Team/App"), ("lfs", "true")], false),
            (BuiltinAction::Checkout, &[("repository", "team/lib"), ("lfs", "false")], false),
            (BuiltinAction::Checkout, &[("github-server-url", "http://other.example")], true),
            (BuiltinAction::Checkout, &[("github-server-url", "http://forge.example/")], false),
            (BuiltinAction::Cache, &[("path", "a\n../sdk")], true),
            (BuiltinAction::CacheSave, &[("path", "a..b")], false),
            (BuiltinAction::UploadArtifact, &[("path", "!../a")], true),
            (BuiltinAction::DownloadArtifact, &[("repository", "team/lib"), ("github-token", "t")], true),
            (BuiltinAction::DownloadArtifact, &[("repository", "team/lib")], false),
            (BuiltinAction::DownloadArtifact, &[("skip-decompress", "true")], true),
        ] {
            let with: Variables =
                with.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            let found = unsupported_feature(what, &with.iter().cloned().collect(), &github);
            assert_eq!(found.is_some(), falls_short, "{with:?}");
            assert!(!falls_short || may_be_unsupported(what, &with), "{with:?}");
        }
    }
}
