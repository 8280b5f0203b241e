//! Who can approve a job, compared with the approvals that are really accepted.

use std::sync::Arc;

use cluster_state::{Approvers, ReviewerObstacle, SelfReview};
use domain::limits::ROLE_MILLIS;
use domain::{
    Event, NewJob, Outcome, PersonId, Principal, Profile, Reply, Right, Sealed, Subject, Timestamp, TokenId,
};
use state_machine::{Command, CreateToken, PutEnvironment, RemovePerson, ReviewJob, RevokeToken};

use crate::support::{Cluster, REPO, create_token, job, push_to_main, put_environment, run};
use crate::teams::{ADA, with_people};

/// Has signed in, and has no role.
const BOB: u128 = 22;
const BOT: u128 = 30;

fn person(id: u128) -> Principal {
    Principal::Person(PersonId(id))
}

fn group(name: &str) -> Principal {
    Principal::Group { connection: "forge".into(), name: name.to_owned() }
}

fn set_rules(cluster: &mut Cluster, approval: bool, prevents_self_review: bool, reviewers: &[Principal]) {
    let Command::PutEnvironment(put) = put_environment("live", approval, Some(prevents_self_review)) else {
        unreachable!()
    };
    cluster.done(PutEnvironment { reviewers: Some(reviewers.to_vec()).into(), ..put });
}

/// A job that Ada has pushed waits for these reviewers.
fn waiting_for(reviewers: &[Principal]) -> Cluster {
    let mut cluster = with_people(Cluster::new());
    cluster.done(create_token(BOT, "bot"));
    set_rules(&mut cluster, true, false, reviewers);

    let deploy = NewJob { environment: Some("live".to_owned()), ..NewJob::named("deploy") };
    cluster.event(Event { sender: "ada".to_owned(), ..push_to_main() }, vec![run(1, vec![deploy])], None);
    cluster
}

fn change_ada(cluster: &mut Cluster, change: impl FnOnce(&mut domain::Person)) {
    cluster.state.people.update(&PersonId(ADA), change);
}

fn approvers(cluster: &Cluster) -> Approvers {
    cluster.state.approvers_of_job(job(1, 0), cluster.state.now).expect("the job waits")
}

/// The leader checks the token's right, and `apply` the environment's rules.
fn is_accepted(cluster: &Cluster, token: u128) -> bool {
    let state = &cluster.state;
    state.token_allows(TokenId(token), Right::Submit, Subject::Repo(REPO)).is_ok()
        && state.check_reviewer(job(1, 0), TokenId(token), true).is_ok()
}

#[track_caller]
fn assert_stuck(cluster: &Cluster, expected: ReviewerObstacle) {
    let found = approvers(cluster);
    assert!(found.able.is_empty(), "{found:?}");
    assert_eq!(Vec::from_iter(found.unable.into_iter().map(|(_, obstacle)| obstacle)), [expected]);
    assert!(cluster.state.tokens.iter().all(|(token, _)| !is_accepted(cluster, token.0)));
}

#[test]
fn person_who_has_lost_access_cannot_approve() {
    let cluster = &mut waiting_for(&[person(ADA)]);
    assert!(is_accepted(cluster, ADA));
    assert_eq!(Vec::from_iter(approvers(cluster).able), [person(ADA)]);

    change_ada(cluster, |ada| {
        ada.profile = Arc::new(Profile { groups: Vec::new(), ..Profile::clone(&ada.profile) })
    });
    assert_stuck(cluster, ReviewerObstacle::HasLeft);

    change_ada(cluster, |ada| ada.credentials = Sealed(Arc::from([])));
    assert_stuck(cluster, ReviewerObstacle::SignInEnded);

    cluster.done(RemovePerson { person: PersonId(ADA) });
    assert_stuck(cluster, ReviewerObstacle::UnknownPerson);
}

#[test]
fn person_who_was_away_can_approve() {
    let cluster = waiting_for(&[person(ADA)]);
    let later = cluster.state.now.plus_millis(2 * ROLE_MILLIS);
    let found = cluster.state.approvers_of_job(job(1, 0), later).expect("the job waits");
    assert_eq!(Vec::from_iter(found.able), [person(ADA)]);
}

#[test]
fn person_without_the_right_and_group_without_members_cannot_approve() {
    assert_stuck(&waiting_for(&[person(BOB)]), ReviewerObstacle::LacksRight);
    assert_stuck(&waiting_for(&[person(0)]), ReviewerObstacle::UnknownPerson);
    assert_stuck(&waiting_for(&[group("nobody")]), ReviewerObstacle::NoKnownMember);

    let cluster = &mut waiting_for(&[group("acme")]);
    assert_eq!(Vec::from_iter(approvers(cluster).able), [person(ADA)]);
    cluster.done(RemovePerson { person: PersonId(ADA) });
    assert_stuck(cluster, ReviewerObstacle::NoAbleMember);
    cluster.done(state_machine::RemoveConnection { name: "forge".into() });
    assert_stuck(cluster, ReviewerObstacle::RemovedConnection);
}

#[test]
fn token_that_is_revoked_expired_or_too_weak_cannot_approve() {
    let cluster = &mut waiting_for(&[Principal::Token(TokenId(BOT))]);
    assert!(is_accepted(cluster, BOT) && approvers(cluster).unable.is_empty());
    cluster.done(RevokeToken { id: TokenId(BOT) });
    assert_stuck(cluster, ReviewerObstacle::RevokedToken);

    let Command::CreateToken(usual) = create_token(31, "reader") else { unreachable!() };
    let end = cluster.now + 1000;
    cluster.done(CreateToken { right: Right::Read, expires_at: Some(Timestamp(end)), ..usual });
    set_rules(cluster, true, false, &[Principal::Token(TokenId(31))]);
    assert_stuck(cluster, ReviewerObstacle::LacksRight);
    cluster.set_time(end);
    assert_stuck(cluster, ReviewerObstacle::ExpiredToken);
}

#[test]
fn pusher_cannot_approve_and_a_new_reviewer_frees_the_waiting_job() {
    let cluster = &mut waiting_for(&[]);
    set_rules(cluster, true, true, &[]);
    let found = approvers(cluster);
    assert!(found.able.is_empty() && !is_accepted(cluster, ADA) && !is_accepted(cluster, BOT));
    assert_eq!(Vec::from_iter(found.self_reviews), [SelfReview::StartedRun, SelfReview::UnlistedToken]);

    // The job goes on waiting for its reviewers if the environment no longer asks for approval.
    set_rules(cluster, false, true, &[person(ADA)]);
    assert_stuck(cluster, ReviewerObstacle::SelfReview(SelfReview::StartedRun));

    let bot = Principal::Token(TokenId(BOT));
    set_rules(cluster, true, true, &[person(ADA), bot.clone()]);
    assert_eq!(Vec::from_iter(approvers(cluster).able), [bot]);
    assert_eq!(cluster.apply_by(BOT, ReviewJob::new(job(1, 0), true, "bot".to_owned()).into()), Reply::Done);
    assert_eq!(cluster.state.approvers_of_job(job(1, 0), cluster.state.now), None);

    // The pusher may approve a rollback that somebody else starts, but no rerun.
    cluster.finish(job(1, 0), Outcome::Succeeded);
    let able = |is_rollback| {
        let found =
            cluster.state.approvers_of_repeat(job(1, 0), is_rollback, Some(TokenId(BOT)), cluster.state.now);
        Vec::from_iter(found.expect("it needs approval").able)
    };
    assert_eq!(able(true), [person(ADA)]);
    assert_eq!(able(false), []);
}
