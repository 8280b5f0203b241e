//! People, their roles, enabled repositories and the audit log.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::sync::Arc;

use cluster_state::{Denial, ForgeFacts, WaitReason};
use domain::limits::{MAX_TOKENS_PER_PERSON, ROLE_MILLIS};
use domain::{
    ConnectionKind, ConnectionSettings, Event, Fence, ForgeAccess, Grant, NewJob, PersonId, Policy,
    Principal, Profile, Reply, RepoId, Right, Role, RunId, Sealed, Subject, Timestamp, TokenId,
};
use state_machine::{Command, CreateOwnToken, CreateToken};

use crate::support::{Cluster, NODE, REPO, START, job, push_to_main, put_environment, put_named_repo, run};

pub const ADA: u128 = 21;
const BOB: u128 = 22;
const APP: RepoId = RepoId(7);

fn sealed(byte: u8) -> Sealed {
    Sealed([byte].into())
}

fn cluster() -> Cluster {
    with_people(Cluster::new())
}

pub fn with_people(mut cluster: Cluster) -> Cluster {
    let settings = ConnectionSettings {
        kind: ConnectionKind::Gitea,
        url: "https://forge.example".to_owned(),
        api_url: String::new(),
        client_id: String::new(),
        secrets: sealed(1),
        groups: vec!["acme".to_owned()],
        enable_all: Vec::new(),
        groups_claim: String::new(),
        scopes: Vec::new(),
        app_url: String::new(),
        has_forge_names: false.into(),
        sign_in_urls: Vec::new().into(),
    };
    cluster.done(state_machine::PutConnection {
        name: "forge".into(),
        settings: settings.into(),
        expected_version: None,
    });
    cluster.done(sign_in(ADA, ADA, "ada", Some(Right::Submit)));
    cluster.done(sign_in(BOB, BOB, "bob", None));
    cluster
}

fn profile(name: &str, groups: &[&str], right: Option<Right>) -> Arc<Profile> {
    let groups = groups.iter().map(ToString::to_string).collect();
    let roles = Vec::from_iter(right.map(|it| (REPO, it)));
    Arc::new(Profile { name: name.into(), groups, roles, mail: Default::default() })
}

fn sign_in(person: u128, token: u128, name: &str, right: Option<Right>) -> state_machine::SignIn {
    state_machine::SignIn {
        person: PersonId(person),
        connection: "forge".into(),
        subject: name.into(),
        profile: profile(name, &["acme"], right),
        repos_version: Fence(0),
        credentials: sealed(1),
        token: TokenId(token),
        hash: [token as u8; 32],
        address: None,
    }
}

fn grant(repos: &[&str]) -> Arc<Grant> {
    Arc::new(Grant { repos: repos.iter().map(ToString::to_string).collect(), ad_hoc: false })
}

fn give(cluster: &mut Cluster, person: u128, role: Role, repos: &[&str]) {
    cluster.done(state_machine::PutRole {
        principal: Principal::Person(PersonId(person)),
        role,
        grant: grant(repos),
    });
}

fn right(cluster: &Cluster, token: u128, subject: Subject) -> Option<Right> {
    let state = &cluster.state;
    state.right_for(&state.permissions(TokenId(token), state.now).unwrap(), subject)
}

fn refusal(reply: Reply) -> String {
    let Reply::Refused(refusal) = reply else { panic!("{reply:?}") };
    refusal.to_string()
}

fn own_token(id: u128, right: Right, millis: u64, repos: Option<&[&str]>) -> Command {
    let expires_at = Some(Timestamp(START + millis));
    let grant = repos.map(grant).into();
    CreateOwnToken(CreateToken {
        id: TokenId(id),
        name: "t".to_owned(),
        hash: [id as u8; 32],
        right,
        expires_at,
        grant,
    })
    .into()
}

fn facts(name: &str) -> ForgeFacts {
    let clone_url = format!("https://forge.example/{name}.git");
    ForgeFacts {
        id: 70,
        owner_id: 1,
        name: name.parse().unwrap(),
        clone_url,
        is_public: true,
        is_archived: false.into(),
    }
}

