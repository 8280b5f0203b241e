//! Finds what a cluster no longer shows, or shows differently than before. Additional data is allowed.

use std::borrow::Cow;

use serde_json::Value;

use super::seen::Seen;

/// Fields that may change: the request, the field, and the reason.
const MOVES: [(&str, &str, &str); 23] = [
    ("GET /v1/cluster", "leader", "another node may lead after each start"),
    ("GET /v1/cluster", "is_me", "as above"),
    ("GET /v1/cluster", "term", "each election has a new one"),
    ("GET /v1/cluster", "last_log", "a new leader writes, and so does each node that registers"),
    ("GET /v1/cluster", "applied", "as above"),
    ("GET /v1/cluster", "snapshot", "a new one may have been written"),
    ("GET /v1/cluster", "state_hash", "only comparable between nodes of the same build"),
    ("GET /v1/cluster", "lag", "changes with the leader's knowledge of the followers"),
    ("GET /v1/cluster/members", "role", "another node may lead"),
    ("GET /v1/cluster/members", "silent_ms", "time since the last contact"),
    ("GET /v1/cluster/members", "behind", "changes with the leader's knowledge of the followers"),
    ("GET /v1/nodes", "version", "the version of the build"),
    ("GET /v1/cluster", "release", "rises once all nodes run this build"),
    ("GET /v1/nodes", "disk_mib", "the size of this machine's disk"),
    ("GET /v1/nodes", "attributes", "this machine's kernel and architecture"),
    ("GET /v1/nodes", "linked_to", "a worker links to a peer that answers"),
    ("GET /v1/nodes", "unreachable", "a node that has just started may not have answered yet"),
    ("GET /v1/connections", "problem", "its forge is asked again"),
    ("GET /v1/connections", "problem_since", "as above"),
    ("GET /v1/notifications", "last_error", "its messages are tried again"),
    (PENDING, "tries", "it is tried again"),
    (PENDING, "state", "`expanding` while it is tried"),
    (PENDING, "reason", "why it waits, in words"),
];

/// The contacts of a repository that a running cluster replaces, because it compares refs with the forge and
/// sends statuses again. Either look at the cluster may come before or after that.
const RENEWED_CONTACTS: [&str; 2] = ["fetch", "status"];

/// A delivery that has not been expanded.
const PENDING: &str = "a delivery that waits";

/// Returns the key for `MOVES`. Output of the command line uses the key of the API response that shows the
/// same data.
fn kind<'a>(request: &'a str, was: &Value) -> &'a str {
    if was["state"] == "pending" && was["tries"].is_u64() {
        return PENDING;
    }
    match request.strip_prefix("--json ") {
        Some("status") => "GET /v1/cluster",
        Some("cluster members") => "GET /v1/cluster/members",
        Some("nodes") => "GET /v1/nodes",
        _ => request,
    }
}

/// Returns each difference with its location. Attempts that ran when the nodes stopped, `at` this time, get a
/// new end time when the nodes start again. Times from `at` on are therefore treated as equal, and
/// so are the durations of such jobs.
#[must_use]
pub fn differences(before: &Seen, now: &Seen, at: u64) -> Vec<String> {
    let mut found = Vec::new();
    for (request, was) in before {
        match now.get(request) {
            Some(is) if is.code == was.code => {
                let kind = kind(request, &was.body);
                let later = |value: &Value| value.as_u64().is_some_and(|time| time >= at);
                let moves = |field: &str, record: &Value, is: Option<&Value>| {
                    let was = &record[field];
                    MOVES.iter().any(|(of, name, _)| kind.starts_with(of) && *name == field)
                        || field == "reason" && says_more(was, is)
                        || (field == "at" || field.ends_with("_at")) && later(was) && is.is_some_and(later)
                        || field == "time" && later(&record["finished_at"])
                        || RENEWED_CONTACTS.contains(&field)
                            && is.is_some_and(|is| later(&was["at"]) || later(&is["at"]))
                };
                compare(request, &moves, &ordered(kind, &was.body), &ordered(kind, &is.body), &mut found);
            }
            Some(is) => found.push(format!("{request}: {} was {}: {}", is.code, was.code, is.body)),
            None => found.push(format!("{request}: was not asked")),
        }
    }
    found
}

/// Whether a reason was added, or only extended at its end.
fn says_more(was: &Value, is: Option<&Value>) -> bool {
    let is = is.and_then(Value::as_str);
    is.is_some_and(|is| was.as_str().map_or(was.is_null(), |was| is.starts_with(was)))
}

/// The leader is listed first, and another node may lead now. Releases before 0.7 listed deployments by their runs.
fn ordered<'a>(kind: &str, body: &'a Value) -> Cow<'a, Value> {
    let mut body = Cow::Borrowed(body);
    if kind.starts_with("GET /v1/cluster/members")
        && let Some(members) = body.to_mut()["items"].as_array_mut()
    {
        members.sort_by_key(|member| member["id"].to_string());
    }
    if kind.starts_with("GET /v1/deployments/")
        && let Some(deployments) = body.to_mut()["items"].as_array_mut()
    {
        deployments.sort_by_key(|deployment| deployment["job"].to_string());
    }
    body
}

