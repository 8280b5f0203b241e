//! Asks a forge to resend the webhooks that did not arrive from a repository. No forge does that by itself.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use common::Backoff;
use forge::missed::{DeliveryHistory, MissedEvent, find_own_hook, next_page};
use serde_json::json;

use crate::conventions::DeliveryEndpoints;
use crate::request::Call;
use crate::{Error, FailedCall, ForgeApi};

/// One check reads only this many of the newest pages. Failing beyond that would never recover.
const MAX_HISTORY_PAGES: usize = 20;
/// Limits the requests of one check. The next check continues.
const MAX_REQUESTS: usize = 100;

/// The place in a forge's API that lists and resends the deliveries of one webhook.
#[derive(Debug)]
pub struct DeliveryLog {
    /// The repository, for messages.
    owner: String,
    path: String,
    endpoints: DeliveryEndpoints,
}

impl DeliveryLog {
    pub(crate) fn new(owner: &str, hook_path: &str, endpoints: DeliveryEndpoints) -> Self {
        Self { owner: owner.to_owned(), path: format!("{hook_path}/{}", endpoints.list), endpoints }
    }
}

impl ForgeApi<'_> {
    /// Finds the repository's webhook that posts to `/v1/hooks/NAME_IN_URL`, preferring one below `base_url`. Returns
    /// None if there is none, or if the forge cannot resend webhooks.
    pub async fn find_delivery_log(
        &self,
        full_name: &str,
        name_in_url: &str,
        base_url: &str,
    ) -> Result<Option<DeliveryLog>, FailedCall> {
        let Some(endpoints) = self.conventions()?.deliveries else { return Ok(None) };
        let purpose = format!("manage the webhooks of {full_name}");
        let hooks = format!("{}/hooks", self.repo_path(full_name)?);
        let list = self.send_keeping_response(Call::get(&purpose, &format!("{hooks}?per_page=100"))).await?;
        let hook = find_own_hook(&list.body, name_in_url, base_url);
        Ok(hook.map(|id| DeliveryLog::new(full_name, &format!("{hooks}/{id}"), endpoints)))
    }
}

/// The events of one webhook that have not arrived yet. Remembering them lets each check read only the new
/// deliveries.
pub struct MissedWebhooks {
    /// An event is requested as soon as it is found, and then after these delays.
    backoff: Backoff,
    /// The id of the newest delivery that was read.
    checked_up_to: u64,
    open: HashMap<String, OpenEvent>,
}

struct OpenEvent {
    last_try: u64,
    tries: u32,
    due: Instant,
}

impl MissedWebhooks {
    /// For the webhook of a repository that is checked every `interval`. An event is requested for as long as the
    /// forge keeps it.
    #[must_use]
    pub fn for_repository(interval: Duration) -> Self {
        let backoff = Backoff::new(interval / 2, interval * 32);
        Self { backoff, checked_up_to: 0, open: HashMap::new() }
    }

    /// Requests the webhooks that are due. Returns how many the forge will resend.
    pub async fn resend(&mut self, api: &ForgeApi<'_>, log: &DeliveryLog) -> Result<usize, FailedCall> {
        let history = self.read_history(api, log).await?;
        let now = Instant::now();
        self.update(history, now);
        let mut due: Vec<_> = self.open.iter_mut().filter(|(_, open)| open.due <= now).collect();
        due.sort_by_key(|(_, open)| open.last_try);
        let purpose = format!("resend a webhook of {}", log.owner);
        let mut resent = 0;
        let mut gone = Vec::new();
        for (event, open) in due.into_iter().take(MAX_REQUESTS) {
            let path = format!("{}/{}/{}", log.path, open.last_try, log.endpoints.resend);
            match api.send_keeping_response(Call::post(&purpose, &path, &json!({}))).await {
                Ok(_) => resent += 1,
                // GitLab also refuses while it has disabled a webhook for a while.
                Err(FailedCall { error: error @ Error::Invalid(_), .. }) => {
                    tracing::debug!(event, %error, "forge refused to send a webhook again; asking later");
                }
                // The refusal affects only this webhook, which is too old or was sent to another address.
                Err(FailedCall { error: error @ Error::NotFound(_), .. }) => {
                    tracing::warn!(event, %error, "a webhook of {} never arrived; giving up", log.owner);
                    gone.push(event.clone());
                    continue;
                }
                Err(other) => return Err(other),
            }
            open.due = now + self.backoff.delay(open.tries.saturating_sub(1));
            open.tries += 1;
        }
        self.open.retain(|event, _| !gone.contains(event));
        Ok(resent)
    }

    /// Reads the deliveries, newest first, until it reaches one that an earlier check has read.
    async fn read_history(
        &self,
        api: &ForgeApi<'_>,
        log: &DeliveryLog,
    ) -> Result<DeliveryHistory, FailedCall> {
        let purpose = format!("list the webhooks of {}", log.owner);
        let mut history = DeliveryHistory::default();
        let mut position = String::new();
        for _ in 0..MAX_HISTORY_PAGES {
            let path = format!("{}?per_page={}{position}", log.path, log.endpoints.page_size);
            let reply = api.send_keeping_response(Call::get(&purpose, &path)).await?;
            history.add_page(&reply.body);
            let is_far_enough = history.try_id_range().is_none_or(|(oldest, _)| oldest <= self.checked_up_to);
            match reply.head.link.as_deref().and_then(next_page) {
                Some(next) if !is_far_enough => position = format!("&{next}"),
                _ => break,
            }
        }
        Ok(history)
    }

    fn update(&mut self, history: DeliveryHistory, now: Instant) {
        let newest = history.try_id_range().map_or(0, |(_, newest)| newest);
        self.open.retain(|event, _| !history.has_arrived(event));
        for MissedEvent { event, last_try, tries } in history.missed() {
            if last_try > self.checked_up_to {
                // The forge forgets old deliveries first, so the newest is the one to resend.
                let open = self.open.entry(event).or_insert(OpenEvent { last_try, tries, due: now });
                open.last_try = last_try;
            }
        }
        self.checked_up_to = newest.max(self.checked_up_to);
    }
}
