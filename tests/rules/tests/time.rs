//! What a wrong clock does to the state, and what its correction undoes.

use std::sync::Arc;

use domain::{
    Event, EventKind, NewJob, Outcome, Policy, Right, Schedule, TimeJump, Timestamp, TokenId, Triggers,
};
use state_machine::{CreateJoinToken, CreateToken, PutPolicy};

use crate::support::workers::{hash, job_for, pool};
use crate::support::{Cluster, REPO, START, job, run, submit};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
const YEAR: u64 = 365 * DAY;

impl Cluster {
    fn create_token_until(&mut self, id: u64, end: u64) {
        self.done(CreateToken {
            id: TokenId(id.into()),
            name: "script".to_owned(),
            hash: hash(id),
            right: Right::Submit,
            expires_at: Some(Timestamp(end)),
            grant: None.into(),
        });
    }

    fn accepts_token(&self, id: u128) -> bool {
        self.state.permissions(TokenId(id), Timestamp(self.now)).is_ok()
    }

    fn has_passed(&self, deadline: u64) -> bool {
        self.state.has_passed(Timestamp(deadline), Timestamp(self.now))
    }
}

#[test]
fn skipped_time_counts_towards_no_deadline() {
    let mut cluster = Cluster::new();
    let deadline = START + 10 * DAY;
    assert!(!cluster.at(START + YEAR).has_passed(deadline), "no entry has recorded the jump yet");
    assert!(cluster.has_passed(START), "this was over before the jump");
    cluster.set_time(START + YEAR);
    cluster.idle_until(deadline + YEAR - 1);
    assert!(!cluster.has_passed(deadline));
    assert!(cluster.has_passed(START + YEAR + DAY), "this was set after the jump");
    assert!(cluster.at(deadline + YEAR).has_passed(deadline));
}

#[test]
fn outages_add_up_and_are_forgotten_once_they_delay_nothing() {
    let mut cluster = Cluster::new();
    let deadline = START + 2 * DAY;
    cluster.set_time(START + 3 * DAY);
    cluster.idle_until(START + 4 * DAY);
    cluster.set_time(START + 14 * DAY);
    assert_eq!(cluster.state.without_jumps(Timestamp(START), cluster.state.now), Timestamp(START + DAY));
    cluster.idle_until(START + 15 * DAY - 1);
    assert!(!cluster.has_passed(deadline));
    cluster.idle_until(START + 15 * DAY);
    assert!(cluster.has_passed(deadline));
    cluster.idle_until(START + 25 * DAY);
    assert!(cluster.state.time_jumps.is_empty(), "{:?}", cluster.state.time_jumps);
}

#[test]
fn idle_leader_writes_often_enough_that_no_jump_is_recorded() {
    let mut cluster = Cluster::new();
    let mut entries = 0;
    for hour in 1..=100 {
        if cluster.state.needs_time(Timestamp(START + hour * HOUR)) {
            cluster.set_time(START + hour * HOUR);
            entries += 1;
        }
    }
    assert_eq!((entries, cluster.state.time_jumps.len()), (14, 0));
}

#[test]
fn token_outlives_a_jump_by_a_day_at_most_and_works_again_after_the_correction() {
    let mut cluster = Cluster::new();
    cluster.create_token_until(1, START + 30 * DAY);
    cluster.create_token_until(2, START + HOUR);
    cluster.set_time(START + YEAR);
    cluster.create_token_until(3, START + YEAR + MINUTE);
    assert_eq!([1, 2, 3].map(|id| cluster.accepts_token(id)), [true; 3]);
    cluster.idle_until(START + YEAR + HOUR);
    assert_eq!([1, 2, 3].map(|id| cluster.accepts_token(id)), [true, false, false]);
    cluster.idle_until(START + YEAR + 3 * DAY);
    // Creating a token removes the expired ones.
    cluster.create_token_until(4, START + 2 * YEAR);
    assert!(!cluster.accepts_token(1));
    cluster.set_time(START + 3 * DAY);
    assert_eq!([1, 2].map(|id| cluster.accepts_token(id)), [true, false]);
}

