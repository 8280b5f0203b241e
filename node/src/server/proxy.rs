//! Makes the routes of a node's outgoing calls follow the cluster's edition (docs/adr/0079).

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::NewDefault;
use egress::RoutePreference;

/// Takes effect at once, and until the returned future is dropped. The process's network must not keep a store open.
pub(super) fn follow_edition(
    state: impl Fn() -> Arc<ClusterState> + Send + Sync + 'static,
) -> impl Future<Output = ()> {
    let preference: Arc<RoutePreference> = Arc::new(move || {
        let state = state();
        // A new cluster and an idle worker have no repositories, and know no edition yet.
        !state.repos.is_empty() && !state.cluster_has(NewDefault::ProxyFirst)
    });
    egress::network().prefer_direct_routes(&preference);
    async move {
        let _kept = preference;
        std::future::pending().await
    }
}
