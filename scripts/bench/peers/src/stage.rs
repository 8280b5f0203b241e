//! A stage: a fixed number of clients send requests without pause until the time is over.

use std::collections::BTreeMap;
use std::future::Future;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::figures::Row;

/// The settings of a stage.
#[derive(Debug)]
pub struct Stage<'a> {
    /// Number of clients.
    pub clients: usize,
    /// Send no new requests after this many seconds.
    pub seconds: u64,
    /// Number of connections that the clients share.
    pub connections: usize,
    /// For RabbitMQ: one channel for each connection instead of each client.
    pub share_channels: bool,
    /// Addresses of the nodes.
    pub nodes: &'a [String],
}

/// Sends records and waits for their acknowledgement.
pub trait Sender: Send + 'static {
    /// Sends this client's record with the given number.
    fn send(&mut self, number: u64) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// Runs all clients until the stage is over.
pub async fn run<S: Sender>(seconds: u64, senders: Vec<S>) -> anyhow::Result<Row> {
    let clients = senders.len();
    let begun = Instant::now();
    let until = begun + Duration::from_secs(seconds);
    let mut tasks = JoinSet::new();
    for mut sender in senders {
        tasks.spawn(async move {
            let mut nanos = Vec::new();
            let mut errors = BTreeMap::new();
            let mut number = 0;
            while Instant::now() < until {
                let since = Instant::now();
                match sender.send(number).await {
                    Ok(()) => nanos.push(since.elapsed().as_nanos() as u64),
                    Err(error) => *errors.entry(error.to_string()).or_insert(0) += 1,
                }
                number += 1;
            }
            (nanos, errors)
        });
    }
    let mut nanos = Vec::new();
    let mut errors = BTreeMap::<String, usize>::new();
    while let Some(done) = tasks.join_next().await {
        let (of_one, failed) = done?;
        nanos.extend(of_one);
        for (error, count) in failed {
            *errors.entry(error).or_default() += count;
        }
    }
    Ok(Row::new(clients, begun.elapsed(), nanos, errors))
}
