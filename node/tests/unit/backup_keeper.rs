//! Which clusters take scheduled backups.

use cluster_state::ClusterState;
use domain::Edition;
use node::internals::backup_keeper::is_scheduled;

#[test]
fn cluster_of_an_earlier_edition_has_a_schedule_only_if_it_asks_for_one() {
    let mut state = ClusterState::default();
    assert!(!is_scheduled(&state, false) && is_scheduled(&state, true));
    state.recorded_edition.insert((), Edition::V0_4);
    assert!(is_scheduled(&state, false));
}
