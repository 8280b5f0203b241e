//! The names under which images are recorded.

use container_executor::image_materials::repository;

#[test]
fn port_of_a_registry_is_no_tag() {
    let names = ["a", "a:1", "host:5000/a", "host:5000/a:1@sha256:00"];
    assert_eq!(names.map(repository), ["a", "a", "host:5000/a", "host:5000/a"]);
}
