//! Declares the operations for probes.

use crate::declaration::PLAIN_TEXT;
use crate::declaration::{Media, Raw, operation};
use crate::dto;

operation! {
    /// Check that the process is alive
    Health: GET "/healthz",
    access: Anyone,
    tag: "cluster",
    answer: Raw as [Media::Text(PLAIN_TEXT)] { 200 => "The process is alive." },
}

operation! {
    /// Check that the node is ready
    Ready: GET "/readyz",
    access: Anyone,
    tag: "cluster",
    answer: dto::Ready {
        200 => "The node belongs to a cluster and knows a leader, its log is complete, its actors are \
                running, and it can work.",
    },
    errors: [Unavailable],
}
