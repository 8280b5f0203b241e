//! Reads server-sent events. After a broken connection it reconnects and resumes, up to a retry limit.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;

use super::api_client::ApiRequest;
use super::sse::{Event, Parser};
use super::{Client, Failure, output};
use api_model::{Operation, Raw};

/// A callback that shows a status message, such as a retry notice, to the user.
pub type Notifier = Arc<dyn Fn(&str) + Send + Sync>;

/// Returns a notifier that prints to stderr.
#[must_use]
pub fn to_stderr() -> Notifier {
    Arc::new(output::notice)
}

/// The backoff between retries, and the maximum number of consecutive retries.
#[derive(Debug, Clone, Copy)]
pub struct ReconnectPolicy {
    pub delays: common::Backoff,
    pub tries: u32,
}

impl Default for ReconnectPolicy {
    /// Retries for about half a minute in total, which outlasts a node restart or a leader election.
    fn default() -> Self {
        Self { delays: common::Backoff::new(Duration::from_millis(250), Duration::from_secs(5)), tries: 10 }
    }
}

/// Counts consecutive failures and applies the policy's backoff after each.
pub struct Retries {
    policy: ReconnectPolicy,
    failures: u32,
    last_message: String,
    notify: Notifier,
}

impl Retries {
    #[must_use]
    pub fn new(policy: ReconnectPolicy, notify: Notifier) -> Self {
        Self { policy, failures: 0, last_message: String::new(), notify }
    }

    /// Resets the failure count. Call this after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
        self.last_message.clear();
    }

    /// Allows at least one more retry without resetting the backoff. For callers that decide for themselves
    /// when to give up.
    pub fn allow_another_retry(&mut self) {
        self.failures = self.failures.min(self.policy.tries.saturating_sub(1));
    }

    /// Prints the failure and waits before the next retry, or returns the failure if no retries are left. A
    /// message that equals the previous one is not printed again.
    pub async fn wait(&mut self, failure: Failure) -> Result<(), Failure> {
        if self.failures < self.policy.tries {
            let message = format!("{failure}; trying again");
            if self.last_message != message {
                (self.notify)(&message);
                self.last_message = message;
            }
        }
        self.wait_silently(failure).await
    }

    /// Like [`Retries::wait`], but prints nothing.
    pub async fn wait_silently(&mut self, failure: Failure) -> Result<(), Failure> {
        if self.failures >= self.policy.tries {
            return Err(failure);
        }
        let wait = self.policy.delays.delay(self.failures);
        self.failures += 1;
        tokio::time::sleep(wait).await;
        Ok(())
    }
}

pub struct EventStream {
    client: Client,
    request: ApiRequest,
    last_event_id: Option<String>,
    connection: Option<(BoxStream<'static, reqwest::Result<Bytes>>, Parser)>,
    backoff: Retries,
    retry_if_not_found: bool,
    fail_if_output_unreachable: bool,
}

impl EventStream {
    #[must_use]
    pub fn new(
        client: &Client,
        operation: &impl Operation<Body = (), Answer = Raw>,
        policy: ReconnectPolicy,
        notify: Notifier,
    ) -> Self {
        let backoff = Retries::new(policy, notify);
        Self {
            client: client.clone(),
            request: ApiRequest::new(operation),
            last_event_id: None,
            connection: None,
            backoff,
            retry_if_not_found: false,
            fail_if_output_unreachable: false,
        }
    }

    /// Skips events up to and including this id.
    #[must_use]
    pub fn after(mut self, id: impl ToString) -> Self {
        self.last_event_id = Some(id.to_string());
        self
    }

    /// Retries on "not found" until the first event arrives. Use this for a resource that was just created,
    /// which this node may not have replicated yet.
    #[must_use]
    pub fn retry_if_not_found(mut self) -> Self {
        self.retry_if_not_found = true;
        self
    }

    /// Disables retries for [`Failure::is_output_unreachable`] failures, so that the caller can decide how
    /// long to wait.
    #[must_use]
    pub fn fail_if_output_unreachable(mut self) -> Self {
        self.fail_if_output_unreachable = true;
        self
    }

    /// Returns the next event, reconnecting as needed. An `error` event counts as a broken connection.
    pub async fn next(&mut self) -> Result<Event, Failure> {
        loop {
            match self.read().await {
                Ok(event) if event.kind == "error" => {
                    let addr = self.client.addr().to_owned();
                    self.reconnect(Failure::ConnectionBroken { addr, source: event.data.into() }).await?;
                }
                Ok(event) => {
                    self.backoff.reset();
                    self.retry_if_not_found = false;
                    if event.id.is_some() {
                        self.last_event_id.clone_from(&event.id);
                    }
                    // An event with only an id just advances the resume position, so do not return it.
                    if !event.kind.is_empty() || !event.data.is_empty() {
                        return Ok(event);
                    }
                }
                Err(failure) => self.reconnect(failure).await?,
            }
        }
    }

    /// Drops the connection after a failure and waits for the backoff; the next read reconnects. Returns the
    /// failure if it is permanent or no retries are left.
    pub async fn reconnect(&mut self, failure: Failure) -> Result<(), Failure> {
        self.connection = None;
        if failure.is_temporary() {
            self.client.use_next_addr();
            if self.fail_if_output_unreachable && failure.is_output_unreachable() {
                return Err(failure);
            }
        } else if self.retry_if_not_found && failure.is_not_found() {
            // The node is probably just lagging behind the leader, so retry without a message.
            return self.backoff.wait_silently(failure).await;
        } else {
            return Err(failure);
        }
        self.backoff.wait(failure).await
    }

    async fn read(&mut self) -> Result<Event, Failure> {
        let (stream, parser) = match &mut self.connection {
            Some(connection) => connection,
            None => {
                let mut request = self.request.clone();
                if let Some(id) = &self.last_event_id {
                    request = request.header("last-event-id", id);
                }
                let response = self.client.send(&request).await?;
                self.connection.insert((response.bytes_stream().boxed(), Parser::default()))
            }
        };
        loop {
            if let Some(event) = parser.next_event().map_err(|error| self.client.bad_answer(error))? {
                return Ok(event);
            }
            match self.client.next_bytes(stream).await? {
                Some(bytes) => parser.push(&bytes),
                None => {
                    let source = "the stream ended too early".into();
                    return Err(Failure::ConnectionBroken { addr: self.client.addr().to_owned(), source });
                }
            }
        }
    }
}
