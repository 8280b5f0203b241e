//! Registers, changes and removes repositories.

use super::{Answer, Applying, environments, invalid, not_found, wrong_state};
use crate::{CloneAs, Fence, Reply, Repo, RepoId, limits};

impl Applying<'_> {
    /// Registers a repository, or changes the one with this name. If `over` is set, the repository must still
    /// have that version.
    pub(super) fn put_repo(&mut self, id: RepoId, new: Repo, over: Option<Fence>, renamed: bool) -> Answer {
        if new.clone_url.is_empty() || new.clone_url.len() > 2048 {
            return Err(invalid("clone_url", "1 to 2048 bytes are allowed"));
        }
        let clone = match &new.access.clone {
            CloneAs::Nobody => None,
            CloneAs::Token(sealed) | CloneAs::Key(sealed) => Some(("clone credential", sealed)),
        };
        let status = new.access.status.as_ref().map(|status| ("status token", &status.token));
        for (field, sealed) in
            [("webhook_secret", &new.webhook_secret)].into_iter().chain(clone).chain(status)
        {
            if !(1..=limits::MAX_SEALED_BYTES).contains(&sealed.0.len()) {
                let why = format!(
                    "{} bytes when sealed, 1 to {} are allowed",
                    sealed.0.len(),
                    limits::MAX_SEALED_BYTES
                );
                return Err(invalid(field, why));
            }
        }
        new.trust.check().map_err(|(field, why)| invalid(field, why))?;
        let existing = self.state.repo_names.get(&new.name).copied();
        let target = existing.unwrap_or(id);
        if existing.is_none() && self.state.repos.contains(&id) {
            return Err(invalid("id", "belongs to another repository"));
        }
        let before = self.state.repos.get(&target);
        if over.is_some() && before.map(|repo| repo.version) != over {
            let what = format!("repository {}", new.name);
            return Err(wrong_state(
                what,
                "not any more what it was",
                "keeping what was left out; ask again",
            ));
        }
        let next_number = before.map_or(new.next_number, |repo| repo.next_number);
        let created_at = before.map_or(new.created_at, |repo| repo.created_at);
        let moved = !renamed && before.is_some_and(|repo| !is_same_source(&repo.clone_url, &new.clone_url));
        if moved && self.is_third() {
            return self.replace_repo(target, id, new);
        }
        if moved && self.is_second() {
            // Otherwise anyone who can push to the new source could read the secrets.
            self.forget_secrets(target);
            self.forget_environment_secrets(target, None);
        }
        // The token or the URL may have been corrected.
        self.state.refused_statuses.remove(&target);
        self.state.repo_names.insert(new.name.clone(), target);
        self.state.repos.insert(target, Repo { next_number, created_at, ..new });
        if existing.is_none() && self.state.is_counted(target) {
            self.state.regroup();
        }
        Ok(Reply::Repo { id: target, existed: existing.is_some() })
    }

    /// Another source is another repository. Its new id keeps it from the mirrors, caches, volumes and runs of the old one.
    fn replace_repo(&mut self, old: RepoId, id: RepoId, new: Repo) -> Answer {
        if id != old && self.state.repos.contains(&id) {
            return Err(invalid("id", "belongs to another repository"));
        }
        // Their rules give no right, and nobody expects a deployment to lose its review.
        let environments: Vec<_> = self.state.environments_of(old).cloned().collect();
        self.remove_repo(old)?;
        self.put_repo(id, new, None, false)?;
        for environment in environments {
            self.state.environments.insert(environments::key(id, &environment.name), environment);
        }
        Ok(Reply::Repo { id, existed: true })
    }

    pub(super) fn remove_repo(&mut self, id: RepoId) -> Answer {
        let repo = self.state.repos.remove(&id).ok_or_else(|| not_found("repository", id))?;
        self.state.scopes_changed();
        self.cancel_unreviewed(id);
        self.state.repo_names.remove(&repo.name);
        self.state.triggers.remove(&id);
        self.state.refused_statuses.remove(&id);
        self.forget_pending_deliveries(id);
        self.forget_secrets(id);
        self.forget_variables(id);
        self.forget_environments(id);
        self.forget_counts(id);
        self.forget_results(id);
        self.remove_caches(id, "", "")
    }
}

/// Whether two clone URLs lead to the same repository, regardless of protocol and user.
pub fn is_same_source(one: &str, other: &str) -> bool {
    let (one, other) = (Place::of(one), Place::of(other));
    let is_same =
        |web: &Place, ssh: &Place| web.is_web && !ssh.is_web && web.path_after_scm() == Some(&ssh.path);
    one.host == other.host && (one.path == other.path || is_same(&one, &other) || is_same(&other, &one))
}

/// The location of a repository, as forges compare it. Ports are ignored, because each protocol has its own.
struct Place {
    is_web: bool,
    host: String,
    path: String,
}

impl Place {
    fn of(url: &str) -> Self {
        let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let host = authority.rsplit('@').next().unwrap_or(authority);
        let is_port = |port: &str| !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit());
        let host = host.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(host, |(host, _)| host);
        let path = path.trim_matches('/');
        let path = path.strip_suffix(".git").unwrap_or(path);
        Self { is_web: scheme.starts_with("http"), host: host.to_lowercase(), path: path.to_lowercase() }
    }

    /// The path that SSH uses, if this is an HTTP URL of a Bitbucket Data Center.
    fn path_after_scm(&self) -> Option<&str> {
        self.path.strip_prefix("scm/").or_else(|| self.path.split_once("/scm/").map(|(_, path)| path))
    }
}

#[cfg(test)]
mod tests {
    use super::is_same_source;

    #[test]
    fn clone_urls_are_compared_without_protocol_and_user() {
        let one = "https://git.example/Team/App.git";
        for same in [
            "https://git.example/team/app",
            "http://git.example:80/team/app/",
            "ssh://git@git.example/team/app.git",
            "ssh://git@git.example:2222/team/app.git",
        ] {
            assert!(is_same_source(one, same), "{same}");
        }
        for other in [
            "https://git.example/team/app2",
            "https://git.example/evil/app",
            "https://other.example/team/app",
            "https://git.example@other.example/team/app",
        ] {
            assert!(!is_same_source(one, other), "{other}");
        }
        let data_center = "https://git.example/bitbucket/scm/team/app.git";
        assert!(is_same_source(data_center, "ssh://git@git.example:7999/team/app.git"));
        assert!(!is_same_source("https://git.example/scm/app", "https://git.example/app"));
    }
}
