//! Sends a request to a forge. It has a time limit, calls only permitted addresses, follows no redirects, and
//! reads only the start of the answer.
//!
//! Must not depend on what is sent.

use std::time::Duration;

use forge::Forge;
use forge::status::{Next, Request, next};
use notify::http::{beginning, check_literal, client, innermost};
use reqwest::Client;

use crate::clock;

/// Maximum bytes read of the answer to a status. Enough for the error message.
const MAX_ANSWER_BYTES: usize = 16 * 1024;
/// Maximum bytes read of an answer whose content is needed.
const MAX_ASKED_BYTES: usize = 32 << 20;

/// Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Post {
    client: Client,
}

#[derive(Debug)]
pub(crate) struct Answer {
    /// What to do next.
    pub(crate) next: Next,
    /// Why the request must be repeated, if it must.
    pub(crate) why: String,
    /// The status code. 0 if the forge did not answer.
    pub(crate) code: u16,
    /// The `Link` header, which points to the next page of a list.
    pub(crate) link: Option<String>,
}

impl Post {
    /// `patience` is the time limit for each request.
    ///
    /// # Errors
    /// The certificates of this machine cannot be read.
    pub(crate) fn new(patience: Duration) -> Result<Self, reqwest::Error> {
        Ok(Self { client: client(patience)? })
    }

    pub(crate) async fn send(&self, forge: Forge, request: Request) -> Answer {
        self.exchange(forge, request, MAX_ANSWER_BYTES).await.0
    }

    /// Sends a request and returns the body of the answer.
    pub(crate) async fn ask(&self, forge: Forge, request: Request) -> (Answer, Vec<u8>) {
        self.exchange(forge, request, MAX_ASKED_BYTES).await
    }

    async fn exchange(&self, forge: Forge, request: Request, most: usize) -> (Answer, Vec<u8>) {
        let unsent = |next, why| (Answer { next, why, code: 0, link: None }, Vec::new());
        if let Err(refused) = check_literal(&request.url).await {
            let next = Next::Never { why: refused.to_string() };
            return unsent(next, String::new());
        }
        let mut sending = match request.method {
            "GET" => self.client.get(&request.url),
            "DELETE" => self.client.delete(&request.url),
            _ => self.client.post(&request.url).body(request.body),
        };
        for (name, value) in request.headers {
            sending = sending.header(name, value);
        }
        match sending.send().await {
            Ok(answer) => {
                let code = answer.status().as_u16();
                let headers = Headers(answer.headers().clone());
                let body = beginning(answer, most).await;
                let now = clock::now().0 / 1000;
                let next = next(forge, code, &headers, &body, now);
                let link = forge::Headers::get(&headers, "link").map(str::to_owned);
                (Answer { next, why: format!("the server answered {code}"), code, link }, body)
            }
            Err(error) => unsent(Next::Again { after_seconds: 0 }, innermost(&error)),
        }
    }
}

struct Headers(reqwest::header::HeaderMap);

impl forge::Headers for Headers {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).and_then(|value| value.to_str().ok())
    }
}
