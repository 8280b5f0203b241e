//! Makes the routes of a node's outgoing calls follow the cluster's edition (docs/adr/0079).

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{LogIndex, NewDefault};
use tokio::sync::watch;

/// Ends at once if the edition makes no difference in this node's network.
pub(super) async fn follow_edition(
    mut applied: watch::Receiver<LogIndex>,
    state: impl Fn() -> Arc<ClusterState>,
) {
    // A new cluster and an idle worker have no repositories, and know no edition yet.
    let is_older =
        |state: &ClusterState| !state.repos.is_empty() && !state.edition().has(NewDefault::ProxyFirst);
    let network = egress::network();
    while network.has_proxy_from_variables() {
        network.prefer_direct_routes(is_older(&state()));
        if applied.changed().await.is_err() {
            return;
        }
    }
}
