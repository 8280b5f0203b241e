//! The migration to release 0.7, which gives every repository today's behaviour.

use cluster_state::replay::{find_preset, kept_options, replaced_options};
use cluster_state::{ClusterState, ForgeFacts, Retention, docker_access, options};
use domain::limits::DAY_MILLIS;
use domain::replay::{OldRule, Preset};
use domain::{
    AuditRecord, ConnectionKind, ConnectionSettings, DockerAccess, ForgeAccess, JobState, NewJob, NodeId,
    Outcome, Release, RepoId, RunId, Sealed, Timestamp, Triggers,
};
use serde_json::{Value, json};
use state_machine::{
    AdoptSettings, AnnounceSettings, Apply, EnableRepo, Entry, PutConnection, PutPool, SetProtectedBranches,
    SwitchPreset,
};

use super::OTHER;
use super::workers::{boot, worker};
use crate::support::workers::{job_for, pool};
use crate::support::{
    Cluster, MAIN, NODE, REPO, START, create_token, job, push_to_main, put_environment, run, submit,
};

const OLD_RULES: [OldRule; 19] = [
    OldRule::EndlessWaitForLabels,
    OldRule::FixedJobSize,
    OldRule::RetriedDeployments,
    OldRule::PushingTokens,
    OldRule::UnknownReviewers,
    OldRule::IgnoredForgeState,
    OldRule::UnreportedDeployments,
    OldRule::TrustedNamedRefs,
    OldRule::PathStatuses,
    OldRule::UnlimitedTags,
    OldRule::RepeatedPushes,
    OldRule::RunsForReturningRefs,
    OldRule::ForgottenSkippedPushes,
    OldRule::LastingStatements,
    OldRule::LateFailures,
    OldRule::ArrivalOrder,
    OldRule::NoWarmUps,
    OldRule::OutsidersReachPrivate,
    OldRule::EmptyEnvironments,
];

/// Returns a cluster for each edition and each release that can have it, with a repository of that edition.
fn old_clusters() -> Vec<Cluster> {
    let releases =
        [Release::FIRST, Release::SECOND, Release::THIRD, Release::FOURTH, Release::FIFTH, Release::SIXTH];

    let mut clusters = Vec::from(Preset::ALL.map(Cluster::in_edition));
    for (position, first) in releases.into_iter().enumerate() {
        for last in position..releases.len() {
            let mut cluster = Cluster::founded_with(first);
            releases[position..=last].iter().for_each(|release| cluster.upgrade_to(*release));
            clusters.push(cluster);
        }
    }
    clusters
}

fn describe(cluster: &Cluster) -> String {
    format!("edition {} in release {}", cluster.repo().preset(), cluster.state.release)
}

fn migrated(mut cluster: Cluster) -> Cluster {
    cluster.upgrade_to(Release::SEVENTH);
    cluster
}

fn options_of(cluster: &Cluster, id: RepoId) -> Value {
    let repo = cluster.state.repos.get(&id).expect("it is registered");
    options::all().map(|row| (row.key(), row.value(repo))).collect()
}

fn assert_options(cluster: &Cluster, id: RepoId, expected: &Value, case: &str) {
    let found = options_of(cluster, id);
    for (key, value) in expected.as_object().expect("keys and values") {
        assert_eq!(&found[key], value, "{key} of {case}");
    }
}

/// The options that the migration gives to everybody who has not chosen them.
fn todays_defaults() -> Value {
    json!({
        "builds_merge": true,
        "combined_status": true,
        "job_statuses": true,
        "approve_forks": true,
        "held_senders": ["Copilot", "copilot-swe-agent[bot]", "anthropic-code-agent[bot]", "openai-code-agent[bot]"],
        "approve_public_targets": true,
        "protected_refs": [],
        "separate_volumes": true,
        "docker": false,
        "submodules": [],
        "shares_actions": false,
    })
}

fn migration_records(cluster: &Cluster) -> Vec<&AuditRecord> {
    let records = cluster.state.audit.iter().map(|(_, record)| &**record);
    records.filter(|record| &*record.action == "defaults.migrate").collect()
}

