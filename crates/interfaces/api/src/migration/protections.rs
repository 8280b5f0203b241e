//! Names the protections of GitHub's Actions that a repository would lose by its move.

use forge_api::Error::{RateLimited, Unavailable};
use forge_api::actions::{ActionsLimits, ActionsPolicy};
use forge_api::{ForgeApi, ForgeRepo};

use crate::problem::{IntoProblem as _, Problem};

pub(super) async fn warnings(forge: ForgeApi<'_>, repo: &ForgeRepo) -> Result<Vec<String>, Problem> {
    let name = &repo.full_name;
    let of_limits = forge.actions_limits(repo).await.map(|limits| about_limits(name, &limits));
    let of_policies =
        forge.actions_policies(repo).await.map(|all| all.iter().map(|one| about_policy(name, one)).collect());

    let mut all = Vec::new();
    let mut unread = Vec::new();
    for (read, page) in [(of_limits, "General"), (of_policies, "Policies")] {
        match read {
            Ok(warnings) => all.extend(warnings),
            Err(error @ (Unavailable(_) | RateLimited(_))) => return Err(error.into_problem()),
            Err(_) => unread.push(page),
        }
    }
    if !unread.is_empty() {
        all.push(format!(
            "the connection may not read GitHub's limits on Actions; look under Settings, Actions, {}, and repeat them \
             with `troupe policy set {name}`",
            unread.join(" and ")
        ));
    }
    Ok(all)
}

fn about_limits(repo: &str, limits: &ActionsLimits) -> Vec<String> {
    let mut flags = Vec::new();
    if let Some(patterns) = &limits.allowed_actions {
        let owner = repo.split('/').next().unwrap_or_default();
        let all = Vec::from_iter([format!("{owner}/*")].into_iter().chain(patterns.iter().cloned()));
        flags.push(format!("--actions {}", common::shell::quote(&all.join(","))));
    }
    flags.extend(limits.needs_pinned_actions.then(|| "--pinned".to_owned()));

    let of_actions = (!flags.is_empty()).then(|| {
        format!(
            "GitHub limits which actions may run; to do so here: `troupe policy set {repo} --keep {}`",
            flags.join(" ")
        )
    });
    let of_forks = limits.ignores_forks.then(|| {
        "GitHub starts no runs for the pull requests of forks; here they run once they are approved"
            .to_owned()
    });
    of_actions.into_iter().chain(of_forks).collect()
}

fn about_policy(repo: &str, policy: &ActionsPolicy) -> String {
    format!(
        "GitHub's policy {:?} for Actions is not copied; limit events with `troupe policy set {repo} --keep --events`, and \
         hold senders with `troupe repo add {repo} --held-sender`",
        policy.name
    )
}
