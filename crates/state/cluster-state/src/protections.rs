//! Finds the protections that a change of settings lifts, by comparing the states before and after it. So no command
//! needs to know what it lifts.

use std::collections::BTreeSet;

use domain::branches::may_include_more;
use domain::{
    Environment, ListedJobs, Repo, RepoId, RepoSettings, RootlessDocker, SecretLimits, Shadow, StoredList,
    StoredMode, StoredSetting, WorkflowPolicy, names,
};

use crate::options::{self, RepoChange};
use crate::{ClusterState, ValueScope, setting_changes};

/// Returns a sentence for each protection that `before` has and `after` lacks. What goes with its repository or its secret
/// protects nothing any more, and is left out. Cost: O(repositories + their settings).
#[must_use]
pub fn lifted_protections(before: &ClusterState, after: &ClusterState) -> Vec<String> {
    let mut lifted = Vec::new();
    let mut add = |subject: String, changes: Vec<&str>| {
        lifted.extend(changes.into_iter().map(|change| format!("{subject} {change}")));
    };
    let name = |repo: &RepoId| after.repos.get(repo).map(|repo| &repo.name);
    for (key, old) in before.environments.iter() {
        if let Some(repo) = name(&key.0).filter(|_| after.environments.get(key) != Some(old)) {
            add(
                format!("the environment {} of {repo}", old.name),
                of_environment(old, after.environments.get(key)),
            );
        }
    }
    for ((repo, environment, secret), old) in before.secret_limits.iter() {
        let scope = ValueScope::in_repo(*repo, Some(environment.to_string()).filter(|name| !name.is_empty()));
        if let Some(repo) = name(repo) {
            add(
                format!("the secret {} of {repo}", scope.qualify(secret)),
                of_secret(old, after, &scope, secret),
            );
        }
    }
    for ((prefix, secret), old) in before.prefix_secrets.iter() {
        let scope = ValueScope::Prefix(prefix.to_string());
        add(format!("the secret {}", scope.qualify(secret)), of_secret(&old.limits, after, &scope, secret));
    }
    let has_rename = before.repos.iter().any(|(id, old)| name(id).is_some_and(|new| *new != old.name));
    for (repos, old) in before.workflow_policies.iter().filter(|(_, old)| old.is_enforced) {
        // Only a rename moves a policy to another name.
        if !has_rename {
            add(
                format!("the policy for {repos}"),
                of_policy(old, after.workflow_policies.get(repos).map(|new| &**new)),
            );
        }
    }
    for (id, old) in before.repos.iter() {
        if let Some(new) = after.repos.get(id).filter(|new| new.version != old.version) {
            add(new.name.to_string(), of_options(after, old, new, false));
        }
    }
    for (pool, old) in before.pools.iter() {
        let has_fork_pools = after.pools.iter().any(|(_, pool)| pool.settings.takes_forks());
        let changes = [
            (
                after.pool_trust(pool) > old.settings.trust(),
                "takes more trusted jobs, on machines that may have run less trusted ones",
            ),
            (
                old.settings.takes_forks() && !has_fork_pools,
                "no longer keeps the jobs of forks from other machines",
            ),
        ];
        add(format!("the pool {pool}"), those_that_apply(changes));
    }
    for (pool, old) in before.policy().pool_repos.iter() {
        let is_wider = allows_more(Some(old), after.policy().pool_repos.get(pool));
        add(format!("the pool {pool}"), those_that_apply([(is_wider, "serves other repositories")]));
    }
    if !has_rename {
        lifted.extend(of_network_lists(before, after));
    }
    lifted
}

/// Is stricter than [`lifted_protections`], because one line of a settings file is easier to overlook than a command.
#[must_use]
pub fn protections_lifted_by_file(before: &ClusterState, after: &ClusterState) -> Vec<String> {
    let mut lifted = lifted_protections(before, after);
    for change in setting_changes(before, after) {
        match change.old.zip(change.new) {
            Some((
                StoredSetting::Environment { reviewers: old, .. },
                StoredSetting::Environment { repo, rules, reviewers },
            )) if rules.approval && reviewers.is_empty() && !old.is_empty() => {
                lifted.push(format!("every developer of {repo} may approve for {}", rules.name));
            }
            Some((StoredSetting::Repo(old), StoredSetting::Repo(new))) => {
                lifted.extend(
                    of_repo_in_file(after, &old, &new)
                        .into_iter()
                        .map(|what| format!("{} {what}", new.repo.name)),
                );
            }
            _ => {}
        }
    }
    lifted
}