fn enable(name: &str) -> Command {
    let webhook_secret = sealed(2);
    let access = ForgeAccess::default();
    state_machine::EnableRepo {
        disabled_workflows: Default::default(),
        environments: None.into(),
        shadow: Default::default(),
        id: APP,
        connection: "forge".into(),
        facts: facts(name),
        webhook_secret,
        access,
        expected_version: None,
    }
    .into()
}

fn follow(facts: ForgeFacts) -> state_machine::UpdateLinkedRepo {
    state_machine::UpdateLinkedRepo {
        repo: APP,
        facts: Some(facts),
        is_missing: false,
        access: None,
        pushes_checked_until: None,
    }
}

#[test]
fn right_is_the_highest_of_the_forge_and_the_given_roles() {
    let cluster = &mut cluster();
    let rights = |cluster: &Cluster| {
        [Subject::Repo(REPO), Subject::AdHocJobs, Subject::Operations, Subject::Cluster]
            .map(|it| right(cluster, ADA, it))
    };
    assert_eq!(rights(cluster), [Some(Right::Submit), None, None, None]);
    give(cluster, ADA, Role::Viewer, &["*"]);
    give(cluster, ADA, Role::Operator, &[]);
    assert_eq!(rights(cluster), [Some(Right::Submit), None, Some(Right::Admin), Some(Right::Read)]);
    let principal = Principal::Group { connection: "forge".into(), name: "acme".to_owned() };
    cluster.done(state_machine::PutRole { principal, role: Role::Administrator, grant: grant(&[]) });
    assert_eq!(rights(cluster), [Some(Right::Admin); 4]);
}

#[test]
fn access_ends_with_the_membership_the_credentials_or_a_day_without_renewal() {
    let cluster = &mut cluster();
    let person = PersonId(ADA);
    let denial = |cluster: &Cluster, at| cluster.state.permissions(TokenId(ADA), Timestamp(at)).err();
    assert_eq!(denial(cluster, START + ROLE_MILLIS - 1), None);
    assert_eq!(denial(cluster, START + ROLE_MILLIS), Some(Denial::SignInExpired("forge".into())));
    let renew = |groups| state_machine::RenewPerson {
        person,
        profile: Some(profile("ada", groups, None)),
        repos_version: Fence(0),
    };
    cluster.done(renew(&["other"]));
    assert_eq!(denial(cluster, START), Some(Denial::NotAdmitted("forge".into())));
    cluster.done(renew(&["acme"]));
    // One node has refreshed the credentials. The provider rejects the old ones when another node tries too.
    cluster.done(state_machine::ReplaceCredentials { person, old: sealed(1), new: sealed(2) });
    cluster.done(state_machine::ReplaceCredentials { person, old: sealed(1), new: Sealed::default() });
    assert_eq!(denial(cluster, START), None);
    cluster.done(state_machine::ReplaceCredentials { person, old: sealed(2), new: Sealed::default() });
    assert_eq!(denial(cluster, START), Some(Denial::SignInExpired("forge".into())));
    cluster.done(state_machine::RemoveConnection { name: "forge".into() });
    assert!(cluster.state.people.is_empty() && cluster.state.tokens.is_empty());
}

