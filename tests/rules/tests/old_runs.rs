//! Finished runs leave the state, come back, and expire.

use std::sync::Arc;

use cluster_state::{RUNS_IN_MEMORY, RerunScope, Retention, RunGroup};
use domain::limits::DAY_MILLIS;
use domain::{
    ArchivedOutput, AttemptId, Blob, LogRemoval, NewJob, Outcome, OutputKind, RunId, SealedLog, Timestamp,
};
use state_machine::{
    AdoptSettings, AnnounceSettings, Apply, ArchiveRuns, ExpireHistory, ReliefStep, RelieveDisk, RestoreRuns,
    SealLogs,
};

use crate::segments::{self, RECORDS, restore};
use crate::support::{Cluster, NODE, REPO, START, job, rerun, run};

const fn blob(n: u8) -> Blob {
    Blob { digest: [n; 32], size: 100 }
}

fn attempt(run: u128) -> AttemptId {
    AttemptId { job: job(run, 0), number: 1 }
}

fn finish(cluster: &mut Cluster, id: u128) {
    cluster.finish(job(id, 0), Outcome::Failed);
    let log = SealedLog { blob: blob(id as u8), frame_bytes: 3 };
    cluster.done(SealLogs { node: NODE, logs: vec![(attempt(id), Some(log))] });
}

fn with_finished_run() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![NewJob::named("a")])]);
    finish(&mut cluster, 1);
    cluster
}

fn archive(group: &RunGroup) -> ArchiveRuns {
    segments::archive(group, NODE, Timestamp(START))
}

/// Returns the run's group and the key of its segment.
fn with_old_run() -> (Cluster, RunGroup, u64) {
    let mut cluster = with_finished_run();
    let group = cluster.state.run_group(&[RunId(1)]);
    cluster.done(archive(&group));
    let segment = cluster.index;
    (cluster, group, segment)
}

/// Lets time pass without a jump.
fn on_day(cluster: &mut Cluster, day: u64) -> Timestamp {
    cluster.now = START + day * DAY_MILLIS;
    cluster.state.now = Timestamp(cluster.now);
    cluster.state.now
}

fn adopt(cluster: &mut Cluster, retention: Retention) {
    let values = Arc::new(Retention::fill_in(retention.to_values()));
    cluster.done(AnnounceSettings { node: NODE, values });
    cluster.done(AdoptSettings { nodes: vec![NODE] });
}

#[test]
fn run_comes_back_as_it_left_and_keeps_its_log_meanwhile() {
    let (mut cluster, group, segment) = with_old_run();
    let state = &cluster.state;
    assert!(state.runs.is_empty() && state.jobs.is_empty() && state.deliveries.is_empty());
    assert_eq!(Vec::from_iter(state.used_blobs()), [RECORDS, blob(1)]);

    cluster.done(restore(segment, group.clone()));
    let mut restored = cluster.state.run_group(&[RunId(1)]);
    restored.records.retain(|record| !matches!(record, cluster_state::Record::RestoredRun(..)));
    assert_eq!(restored, group);
    assert_eq!(Vec::from_iter(cluster.state.used_blobs()), [blob(1)]);
    assert_eq!(cluster.state.copy_locations(&blob(1).digest).len(), 1);
    cluster.refused(restore(segment, group));
    cluster.reply(rerun(2, 1, RerunScope::Failed).into());
}

#[test]
fn run_that_has_changed_or_got_a_rerun_meanwhile_stays() {
    let mut cluster = with_finished_run();
    let before_the_rerun = archive(&cluster.state.run_group(&[RunId(1)]));
    cluster.reply(rerun(2, 1, RerunScope::Failed).into());
    cluster.refused(before_the_rerun);
    cluster.refused(archive(&cluster.state.run_group(&[RunId(1), RunId(2)])));

    finish(&mut cluster, 2);
    cluster.refused(archive(&cluster.state.run_group(&[RunId(1)])));
    let before_the_deletion = archive(&cluster.state.run_group(&[RunId(1), RunId(2)]));
    cluster.reply(state_machine::DeleteLogs { run: RunId(1), job: None }.into());
    cluster.refused(before_the_deletion);
    cluster.done(archive(&cluster.state.run_group(&[RunId(1), RunId(2)])));
}

