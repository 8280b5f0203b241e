//! Arranging the jobs of a matrix in a grid.

use web::internals::run::{Grid, Values, axes};

#[test]
fn grid_has_a_gap_for_an_exclusion_and_no_axis_for_a_derived_key() {
    let member = |(os, node): (&str, &str)| {
        let pairs = [("os", os), ("node", node), ("image", &format!("images/{os}"))];
        Values::from(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())))
    };
    let members = [("mac", "8"), ("mac", "10"), ("linux", "10")].map(member);
    let members = members.each_ref();
    let grid = Grid::arrange(&members, &axes(&members)).unwrap();
    assert_eq!(grid.row_keys, ["os"]);
    assert_eq!(grid.columns, ["8", "10"]);
    assert_eq!(grid.rows[1].cells, [vec![], vec![2]]);
    assert!(Grid::arrange(&members[..2], &axes(&members[..2])).is_none());
}