#[test]
fn own_token_is_limited_by_its_person_and_cannot_widen_itself() {
    let cluster = &mut cluster();
    assert_eq!(cluster.apply_by(ADA, own_token(31, Right::Admin, 1000, Some(&["*"]))), Reply::Done);
    assert_eq!(cluster.apply_by(ADA, own_token(32, Right::Read, 1000, None)), Reply::Done);
    assert_eq!(
        [31, 32].map(|id| right(cluster, id, Subject::Repo(REPO))),
        [Some(Right::Submit), Some(Right::Read)]
    );
    for (by, command) in [
        (31, own_token(33, Right::Read, 1000, None)),
        (32, own_token(33, Right::Submit, 1000, None)),
        (32, own_token(33, Right::Read, 1001, None)),
    ] {
        assert!(refusal(cluster.apply_by(by, command)).contains("allow more or last longer"));
    }
    assert!(
        refusal(cluster.apply_by(BOB, state_machine::RevokeOwnToken { id: TokenId(31) }.into()))
            .contains("no token")
    );
    for token in 100..=100 + MAX_TOKENS_PER_PERSON as u128 {
        cluster.done(sign_in(ADA, token, "ada", None));
    }
    assert_eq!(cluster.state.tokens_of(Some(PersonId(ADA))).count(), MAX_TOKENS_PER_PERSON + 2);
}

#[test]
fn only_reviewers_review_and_not_their_own_push() {
    let cluster = &mut cluster();
    give(cluster, BOB, Role::Developer, &["*"]);
    let environment = |reviewer: Principal| {
        let Command::PutEnvironment(put) = put_environment("live", true, Some(true)) else { unreachable!() };
        state_machine::PutEnvironment { reviewers: Some(vec![reviewer]).into(), ..put }
    };
    cluster.done(environment(Principal::Person(PersonId(ADA))));
    let deploy = NewJob { environment: Some("live".to_owned()), ..NewJob::named("deploy") };
    cluster.event(Event { sender: "Ada".to_owned(), ..push_to_main() }, vec![run(1, vec![deploy])], None);
    let review = |approve| Command::from(state_machine::ReviewJob::new(job(1, 0), approve, "x".to_owned()));
    assert!(refusal(cluster.apply_by(BOB, review(false))).contains("the reviewers forge:ada"));
    assert!(refusal(cluster.apply_by(ADA, review(true))).contains("approving it yourself"));
    cluster.done(environment(Principal::Group { connection: "forge".into(), name: "acme".to_owned() }));
    assert!(refusal(cluster.apply_by(BOB, review(true))).contains("cannot be told from the pusher"));
    cluster.state.connections.update(&"forge".into(), |connection| {
        *Arc::make_mut(&mut connection.settings).has_forge_names = true;
    });
    assert_eq!(cluster.apply_by(BOB, review(true)), Reply::Done);
}

#[test]
fn enabled_repository_keeps_its_id_and_exact_grants_through_a_rename() {
    let cluster = &mut cluster();
    assert!(refusal(cluster.apply_by(ADA, enable("ada/app"))).contains("only an administrator"));
    assert_eq!(cluster.apply_by(ADA, enable("acme/app")), Reply::Repo { id: APP, existed: false });
    give(cluster, BOB, Role::Viewer, &["acme/app"]);
    assert_eq!(
        cluster.apply_by(ADA, state_machine::SetPublic { repo: APP, is_public: true }.into()),
        Reply::Done
    );
    cluster.done(follow(ForgeFacts { is_public: false, ..facts("acme/shop") }));
    let (id, repo) = cluster.state.find_repo(&"acme/shop".parse().unwrap()).unwrap();
    assert_eq!(
        (id, repo.sealing_name(), cluster.state.is_public(Subject::Repo(APP))),
        (APP, "acme/app", false)
    );
    assert_eq!(
        [ADA, BOB].map(|who| right(cluster, who, Subject::Repo(APP))),
        [Some(Right::Admin), Some(Right::Read)]
    );
    cluster.reply(put_named_repo(RepoId(8), "acme/taken"));
    for (name, why) in
        [("acme/taken", "a different repository"), ("payments/shop", "must add that organisation")]
    {
        let records = cluster.state.audit.len();
        cluster.done(follow(facts(name)));
        assert_eq!(cluster.state.audit.len(), records);
        assert!(
            fetch_error(cluster).contains(why)
                && cluster.state.repos.get(&APP).unwrap().name.as_str() == "acme/shop"
        );
        assert_eq!(cluster.state.repos.get(&APP).unwrap().clone_url, facts(name).clone_url);
    }
    assert_eq!(cluster.apply_by(ADA, state_machine::DisableRepo { repo: APP }.into()), Reply::Done);
    let Command::EnableRepo(mut again) = enable("acme/shop") else { unreachable!() };
    again.expected_version = cluster.state.repos.get(&APP).map(|repo| repo.version);
    assert!(cluster.refused(Command::EnableRepo(again)).contains("enabling it by a rule"));
}

