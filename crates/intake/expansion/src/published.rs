//! Published actions: where their repositories are, and which ones may be used.

use std::collections::BTreeMap;

use cluster_state::JobView;
use domain::{ActionDenial, ActionSource, AllowedActions, Event, RepoName, is_same_source, settings};
use egress::Trust;
use git::{ActionRepository, CloneUrl, InvalidCloneUrl, Mirrors};
use workflow::Remote;

/// The configured rules for where actions come from and which actions are allowed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ActionRules {
    /// The URL of the default server for actions named `OWNER/NAME`.
    pub source: String,
    /// Server URLs that override `source` for specific owners.
    pub sources: BTreeMap<String, String>,
    /// The allowed repositories, as `OWNER/NAME` or `OWNER/*`. An empty list allows all.
    pub allowed: Vec<String>,
    /// Whether an action must be named by its full commit id.
    pub commits_only: bool,
    /// Whether the cache and artifact actions run as their published JavaScript.
    pub prefer_javascript: bool,
}

/// Why an action is not fetched.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ActionRefusal {
    #[error("`actions.allowed` has only {}{}", allowed.join(", "), match AllowedActions::malformed_pattern(allowed) {
        Some(pattern) => format!("; {pattern:?} allows nothing, because it is neither OWNER/NAME nor OWNER/*"),
        None => String::new(),
    })]
    NotAllowed { allowed: Vec<String> },
    #[error("`actions.commits_only` asks for a full commit id in place of {git_ref:?}")]
    NotPinned { git_ref: String },
    #[error("invalid URL {url:?}: {error}")]
    Url { url: String, error: InvalidCloneUrl },
}

/// Returns the clone URLs, with credentials, of the private repositories that share their actions with the
/// repository `user`.
pub fn shared_repositories(
    state: &JobView,
    mirrors: &Mirrors,
    user: &RepoName,
    event: &Event,
) -> Vec<CloneUrl> {
    let sharing = state.repos().iter().filter(|(_, repo)| repo.shares_actions_with(user, event));
    sharing.filter_map(|(_, repo)| mirrors.clone_url(repo).ok()).collect()
}

fn by_owner(pairs: &[String]) -> BTreeMap<String, String> {
    let pairs = pairs.iter().filter_map(|pair| pair.split_once('='));
    pairs.map(|(owner, url)| (owner.to_owned(), url.to_owned())).collect()
}

impl ActionRules {
    /// Returns these rules with the cluster-wide settings applied over the node's own configuration.
    #[must_use]
    pub fn with_cluster_settings(&self, state: &JobView) -> Self {
        Self {
            allowed: state.agreed_setting(&settings::ALLOWED_ACTIONS).unwrap_or_else(|| self.allowed.clone()),
            source: state.agreed_setting(&settings::ACTION_SOURCE).unwrap_or_else(|| self.source.clone()),
            commits_only: state.agreed_setting(&settings::COMMITS_ONLY).unwrap_or(self.commits_only),
            prefer_javascript: state
                .agreed_setting(&settings::PREFER_JAVASCRIPT)
                .unwrap_or(self.prefer_javascript),
            sources: state
                .agreed_setting(&settings::ACTION_SOURCES)
                .map_or_else(|| self.sources.clone(), |pairs| by_owner(&pairs)),
        }
    }

    /// Returns an action's repository. Fails if the rules do not allow the action.
    pub fn repository(&self, of: &Remote, shared: &[CloneUrl]) -> Result<ActionRepository, ActionRefusal> {
        let repositories = (!self.allowed.is_empty()).then_some(&self.allowed[..]);
        match (AllowedActions { repositories, needs_pins: self.commits_only })
            .check(&of.repository, &of.git_ref)
        {
            Ok(()) => self.repository_at(&self.url(&of.repository), shared),
            Err(ActionDenial::NotPinned) => Err(ActionRefusal::NotPinned { git_ref: of.git_ref.clone() }),
            Err(ActionDenial::NotListed | ActionDenial::NeitherListedNorPinned) => {
                Err(ActionRefusal::NotAllowed { allowed: self.allowed.clone() })
            }
        }
    }

    /// Returns the repository of an action whose commit is already resolved. Does not check `allowed` again.
    pub fn pinned_repository(
        &self,
        source: &ActionSource,
        shared: &[CloneUrl],
    ) -> Result<ActionRepository, ActionRefusal> {
        self.repository_at(&source.clone_url, shared)
    }

