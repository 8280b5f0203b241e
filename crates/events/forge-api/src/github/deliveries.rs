//! Reads the webhooks that GitHub has tried to deliver for an App. GitHub keeps them for three days.

use serde::Deserialize;
use serde_json::Value;

use super::app::App;
use super::timestamps::unix_seconds;
use crate::Error;
use crate::request::{Call, if_found};

const PATH: &str = "/app/hook/deliveries";
/// One check reads only this many of the newest pages. Failing beyond that would never recover.
const MAX_PAGES: usize = 100;

/// One try to deliver an event.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct AppDelivery {
    pub id: u64,
    /// Names the event, in all of its tries and in the header `X-GitHub-Delivery`.
    pub guid: String,
    pub event: String,
    pub action: Option<String>,
    /// None for an event of the App or of an organisation.
    pub repository_id: Option<u64>,
    /// Unix time, by GitHub's clock.
    #[serde(deserialize_with = "unix_seconds")]
    pub delivered_at: u64,
    /// 0 if nobody answered.
    status_code: u16,
}

impl AppDelivery {
    #[must_use]
    pub fn has_arrived(&self) -> bool {
        (200..300).contains(&self.status_code)
    }
}

impl App {
    /// Returns the tries since a Unix time, newest first.
    pub async fn deliveries_since(&self, seconds: u64) -> Result<Vec<AppDelivery>, Error> {
        let jwt = self.jwt()?;
        let api = self.api(&jwt);
        let mut pages = api.pages("list the webhooks of the GitHub App", PATH);
        let mut all = Vec::<AppDelivery>::new();
        for _ in 0..MAX_PAGES {
            let Some(page) = pages.next().await? else { break };
            all.extend(page);
            if all.last().is_none_or(|oldest| oldest.delivered_at < seconds) {
                break;
            }
        }
        all.retain(|one| one.delivered_at >= seconds);
        Ok(all)
    }

    /// Returns the newest try, if there is one.
    pub async fn latest_delivery(&self) -> Result<Option<AppDelivery>, Error> {
        let jwt = self.jwt()?;
        let path = format!("{PATH}?per_page=1");
        let all: Vec<AppDelivery> =
            self.api(&jwt).json(Call::get("list the webhooks of the GitHub App", &path)).await?;
        Ok(all.into_iter().next())
    }

    /// Returns the body of a webhook. None if GitHub no longer has it.
    pub async fn payload_of(&self, delivery: &AppDelivery) -> Result<Option<Vec<u8>>, Error> {
        let path = format!("{PATH}/{}", delivery.id);
        let call = Call::get("fetch a webhook of the GitHub App", &path);
        let found: Option<Value> = if_found(self.api(&self.jwt()?).json(call).await)?;
        let payload = found.as_ref().and_then(|found| found.pointer("/request/payload"));
        Ok(payload.filter(|payload| payload.is_object()).map(|payload| payload.to_string().into_bytes()))
    }
}