fn fetch_error(cluster: &Cluster) -> Arc<str> {
    cluster.state.contacts.get(&(APP, domain::ContactKind::Fetch)).unwrap().error.clone().unwrap()
}

#[test]
fn repository_that_is_moved_to_an_outsider_is_no_longer_built() {
    let cluster = &mut cluster();
    cluster.apply_by(ADA, enable("acme/app"));
    cluster.done(follow(ForgeFacts { owner_id: 2, ..facts("eve/app") }));
    assert!(fetch_error(cluster).contains("no longer built") && cluster.state.repo_links.is_empty());
}

#[test]
fn schedules_rest_while_the_forge_does_not_find_the_repository() {
    let cluster = &mut cluster();
    cluster.apply_by(ADA, enable("acme/app"));
    let path = "n.yml".to_owned();
    let cron = "0 2 * * *".to_owned();
    let zone = String::new();
    let schedule =
        domain::Schedule { path: path.clone(), cron: cron.clone(), zone: zone.clone(), last: Timestamp(0) };
    cluster
        .state
        .triggers
        .insert(APP, domain::Triggers { schedules: [schedule].into(), ..Default::default() });
    let first =
        state_machine::Tick { id: domain::DeliveryId(1), repo: APP, path, cron, zone, due: Timestamp(1) };
    cluster.done(state_machine::UpdateLinkedRepo {
        facts: None,
        is_missing: true,
        ..follow(facts("acme/app"))
    });
    assert_eq!(cluster.apply(first.clone()), Reply::Done);
    cluster.done(follow(facts("acme/app")));
    assert!(matches!(
        cluster.apply(state_machine::Tick { due: Timestamp(2), ..first }),
        Reply::Delivery { .. }
    ));
}

#[test]
fn only_an_administrator_enables_a_repository_that_was_registered_by_hand() {
    let cluster = &mut cluster();
    cluster.reply(
        state_machine::PutRepo::new(APP, "acme/app".parse().unwrap(), facts("acme/app").clone_url, sealed(3))
            .into(),
    );
    let Command::EnableRepo(new) = enable("acme/app") else { unreachable!() };
    let adopt = Command::from(state_machine::EnableRepo {
        expected_version: cluster.state.repos.get(&APP).map(|it| it.version),
        ..new
    });
    assert!(refusal(cluster.apply_by(ADA, adopt.clone())).contains("registered by hand"));
    assert!(cluster.refused(adopt.clone()).contains("registered by hand"));
    give(cluster, ADA, Role::Administrator, &[]);
    assert_eq!(cluster.apply_by(ADA, adopt), Reply::Repo { id: APP, existed: true });
    assert_eq!(cluster.state.repos.get(&APP).unwrap().trust.submodules, Some(Vec::new()));
}

#[test]
fn reading_the_triggers_does_not_stand_in_for_a_found_push() {
    let mut cluster = Cluster::new();
    let accept = |id: u8, key: &str, only_path: &str| state_machine::AcceptDelivery {
        id: domain::DeliveryId(id.into()),
        repo: REPO,
        key: key.to_owned(),
        digest: [id; 32],
        event: Event { before: "a".to_owned(), commit: "b".to_owned(), ..push_to_main() },
        only_path: only_path.to_owned(),
    };
    cluster.apply(accept(1, "", domain::ONLY_TRIGGERS));
    for (id, is_duplicate) in [(2, false), (3, true)] {
        let reply = cluster.apply(accept(id, &format!("git:{}{id}", domain::RECOVERED_PUSH), ""));
        assert_eq!(reply, Reply::Delivery { id: domain::DeliveryId(2), duplicate: is_duplicate });
    }
}