    fn url(&self, name: &str) -> String {
        if name.contains("://") {
            return name.to_owned();
        }
        let owner = name.split('/').next().unwrap_or_default();
        let known = self.sources.iter().find(|(known, _)| known.eq_ignore_ascii_case(owner));
        let server = known.map_or(&self.source, |(_, server)| server);
        format!("{}/{name}", server.trim_end_matches('/'))
    }

    /// Determines how far a URL is trusted. Configured servers and shared repositories may have private
    /// network addresses. Servers that only a workflow names may not.
    fn repository_at(&self, url: &str, shared: &[CloneUrl]) -> Result<ActionRepository, ActionRefusal> {
        if let Some(known) = shared.iter().find(|known| is_same_source(&known.redacted(), url)) {
            return Ok(ActionRepository::new(known.clone(), Trust::Registered));
        }
        let mut servers = self.sources.values().chain([&self.source]).filter(|server| !server.is_empty());
        let is_below = |server: &String| {
            url.strip_prefix(server.trim_end_matches('/')).is_some_and(|rest| rest.starts_with('/'))
        };
        let trust = if servers.any(is_below) { Trust::Registered } else { Trust::Others };
        let url = CloneUrl::parse(url).map_err(|error| ActionRefusal::Url { url: url.to_owned(), error })?;
        Ok(ActionRepository::new(url, trust))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules() -> ActionRules {
        ActionRules {
            source: "https://github.com/".to_owned(),
            sources: [("acme".to_owned(), "https://git.acme.example/mirrors".to_owned())].into(),
            ..ActionRules::default()
        }
    }

    fn found(rules: &ActionRules, uses: &str) -> Result<(String, Trust), ActionRefusal> {
        let remote = Remote::parse(uses).expect("the name of an action");
        rules.repository(&remote, &[]).map(|found| (found.url.redacted(), found.trust))
    }

    #[test]
    fn shared_repository_is_read_with_its_credentials() -> Result<(), Box<dyn std::error::Error>> {
        let shared = [CloneUrl::parse("https://github.com/acme/Private.git")?.with_token("t")?];
        let remote = |uses| Remote::parse(uses).ok_or("not the name of an action");
        let found = rules().repository(&remote("acme/other@v1")?, &shared)?;
        assert_eq!(found.url.redacted(), "https://git.acme.example/mirrors/acme/other");
        let found = ActionRules { sources: BTreeMap::new(), ..rules() }
            .repository(&remote("acme/private/sub@v1")?, &shared)?;
        assert_eq!(found.url.embedded_token(), shared[0].embedded_token());
        Ok(())
    }

    #[test]
    fn repository_is_at_the_configured_server_of_its_owner() {
        for (uses, url, trust) in [
            ("actions/setup-node@v4", "https://github.com/actions/setup-node", Trust::Registered),
            ("Acme/build/sub@v1", "https://git.acme.example/mirrors/Acme/build", Trust::Registered),
            ("https://gitea.example/a/b@v1", "https://gitea.example/a/b", Trust::Others),
            ("https://github.com.evil.example/a/b@v1", "https://github.com.evil.example/a/b", Trust::Others),
        ] {
            assert_eq!(found(&rules(), uses), Ok((url.to_owned(), trust)), "{uses}");
        }
    }

    #[test]
    fn refusal_names_a_malformed_pattern() {
        let strict = ActionRules { allowed: vec!["actions/cache@v4".to_owned()], ..rules() };
        let refusal = found(&strict, "actions/cache@v4").map_err(|why| why.to_string());
        assert!(refusal.is_err_and(|why| why.contains(r#""actions/cache@v4" allows nothing"#)));
    }

    #[test]
    fn action_outside_the_rules_is_refused_with_the_setting() {
        let allowed = ["actions/*", "docker/build-push-action"].map(str::to_owned).to_vec();
        let strict = ActionRules { allowed, commits_only: true, ..rules() };
        let commit = "c".repeat(40);
        for name in ["actions/cache", "Docker/Build-Push-Action"] {
            assert!(found(&strict, &format!("{name}@{commit}")).is_ok(), "{name}");
        }
        for (uses, setting) in [
            (format!("docker/login-action@{commit}"), "actions.allowed"),
            (format!("https://gitea.example/docker/build-push-action@{commit}"), "actions.allowed"),
            ("actions/cache@v4".to_owned(), "actions.commits_only"),
        ] {
            assert!(found(&strict, &uses).is_err_and(|why| why.to_string().contains(setting)), "{uses}");
        }
    }
}