#[test]
fn group_is_due_once_all_its_runs_are_old_and_their_logs_are_sealed() {
    let mut cluster = with_finished_run();
    let due = |cluster: &mut Cluster, day| {
        let now = on_day(cluster, day);
        cluster.state.runs_to_archive(now, 30 * DAY_MILLIS).concat()
    };
    assert!(due(&mut cluster, 20).is_empty());
    cluster.reply(rerun(2, 1, RerunScope::Failed).into());
    cluster.finish(job(2, 0), Outcome::Succeeded);
    assert!(due(&mut cluster, 40).is_empty() && due(&mut cluster, 60).is_empty());
    cluster.done(SealLogs { node: NODE, logs: vec![(attempt(2), None)] });
    assert_eq!(due(&mut cluster, 60), [[RunId(1), RunId(2)]]);
}

#[test]
fn busy_repository_keeps_only_its_newest_runs_beyond_a_day() {
    let mut cluster = Cluster::new();
    let count = RUNS_IN_MEMORY as u128 + 600;
    for id in 1..=count {
        let failed = domain::NewRun::failed(RunId(id), "ci.yml".to_owned(), "invalid".to_owned());
        // Without the invariants, which would take their time.
        let accept = crate::support::accept_for(REPO, domain::DeliveryId(id));
        let assign = state_machine::AssignExpansion { delivery: domain::DeliveryId(id), node: NODE };
        let fence = domain::Fence(cluster.index + 2);
        let expand = crate::support::expanded((domain::DeliveryId(id), fence), vec![failed], None, None);
        for command in [accept, assign.into(), expand] {
            cluster.index += 1;
            cluster.state.apply(cluster.index, &state_machine::Entry::new(Timestamp(START), command));
        }
    }
    let due = |cluster: &Cluster, now| cluster.state.runs_to_archive(now, 30 * DAY_MILLIS).concat().concat();
    assert!(due(&cluster, Timestamp(START + DAY_MILLIS - 1)).is_empty());
    let now = on_day(&mut cluster, 1);
    assert_eq!(due(&cluster, now), Vec::from_iter((1..=600).map(RunId)));
}

#[test]
fn new_cluster_keeps_logs_for_90_days_and_runs_for_400() {
    let (mut cluster, group, segment) = with_old_run();
    adopt(&mut cluster, Retention::default());
    let expired = |cluster: &mut Cluster, day| {
        let now = on_day(cluster, day);
        state_machine::expired_history(&cluster.state, Retention::default().agreed_in(&cluster.state), now)
    };
    assert!(expired(&mut cluster, 89).is_empty());
    let logs = expired(&mut cluster, 90);
    assert_eq!(logs, ExpireHistory { segments: Vec::new(), outputs: vec![(segment, OutputKind::Logs)] });
    cluster.done(logs);
    assert_eq!(Vec::from_iter(cluster.state.used_blobs()), [RECORDS]);
    assert!(expired(&mut cluster, 399).is_empty());
    assert_eq!(expired(&mut cluster, 400).segments, [segment]);

    cluster.done(restore(segment, group));
    assert_eq!(cluster.state.deleted_logs.get(&attempt(1)), Some(&LogRemoval::Expired));
    assert_eq!(cluster.state.used_blobs().count(), 0);
}

#[test]
fn output_stays_as_long_as_its_run_if_only_the_time_of_runs_is_chosen() {
    let times = |own: Retention| {
        let Retention { run_hours, log_days, artifact_days } = own.with_defaults();
        [run_hours, log_days, artifact_days]
    };
    let with_run = Retention::WITH_RUN;

    assert_eq!(times(Retention::default()), [9600, 90, 90]);
    assert_eq!(times(Retention { run_hours: 8760, ..Retention::default() }), [8760, with_run, with_run]);
    assert_eq!(times(Retention { log_days: 30, ..Retention::default() }), [9600, 30, 90]);
}

