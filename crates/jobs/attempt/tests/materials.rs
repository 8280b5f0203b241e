//! Finding recorded materials whose names are masked.

use attempt::internals::materials::may_stand_for;

#[test]
fn masked_name_matches_its_original() {
    let recorded = ["***/lib@v1", "a***/***@v1", "***", "***/app@v1", "***@***/***", "acme"];
    assert_eq!(
        recorded.map(|one| may_stand_for(one, "acme/lib@v1")),
        [true, true, true, false, false, false]
    );
}
