//! The names of scheduled backups, and their order.

use domain::{ClusterId, Timestamp};
use node::internals::backup_names::{format, parse, sort};

#[test]
fn name_holds_cluster_index_and_time() {
    let name = format(ClusterId(7), 42, Timestamp(86_401_500));
    assert_eq!(name, "00000000000000000000000007-000000000042-19700102T000001Z.backup");
    let file = parse(&name, 9).unwrap();
    assert_eq!((file.cluster, file.index, file.at.0, file.is_damaged), (ClusterId(7), 42, 86_401_000, false));
    assert!(parse(&format!("{name}.damaged"), 9).unwrap().is_damaged);
    for other in ["mine.backup", "before-the-upgrade.backup", &format!("{name}.copy"), &format!("a/{name}")] {
        assert_eq!(parse(other, 9), None, "{other}");
    }
}

#[test]
fn order_ignores_the_clock() {
    let file = |cluster, index, at| parse(&format(ClusterId(cluster), index, Timestamp(at)), 1).unwrap();
    let expected = [file(9, 50, 7000), file(1, 1, 900_000), file(1, 2, 1000)];
    let mut files = [2, 0, 1].map(|at| expected[at].clone());
    sort(&mut files, Some(ClusterId(1)));
    assert_eq!(files, expected);
}