/// Takes the name of a field, the record that had it, and its present value.
type Moves<'a> = &'a dyn Fn(&str, &Value, Option<&Value>) -> bool;

fn compare(place: &str, moves: Moves<'_>, was: &Value, is: &Value, found: &mut Vec<String>) {
    match (was, is) {
        (Value::Object(fields), Value::Object(now)) => {
            for (name, value) in fields.iter().filter(|(name, _)| !moves(name, was, now.get(*name))) {
                match now.get(name) {
                    Some(is) => compare(&format!("{place} {name}"), moves, value, is, found),
                    None => found.push(format!("{place} {name}: missing, was {value}")),
                }
            }
        }
        (Value::Array(items), Value::Array(now)) if items.len() == now.len() => {
            for (number, (was, is)) in items.iter().zip(now).enumerate() {
                compare(&format!("{place} {number}"), moves, was, is, found);
            }
        }
        _ if was == is => {}
        _ => found.push(format!("{place}: {is}, was {was}")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::golden::seen::Answer;

    fn seen(request: &str, code: i32, body: Value) -> Seen {
        Seen::from([(request.to_owned(), Answer { code, body })])
    }

    #[test]
    fn comparison_allows_additions_but_no_removals_or_changes() {
        let of = |body| seen("GET /v1/runs", 200, body);
        let was = of(json!({ "items": [{ "id": "a", "number": 1 }] }));
        assert!(
            differences(
                &was,
                &of(json!({ "items": [{ "id": "a", "number": 1, "new": 2 }], "more": 1 })),
                1000
            )
            .is_empty()
        );
        for body in [
            json!({ "items": [{ "id": "a" }] }),
            json!({ "items": [{ "id": "a", "number": 2 }] }),
            json!({ "items": [{ "id": "a", "number": null }] }),
            json!({ "items": [] }),
            json!({}),
        ] {
            assert_eq!(differences(&was, &of(body.clone()), 1000).len(), 1, "{body}");
        }
        assert_eq!(differences(&was, &seen("GET /v1/runs", 404, json!({})), 1000).len(), 1);
        assert_eq!(differences(&was, &Seen::new(), 1000).len(), 1);
    }

    #[test]
    fn reason_may_only_be_extended() {
        let of = |reason: Value| seen("GET /v1/jobs", 200, json!({ "reason": reason }));
        let count = |was: Value, is: Value| differences(&of(was), &of(is), 1000).len();
        assert_eq!((count(json!(null), json!("x")), count(json!("x"), json!("x: y"))), (0, 0));
        assert_eq!((count(json!("x"), json!("y")), count(json!("x"), json!(null))), (1, 1));
    }

    #[test]
    fn members_may_change_order_but_not_names() {
        let of = |members| seen("GET /v1/cluster/members", 200, json!({ "items": members }));
        let one = json!({ "id": "a", "name": "one" });
        let two = json!({ "id": "b", "name": "two" });
        let was = of(json!([one, two]));
        assert_eq!(differences(&was, &of(json!([two, one])), 1000), Vec::<String>::new());
        assert_eq!(differences(&was, &of(json!([one, { "id": "b", "name": "three" }])), 1000).len(), 1);
    }

    #[test]
    fn only_times_after_the_stop_are_treated_as_equal() {
        let of = |time: u64| seen("GET /v1/runs", 200, json!({ "finished_at": time, "number": time }));
        assert_eq!(differences(&of(1000), &of(2000), 1000).len(), 1);
        assert_eq!(differences(&of(999), &of(2000), 1000).len(), 2);
        assert_eq!(differences(&of(1000), &of(999), 1000).len(), 2);
    }

    #[test]
    fn contact_may_differ_only_if_one_side_is_from_after_the_stop() {
        let of = |time: u64| seen("GET /v1/repos", 200, json!({ "status": { "at": time } }));

        assert_eq!(differences(&of(2000), &of(999), 1000).len(), 0);
        assert_eq!(differences(&of(999), &of(2000), 1000).len(), 0);
        assert_eq!(differences(&of(999), &of(998), 1000).len(), 1);
    }

    #[test]
    fn only_durations_of_jobs_that_ended_after_the_stop_may_change() {
        let of =
            |end: u64, millis: u64| seen("GET /v1/jobs", 200, json!({ "finished_at": end, "time": millis }));
        let counts = [999, 1000].map(|end| differences(&of(end, 1), &of(end, 2), 1000).len());
        assert_eq!(counts, [1, 0]);
    }

    #[test]
    fn changing_fields_are_ignored_only_in_their_own_responses() {
        let of = |request: &str, term: u64| seen(request, 200, json!({ "term": term }));
        for (request, count) in [("GET /v1/cluster", 0), ("--json status", 0), ("GET /v1/runs", 1)] {
            assert_eq!(differences(&of(request, 1), &of(request, 2), 1000).len(), count, "{request}");
        }
    }
}
