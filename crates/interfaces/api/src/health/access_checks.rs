//! Health checks of powers that repositories of older editions still give. Does no I/O.

use std::collections::BTreeSet;

use domain::NewDefault;

use super::assessment::Severity::Notice;
use super::assessment::{Facts, Finding, join_names};

pub(super) fn access(Facts { state, .. }: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    let tokens =
        Vec::from_iter(state.tokens_that_reach_secrets().into_iter().map(|token| token.name.as_str()));
    if !tokens.is_empty() {
        let problem = format!(
            "these tokens can reach secrets or root through a shell or a trial: {}",
            join_names(&tokens)
        );
        let advice =
            "give tokens that only start workflows the right dispatch, or run `troupe edition upgrade`";
        findings.push(Finding::new(Notice, problem, advice));
    }
    let guarded = state.environments.iter().filter(|(_, one)| one.approval && *one.prevent_self_review);
    let lax = BTreeSet::from_iter(guarded.filter_map(|((id, _), _)| {
        let repo = state.repos.get(id).filter(|repo| !repo.edition().has(NewDefault::KnownReviewers))?;
        state.connections_with_other_names(*id).next().map(|_| repo.name.as_str())
    }));
    if !lax.is_empty() {
        let repos = join_names(&Vec::from_iter(lax));
        let problem = format!(
            "some reviewers of {repos} cannot be told from those who push, and can approve their own pushes"
        );
        let advice = "run `troupe connection add NAME --forge-names true` if they have the same names in the forge, or else \
                      `troupe edition upgrade`";
        findings.push(Finding::new(Notice, problem, advice));
    }
    findings
}
