//! Asks GitHub to resend the webhooks of an App that did not arrive. GitHub never does that by itself.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use common::Backoff;
use forge::missed::{DeliveryHistory, MissedEvent, next_page};
use serde_json::json;

use super::App;
use crate::request::Call;
use crate::{Error, ForgeApi};

/// With a first delay of a minute, the tries span two days. GitHub keeps a webhook for three.
const MAX_TRIES: u32 = 20;
const MAX_DELAY_FACTOR: u32 = 240;
/// Fewer failed deliveries are normal while the cluster restarts.
const TRIES_UNTIL_FAILING: u32 = 3;
/// Limits one check to the newest 10,000 deliveries. Failing beyond that would never recover.
const MAX_HISTORY_PAGES: usize = 100;
/// Limits the requests of one check. The next check continues.
const MAX_REQUESTS: usize = 100;

/// The webhooks that have not arrived yet. Remembering them lets each check read only the new deliveries.
pub struct MissedWebhooks {
    backoff: Backoff,
    /// The id of the newest delivery that was read.
    checked_up_to: u64,
    open: HashMap<String, OpenEvent>,
    failing: usize,
}

struct OpenEvent {
    attempt: u64,
    tries: u32,
    due: Instant,
}

impl MissedWebhooks {
    /// An event is requested as soon as it is found, and then after delays that double from `first_delay`.
    #[must_use]
    pub fn new(first_delay: Duration) -> Self {
        let backoff = Backoff::new(first_delay, first_delay * MAX_DELAY_FACTOR);
        Self { backoff, checked_up_to: 0, open: HashMap::new(), failing: 0 }
    }

    /// Returns how many webhooks had failed several times at the last check.
    #[must_use]
    pub fn failing(&self) -> usize {
        self.failing
    }

    /// Requests the webhooks that are due. Returns how many GitHub will resend.
    pub async fn resend(&mut self, app: &App<'_>) -> Result<usize, Error> {
        let jwt = app.jwt()?;
        let api = app.api(&jwt);
        let history = delivery_history(&api, self.checked_up_to).await?;
        let now = Instant::now();
        self.update(history, now);
        let mut due: Vec<_> = self.open.iter_mut().filter(|(_, open)| open.due <= now).collect();
        due.sort_by_key(|(_, open)| open.attempt);
        let mut resent = 0;
        for (event, open) in due.into_iter().take(MAX_REQUESTS) {
            let path = format!("/app/hook/deliveries/{}/attempts", open.attempt);
            match api.send(Call::post("resend a webhook of the GitHub App", &path, &json!({}))).await {
                Ok(_) => {
                    resent += 1;
                    open.due = now + self.backoff.delay(open.tries.saturating_sub(1));
                    open.tries += 1;
                }
                // The refusal affects only this webhook, which is too old.
                Err(error @ (Error::Invalid(_) | Error::NotFound(_))) => {
                    tracing::debug!(event, %error, "GitHub refused to send a webhook again");
                    open.tries = MAX_TRIES;
                }
                Err(other) => return Err(other),
            }
        }
        Ok(resent)
    }

    fn update(&mut self, history: DeliveryHistory, now: Instant) {
        let newest = history.attempt_id_range().map_or(0, |(_, newest)| newest);
        self.open.retain(|event, _| !history.has_arrived(event));
        for MissedEvent { event, attempt, tries } in history.missed() {
            if attempt > self.checked_up_to {
                self.open.entry(event).or_insert(OpenEvent { attempt, tries, due: now });
            }
        }
        self.checked_up_to = newest.max(self.checked_up_to);
        // An event stays until it is due again. Otherwise its last failed delivery would look like a new event.
        for (event, _) in self.open.extract_if(|_, open| open.tries >= MAX_TRIES && open.due <= now) {
            tracing::warn!(event, "a webhook of the GitHub App never arrived; giving up");
        }
        self.failing = self.open.values().filter(|open| open.tries >= TRIES_UNTIL_FAILING).count();
    }
}

/// Reads the deliveries, newest first, until it reaches the one with the id `checked_up_to`.
async fn delivery_history(api: &ForgeApi<'_>, checked_up_to: u64) -> Result<DeliveryHistory, Error> {
    let (mut history, mut position) = (DeliveryHistory::default(), String::new());
    for _ in 0..MAX_HISTORY_PAGES {
        let path = format!("/app/hook/deliveries?per_page=100{position}");
        let reply = api.send(Call::get("list the webhooks of the GitHub App", &path)).await?;
        history.add_page(&reply.body);
        let is_far_enough = history.attempt_id_range().is_none_or(|(oldest, _)| oldest <= checked_up_to);
        match reply.head.link.as_deref().and_then(next_page) {
            Some(next) if !is_far_enough => position = format!("&{next}"),
            _ => break,
        }
    }
    Ok(history)
}
