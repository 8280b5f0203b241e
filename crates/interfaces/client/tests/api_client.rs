//! The API client refuses bad addresses, tokens and names before it sends anything.

use client::api_client::base_urls;
use client::{Client, Failure};

#[test]
fn an_address_needs_no_scheme_and_is_checked_before_it_is_asked() {
    let client = |addrs: &[&str]| {
        let addrs: Vec<_> = addrs.iter().map(|addr| (*addr).to_owned()).collect();
        Client::new(&addrs, "token").map(|client| client.addrs().to_vec())
    };
    assert_eq!(client(&["a:7070", " https://b/x/ "]).unwrap(), ["https://a:7070", "https://b/x"]);
    assert_eq!(client(&["localhost:7070", "[::1]:1"]).unwrap(), ["http://localhost:7070", "http://[::1]:1"]);
    assert_eq!(client(&[""]).unwrap(), ["http://127.0.0.1:7070"]);
    for bad in ["ftp://a", "http://", "http://a:99999", "a b", "http://a/?x=1"] {
        assert!(matches!(client(&[bad]), Err(Failure::InvalidAddress { .. })), "{bad}");
    }
    assert!(matches!(Client::new(&[], "two\nlines"), Err(Failure::InvalidToken)));
}

#[test]
fn invalid_address_keeps_its_cause_and_prints_it_once() {
    let failure = base_urls(&["a:99999".to_owned()], None).unwrap_err();
    let cause = std::error::Error::source(&failure).unwrap();
    assert_eq!(cause.downcast_ref::<url::ParseError>(), Some(&url::ParseError::InvalidPort));
    assert_eq!(failure.to_string().matches("invalid port number").count(), 1, "{failure}");
}

#[tokio::test]
async fn dot_segments_in_names_are_refused() {
    let client = Client::new(&["127.0.0.1:9".to_owned()], "token").unwrap();
    for name in ["..", "."] {
        let operation = api_model::operations::variables::RemoveVariable {
            repo: "app".to_owned(),
            variable: name.to_owned(),
            environment: None,
        };
        let failure = client.call(&operation).await.unwrap_err();
        assert!(matches!(failure, Failure::InvalidName { .. }), "{failure}");
    }
}