#[test]
fn jump_forgets_no_webhook_and_fails_no_waiting_job() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![job_for("gpu")])]);
    let keys = cluster.state.keys.len();
    cluster.set_time(START + YEAR);
    assert_eq!((cluster.state.keys.len(), cluster.state.expired_jobs(cluster.state.now)), (keys, Vec::new()));
    cluster.idle_until(START + YEAR + DAY + 1);
    assert_eq!(
        (cluster.state.keys.len(), cluster.state.expired_jobs(cluster.state.now)),
        (0, vec![job(1, 0)])
    );
}

#[test]
fn correction_restarts_what_a_future_time_has_stopped() {
    let mut cluster = Cluster::new();
    let mut policy = Policy::default();
    policy.cluster.starts_per_minute = Some(1);
    cluster.done(PutPolicy { policy: policy.into() });
    cluster.at(START + YEAR).done(state_machine::PutPool(Arc::new(pool("burst", 1))));
    cluster.at(START + HOUR).add_machines("burst", &[7]);
    let schedule = Schedule {
        path: "n.yml".to_owned(),
        cron: "0 2 * * *".to_owned(),
        zone: String::new(),
        last: Timestamp(0),
    };
    let triggers = Triggers { schedules: [schedule].into(), ..Triggers::default() };
    cluster.event(Event::new(EventKind::Push), Vec::new(), Some(triggers));
    (1..=2).for_each(|id| drop(cluster.reply(submit(run(id, vec![NewJob::named("a")])))));
    cluster.finish(job(1, 0), Outcome::Succeeded);

    let now = START + 2 * HOUR;
    let join_token = CreateJoinToken {
        id: TokenId(9),
        name: "n9".to_owned(),
        hash: hash(9),
        expires_at: Timestamp(now + HOUR),
    };
    cluster.at(now).refused(join_token.clone());
    assert!(!cluster.try_place(job(2, 0)), "the minute of the first start never ends");
    assert!(cluster.state.needs_time(Timestamp(now)));

    cluster.set_time(now);
    let state = &cluster.state;
    let jumps = Vec::from_iter(state.time_jumps.iter().map(|(_, jump)| *jump));
    assert_eq!(jumps, [TimeJump { from: Timestamp(START + YEAR), to: Timestamp(now) }]);
    let times = [
        state.now,
        state.triggers.get(&REPO).unwrap().schedules[0].last,
        state.pools.first().unwrap().1.grown_at,
        state.machines.first().unwrap().1.added_at,
        state.jobs.get(&job(2, 0)).unwrap().queued_at,
    ];
    assert_eq!(times, [Timestamp(now); 5]);
    cluster.done(join_token);
    assert!(cluster.at(now + MINUTE).try_place(job(2, 0)));
}

#[test]
fn small_lead_is_waited_out() {
    let mut cluster = Cluster::new();
    assert!(!cluster.state.needs_time(Timestamp(START - 30_000)));
    cluster.set_time(START - 30_000);
    assert_eq!((cluster.state.now, cluster.state.time_jumps.len()), (Timestamp(START), 0));
}

#[test]
fn clock_that_starts_in_1970_ends_no_token() {
    let mut cluster = Cluster::new();
    cluster.idle_until(3 * DAY);
    cluster.create_token_until(1, 30 * DAY);
    cluster.set_time(1000);
    cluster.set_time(3 * DAY + MINUTE);
    cluster.idle_until(30 * DAY - 1);
    assert!(cluster.accepts_token(1));
    assert!(!cluster.at(30 * DAY).accepts_token(1));
}

#[test]
fn correction_revives_no_join_token_that_has_expired_by_the_wrong_clock() {
    let mut cluster = Cluster::new();
    cluster.set_time(START + YEAR);
    for (id, lifetime) in [(1, MINUTE), (2, HOUR)] {
        let expires_at = Timestamp(START + YEAR + lifetime);
        cluster.done(CreateJoinToken {
            id: TokenId(id.into()),
            name: format!("n{id}"),
            hash: hash(id),
            expires_at,
        });
    }
    cluster.set_time(START + YEAR + 10 * MINUTE);
    cluster.set_time(START + 10 * MINUTE);
    let ends = Vec::from_iter(cluster.state.join_tokens.iter().map(|(_, token)| token.expires_at.0));
    assert_eq!(ends, [START + 10 * MINUTE, START + HOUR]);
}
