//! The layout of the graph of jobs.

use web::html::Status;
use web::html::graph::Node;
use web::internals::graph::{HEIGHT, Layout};

fn layout(needs: &[&[usize]]) -> Layout {
    let node = |needs: &&[usize]| Node {
        name: String::new(),
        detail: String::new(),
        status: Status::Queued,
        href: String::new(),
        is_group: false,
        needs: needs.to_vec(),
    };
    Layout::from_nodes(&needs.iter().map(node).collect::<Vec<_>>())
}

#[test]
fn jobs_follow_their_needs_in_any_order_and_implied_lines_are_left_out() {
    let layout = layout(&[&[1, 2], &[2], &[]]);
    assert_eq!(layout.columns, [2, 1, 0]);
    assert_eq!(layout.edge_path().matches('M').count(), 2);
}

#[test]
fn long_line_passes_beside_the_nodes_between() {
    let layout = layout(&[&[], &[], &[0], &[0], &[1, 2, 3]]);
    let line = layout.middles[&(1, 1)];
    assert!([2, 3].iter().all(|node| layout.middles[&(*node, 1)].abs_diff(line) > HEIGHT / 2));
}
