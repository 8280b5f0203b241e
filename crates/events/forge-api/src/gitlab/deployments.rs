//! Records a finished deployment in GitLab.

use forge::status::State;
use serde_json::json;

use crate::request::Call;
use crate::{Deployment, Error, FailedCall, ForgeApi};

/// `path` is that of the project's deployments.
pub(crate) async fn send(
    api: &ForgeApi<'_>,
    purpose: &str,
    path: &str,
    Deployment { environment, git_ref, commit, state, .. }: &Deployment,
) -> Result<(), FailedCall> {
    // GitLab answers such a name with 500, which would be tried again for ever.
    if !is_environment_name(environment) {
        let allowed = "ASCII letters, digits, spaces, any of -_.${}, and slashes between them";
        return Err(Error::Invalid(format!("cannot {purpose}: GitLab takes only names of {allowed}")).into());
    }
    let status = match state {
        State::Pending | State::Running => "running",
        State::Success | State::PartialSuccess => "success",
        State::Failure | State::Error => "failed",
        State::Cancelled => "canceled",
    };
    let create = async |name: &str, is_tag: bool| {
        let body = json!({ "environment": environment, "sha": commit, "ref": name, "tag": is_tag, "status": status });
        api.send_keeping_response(Call::post(purpose, path, &body)).await.map(drop)
    };
    let tag = git_ref.strip_prefix("refs/tags/");
    if let Some(name) = tag.or_else(|| git_ref.strip_prefix("refs/heads/")) {
        match create(name, tag.is_some()).await {
            // GitLab refuses a ref that is gone, such as the branch of a merged request. It takes a commit instead.
            Err(failed) if failed.response.as_ref().is_some_and(|response| response.code == 400) => {}
            result => return result,
        }
    }
    create(commit, false).await
}

fn is_environment_name(name: &str) -> bool {
    name.trim_matches('/') == name
        && name.chars().all(|one| one.is_ascii_alphanumeric() || " -_.${}/".contains(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_names_follow_gitlab() {
        let names = ["production", "review/my fix-1.2", "prod (eu)", "review/fix#1", "review/", "prüfung"];
        assert_eq!(names.map(is_environment_name), [true, true, false, false, false, false]);
    }
}
