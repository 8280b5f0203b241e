//! Event streams that survive broken connections: they resume where they were, for a bounded time.
//!
//! Must not depend on what events mean, except `error`, which ends every stream of this API.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use reqwest::Method;

use super::sse::{Event, Parser};
use super::{Client, Failure, table};

/// Prints messages for people.
pub type Say = Arc<dyn Fn(&str) + Send + Sync>;

/// Prints messages on the standard error.
#[must_use]
pub fn to_stderr() -> Say {
    Arc::new(table::say)
}

/// How to retry: the wait starts at `first` and doubles up to `most`. After `tries` failures in a row, the
/// next is final.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    pub first: Duration,
    pub most: Duration,
    pub tries: u32,
}

impl Default for Patience {
    /// About half a minute in total: longer than a node takes to restart, or a cluster to elect a leader.
    fn default() -> Self {
        Self { first: Duration::from_millis(250), most: Duration::from_secs(5), tries: 10 }
    }
}

/// Counts failures in a row and waits after each.
pub struct Backoff {
    patience: Patience,
    failures: u32,
    said: String,
    say: Say,
}

impl Backoff {
    #[must_use]
    pub fn new(patience: Patience, say: Say) -> Self {
        Self { patience, failures: 0, said: String::new(), say }
    }

    /// Resets the count after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
        self.said.clear();
    }

    /// Allows at least one more failure, for callers that decide themselves when to give up. The waits stay
    /// long.
    pub fn allow_another(&mut self) {
        self.failures = self.failures.min(self.patience.tries.saturating_sub(1));
    }

    /// Waits before the next try, or returns the failure if it is one too many. Repeats of a message are not
    /// printed.
    pub async fn wait(&mut self, failure: Failure) -> Result<(), Failure> {
        if self.failures < self.patience.tries {
            let words = format!("{failure}; trying again");
            if self.said != words {
                (self.say)(&words);
                self.said = words;
            }
        }
        self.wait_silently(failure).await
    }

    /// Like [`Backoff::wait`], without a message.
    pub async fn wait_silently(&mut self, failure: Failure) -> Result<(), Failure> {
        if self.failures >= self.patience.tries {
            return Err(failure);
        }
        let wait = self.patience.first.saturating_mul(1 << self.failures.min(20)).min(self.patience.most);
        self.failures += 1;
        tokio::time::sleep(wait).await;
        Ok(())
    }
}

pub struct Follow {
    client: Client,
    path: String,
    last: Option<String>,
    open: Option<(BoxStream<'static, reqwest::Result<Bytes>>, Parser)>,
    backoff: Backoff,
    may_be_absent: bool,
    away_is_final: bool,
}

impl Follow {
    #[must_use]
    pub fn new(client: &Client, path: String, patience: Patience, say: Say) -> Self {
        let backoff = Backoff::new(patience, say);
        Self {
            client: client.clone(),
            path,
            last: None,
            open: None,
            backoff,
            may_be_absent: false,
            away_is_final: false,
        }
    }

    /// Skips events up to and including this id.
    #[must_use]
    pub fn after(mut self, id: impl ToString) -> Self {
        self.last = Some(id.to_string());
        self
    }

    /// Retries if the thing does not exist yet, because it was just created through another node.
    #[must_use]
    pub fn may_be_absent(mut self) -> Self {
        self.may_be_absent = true;
        self
    }

    /// Returns [`Failure::is_away`] failures at once, so that the caller decides how long to wait.
    #[must_use]
    pub fn away_is_final(mut self) -> Self {
        self.away_is_final = true;
        self
    }

    /// Returns the next event, reconnecting as needed. An `error` event counts as a broken connection.
    pub async fn next(&mut self) -> Result<Event, Failure> {
        loop {
            match self.read().await {
                Ok(event) if event.kind == "error" => {
                    let addr = self.client.addr().to_owned();
                    self.again(Failure::Broken { addr, why: event.data }).await?;
                }
                Ok(event) => {
                    self.backoff.reset();
                    self.may_be_absent = false;
                    if event.id.is_some() {
                        self.last.clone_from(&event.id);
                    }
                    // An id alone only says where to resume.
                    if !event.kind.is_empty() || !event.data.is_empty() {
                        return Ok(event);
                    }
                }
                Err(failure) => self.again(failure).await?,
            }
        }
    }

    /// Drops the connection because of a failure, and waits before the next one. Returns the failure if
    /// retrying cannot help or it is one too many.
    pub async fn again(&mut self, failure: Failure) -> Result<(), Failure> {
        self.open = None;
        if failure.is_temporary() {
            self.client.use_next_addr();
            if self.away_is_final && failure.is_away() {
                return Err(failure);
            }
        } else if self.may_be_absent && failure.is_absent() {
            // A node that is slightly behind is not worth a message.
            return self.backoff.wait_silently(failure).await;
        } else {
            return Err(failure);
        }
        self.backoff.wait(failure).await
    }

    async fn read(&mut self) -> Result<Event, Failure> {
        let (stream, parser) = match &mut self.open {
            Some(open) => open,
            None => {
                let last = self.last.as_deref();
                let with = |request: reqwest::RequestBuilder| match last {
                    Some(id) => request.header("last-event-id", id),
                    None => request,
                };
                let response = self.client.send(Method::GET, &self.path, with).await?;
                self.open.insert((response.bytes_stream().boxed(), Parser::default()))
            }
        };
        loop {
            if let Some(event) = parser.next().map_err(|error| self.client.bad(error.to_string()))? {
                return Ok(event);
            }
            match self.client.next_bytes(stream).await? {
                Some(bytes) => parser.push(&bytes),
                None => {
                    let why = "the stream ended too early".to_owned();
                    return Err(Failure::Broken { addr: self.client.addr().to_owned(), why });
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;
    use crate::api::{Code, Problem};

    fn patience(tries: u32) -> Patience {
        Patience { first: Duration::ZERO, most: Duration::ZERO, tries }
    }

    #[tokio::test]
    async fn persistent_failures_become_final_and_are_printed_once() {
        let said = Arc::new(Mutex::new(0));
        let count = said.clone();
        let say: Say = Arc::new(move |_| *count.lock().unwrap() += 1);
        let mut backoff = Backoff::new(patience(3), say);
        let busy = || Failure::from(Problem::new(Code::Unavailable, "busy"));
        for _ in 0..3 {
            backoff.wait(busy()).await.unwrap();
        }
        assert!(backoff.wait(busy()).await.is_err());
        backoff.reset();
        assert!(backoff.wait(busy()).await.is_ok(), "something went well in between");
        assert_eq!(*said.lock().unwrap(), 2);
        backoff.wait(Problem::new(Code::Unavailable, "no leader").into()).await.unwrap();
        assert_eq!(*said.lock().unwrap(), 3);
    }

    #[tokio::test]
    async fn only_temporary_failures_are_retried() {
        let client = Client::new(&["http://127.0.0.1:1".to_owned()], "").unwrap();
        let stream = || Follow::new(&client, "/v1/x".to_owned(), patience(1), Arc::new(|_| {}));
        let absent = || Failure::from(Problem::new(Code::NotFound, "no run"));
        assert!(stream().again(absent()).await.is_err());
        assert!(stream().may_be_absent().again(absent()).await.is_ok());
        assert!(stream().again(Problem::new(Code::Unauthorized, "no").into()).await.is_err());
        assert!(stream().again(Problem::new(Code::OutputUnavailable, "no").into()).await.is_ok());
        // Nobody listens on port 1: one more try, then the failure is final.
        assert!(matches!(stream().next().await, Err(Failure::Unreachable { .. })));
    }
}