#[test]
fn history_that_an_earlier_release_has_shortened_is_replayed() {
    let (mut cluster, _, segment) = with_old_run();
    on_day(&mut cluster, 30);
    let first = ExpireHistory { segments: Vec::new(), outputs: vec![(segment, OutputKind::Logs)] };
    let shorten = RelieveDisk { node: NODE, step: ReliefStep::ShortenHistory(first) };
    cluster.done(RelieveDisk { node: NODE, step: ReliefStep::Warn });
    cluster.refused(shorten.clone());
    on_day(&mut cluster, 31);
    cluster.done(shorten);
    let record = cluster.state.audit.get(&cluster.index).unwrap();
    assert_eq!(*record.target, format!("logs of 1 run of 1970-01-01, up to {}", RunId(1)));
}

#[test]
fn disk_that_fills_is_seen_days_ahead_and_files_of_jobs_do_not_count() {
    const HOUR: u64 = 3_600_000;
    let days_left = |free: fn(u64) -> u64, hours: u64| {
        let mut samples = cluster_state::DiskSamples::default();
        (0..=hours).for_each(|hour| samples.add(domain::Timestamp(hour * HOUR), free(hour)));
        samples.days_left()
    };

    assert_eq!(days_left(|hour| 192 - hour, 23), None, "it has watched for less than a day");
    assert_eq!(days_left(|hour| 192 - hour, 48), Some(6));
    assert_eq!(days_left(|hour| 1000 - hour, 48), None);
    assert_eq!(days_left(|hour| 192 - hour.saturating_sub(168), 216), Some(6), "a quiet week came first");
    assert_eq!(days_left(|hour| if hour % 24 < 16 { 200 } else { 1 }, 47), None);
    assert_eq!(days_left(|hour| if hour < 48 { 192 - hour } else { 900 }, 48), None, "the disk was enlarged");
}

#[test]
fn log_that_was_forgotten_in_its_bundle_stays_forgotten() {
    let mut cluster = with_finished_run();
    let group = cluster.state.run_group(&[RunId(1)]);
    let mut command = archive(&group);
    let without_copies = ArchivedOutput { bundle: Some(blob(201)), bundled: 1, ..ArchivedOutput::default() };
    Arc::make_mut(&mut command.segment).outputs.insert(OutputKind::Logs, without_copies);
    cluster.done(command);
    let segment = cluster.index;
    assert_eq!(cluster.state.lost_output().history.logs, 1);
    cluster.done(state_machine::ForgetLostOutput);
    cluster.done(RestoreRuns { single: [].into(), ..restore(segment, group) });
    assert_eq!(cluster.state.lost_output(), cluster_state::LostOutput::default());
}

#[test]
fn bundled_log_stays_while_a_fetched_backup_counts_as_kept() {
    let mut cluster = with_finished_run();
    cluster.done(state_machine::RecordBackup { node: NODE, index: Some(cluster.index).into() });
    let mut command = archive(&cluster.state.run_group(&[RunId(1)]));
    let bundled = ArchivedOutput { bundle: Some(blob(201)), bundled: 1, ..ArchivedOutput::default() };
    Arc::make_mut(&mut command.segment).outputs.insert(OutputKind::Logs, bundled);
    cluster.done(command);
    for (day, may_go) in [(29, false), (30, true)] {
        let now = on_day(&mut cluster, day);
        assert_eq!(cluster.state.may_delete_blob(&blob(1).digest, now), may_go);
    }
    cluster.done(state_machine::ReportBackups { node: NODE, is_bucket: false, folder: Arc::default() });
    assert!(cluster.state.replaced_blobs.is_empty() && cluster.state.unlisted_backups.is_empty());
}

#[test]
fn verdict_is_the_same_while_its_run_is_archived() {
    let mut cluster = with_finished_run();
    let verdict = cluster.state.verdict(REPO, "c");
    assert!(verdict.result.is_red());
    let group = cluster.state.run_group(&[RunId(1)]);
    cluster.done(archive(&group));
    assert_eq!(cluster.state.verdict(REPO, "c"), verdict);
    cluster.done(restore(cluster.index, group));
    assert_eq!(cluster.state.verdict(REPO, "c"), verdict);
    assert!(cluster.state.commits.is_empty());
}