/// Links `o/r` to a forge that protects the branch `release`.
fn link(cluster: &mut Cluster) {
    let settings = ConnectionSettings {
        kind: ConnectionKind::Gitea,
        url: "https://example.com".to_owned(),
        api_url: String::new(),
        client_id: String::new(),
        secrets: Sealed([1].into()),
        groups: vec!["o".to_owned()],
        enable_all: Vec::new(),
        groups_claim: String::new(),
        scopes: Vec::new(),
        app_url: String::new(),
        has_forge_names: false.into(),
        sign_in_urls: Vec::new().into(),
    };
    cluster.done(PutConnection { name: "forge".into(), settings: settings.into(), expected_version: None });

    let repo = cluster.repo();
    let facts = ForgeFacts {
        id: 7,
        owner_id: 1,
        name: repo.name.clone(),
        clone_url: repo.clone_url.clone(),
        is_public: false,
        is_archived: false.into(),
    };
    let enable = EnableRepo {
        id: REPO,
        connection: "forge".into(),
        facts,
        webhook_secret: Sealed([1].into()),
        access: ForgeAccess::default(),
        expected_version: Some(repo.version),
        disabled_workflows: Vec::new().into(),
        environments: None.into(),
        shadow: None.into(),
    };
    cluster.apply_by(super::ADMIN, enable.into());
    assert!(cluster.state.repo_links.contains(&REPO));
    cluster.done(SetProtectedBranches { repo: REPO, names: vec!["release".to_owned()] });
}

fn read_default_branch(cluster: &mut Cluster) {
    let triggers = Triggers { git_ref: MAIN.to_owned(), ..Triggers::default() };
    cluster.event(push_to_main(), Vec::new(), Some(triggers));
}

#[test]
fn repository_gets_todays_defaults_but_keeps_three() {
    for cluster in old_clusters() {
        let case = describe(&cluster);
        let (rootless_docker, reuse_setup, shares_status_names) = match cluster.repo().preset() {
            Preset::V0_2 => ("off", false, false),
            Preset::V0_3 => ("off", false, true),
            Preset::V0_4 => ("trusted", false, true),
            Preset::V0_5 | Preset::V0_6 => ("trusted", true, true),
        };
        let kept = json!({
            "rootless_docker": rootless_docker,
            "reuse_setup": reuse_setup,
            "shares_status_names": shares_status_names,
        });

        let cluster = migrated(cluster);
        assert_options(&cluster, REPO, &todays_defaults(), &case);
        assert_options(&cluster, REPO, &kept, &case);
        let has_engine = docker_access(cluster.repo(), &push_to_main()) == DockerAccess::Rootless;
        assert_eq!(has_engine, rootless_docker == "trusted", "{case}");
    }
}

#[test]
fn later_repository_is_like_one_of_a_new_cluster() {
    let expected = options_of(&Cluster::founded_with(Release::SEVENTH), REPO);
    for cluster in old_clusters() {
        let case = describe(&cluster);
        let mut cluster = migrated(cluster);
        cluster.add_repo(OTHER, "o/new");

        assert_eq!(options_of(&cluster, OTHER), expected, "{case}");
        let others =
            json!({ "rootless_docker": "trusted", "reuse_setup": true, "shares_status_names": true });
        assert_options(&cluster, OTHER, &others, &case);
    }
}

#[test]
fn chosen_options_stay() {
    let everywhere = json!({
        "approve_forks": false,
        "docker": true,
        "labels": ["big"],
        "shells": false,
        "submodules": ["o/lib"],
        "shares_actions": true,
        "shares_actions_with": ["p/*"],
        "protected_refs": ["release/*"],
        "held_senders": ["robot"],
        "retry_flaky": true,
    });
    for (preset, chosen) in [
        (Preset::V0_2, json!({ "rootless_docker": "all", "reuse_setup": true, "shares_status_names": true })),
        (
            Preset::V0_3,
            json!({ "rootless_docker": "trusted", "builds_merge": false, "separate_volumes": false }),
        ),
        (
            Preset::V0_4,
            json!({ "rootless_docker": "off", "job_statuses": false, "shares_status_names": false }),
        ),
        (Preset::V0_5, json!({ "reuse_setup": false, "combined_status": false })),
        (Preset::V0_6, json!({ "approve_public_targets": false })),
    ] {
        let mut cluster = Cluster::in_edition(preset);
        link(&mut cluster);
        cluster.choose(&everywhere);
        cluster.choose(&chosen);

        let cluster = migrated(cluster);
        assert_options(&cluster, REPO, &everywhere, &preset.to_string());
        assert_options(&cluster, REPO, &chosen, &preset.to_string());
    }
}

#[test]
fn actions_that_were_shared_with_everybody_are_shared_with_their_owner() {
    let mut cluster = Cluster::in_edition(Preset::V0_2);
    cluster.choose(&json!({ "shares_actions": true }));
    assert_eq!(options_of(&migrated(cluster), REPO)["shares_actions_with"], json!(["o/*"]));
}

