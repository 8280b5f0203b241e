//! Warns of what weakens a review.

use super::Queries;

impl Queries {
    pub(crate) fn environment_warnings(&self, repo: domain::RepoId, name: &str) -> Vec<String> {
        let Some(environment) = self.environment(repo, name) else { return Vec::new() };
        let mut warnings = Vec::new();
        if !environment.approval && *environment.prevent_self_review {
            warnings.push(
                "preventing self-review has no effect until the environment requires approval".to_owned(),
            );
        } else if *environment.prevent_self_review {
            warnings.extend(self.state.connections_with_other_names(repo).map(|connection| {
                format!(
                    "the people of {connection} cannot be told from those who push, so they cannot approve its jobs for a \
                     push; if they have the same names in the forge, an administrator can say so with `troupe connection \
                     add {connection} --forge-names true`"
                )
            }));
        }
        if let [only] = &environment.reviewers[..]
            && environment.approval
            && *environment.prevent_self_review
            && !matches!(only, domain::Principal::Group { .. })
        {
            warnings.push(format!(
                "nobody can approve what {} pushes, reruns or rolls back, because that is the only reviewer; add another",
                self.state.principal_name(only)
            ));
        }
        if !environment.approval {
            let waiting = self.jobs_in_review(repo, name);
            warnings.extend(waiting.iter().map(|job| format!("job {job} still waits for its approval")));
        }
        warnings
    }
}
