//! The path and the query of an operation.

use api_model::Operation as _;
use api_model::declaration::TakesQuery as _;
use api_model::operations::{jobs, run_list, secrets};

#[test]
fn parameters_are_filled_in_and_percent_encoded() {
    let put =
        secrets::PutSecret { repo: "a/b".into(), secret: "{repo}".into(), environment: Some("x y&".into()) };
    assert_eq!(put.path_and_query(), "/v1/repos/a%2Fb/secrets/%7Brepo%7D?environment=x%20y%26");
    assert_eq!(run_list::ListRuns::default().path_and_query(), "/v1/runs");
}

#[test]
fn malformed_parameter_fails_only_when_it_is_read() {
    let query = [("limit", "7"), ("state", "x"), ("to_review", "yes")];
    let query = query.map(|(name, text)| (name.to_owned(), text.to_owned()));
    let params = jobs::ListJobs::params(&query);

    assert_eq!(params.limit.value().unwrap(), Some(7));
    assert_eq!(params.cursor.text(), None);
    assert_eq!(params.state.one_of(&["a", "b"]).unwrap_err().detail, r#"state: "x" is not one of a, b"#);
    assert_eq!(
        params.to_review.is_true().unwrap_err().detail,
        r#"to_review: "yes": provided string was not `true` or `false`"#
    );
}
