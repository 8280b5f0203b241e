//! The path and the query of an operation.

use api_model::Operation as _;
use api_model::operations::{run_list, secrets};

#[test]
fn parameters_are_filled_in_and_percent_encoded() {
    let put =
        secrets::PutSecret { repo: "a/b".into(), secret: "{repo}".into(), environment: Some("x y&".into()) };
    assert_eq!(put.path_and_query(), "/v1/repos/a%2Fb/secrets/%7Brepo%7D?environment=x%20y%26");
    assert_eq!(run_list::ListRuns::default().path_and_query(), "/v1/runs");
}
