//! Overrides `GITHUB_SERVER_URL` for JavaScript actions that use `@actions/artifact`. That library mistakes
//! any unknown host for an old GitHub Enterprise Server and refuses to work.

use domain::{ActionSource, BuiltinAction, Variables};

const SERVER_URL_VARIABLE: &str = "GITHUB_SERVER_URL";
/// A URL whose host `@actions/artifact` accepts. No requests are sent to it.
const PLACEHOLDER_URL: &str = "http://troupe.localhost";

/// Replaces the server URL with the placeholder if `@actions/artifact` would refuse it. Applies only to
/// GitHub's artifact actions and to steps that opt in by setting the placeholder in `env`. Other actions keep
/// the real URL, because they may call the forge.
pub(super) fn override_if_needed(env: &mut Variables, source: Option<&ActionSource>) {
    let values =
        || env.iter().filter(|(name, _)| name == SERVER_URL_VARIABLE).map(|(_, value)| value.as_str());
    let is_wanted = source.is_some_and(is_artifact_action) || values().any(|value| value == PLACEHOLDER_URL);
    if is_wanted && values().next_back().is_some_and(artifact_library_refuses) {
        env.push((SERVER_URL_VARIABLE.to_owned(), PLACEHOLDER_URL.to_owned()));
    }
}

fn is_artifact_action(source: &ActionSource) -> bool {
    let repository = format!("/{}", source.repository.to_ascii_lowercase());
    [BuiltinAction::UploadArtifact, BuiltinAction::DownloadArtifact]
        .iter()
        .any(|action| repository.ends_with(&format!("/{}", action.as_str())))
}

fn artifact_library_refuses(url: &str) -> bool {
    let host = url.split_once("://").and_then(|(_, rest)| rest.split([':', '/']).next()).unwrap_or_default();
    host != "github.com" && !host.ends_with(".ghe.com") && !host.ends_with(".localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_url_is_replaced_only_for_artifact_actions_and_on_request() {
        const GITEA: &str = "https://gitea.example:3000";
        for (repository, values, wanted) in [
            ("actions/upload-artifact", &[GITEA][..], PLACEHOLDER_URL),
            ("https://gitea.example/Actions/download-artifact", &[GITEA], PLACEHOLDER_URL),
            ("actions/upload-artifact", &["https://github.com"], "https://github.com"),
            ("actions/upload-artifact", &["https://acme.ghe.com"], "https://acme.ghe.com"),
            ("my-actions/upload-artifact", &[GITEA], GITEA),
            ("acme/report", &[PLACEHOLDER_URL, GITEA], PLACEHOLDER_URL),
            ("acme/report", &["https://github.com", GITEA], GITEA),
        ] {
            let (git_ref, clone_url, commit) = Default::default();
            let source = ActionSource { repository: repository.to_owned(), git_ref, clone_url, commit };
            let mut env: Variables =
                values.iter().map(|url| (SERVER_URL_VARIABLE.to_owned(), (*url).to_owned())).collect();
            override_if_needed(&mut env, Some(&source));
            assert_eq!(env.pop().unwrap().1, wanted, "{repository} {values:?}");
        }
    }
}