fn of_network_lists(before: &ClusterState, after: &ClusterState) -> Vec<String> {
    let mut lifted = Vec::new();
    after.network_lists.changes_since(&before.network_lists, |target, old, new| {
        let change = if target.jobs == ListedJobs::Outsiders {
            of_outsider_lists(before, after, &target.repos)
        } else {
            old.and_then(|old| of_list(old, new.map(|new| &**new)))
        };
        lifted.extend(change.map(|change| format!("the allow-list of {target} {change}")));
    });
    lifted
}

/// Compares what holds for the forks of the repositories that a pattern covers, also of those that are added later.
fn of_outsider_lists(before: &ClusterState, after: &ClusterState, pattern: &str) -> Option<&'static str> {
    // The exceptions in a file that sets up a new cluster lift nothing.
    let blocks_by_default = !before.repos.is_empty();
    let compare = |name: &str| {
        let old = before.outsider_list_over(name, blocks_by_default);
        let new = after.outsider_list_over(name, blocks_by_default);
        let loses_guard =
            before.requires_guard_for_outsiders(name) && !after.requires_guard_for_outsiders(name);
        of_list(&old, Some(&new)).or(loses_guard.then_some("no longer keeps them off nodes without a guard"))
    };

    let listed = after.network_lists.iter().map(|(target, _)| target.repos.as_str());
    let repos = after.repos.iter().map(|(_, repo)| repo.name.as_str());
    let all: BTreeSet<&str> = listed.chain([pattern]).chain(repos).collect();
    all.into_iter().filter(|name| names::matches(pattern, name)).find_map(compare)
}

fn of_list(old: &StoredList, new: Option<&StoredList>) -> Option<&'static str> {
    match new.filter(|new| new.mode == StoredMode::Block) {
        _ if old.mode != StoredMode::Block => None,
        Some(new) => new.hosts.iter().any(|host| !old.covers(host)).then_some("allows other hosts"),
        None => Some("no longer blocks"),
    }
}

fn those_that_apply<const N: usize>(changes: [(bool, &'static str); N]) -> Vec<&'static str> {
    changes.into_iter().filter_map(|(applies, change)| applies.then_some(change)).collect()
}

/// Compares two lists of what is allowed. None allows everything.
fn allows_more<T: PartialEq>(old: Option<&Vec<T>>, new: Option<&Vec<T>>) -> bool {
    old.is_some_and(|old| new.is_none_or(|new| new.iter().any(|entry| !old.contains(entry))))
}

/// For lists that allow everything if they are empty.
fn listed<T>(list: &Vec<T>) -> Option<&Vec<T>> {
    (!list.is_empty()).then_some(list)
}

/// Unlike other lists of refs, an empty one leaves the choice to the forge.
pub(crate) fn trusts_more_refs(RepoChange { old, new, default_ref }: RepoChange<'_>) -> bool {
    match (&old.trust.protected_refs[..], &new.trust.protected_refs[..]) {
        ([], []) => false,
        ([], _) => true,
        (_, []) => {
            let mut branches = new.forge_protected_branches().iter();
            branches.any(|name| !old.protects(&format!("refs/heads/{name}"), default_ref))
        }
        (old, new) => may_include_more(old, new),
    }
}

fn of_environment(old: &Environment, new: Option<&Environment>) -> Vec<&'static str> {
    let Some(new) = new else {
        return those_that_apply([(
            old.has_rules(),
            "loses its rules, so waiting jobs fail and later jobs start at once",
        )]);
    };
    let keeps_approval = old.approval && new.approval;
    those_that_apply([
        (old.approval && !new.approval, "needs no approval for later jobs"),
        (keeps_approval && *old.prevent_self_review && !*new.prevent_self_review, "allows self-review"),
        (
            keeps_approval && allows_more(listed(&old.reviewers), listed(&new.reviewers)),
            "gets other reviewers",
        ),
        (may_include_more(&old.refs, &new.refs), "can be used by other refs"),
        (*new.wait_seconds < *old.wait_seconds, "holds its jobs for less time"),
    ])
}

fn of_secret(old: &SecretLimits, after: &ClusterState, scope: &ValueScope, name: &str) -> Vec<&'static str> {
    let Some(secret) = after.secrets_in(scope).into_iter().find(|secret| secret.name == name) else {
        return Vec::new();
    };
    let unlimited = SecretLimits::default();
    let new = secret.limits.unwrap_or(&unlimited);
    those_that_apply([
        (may_include_more(&old.refs, &new.refs), "goes to other refs"),
        (allows_more(listed(&old.events), listed(&new.events)), "goes to other events"),
        (allows_more(listed(&old.workflows), listed(&new.workflows)), "goes to other workflows"),
    ])
}

fn of_policy(old: &WorkflowPolicy, new: Option<&WorkflowPolicy>) -> Vec<&'static str> {
    let Some(new) = new.filter(|new| new.is_enforced) else { return vec!["is no longer enforced"] };
    let gives_more = old.permissions.as_ref().is_some_and(|old| {
        new.permissions
            .as_ref()
            .is_none_or(|new| new.iter().any(|(name, may_write)| old.get(name) < Some(may_write)))
    });
    those_that_apply([
        (allows_more(old.events.as_ref(), new.events.as_ref()), "allows other events"),
        (allows_more(old.actions.as_ref(), new.actions.as_ref()), "allows other actions"),
        (old.needs_pins && !new.needs_pins, "allows actions that are not pinned"),
        (gives_more, "allows other permissions"),
    ])
}

