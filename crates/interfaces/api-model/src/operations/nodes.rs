//! Declares the operations for nodes.

use crate::declaration::operation;
use crate::dto::{ActorView, ClusterView, Drain, HealthView, NodeView};
use crate::page::Page;

operation! {
    /// List the nodes
    ListNodes: GET "/v1/nodes",
    access: Read,
    limited_tokens: true,
    tag: "cluster",
    about_health: true,
    answer: Page<NodeView> { 200 => "All nodes; `next` is null." },
}

operation! {
    /// Get a node
    GetNode: GET "/v1/nodes/{node}" { node: String },
    access: Read,
    limited_tokens: true,
    tag: "cluster",
    about_health: true,
    answer: NodeView { 200 => "The node." },
    errors: [NotFound],
}

operation! {
    /// Stop or allow new placements on a node
    ///
    /// Running jobs may finish. If there is a deadline, the node stops the jobs that still run at that time,
    /// and they go to the front of the queue; this does not count as a lost attempt. A later request replaces
    /// the deadline.
    DrainNode: POST "/v1/nodes/{node}/drain" { node: String },
    access: Admin,
    operators: true,
    tag: "cluster",
    body: Drain,
    answer: Drain { 200 => "The new setting." },
    errors: [NotFound],
}

operation! {
    /// List the actors of the answering node
    ListActors: GET "/v1/actors",
    access: Read,
    tag: "cluster",
    about_health: true,
    answer: Page<ActorView> {
        200 => "All actors and supervised tasks, then the runners of attempts; `next` is null.",
    },
}

operation! {
    /// Get the cluster as this node sees it: leader, term, log and members
    GetCluster: GET "/v1/cluster",
    access: Read,
    tag: "cluster",
    about_health: true,
    answer: ClusterView { 200 => "The cluster." },
}

operation! {
    /// Check the health of the cluster
    ///
    /// The answering node asks all other nodes for their status. This needs no leader, and takes a few
    /// seconds at most.
    GetHealth: GET "/v1/health",
    access: Read,
    tag: "cluster",
    about_health: true,
    answer: HealthView { 200 => "The assessment, also if the cluster is unwell." },
}
