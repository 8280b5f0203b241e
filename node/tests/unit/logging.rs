//! Log levels that name the targets of earlier releases.

use node::internals::logging::{directives_for_moved_targets, filter, moved_submodules};

#[test]
fn targets_of_release_0_2_get_their_present_names() {
    for (level, expected) in [
        ("info,copies=debug,links", &["replication=debug", "transport"][..]),
        ("node::api::auth=trace", &["api::auth=trace"]),
        ("node=debug", &["api=debug", "web=debug"]),
        ("actors::runner=off", &["expansion::delivery=off"]),
        ("connections=debug,teams=warn", &["forge_api=debug", "sign_in=debug", "forge_sync=warn"]),
        ("toolkit[request]=debug", &["job_services[request]=debug"]),
    ] {
        let directives = directives_for_moved_targets(level);
        assert!(expected.iter().all(|one| directives.iter().any(|it| it == one)), "{directives:?}");
        assert!(filter(level).is_ok(), "{level}");
    }
    for level in ["", "warn", "raft_store=debug", "linkstats=debug"] {
        assert_eq!(directives_for_moved_targets(level), [""; 0], "{level}");
        assert!(filter(level).is_ok(), "{level}");
    }
}

#[test]
fn old_submodules_get_a_warning() {
    let level = "info,copies=debug,actors::queue=debug,node::api::hooks=trace";
    assert_eq!(moved_submodules(level), [("node::api::hooks", "api")]);
}

#[test]
fn more_specific_old_target_wins_and_so_does_a_present_one() {
    let levels_of_attempt = |level| {
        let filter = filter(level).unwrap().to_string();
        filter.split(',').filter_map(|it| it.strip_prefix("attempt=")).collect::<String>()
    };
    assert_eq!(levels_of_attempt("actors::attempt=debug,actors=warn"), "debug");
    assert_eq!(levels_of_attempt("attempt=trace,actors::attempt=debug"), "trace");
}
