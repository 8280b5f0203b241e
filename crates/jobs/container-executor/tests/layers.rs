//! The keys of kept Docker layers.

use container_executor::reuse::layers::key_prefix;

#[test]
fn key_names_its_job_and_leaves_room_for_stamp_and_attempt() {
    assert!(key_prefix("a/ci.yml", "build").starts_with("docker-layers/ci.yml/build/"));
    let long = "𝔞".repeat(500);
    assert!(key_prefix(&long, &long).len() + "-rootful".len() + 75 < domain::limits::MAX_NAME_BYTES);
}
