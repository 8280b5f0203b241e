//! Draws a run's dependency graph from left to right, with each job after the jobs that it needs.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};

use crate::html::Status;
use common::text::shorten;

const WIDTH: usize = 208;
#[doc(hidden)]
pub const HEIGHT: usize = 54;
const COLUMN_GAP: usize = 48;
const ROW_GAP: usize = 16;

#[derive(Debug, Clone)]
pub struct Node {
    pub name: String,
    /// Text shown below the name.
    pub detail: String,
    pub status: Status,
    pub href: String,
    /// True if the node represents a group of jobs, such as a matrix.
    pub is_group: bool,
    /// Indexes of the nodes that this node depends on. The dependencies must not form a cycle.
    pub needs: Vec<usize>,
}

#[doc(hidden)]
pub struct Layout {
    pub columns: Vec<usize>,
    /// Each node's dependencies, without those that are implied transitively.
    needs: Vec<Vec<usize>>,
    /// Y coordinates by (node, column): the centre of a node in its own column, and its outgoing edge in each
    /// later column that the edge crosses. Edges get their own rows, so that they never pass behind a node.
    pub middles: BTreeMap<(usize, usize), usize>,
    height: usize,
}

fn columns(nodes: &[Node]) -> Vec<usize> {
    let mut columns = vec![0; nodes.len()];
    for _ in nodes {
        let before = columns.clone();
        for (at, node) in nodes.iter().enumerate() {
            columns[at] = node.needs.iter().map(|need| columns[*need] + 1).max().unwrap_or(0);
        }
        if columns == before {
            break;
        }
    }
    columns
}

fn direct_needs(nodes: &[Node], node: &Node) -> Vec<usize> {
    let mut open = node.needs.clone();
    let mut implied = BTreeSet::new();
    while let Some(next) = open.pop() {
        open.extend(nodes[next].needs.iter().filter(|need| implied.insert(**need)));
    }
    node.needs.iter().copied().filter(|need| !implied.contains(need)).collect()
}

impl Layout {
    pub fn from_nodes(nodes: &[Node]) -> Self {
        let needs = nodes.iter().map(|node| direct_needs(nodes, node)).collect();
        let mut layout = Self { columns: columns(nodes), needs, middles: BTreeMap::new(), height: 0 };
        let mut last = layout.columns.clone();
        for (needs, column) in layout.needs.iter().zip(&layout.columns) {
            needs.iter().for_each(|need| last[*need] = last[*need].max(column - 1));
        }
        for column in 0..=layout.last_column() {
            let here =
                (0..nodes.len()).filter(|node| (layout.columns[*node]..=last[*node]).contains(&column));
            let mut rows: Vec<_> = here.map(|node| (layout.preferred_middle(node, column), node)).collect();
            rows.sort_unstable();
            let mut top = ROW_GAP;
            for (wanted, node) in rows {
                let half = if layout.columns[node] == column { HEIGHT / 2 } else { 0 };
                let middle = wanted.max(top + half);
                layout.middles.insert((node, column), middle);
                top = middle + half + ROW_GAP;
            }
            layout.height = layout.height.max(top);
        }
        layout
    }

    fn last_column(&self) -> usize {
        self.columns.iter().copied().max().unwrap_or(0)
    }

    /// Returns the y coordinates in the previous column of the edges that lead to (`node`, `column`).
    fn edge_start_ys(&self, node: usize, column: usize) -> Vec<usize> {
        let from = if self.columns[node] == column { self.needs[node].clone() } else { vec![node] };
        from.into_iter().filter_map(|source| self.middles.get(&(source, column - 1)).copied()).collect()
    }

    fn preferred_middle(&self, node: usize, column: usize) -> usize {
        self.edge_start_ys(node, column).into_iter().min().unwrap_or(0)
    }

    pub fn edge_path(&self) -> String {
        let lines = self.middles.iter().flat_map(|(&(node, column), &y)| {
            let across = if self.columns[node] == column { 0 } else { WIDTH };
            self.edge_start_ys(node, column).into_iter().map(move |from| {
                let x = column_x(column);
                let start = x - COLUMN_GAP;
                let bend = x - COLUMN_GAP / 2;
                format!("M{start} {from}C{bend} {from} {bend} {y} {x} {y}h{across}")
            })
        });
        lines.collect()
    }
}

fn column_x(column: usize) -> usize {
    ROW_GAP + column * (WIDTH + COLUMN_GAP)
}

#[must_use]
pub fn draw(nodes: &[Node]) -> Markup {
    let layout = Layout::from_nodes(nodes);
    html! {
        div.scroll.graph {
            svg width=(column_x(layout.last_column()) + WIDTH + ROW_GAP) height=(layout.height) {
                path.edges d=(layout.edge_path()) {}
                @for (at, (node, column)) in nodes.iter().zip(&layout.columns).enumerate() {
                    @let top = layout.middles[&(at, *column)] - HEIGHT / 2;
                    a.(node.status.class()) href=(node.href)
                        transform={ "translate(" (column_x(*column)) " " (top) ")" } {
                        title {
                            (node.name) ": " (node.status.label())
                            @for need in &layout.needs[at] { ", needs " (nodes[*need].name) }
                        }
                        @if node.is_group { rect x="4" y="4" width=(WIDTH) height=(HEIGHT) rx="8" {} }
                        rect width=(WIDTH) height=(HEIGHT) rx="8" {}
                        use href={ "#icon-" (node.status.class()) } x="12" y="18" width="18" height="18" {}
                        // The nested `svg` element clips names that are too wide for the box.
                        svg x="40" width=(WIDTH - 46) height=(HEIGHT) {
                            text y="23" { (shorten(&node.name, 20)) }
                            text.detail y="41" { (node.detail) }
                        }
                    }
                }
            }
        }
    }
}
