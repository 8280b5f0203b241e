//! Finding a job by its key or name, and listing the candidates.

use api_model::dto::{JobView, RunView};
use client::Failure;
use client::internals::resolve::find_job;
use client::target::{MAX_CANDIDATES, list_candidates};

use crate::samples;

#[test]
fn jobs_are_found_by_key_then_name_then_in_any_case() {
    let jobs =
        [("test", "Prüfung"), ("a", "test"), ("b", "shard 1/2"), ("c", "Same"), ("d", "Same"), ("e", "")];
    let jobs = jobs.map(|(key, name)| JobView { name: name.to_owned(), ..samples::job(key, "running") });
    let run = RunView { jobs: jobs.to_vec(), ..samples::run(1, None) };
    let find = |name| find_job(&run, name).map(|(job, attempt)| (job.key.as_str(), attempt));
    assert_eq!(find("test").unwrap(), ("test", None));
    assert_eq!(find("PRÜFUNG/2").unwrap(), ("test", Some(2)));
    assert_eq!(find("shard 1/2").unwrap(), ("b", None));
    assert_eq!(find("shard 1/2/3").unwrap(), ("b", Some(3)));
    assert!(matches!(find("same"), Err(Failure::Ambiguous { .. })));
    for name in ["tes", "", "test/0"] {
        assert!(matches!(find(name), Err(Failure::UnknownJob { .. })), "{name}");
    }
}

#[test]
fn candidates_are_limited_and_keep_to_their_lines() {
    let text = list_candidates(std::iter::repeat("a\nb".to_owned()));
    assert_eq!(text, "\na\u{fffd}b".repeat(MAX_CANDIDATES) + "\nand more");
}