#[test]
fn branch_that_the_forge_protects_gains_no_trust() {
    for (preset, knows_default_branch, protected_refs, is_trusted) in [
        (Preset::V0_2, true, json!(["refs/heads/main"]), false),
        (Preset::V0_3, true, json!(["refs/heads/main"]), false),
        (Preset::V0_3, false, json!(["refs/heads/.none"]), false),
        (Preset::V0_4, true, json!([]), true),
        (Preset::V0_5, true, json!([]), true),
    ] {
        let mut cluster = Cluster::in_edition(preset);
        link(&mut cluster);
        if knows_default_branch {
            read_default_branch(&mut cluster);
        }
        assert_eq!(cluster.repo().protects("refs/heads/release", MAIN), is_trusted, "{preset}");

        let mut cluster = migrated(cluster);
        assert_eq!(options_of(&cluster, REPO)["protected_refs"], protected_refs, "{preset}");
        assert_eq!(cluster.repo().protects("refs/heads/release", MAIN), is_trusted, "{preset}");
        assert!(cluster.repo().protects(MAIN, MAIN));
        // A list that fails the checks would block every later change of the repository.
        cluster.choose(&json!({ "public_badges": true }));
    }
}

#[test]
fn no_old_rule_holds_afterwards() {
    for mut cluster in old_clusters() {
        let case = describe(&cluster);
        cluster.push(vec![run(1, vec![NewJob::named("test")])]);
        cluster.reply(submit(run(2, vec![NewJob::named("ad hoc")])));
        let mut cluster = migrated(cluster);
        cluster.add_repo(OTHER, "o/new");

        let state = &cluster.state;
        let removed = RepoId(99);
        for rule in OLD_RULES {
            assert!(
                ![REPO, OTHER, removed].iter().any(|id| state.repo_follows(*id, rule)),
                "{rule:?} of {case}"
            );
            assert!(![1, 2].iter().any(|id| state.run_follows(RunId(*id), rule)), "{rule:?} of {case}");
            assert!(!state.repos.iter().any(|(_, repo)| repo.preset().follows(rule)), "{rule:?} of {case}");
        }
        assert_eq!(state.defaults_to_migrate(), [], "{case}");

        cluster.push(vec![run(3, vec![NewJob { is_unsized: true.into(), ..job_for("linux") }])]);
        assert!(cluster.state.jobs.get(&job(3, 0)).unwrap().sizing.has_fair_memory, "{case}");
    }
}

