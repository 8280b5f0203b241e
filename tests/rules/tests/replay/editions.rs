//! Which edition clusters and repositories had before release 0.7, and how they got another one.

use cluster_state::options;
use domain::Release;
use domain::replay::Preset;
use serde_json::json;
use state_machine::{RemoveRepo, SwitchPreset};

use super::OTHER;
use crate::support::{Cluster, REPO};

/// Returns the edition of the cluster's repository, and that of a new one.
fn editions(cluster: &mut Cluster) -> [Preset; 2] {
    cluster.add_repo(OTHER, "o/new");
    [REPO, OTHER].map(|id| cluster.state.repos.get(&id).expect("it is registered").preset())
}

#[test]
fn founded_edition_outlasts_the_agreement() {
    for preset in Preset::ALL {
        assert_eq!(editions(&mut Cluster::in_edition(preset)), [preset; 2]);
    }
}

#[test]
fn upgraded_cluster_keeps_its_defaults_also_for_new_repositories() {
    for (release, expected) in [
        (Release::FIRST, [Preset::V0_2, Preset::V0_3]),
        (Release::SECOND, [Preset::V0_2, Preset::V0_3]),
        (Release::THIRD, [Preset::V0_3; 2]),
        (Release::FOURTH, [Preset::V0_4; 2]),
        (Release::FIFTH, [Preset::V0_5; 2]),
        (Release::SIXTH, [Preset::V0_6; 2]),
    ] {
        let mut cluster = Cluster::founded_with(release);
        cluster.upgrade_to(Release::SIXTH);
        assert_eq!(editions(&mut cluster), expected, "{release}");
    }
}

/// Old logs register repositories with these values, so they may never change.
#[test]
fn editions_turn_on_the_same_options_for_good() {
    let keys = "reuse_setup retry_flaky cancel_replaced builds_merge combined_status job_statuses shares_status_names \
                public_badges approve_forks separate_volumes docker shells trials shares_actions";
    let expected = ["00000000100110", "00010010110110", "00010110110110", "10011110110110", "10011110110110"];

    for (preset, expected) in Preset::ALL.into_iter().zip(expected) {
        let cluster = Cluster::in_edition(preset);
        let repo = cluster.repo();
        let is_on = |key| options::find(key).is_some_and(|row| row.value(repo) == true);
        let found = String::from_iter(keys.split(' ').map(|key| if is_on(key) { '1' } else { '0' }));
        assert_eq!(found, expected, "{preset}");
        assert_eq!(repo.trust.submodules.is_some(), preset > Preset::V0_2);
        assert!(repo.options.is_empty());
    }
}

#[test]
fn switch_gives_later_defaults_and_going_back_keeps_them() {
    let mut cluster = Cluster::in_edition(Preset::V0_2);
    cluster.choose(&json!({ "submodules": ["o/lib"], "shares_actions": true }));

    for to in [Preset::V0_4, Preset::V0_3] {
        cluster.switch_to(to);
        let repo = cluster.repo();
        assert!(repo.checks.builds_merge && repo.checks.has_job_statuses && repo.trust.separates_volumes);
        assert_eq!(repo.trust.submodules, Some(vec!["o/lib".to_owned()]));
        assert_eq!(repo.trust.action_users, Some(vec!["o/*".to_owned()]));
    }

    let oldest = SwitchPreset { to: Preset::V0_2, includes_cluster: true, repos: vec![REPO] };
    assert!(cluster.refused(oldest).contains("lift protections"));
}

#[test]
fn upgraded_cluster_without_repositories_keeps_its_release_and_a_new_one_has_none() {
    let mut old = Cluster::founded_with(Release::THIRD);
    old.upgrade_to(Release::FOURTH);
    old.done(RemoveRepo { id: REPO });

    for (mut cluster, kept) in [(old, Some(&Release::FOURTH)), (Cluster::before_agreement(), None)] {
        cluster.upgrade_to(Release::FIFTH);
        assert_eq!(cluster.state.recorded_kept_release.get(&()), kept);
    }
}
