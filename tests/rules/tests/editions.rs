//! Which defaults clusters and repositories have, and how they get newer ones.

use cluster_state::{docker_access, options};
use domain::{DockerAccess, DockerDenial, Edition, Event, NewDefault, Release, Repo, RepoId, RootlessDocker};
use state_machine::{PutRepo, RaiseRelease, RemoveRepo, SwitchEdition};

use crate::support::workers::job_for;
use crate::support::{
    Cluster, NODE, REPO, START, job, node_facts, push_to_main, put_named_repo, put_repo, run,
};

const OTHER: RepoId = RepoId(2);

fn upgraded(mut cluster: Cluster) -> Cluster {
    cluster.upgrade_to_fourth_release();
    cluster
}

fn repo(cluster: &Cluster, id: RepoId) -> &Repo {
    cluster.state.repos.get(&id).expect("it is registered")
}

fn changes(cluster: &Cluster, id: RepoId, to: Edition) -> Vec<(&'static str, bool)> {
    let changes = options::changes_in_edition(repo(cluster, id), to);
    changes.into_iter().map(|change| (change.name, change.is_on)).collect()
}

fn change_repo(cluster: &mut Cluster, change: impl FnOnce(&mut PutRepo)) {
    let state_machine::Command::PutRepo(mut put) = put_repo(REPO, "https://example.com/o/r", None) else {
        panic!()
    };
    change(&mut put);
    cluster.reply(put.into());
}

#[test]
fn new_cluster_has_the_newest_edition() {
    let mut cluster = upgraded(Cluster::default());
    cluster.reply(put_named_repo(OTHER, "o/new"));
    assert_eq!((cluster.state.edition(), repo(&cluster, OTHER).edition()), (Edition::V0_4, Edition::V0_4));
    assert_eq!(docker_access(repo(&cluster, OTHER), &push_to_main()), DockerAccess::Rootless);
}

#[test]
fn founded_edition_holds_from_the_first_entry_and_outlasts_the_agreement() {
    for edition in Edition::ALL {
        let mut cluster = Cluster::default();
        cluster.done(state_machine::InitCluster {
            cluster: domain::ClusterId(1),
            token: domain::TokenId(1),
            token_hash: [1; 32],
            edition: Some(edition).into(),
        });
        assert_eq!(cluster.state.edition(), edition);

        cluster.register(node_facts(NODE.0, "0.6.0"));
        cluster.done(RaiseRelease { to: Release::SIXTH });
        cluster.reply(put_named_repo(OTHER, "o/new"));
        assert_eq!(cluster.state.edition(), edition);
        assert_eq!(repo(&cluster, OTHER).edition(), edition);
    }
}

#[test]
fn upgraded_cluster_keeps_its_defaults_also_for_new_repositories() {
    for old in [Cluster::new(), Cluster::of_second_release(), Cluster::of_third_release()] {
        let mut cluster = upgraded(old);
        cluster.reply(put_named_repo(OTHER, "o/new"));
        assert_eq!([REPO, OTHER].map(|id| repo(&cluster, id).edition()), [Edition::V0_2, Edition::V0_3]);
        let access = docker_access(repo(&cluster, OTHER), &push_to_main());
        assert!(matches!(access, DockerAccess::Denied(DockerDenial::OldEdition { .. })), "{access:?}");
    }
}

#[test]
fn switch_gives_the_defaults_of_every_later_edition_and_keeps_lists() {
    let mut cluster = upgraded(Cluster::of_third_release());
    change_repo(&mut cluster, |put| {
        put.trust.submodules = Some(vec!["o/lib".to_owned()]);
        put.shares_actions = true.into();
    });
    let announced = changes(&cluster, REPO, Edition::V0_4);
    let of_options =
        "build_merge job_statuses share_status_names separate_volumes rootless_docker listed_action_users";
    let defaults = NewDefault::ALL.iter().filter(|one| Edition::V0_4.has(**one));
    let expected = of_options.split(' ').chain(defaults.map(|one| one.as_str()));
    assert_eq!(announced, Vec::from_iter(expected.map(|one| (one, true))));
    cluster.done(SwitchEdition { to: Edition::V0_4, includes_cluster: false, repos: vec![REPO] });
    let switched = repo(&cluster, REPO);
    assert!(switched.checks.builds_merge && switched.trust.separates_volumes);
    assert_eq!(switched.trust.submodules, Some(vec!["o/lib".to_owned()]));
    assert_eq!(switched.trust.action_users, Some(vec!["o/*".to_owned()]));
    assert_eq!(cluster.state.edition(), Edition::V0_3);
}

#[test]
fn edition_waits_for_its_release_and_then_for_a_switch() {
    let mut cluster = Cluster::of_fourth_release();
    let switch = SwitchEdition { to: Edition::V0_5, includes_cluster: true, repos: vec![REPO] };
    assert_eq!(
        state_machine::check_release(&cluster.state, &switch.clone().into()),
        Err((Release::FIFTH, Release::FOURTH))
    );
    cluster.register(node_facts(NODE.0, "0.5.0"));
    cluster.done(RaiseRelease { to: Release::FIFTH });
    assert_eq!([cluster.state.edition(), repo(&cluster, REPO).edition()], [Edition::V0_4; 2]);
    assert_eq!(state_machine::check_release(&cluster.state, &switch.clone().into()), Ok(()));
    cluster.done(switch);
    assert_eq!([cluster.state.edition(), repo(&cluster, REPO).edition()], [Edition::V0_5; 2]);
}

