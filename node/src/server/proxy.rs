//! Makes the routes of a node's outgoing calls follow the cluster's edition (docs/adr/0079).

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{NewDefault, Release};
use egress::RoutePreference;

/// Takes effect until the returned value is dropped. The process's network must not keep a store open.
pub(super) fn follow_edition(
    state: impl Fn() -> Arc<ClusterState> + Send + Sync + 'static,
) -> Arc<RoutePreference> {
    let preference: Arc<RoutePreference> = Arc::new(move || {
        let state = state();
        // A new cluster and a node that has not got the state yet know no edition.
        let knows_edition = state.release != Release::default() || !state.repos.is_empty();
        knows_edition && !state.cluster_has(NewDefault::ProxyFirst)
    });
    egress::network().prefer_direct_routes(&preference);
    preference
}
