//! The limits on request bodies, and the client's address behind a proxy.

use api::Code;
use api::internals::requests::{MAX_OBJECTS, MAX_VALUES};
use api::request::{Request, boxed, json};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use warp::http::{HeaderMap, Method, header};

fn request_with_body(parts: &[&'static [u8]]) -> Request {
    let parts: Vec<Result<Bytes, warp::Error>> =
        parts.iter().map(|part| Ok(Bytes::from_static(part))).collect();
    let body = boxed(futures::stream::iter(parts));
    Request::new(Method::POST, "/", "", HeaderMap::new(), body).unwrap()
}

#[test]
fn body_with_too_many_values_is_refused_unparsed() {
    let parse = |text: String| json::<serde_json::Value>(text.as_bytes()).map(drop).map_err(|why| why.code);
    assert_eq!(parse(format!("[{}0]", "0,".repeat(MAX_VALUES - 1))), Ok(()));
    assert_eq!(parse(format!("[{}0]", "0,".repeat(MAX_VALUES))), Err(Code::Invalid));
    assert_eq!(parse(format!("[{}0]", r#"{"a":0},"#.repeat(MAX_OBJECTS + 1))), Err(Code::Invalid));
    // A text is one value, whatever it contains.
    assert_eq!(parse(format!(r#"["\\", "{}"]"#, r#"\",{["#.repeat(MAX_VALUES))), Ok(()));
}

#[tokio::test]
async fn body_keeps_its_room_until_its_request_is_dropped() {
    let budget = Arc::new(Semaphore::new(4));
    let timeout = Duration::from_secs(60);
    let mut first = request_with_body(&[b"abc"]).with_memory_budget(&budget);
    let mut second = request_with_body(&[b"de"]).with_memory_budget(&budget);
    assert!(first.bytes(8, timeout).await.is_ok());
    assert_eq!(second.bytes(8, timeout).await.map_err(|why| why.code), Err(Code::Unavailable));
    drop(first);
    assert_eq!(budget.available_permits(), 4);
}

#[tokio::test]
async fn bodies_over_the_shared_limit_are_refused_until_space_is_free() {
    let budget = Arc::new(Semaphore::new(10));
    let timeout = Duration::from_secs(60);
    let read = async |parts: &[&'static [u8]]| {
        let mut request = request_with_body(parts).with_memory_budget(&budget);
        let read = request.bytes(8, timeout).await;
        // The request holds the body's part of the budget.
        read.map(|body| (body, request)).map_err(|refused| refused.code)
    };
    let first = read(&[b"abc", b"de"]).await;
    assert_eq!(first.as_ref().map(|(body, _)| &body[..]), Ok(&b"abcde"[..]));
    assert_eq!(read(&[b"abc", b"def"]).await.map(drop), Err(Code::Unavailable));
    assert_eq!(budget.available_permits(), 5, "what was refused holds nothing");
    assert_eq!(read(&[b"abcde"]).await.map(drop), Ok(()));
    assert_eq!(read(&[b"abc", b"defgh"]).await.map(drop), Err(Code::Unavailable));
    drop(first);
    assert_eq!(read(&[b"abc", b"defghi"]).await.map(drop), Err(Code::TooLarge));
    assert_eq!(read(&[b"abcd", b"efgh"]).await.map(drop), Ok(()));
    assert_eq!(budget.available_permits(), 10);
}

#[test]
fn forwarded_address_counts_only_behind_a_listed_proxy() {
    let address = |peer: &str, forwarded: &'static str| {
        let mut request = request_with_body(&[]);
        request.headers.insert("x-forwarded-for", header::HeaderValue::from_static(forwarded));
        let proxies = ["10.0.0.1", "10.0.0.2"].map(|text| text.to_owned().try_into().unwrap());
        request.with_peer(peer.parse().unwrap(), &proxies).address.unwrap().to_string()
    };
    assert_eq!(address("10.0.0.9", "192.0.2.1"), "10.0.0.9");
    assert_eq!(address("::ffff:10.0.0.1", "192.0.2.7, 192.0.2.1, 10.0.0.2"), "192.0.2.1");
    assert_eq!(address("10.0.0.1", "192.0.2.7, unknown"), "10.0.0.1");
}
