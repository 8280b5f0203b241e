//! Tells the administrator if `cluster.edition` names another edition than the cluster has.

use domain::Edition;
use raft_store::Store;

/// The setting counts only when a cluster is founded. Whoever changes it later, or restores a backup, may expect more.
pub(super) async fn warn_if_ignored(configured: Edition, store: Store) {
    // The state with which a node starts may be out of date.
    let mut applied = store.applied();
    while store.state().cluster.is_none() || store.linearizable().await.is_err() {
        if applied.changed().await.is_err() {
            return;
        }
    }

    let edition = store.state().edition();
    if edition != configured {
        tracing::warn!(
            "cluster.edition is {configured}, but it counts only for a new cluster, and this one has edition \
             {edition}\nhint: remove the setting, or switch with `troupe edition upgrade`"
        );
    }
}
