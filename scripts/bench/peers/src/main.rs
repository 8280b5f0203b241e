//! Closed-loop clients of etcd, RabbitMQ and NATS JetStream. Each client sends its next record as soon as the
//! previous one is acknowledged. Prints figures in the format of `troupe-bench submit --json`, so that one
//! script can show both.

mod etcd;
mod figures;
mod nats;
mod rabbit;
mod stage;

use clap::{Parser, ValueEnum};

/// Size of each record in bytes, as in `troupe-bench submit`.
const RECORD_BYTES: usize = 512;

/// The system to measure.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Peer {
    /// Put new keys.
    Etcd,
    /// Send persistent messages to one quorum queue, with publisher confirms.
    Rabbitmq,
    /// Like rabbitmq, and consume and acknowledge the messages with one worker for each client.
    RabbitmqCycles,
    /// Send messages to one JetStream stream with three replicas in files, and wait for each acknowledgement.
    Nats,
}

/// Measure a cluster of another system with closed-loop clients.
#[derive(Debug, Parser)]
struct Args {
    /// The system to measure.
    peer: Peer,
    /// Addresses of its nodes, HOST:PORT, separated by commas. The connections are spread over them.
    #[arg(long, value_delimiter = ',', required = true)]
    nodes: Vec<String>,
    /// Number of clients in each stage.
    #[arg(long, value_delimiter = ',', default_value = "1,64,1024")]
    clients: Vec<usize>,
    /// Duration of each stage in seconds.
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Number of connections that the clients share, at most one per client.
    #[arg(long, default_value_t = 8)]
    connections: usize,
    /// Open one RabbitMQ channel for each connection instead of each client.
    #[arg(long)]
    share_channels: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let mut stages = Vec::new();
    for clients in args.clients.iter().copied() {
        let stage = stage::Stage {
            clients,
            seconds: args.seconds,
            connections: args.connections.clamp(1, clients),
            share_channels: args.share_channels,
            nodes: &args.nodes,
        };
        stages.push(match args.peer {
            Peer::Etcd => serde_json::to_value(etcd::run(&stage).await?)?,
            Peer::Rabbitmq => serde_json::to_value(rabbit::run(&stage).await?)?,
            Peer::RabbitmqCycles => serde_json::to_value(rabbit::cycles(&stage).await?)?,
            Peer::Nats => serde_json::to_value(nats::run(&stage).await?)?,
        });
    }
    let name = args.peer.to_possible_value().map(|value| value.get_name().to_owned());
    let report = serde_json::json!({ "through": name, "record_bytes": RECORD_BYTES, "stages": stages });
    println!("{}", serde_json::to_string_pretty(&report)?);
    Ok(())
}
