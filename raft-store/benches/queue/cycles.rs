//! Enqueues, takes and finishes jobs on three voters. The clients are in the parent, and each waits for its
//! answer before it submits again. The voters together have one slot for each client. The clock stops when the
//! last job has finished on every voter.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use domain::{AttemptId, Fence};
use raft_store::Client;
use state_machine::Command;
use tokio::task::JoinSet;

use crate::scheduler::Scheduler;
use crate::voters::{Cluster, Voter, parent_lines};
use crate::{Result, jobs};

const VOTERS: usize = 3;

pub async fn run(clients: usize, seconds: u64) -> Result {
    let mut cluster = Cluster::start(VOTERS)?;
    cluster.read_lines().await?;
    let client = cluster.client().await?;
    let since = Instant::now();
    let until = since + Duration::from_secs(seconds);
    let tasks: JoinSet<_> = (0..clients).map(|_| submit_until(client.clone(), until)).collect();
    let cycles = tasks.join_all().await.into_iter().sum::<Result<usize>>()?;
    for process in &mut cluster.processes {
        process.write_line(&cycles.to_string()).await?;
    }
    cluster.read_lines().await?;
    let seconds = since.elapsed().as_secs_f64();
    let starts = cluster.read_lines().await?;
    let starts = starts.iter().map(|line| Ok(line.parse::<usize>()?)).sum::<Result<usize>>()?;
    jobs::check_count("starts by runners", starts, cycles)?;
    client.shutdown().await;
    let rate = cycles as f64 / seconds;
    let stage = serde_json::json!({ "clients": clients, "cycles": cycles, "seconds": seconds, "cycles_per_second": rate });
    println!("{:#}", serde_json::json!({ "record_bytes": jobs::SPEC_BYTES, "stages": [stage] }));
    Ok(())
}

/// Returns the number of jobs. They have no idempotency keys, because a broker's messages have none either.
async fn submit_until(client: Client, until: Instant) -> Result<usize> {
    let mut submitted = 0;
    while Instant::now() < until {
        let key = String::new();
        let sender = "bench".to_owned();
        let run = jobs::new_run(1);
        let submit = Command::from(state_machine::SubmitRun {
            key,
            digest: [0; 32],
            sender,
            run,
            max_open_jobs: u32::MAX,
        });
        client.propose(submit).await?.accepted()?;
        submitted += 1;
    }
    Ok(submitted)
}

pub async fn serve(voter: Voter, clients: usize) -> Result {
    let slots = u16::try_from((clients + voter.number) / VOTERS).map_err(|_| "too many clients")?;
    voter.register(slots).await?;
    let starts = Cell::new(0);
    tokio::select! {
        Err(error) = schedule(&voter), if voter.leads() => Err(error),
        Err(error) = run_attempts(&voter, &starts) => Err(error),
        done = answer_parent(&voter, &starts) => done,
    }
}

async fn answer_parent(voter: &Voter, starts: &Cell<usize>) -> Result {
    let mut parent = parent_lines()?;
    println!("ready");
    let submitted: usize = parent.next_line().await?.ok_or("the parent has failed")?.parse()?;
    voter.wait_for("the last job", |state| state.jobs.len() >= submitted && state.open_jobs == 0).await?;
    println!("finished");
    jobs::check_state(&voter.store.state(), submitted)?;
    println!("{}", starts.get());
    // The other voters may still need this one.
    parent.next_line().await?;
    Ok(())
}

async fn schedule(voter: &Voter) -> Result<Infallible> {
    let mut scheduler = Scheduler::new(&voter.store);
    loop {
        scheduler.place().await?;
    }
}

/// Runs what this voter's own state gives it. A real node gets a message from the leader instead.
async fn run_attempts(voter: &Voter, starts: &Cell<usize>) -> Result<Infallible> {
    let mut applied = voter.store.applied();
    let mut runners = JoinSet::new();
    let mut seen = Fence(0);
    loop {
        let current = voter.store.view().current();
        for (job, record) in current.state.held_jobs(voter.id).filter(|(_, job)| job.fence > seen) {
            let attempt = AttemptId { job, number: record.attempts };
            runners.spawn(jobs::run_attempt(voter.store.clone(), voter.id, attempt, record.fence));
            starts.set(starts.get() + 1);
        }
        seen = Fence(current.index);
        drop(current);
        while let Some(ended) = runners.try_join_next() {
            ended??;
        }
        applied.changed().await?;
    }
}
