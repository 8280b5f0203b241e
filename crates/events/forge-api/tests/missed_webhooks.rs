//! Tests that the missed deliveries of a repository's webhook are requested again.

use std::time::Duration;

use fixtures::{CannedServer, MockForge, Result};
use forge::Forge;
use forge_api::{ForgeApi, MissedWebhooks};
use serde_json::json;

use super::{COMMIT, client};

#[tokio::test]
async fn lost_webhooks_are_resent_oldest_first_until_they_arrive() -> Result {
    let client = client()?;
    let receiver = CannedServer::start()?;
    receiver.set("POST /v1/hooks/acme/app", 202, &[], &json!({}));
    for forge in [Forge::GitHub, Forge::GitLab] {
        let mock = MockForge::with_token(forge.as_str(), "t")?;
        let api = ForgeApi { client: &client, forge, api_url: &mock.api_url(), token: "t" };
        let repo = mock.add_repo("acme/app", "");
        assert!(api.find_delivery_log("acme/app", "acme/app", "").await?.is_none());
        mock.add_hook(repo, &format!("{}/v1/hooks/acme/app", receiver.url()), "secret");
        let log = api.find_delivery_log("acme/app", "acme/app", "").await?.ok_or("no webhook")?;
        mock.set_page_size(2);
        for (branch, is_lost) in [("lost-first", true), ("arrived", false), ("lost-second", true)] {
            mock.set_losing_webhooks(is_lost);
            mock.push(repo, branch, COMMIT, "ann")?;
        }

        let mut missed = MissedWebhooks::for_repository(Duration::ZERO);
        mock.set_refusing_to_resend(true);
        for _ in 0..2 {
            assert_eq!(missed.resend(&api, &log).await?, 0);
        }
        mock.set_refusing_to_resend(false);
        assert_eq!(missed.resend(&api, &log).await?, 2);
        let resent = mock.wait_for_resent_webhooks(2)?;
        assert!(resent[0].contains("lost-first") && resent[1].contains("lost-second"), "{resent:#?}");
        mock.set_losing_webhooks(false);
        assert_eq!(missed.resend(&api, &log).await?, 2);
        assert_eq!(missed.resend(&api, &log).await?, 0);

        // An outage passes, but a dead token does not.
        mock.set_down(true);
        assert_eq!(
            missed.resend(&api, &log).await.map_err(|failed| failed.retry_after()),
            Err(Some(Duration::ZERO))
        );
        mock.set_down(false);
        mock.replace_token("other");
        assert_eq!(missed.resend(&api, &log).await.map_err(|failed| failed.retry_after()), Err(None));
    }
    Ok(())
}