#[test]
fn failed_expansion_in_shadow_reports_nothing() {
    let mut cluster = Cluster::new();
    cluster
        .done(state_machine::SetShadow { repo: REPO, shadow: Some(domain::Shadow { has_secrets: false }) });
    cluster.push(vec![domain::NewRun::failed(RunId(1), "ci.yml".to_owned(), "it is too large".to_owned())]);
    assert!(!cluster.state.purpose(RunId(1)).reports_result());
}

#[test]
fn late_webhook_of_a_recovered_push_is_a_duplicate() {
    let cluster = &mut cluster();
    let mut is_new = |id, key: &str, [before, commit]: [&str; 2]| {
        let event = domain::Event { before: before.to_owned(), commit: commit.to_owned(), ..push_to_main() };
        let reply = cluster.apply(crate::support::accept(id, key, id as u8, event));
        matches!(reply, Reply::Delivery { duplicate: false, .. })
    };
    assert!(is_new(1, "gitea:feed-1", ["0", "a"]) && is_new(2, "gitea:x", ["a", "b"]));
    assert!(!is_new(3, "gitea:y", ["0", "a"]));
    assert!(is_new(4, "gitea:z", ["b", "a"]), "the branch was forced back");
}

#[test]
fn pool_takes_only_the_jobs_of_its_repositories_and_only_an_administrator_says_which() {
    let cluster = &mut cluster();
    give(cluster, ADA, Role::Operator, &[]);
    cluster.push(vec![run(1, vec![NewJob::named("a")])]);
    let serve = |pattern: &str| {
        let pool_repos =
            std::collections::BTreeMap::from([("default".to_owned(), vec![pattern.to_owned()])]).into();
        Command::from(state_machine::PutPolicy {
            policy: Arc::new(Policy { pool_repos, ..Policy::default() }),
        })
    };
    assert!(refusal(cluster.apply_by(ADA, serve("other/*"))).contains("only an administrator"));
    cluster.done(serve("other/*"));
    assert_eq!(cluster.why(job(1, 0)), Some(WaitReason::ClosedPool { pool: "default".to_owned() }));
    assert!(cluster.plan().is_empty() && !cluster.try_place(job(1, 0)));
    cluster.done(serve("*"));
    assert_eq!(cluster.plan().placements.len(), 1);
}

#[test]
fn each_request_leaves_one_audit_record_until_it_is_archived() {
    let cluster = &mut cluster();
    cluster.push(vec![run(1, vec![NewJob::named("a")])]);
    let rerun = |id| {
        Command::from(state_machine::Rerun {
            id: RunId(id),
            of: RunId(1),
            sender: String::new(),
            key: "k".to_owned(),
        })
    };
    for command in
        [rerun(2), state_machine::CancelRun { run: RunId(1), force: false }.into(), rerun(2), rerun(3)]
    {
        cluster.apply_by(ADA, command);
    }
    let records = |cluster: &Cluster| {
        let all = cluster
            .state
            .audit
            .iter()
            .map(|(_, it)| format!("{} {} {}", it.actor.name, it.action, it.refusal.is_none()));
        Vec::from_iter(all)
    };
    let wanted = [
        "ada sign_in true",
        "bob sign_in true",
        "ada run.rerun false",
        "ada run.cancel true",
        "ada run.rerun true",
    ];
    assert_eq!(records(cluster), wanted);
    let indexes = Vec::from_iter(cluster.state.audit.iter().map(|(index, _)| *index));
    let blob = domain::Blob { digest: [1; 32], size: 1 };
    let archive = state_machine::ArchiveAudit {
        node: NODE,
        first: indexes[0],
        last: indexes[2],
        blob,
        places: Vec::new(),
    };
    cluster.done(archive.clone());
    assert!(cluster.refused(archive).contains("was done already"));
    assert_eq!(records(cluster), wanted[3..]);
}
