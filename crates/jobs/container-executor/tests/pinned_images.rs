//! Protecting images from eviction.

use container_executor::pinned_images::PinnedImages;

#[test]
fn image_is_pinned_until_its_last_attempt_lets_go() {
    let pinned = PinnedImages::default();
    let first = pinned.pin("a:1");
    let second = pinned.pin("a:1");
    drop(first);
    assert_eq!(pinned.names(), ["a:1"]);
    drop(second);
    assert!(pinned.names().is_empty());
}
