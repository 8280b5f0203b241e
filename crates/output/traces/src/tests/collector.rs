//! What the answers of a collector mean.

use std::time::Duration;

use fixtures::MockCollector;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceResponse,
};
use prost::Message as _;

use crate::{Collector, Options, Receipt, SendError, Settings};

fn connect(mock: &MockCollector) -> Collector {
    let options = Options { endpoint: mock.url(), otel_variables: true, ..Options::default() };
    let headers = |name: &str| name.ends_with("HEADERS").then(|| "authorization=Bearer hunter2".to_owned());
    Collector::new(&Settings::resolve(&options, headers).unwrap().unwrap()).unwrap()
}

#[tokio::test]
async fn accepted_request_may_have_rejected_spans() {
    let mock = MockCollector::start().unwrap();
    let collector = connect(&mock);
    assert_eq!(collector.send(b"spans").await, Ok(Receipt::default()));
    let request = &mock.requests()[0];
    assert_eq!(request.head, "POST /v1/traces application/x-protobuf Bearer hunter2");
    assert_eq!(request.body, b"spans");

    let partial = ExportTracePartialSuccess { rejected_spans: 2, error_message: "too old".to_owned() };
    mock.answer(200, &[], &ExportTraceServiceResponse { partial_success: Some(partial) }.encode_to_vec());
    assert_eq!(collector.send(b"").await, Ok(Receipt { rejected_spans: 2, message: "too old".to_owned() }));
}

#[tokio::test]
async fn only_the_codes_of_the_specification_are_retried() {
    let mock = MockCollector::start().unwrap();
    let collector = connect(&mock);
    let mut retried = Vec::new();
    for code in [307, 400, 401, 404, 413, 429, 500, 502, 503, 504] {
        mock.answer(code, &[("retry-after", "7"), ("location", "/moved")], b"");
        if let SendError::Unavailable { retry_after, .. } = collector.send(b"").await.unwrap_err() {
            assert_eq!(retry_after, Some(Duration::from_secs(7)));
            retried.push(code);
        }
    }
    assert_eq!(retried, [429, 502, 503, 504]);
    assert_eq!(mock.requests().len(), 10, "a redirect was followed");
    mock.hang_up();
    let error = collector.send(b"").await.unwrap_err();
    assert!(matches!(error, SendError::Unavailable { retry_after: None, .. }), "{error:?}");
}

#[tokio::test]
async fn refusal_says_why_without_the_key() {
    let mock = MockCollector::start().unwrap();
    let collector = connect(&mock);
    // A `google.rpc.Status` with the code 16, and the same message as text.
    for body in [&b"\x08\x10\x12\x0fbad key hunter2"[..], b"bad key\nhunter2\n"] {
        mock.answer(401, &[], body);
        let why = format!("{} answered 401 Unauthorized: bad key ***", mock.url());
        assert_eq!(collector.send(b"").await, Err(SendError::Refused { why }));
    }
    mock.answer(200, &[("content-type", "text/html; charset=utf-8")], b"<html>");
    assert!(collector.send(b"").await.unwrap_err().to_string().contains("no OTLP endpoint"));
}