fn of_options(after: &ClusterState, old: &Repo, new: &Repo, is_only_for_files: bool) -> Vec<&'static str> {
    let triggers = after.repo_names.get(&new.name).and_then(|id| after.triggers.get(id));
    let change = RepoChange { old, new, default_ref: triggers.map_or("", |triggers| &triggers.git_ref) };
    options::all().filter_map(|row| row.lifted(change, is_only_for_files)).collect()
}

pub(crate) fn fetches_more(RepoChange { old, new, .. }: RepoChange<'_>) -> bool {
    new.trust.submodules.is_some()
        && allows_more(old.trust.submodules.as_ref(), new.trust.submodules.as_ref())
}

pub(crate) fn shares_with_more(RepoChange { old, new, .. }: RepoChange<'_>) -> bool {
    let keeps_sharing = *old.shares_actions && *new.shares_actions && new.trust.action_users.is_some();
    keeps_sharing && allows_more(old.trust.action_users.as_ref(), new.trust.action_users.as_ref())
}

fn of_repo_in_file(after: &ClusterState, old: &RepoSettings, new: &RepoSettings) -> Vec<&'static str> {
    let gets_secrets = |shadow: Option<Shadow>| shadow.is_none_or(|shadow| shadow.has_secrets);
    // A file that names another value says so clearly, but `--prune` also resets an option that the file omits.
    let forgets_no_docker = *old.repo.chosen_rootless_docker == Some(RootlessDocker::Off)
        && new.repo.chosen_rootless_docker.is_none();
    let mut lifted = those_that_apply([
        (forgets_no_docker, "gives its jobs a Docker engine"),
        (new.is_public && !old.is_public, "shows its runs, logs and artifacts to anyone"),
        (old.shadow.is_some() && new.shadow.is_none(), "leaves the shadow, so its jobs deploy"),
        (gets_secrets(new.shadow) && !gets_secrets(old.shadow), "gives secrets to its jobs"),
    ]);

    lifted.extend(of_options(after, &old.repo, &new.repo, true));
    lifted
}

pub(crate) fn holds_fewer_senders(RepoChange { old, new, .. }: RepoChange<'_>) -> bool {
    let kept = crate::options::HELD_SENDERS.get(new);
    let is_kept = |sender: &String| kept.iter().any(|other| other.eq_ignore_ascii_case(sender));
    !crate::options::HELD_SENDERS.get(old).iter().all(is_kept)
}
