//! Tests that each forge takes the commit statuses that are sent to it.

use fixtures::{MockForge, Result, Trouble};
use forge::Forge;
use forge::status::{RetryDecision, State, Status};
use forge_api::ForgeApi;

use super::{COMMIT, client};

#[tokio::test]
async fn each_forge_takes_a_status_with_the_right_token() -> Result {
    let client = client()?;
    for (forge, states) in [
        (Forge::GitHub, &["success", "success"][..]),
        (Forge::Gitea, &["success", "success"]),
        (Forge::Forgejo, &["success", "success"]),
        // GitLab refuses to repeat a state, which counts as done.
        (Forge::GitLab, &["success"]),
        (Forge::Bitbucket, &["SUCCESSFUL", "SUCCESSFUL"]),
        (Forge::BitbucketDataCenter, &["SUCCESSFUL", "SUCCESSFUL"]),
    ] {
        let mock = MockForge::with_token(forge.as_str(), "t")?;
        let api_url = &mock.api_url();
        let status = Status {
            forge,
            api_url,
            repository: "acme/app",
            commit: COMMIT,
            git_ref: None,
            state: State::Success,
            context: "troupe / ci",
            description: "succeeded",
            target_url: "http://ci/runs/1",
            token: "t",
        };
        mock.fail(&[Trouble::Lost]);
        assert_eq!(client.send_status(&status, None).await.next, RetryDecision::Retry { after_seconds: 0 });
        assert_eq!(client.send_status(&status, None).await.next, RetryDecision::Done, "{forge:?}");
        assert_eq!(client.send_status(&Status { token: "wrong", ..status }, None).await.code, 401);
        assert_eq!(mock.status_requests(), 3);

        ForgeApi { client: &client, forge, api_url, token: "t" }.check_status_token("acme/app").await?;
        let accepted = mock.statuses();
        assert_eq!(Vec::from_iter(accepted.iter().map(|told| told.state.as_str())), states, "{forge:?}");
        assert!(accepted.iter().all(|told| told.repository == "acme/app" && told.context == "troupe / ci"));

        mock.fail(&[Trouble::Limited(7)]);
        let limited = client.send_status(&status, None).await;
        assert_eq!(limited.next, RetryDecision::Retry { after_seconds: 7 });
    }
    Ok(())
}
