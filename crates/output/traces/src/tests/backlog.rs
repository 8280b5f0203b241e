//! Which runs a leader sends, also after a change of leader or a restart.

use domain::{Change, ChangeId, ChangeSubject, Outcome, RunChange, RunId, Timestamp};

use super::cluster::Cluster;
use crate::Backlog;
use crate::backlog::MAX_RUNS;

fn waiting(backlog: &Backlog) -> Vec<u128> {
    backlog.oldest(usize::MAX).iter().map(|run| run.id.0).collect()
}

fn catch_up(backlog: &mut Backlog, cluster: &Cluster) {
    let known = cluster.changes.partition_point(|change| change.id <= backlog.seen());
    backlog.record(&cluster.changes[known..], cluster.backlog.seen());
}

/// Run 1 is exported, and run 2 waits.
fn leader() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.finish_small_run(1);
    cluster.export();
    cluster.finish_small_run(2);
    cluster
}

#[test]
fn next_leader_sends_only_what_the_last_one_has_not() {
    let mut cluster = leader();
    let mut follower = Backlog::new(0);
    catch_up(&mut follower, &cluster);
    assert_eq!(waiting(&follower), [1, 2]);
    follower.follow(cluster.backlog.position());
    assert_eq!(waiting(&follower), [2]);
    cluster.export();
    follower.follow(cluster.backlog.position());
    cluster.finish_small_run(3);
    catch_up(&mut follower, &cluster);
    follower.lead();
    assert_eq!(waiting(&follower), [3]);
}

#[test]
fn restarted_peer_learns_from_the_leader_which_old_runs_wait() {
    let cluster = leader();
    let mut restarted = Backlog::new(cluster.index);
    restarted.follow(cluster.backlog.position());
    restarted.lead();
    catch_up(&mut restarted, &cluster);
    assert_eq!(waiting(&restarted), [2]);
}

#[test]
fn restarted_peer_that_leads_at_once_repeats_no_old_run() {
    for has_replayed in [false, true] {
        let mut cluster = leader();
        let mut restarted = Backlog::new(cluster.index);
        restarted.miss(ChangeId::end_of(cluster.index));
        assert!(restarted.needs_position() && !restarted.take_gap());
        restarted.miss(ChangeId::end_of(cluster.index + 1));
        assert!(restarted.take_gap() && !restarted.take_gap());
        if has_replayed {
            catch_up(&mut restarted, &cluster);
        }
        restarted.lead();
        cluster.finish_small_run(3);
        catch_up(&mut restarted, &cluster);
        assert_eq!(waiting(&restarted), [3]);
    }
}

#[test]
fn full_backlog_drops_its_oldest_runs() {
    let finish = |index: u64| Change {
        id: ChangeId { index, ordinal: 0 },
        at: Timestamp(1),
        subject: ChangeSubject::Run {
            run: RunId(index.into()),
            repo: None,
            how: RunChange::Finished(Outcome::Succeeded),
        },
    };
    let last = MAX_RUNS as u64 + 2;
    let mut backlog = Backlog::new(0);
    assert_eq!(backlog.record(&Vec::from_iter((1..=last).map(finish)), finish(last).id), 2);
    assert_eq!(backlog.waiting_runs(), MAX_RUNS);
    assert_eq!(backlog.position(), 3);
}
