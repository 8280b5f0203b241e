//! Which release has which capability.

use domain::{Capability, Release};

#[test]
fn capability_begins_with_its_release_and_stays() {
    let has_presets = |version| Release::from_version(version).has(Capability::Presets);
    assert_eq!(["0.3.9", "0.4.0", "0.5.0", "1.0.0"].map(has_presets), [false, true, true, true]);
}