#[test]
fn going_back_keeps_stored_settings() {
    let mut cluster = upgraded(Cluster::of_third_release());
    let switch = |to| SwitchEdition { to, includes_cluster: true, repos: vec![REPO] };
    cluster.done(switch(Edition::V0_4));
    let defaults = NewDefault::ALL.iter().filter(|one| one.since() == Edition::V0_4).map(|one| one.as_str());
    let lost = Vec::from_iter(["rootless_docker"].into_iter().chain(defaults).map(|name| (name, false)));
    assert_eq!(changes(&cluster, REPO, Edition::V0_3), lost);
    cluster.done(switch(Edition::V0_3));
    assert!(repo(&cluster, REPO).trust.separates_volumes);
    assert!(cluster.refused(switch(Edition::V0_2)).contains("lift protections"));
}

#[test]
fn forks_get_an_engine_only_if_an_administrator_allows_it_and_never_one_with_root() {
    let mut cluster = upgraded(Cluster::default());
    let fork = Event { from_fork: true, ..push_to_main() };
    for (has_root, chosen, expected) in [
        (false, None, "Rootless LowTrust"),
        (false, Some(RootlessDocker::Off), "TurnedOff LowTrust"),
        (false, Some(RootlessDocker::All), "Rootless Rootless"),
        (true, None, "Rootful LowTrust"),
        (true, Some(RootlessDocker::All), "Rootful Rootless"),
    ] {
        change_repo(&mut cluster, |put| {
            put.docker = has_root.into();
            put.rootless_docker = chosen.into();
        });
        for (event, word) in [push_to_main(), fork.clone()].iter().zip(expected.split(' ')) {
            let access = format!("{:?}", docker_access(repo(&cluster, REPO), event));
            assert!(access.contains(word), "{has_root} {chosen:?}: {access}");
        }
    }
}

fn raise_to_fifth(cluster: &mut Cluster) {
    cluster.register(node_facts(NODE.0, "0.5.0"));
    cluster.done(RaiseRelease { to: Release::FIFTH });
}

#[test]
fn job_of_the_oldest_edition_waits_for_its_labels_for_ever() {
    let mut cluster = Cluster::of_second_release();
    cluster.push(vec![run(1, vec![job_for("windows")])]);
    let due = domain::Timestamp(START + domain::limits::MISSING_LABELS_MILLIS);
    raise_to_fifth(&mut cluster);
    assert_eq!(cluster.state.expired_jobs(due), []);
    cluster.done(SwitchEdition { to: Edition::V0_3, includes_cluster: false, repos: vec![REPO] });
    assert_eq!(cluster.state.expired_jobs(due), [job(1, 0)]);
}

#[test]
fn preset_of_the_fourth_release_stays_until_an_older_edition_is_chosen() {
    let imposed = |cluster: &Cluster, id| {
        [
            cluster.state.repo_has(id, NewDefault::QuietJobTokens),
            cluster.state.cluster_has(NewDefault::ProxyFirst),
        ]
    };
    let mut cluster = upgraded(Cluster::of_third_release());
    cluster.push(vec![run(1, vec![job_for("windows")])]);
    let due = domain::Timestamp(START + domain::limits::MISSING_LABELS_MILLIS);
    assert_eq!(cluster.state.expired_jobs(due), [job(1, 0)], "logs of 0.4 must replay alike");
    assert_eq!(imposed(&cluster, REPO), [true; 2]);
    raise_to_fifth(&mut cluster);
    change_repo(&mut cluster, |put| put.public_badges = true.into());
    cluster.reply(put_named_repo(OTHER, "o/new"));
    assert_eq!(cluster.state.expired_jobs(due), [job(1, 0)]);
    assert_eq!([REPO, OTHER].map(|id| imposed(&cluster, id)), [[true; 2]; 2]);
    assert!(!cluster.state.repo_has(REPO, NewDefault::RunnerImage));
    assert!(changes(&cluster, OTHER, Edition::V0_3).contains(&("quiet_job_tokens", false)));
    cluster.done(SwitchEdition { to: Edition::V0_3, includes_cluster: false, repos: vec![REPO, OTHER] });
    assert_eq!(imposed(&cluster, REPO), [false, true]);
    cluster.done(SwitchEdition { to: Edition::V0_3, includes_cluster: true, repos: vec![] });
    assert_eq!(imposed(&cluster, REPO), [false; 2]);
}

#[test]
fn upgraded_cluster_without_repositories_keeps_its_release_and_a_new_one_has_none() {
    let mut old = upgraded(Cluster::of_third_release());
    old.reply(RemoveRepo { id: REPO }.into());
    for (mut cluster, kept) in [(old, Some(Release::FOURTH)), (Cluster::default(), None)] {
        raise_to_fifth(&mut cluster);
        assert_eq!(cluster.state.kept_release(), kept);
        assert!(cluster.state.cluster_has(NewDefault::ProxyFirst));
    }
}

#[test]
fn job_without_a_size_and_the_queue_stay_as_in_the_last_release() {
    for (mut cluster, has_fair_memory, groups) in [
        (Cluster::new(), false, 1),
        (Cluster::of_second_release(), false, 0),
        (Cluster::of_third_release(), true, 0),
    ] {
        raise_to_fifth(&mut cluster);
        cluster.push(vec![run(1, vec![domain::NewJob { is_unsized: true.into(), ..job_for("linux") }])]);
        assert_eq!(cluster.state.jobs.get(&job(1, 0)).unwrap().sizing.has_fair_memory, has_fair_memory);
        assert_eq!(cluster.state.policy().groups.len(), groups);
        assert!(!cluster.state.repo_has(REPO, NewDefault::QuietJobTokens));
    }
}