/// Returns the tables that lack a key which they had before.
fn tables_with_lost_rows(before: &ClusterState, after: &ClusterState) -> Vec<&'static str> {
    let mut names = Vec::new();
    macro_rules! compare {
        ($($(#[$doc:meta])* $table:ident: $record:ident($key:ty => $value:ty) of $owner:ident $(naming $named:ident)?,)*) => {
            $(if before.$table.iter().any(|(key, _)| !after.$table.contains(key)) {
                names.push(stringify!($table));
            })*
        };
    }
    cluster_state::tables!(compare);
    names
}

#[test]
fn no_table_loses_a_row() {
    for mut cluster in old_clusters() {
        let case = describe(&cluster);
        cluster.done(create_token(21, "script"));
        cluster.done(put_environment("live", true, None));
        read_default_branch(&mut cluster);
        let deploy = NewJob { environment: Some("live".to_owned()), ..NewJob::named("deploy") };
        cluster.push(vec![run(1, vec![NewJob::named("test")])]);
        cluster.finish(job(1, 0), Outcome::Failed);
        cluster.push(vec![run(2, vec![NewJob::named("lint"), NewJob::named("test"), deploy])]);
        cluster.start(job(2, 0));
        cluster.accept(100, push_to_main());

        let before = cluster.state.clone();
        let mut cluster = migrated(cluster);
        let mut lost = tables_with_lost_rows(&before, &cluster.state);
        // This table holds nothing but the old defaults.
        lost.retain(|table| *table != "recorded_kept_release");
        assert_eq!(lost, [""; 0], "{case}");

        assert_eq!(cluster.states(2), [JobState::Running, JobState::Queued, JobState::Held], "{case}");
        cluster.finish(job(2, 0), Outcome::Succeeded);
        cluster.finish(job(2, 1), Outcome::Succeeded);
    }
}

fn adopt(cluster: &mut Cluster, values: domain::settings::Values) {
    cluster.done(AnnounceSettings { node: NODE, values: values.into() });
    cluster.done(AdoptSettings { nodes: vec![NODE] });
}

/// Returns for how many days runs, logs and artifacts are kept. Output never outlasts its run.
fn kept_days(cluster: &Cluster, own: Retention) -> [u64; 3] {
    let agreed = own.agreed_in(&cluster.state);
    let runs = agreed.run_millis.expect("it is agreed") / DAY_MILLIS;
    let logs = agreed.log_millis.expect("it is agreed") / DAY_MILLIS;
    [runs, logs.min(runs), cluster.state.default_artifact_days().unwrap_or(runs).min(runs)]
}

#[test]
fn retention_does_not_shrink() {
    let times =
        |[run_hours, log_days, artifact_days]: [u64; 3]| Retention { run_hours, log_days, artifact_days };
    let with_run = Retention::WITH_RUN;

    // Each case has a node's own settings, what release 0.6 made of them, and the days that hold afterwards.
    for (preset, own, announced, days) in [
        (Preset::V0_3, [0, 0, 0], [720, with_run, with_run], [400, 90, 90]),
        (Preset::V0_3, [0, 7, 0], [720, 7, with_run], [400, 7, 90]),
        (Preset::V0_3, [24_000, 0, 0], [24_000, with_run, with_run], [1000, 1000, 1000]),
        (Preset::V0_4, [0, 0, 0], [9600, 90, 90], [400, 90, 90]),
        (Preset::V0_5, [0, 200, 300], [9600, 200, 300], [400, 200, 300]),
    ] {
        let mut cluster = Cluster::in_edition(preset);
        adopt(&mut cluster, times(announced).to_values());
        let before = kept_days(&cluster, times(announced));

        let mut cluster = migrated(cluster);
        let until_announcement = kept_days(&cluster, times(own));
        adopt(&mut cluster, Retention::fill_in(times(own).to_values()));

        assert_eq!(kept_days(&cluster, times(own)), days, "{own:?}");
        for after in [until_announcement, days] {
            assert!(before.iter().zip(after).all(|(old, new)| *old <= new), "{before:?} became {after:?}");
        }
    }
}

#[test]
fn queued_job_needs_no_release_any_more() {
    let needed = |cluster: &Cluster, id| *cluster.state.jobs.get(&job(id, 0)).unwrap().needed_release;
    let mut cluster = Cluster::in_edition(Preset::V0_5);
    cluster.push(vec![run(1, vec![job_for("cloud")])]);
    assert_eq!(needed(&cluster, 1), Some(Release::FIFTH));

    let mut cluster = migrated(cluster);
    cluster.push(vec![run(2, vec![job_for("cloud")])]);
    assert_eq!([1, 2].map(|id| needed(&cluster, id)), [None; 2]);
}

#[test]
fn audit_record_says_what_has_changed_for_which_repository() {
    let mut cluster = Cluster::in_edition(Preset::V0_4);
    for (id, to) in [(2, Preset::V0_5), (3, Preset::V0_5), (4, Preset::V0_6)] {
        cluster.add_repo(RepoId(id), &format!("o/r{id}"));
        cluster.done(SwitchPreset { to, includes_cluster: true, repos: vec![RepoId(id)] });
        cluster.done(SwitchPreset { to: Preset::V0_4, includes_cluster: true, repos: Vec::new() });
    }

    let cluster = migrated(cluster);
    let [record] = migration_records(&cluster)[..] else { panic!("{:?}", cluster.state.audit) };
    assert_eq!(&*record.actor.name, "upgrade");

    let options = "held_senders=[\"Copilot\",\"copilot-swe-agent[bot]\",\"anthropic-code-agent[bot]\",\
                   \"openai-code-agent[bot]\"] approve_public_targets=true";
    for part in [
        format!("o/r had the defaults of 0.4; now combined_status=true {options}. "),
        format!("o/r2, o/r3 had the defaults of 0.5; now {options}. "),
        "the cluster had the defaults of 0.4. ".to_owned(),
    ] {
        assert!(record.target.contains(&part), "{part:?} is not in {:?}", record.target);
    }
    assert!(!record.target.contains("o/r4"));
}

#[test]
fn every_old_cluster_gets_one_audit_record_unless_it_had_todays_defaults() {
    for cluster in old_clusters() {
        let case = describe(&cluster);
        let is_behind = cluster.repo().preset() != Preset::V0_6;
        let cluster = migrated(cluster);

        let records = migration_records(&cluster);
        assert_eq!(records.len(), usize::from(is_behind), "{case}");
        assert!(records.iter().all(|record| record.target.contains("o/r had the defaults of")), "{case}");
    }
}

#[test]
fn new_cluster_gets_no_audit_record() {
    assert!(migration_records(&migrated(Cluster::before_agreement())).is_empty());
}

#[test]
fn audit_record_names_each_of_a_thousand_repositories() {
    let mut cluster = Cluster::in_edition(Preset::V0_3);
    let names = Vec::from_iter((1000..2000).map(|id| (RepoId(id), format!("team/project-{id}"))));
    for (id, name) in &names {
        // Without the invariants, which would take their time.
        let entry = Entry::new(Timestamp(START), cluster.registration_of(*id, name).into());
        cluster.index += 1;
        cluster.state.apply(cluster.index, &entry);
    }

    let cluster = migrated(cluster);
    let [record] = migration_records(&cluster)[..] else { panic!("there is not exactly one record") };
    for (_, name) in &names {
        assert_eq!(record.target.matches(name).count(), 1, "{name}");
    }
    assert!(record.target.len() < 25_000, "repositories with the same changes share their description");
}

#[test]
fn late_switch_is_refused() {
    let mut cluster = migrated(Cluster::in_edition(Preset::V0_4));
    let before = cluster.repo().clone();
    for to in Preset::ALL {
        let refusal = cluster.refused(SwitchPreset { to, includes_cluster: true, repos: vec![REPO] });
        assert!(refusal.contains("release 0.7 has no editions"), "{refusal}");
    }
    assert_eq!((cluster.repo(), cluster.state.preset()), (&before, Preset::V0_6));
}

/// Returns a migrated cluster in which the worker 2 has stayed on this release.
fn migrated_with_worker(release: Release) -> Cluster {
    let mut cluster = Cluster::in_edition(Preset::V0_5);
    cluster.done(PutPool(pool("a", 1).into()));
    boot(&mut cluster, 2, release);
    migrated(cluster)
}

#[test]
fn only_workers_from_the_sixth_release_on_can_register() {
    let mut cluster = migrated_with_worker(Release::FIFTH);
    for release in [Release::FOURTH, Release::FIFTH] {
        assert!(cluster.refused(worker(2, release)).contains("agreed on release 0.7"), "{release}");
    }
    cluster.register(worker(2, Release::SIXTH));
    cluster.register(worker(2, Release::SEVENTH));
}

#[test]
fn worker_that_has_stayed_behind_gets_jobs_only_from_the_sixth_release_on() {
    for (release, jobs) in [(Release::SIXTH, 1), (Release::FIFTH, 0), (Release::FOURTH, 0)] {
        let mut cluster = migrated_with_worker(release);
        cluster.push(vec![run(1, vec![job_for("cloud")])]);
        cluster.place_all();
        assert_eq!(cluster.state.held_jobs(NodeId(2)).count(), jobs, "{release}");
    }
}

#[test]
fn edit_before_the_agreement_turns_no_old_default_into_a_choice() {
    let mut cluster = Cluster::in_edition(Preset::V0_6);
    cluster.done(SwitchPreset { to: Preset::V0_5, includes_cluster: false, repos: vec![REPO] });
    let before = cluster.repo().clone();

    let mut edited =
        cluster.state.new_repo(before.name.clone(), before.clone_url.clone(), Sealed([1].into()));
    options::inherit(&mut edited, &before, true);
    cluster.reply(state_machine::PutRepo::from_record(REPO, edited).into());

    assert_eq!(options_of(&migrated(cluster), REPO)["approve_public_targets"], true);
}

#[test]
fn settings_file_that_names_an_edition_keeps_the_same_options() {
    let off = ("rootless_docker", json!("off"));
    let no_reuse = ("reuse_setup", json!(false));
    let own_names = ("shares_status_names", json!(false));
    let kept_in = |name| find_preset(name).map(kept_options);

    assert_eq!(kept_in("0.2"), Some(vec![off.clone(), no_reuse.clone(), own_names]));
    assert_eq!(kept_in("0.3"), Some(vec![off, no_reuse.clone()]));
    assert_eq!(kept_in("0.4"), Some(vec![no_reuse]));
    for latest in ["0.5", "0.6", " 0.6 "] {
        assert_eq!(kept_in(latest), Some(Vec::new()), "{latest:?}");
    }
    for unknown in ["", "0.1", "0.7", "0.4.0", "latest"] {
        assert_eq!(kept_in(unknown), None, "{unknown:?}");
    }
}

#[test]
fn settings_file_that_names_an_edition_has_old_defaults_that_are_replaced() {
    let replaced_in = |preset| Value::from_iter(replaced_options(preset));

    let of_oldest = json!({
        "builds_merge": false, "separate_volumes": false, "job_statuses": false, "combined_status": false,
        "held_senders": [], "approve_public_targets": false,
    });
    assert_eq!(replaced_in(Preset::V0_2), of_oldest);
    assert_eq!(replaced_in(Preset::V0_5), json!({ "held_senders": [], "approve_public_targets": false }));
    assert_eq!(replaced_in(Preset::V0_6), json!({}));
}
