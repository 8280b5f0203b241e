//! The operations and schemas that the OpenAPI document is made from.

use api::internals::openapi::{ALL, Schemas, code_descriptions, paths};

/// Returns the names of definitions that differ between requests and answers.
fn differing(schemas: &Schemas) -> Vec<&String> {
    let requests = schemas.requests.definitions();
    let answers = schemas.answers.definitions();
    requests.keys().filter(|name| answers.get(*name).is_some_and(|other| *other != requests[*name])).collect()
}

#[test]
fn a_type_is_the_same_in_requests_and_answers() {
    let mut schemas = Schemas::default();
    paths(ALL, &mut schemas);
    assert_eq!(differing(&schemas), Vec::<&str>::new());
}

#[test]
fn operations_and_their_errors_are_unique() {
    let mut seen = Vec::new();
    for operation in ALL {
        let location = (&operation.method, operation.path);
        assert!(!seen.iter().any(|(other, id)| *other == location || *id == operation.id()), "{location:?}");
        seen.push((location, operation.id()));
        let mut errors = operation.errors();
        let count = errors.len();
        errors.sort_by_key(|code| code.name());
        errors.dedup();
        assert_eq!(errors.len(), count, "{location:?}: {errors:?}");
    }
}

#[test]
fn every_error_code_has_a_description() {
    let about = code_descriptions();
    for code in ALL.iter().flat_map(|operation| operation.errors()) {
        assert_eq!(about.get(&code.name()).map(|(code, _)| *code), Some(code));
    }
}
