//! RabbitMQ: sends persistent messages to one quorum queue. A message is confirmed when a quorum has synced
//! it to its log.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use futures::StreamExt;
use lapin::options::{
    BasicAckOptions, BasicConsumeOptions, BasicPublishOptions, BasicQosOptions, ConfirmSelectOptions,
    QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable, LongString};
use lapin::{BasicProperties, Channel, Confirmation, Connection, ConnectionProperties, Consumer};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::RECORD_BYTES;
use crate::figures::{Cycles, Row};
use crate::stage::{self, Sender, Stage};

/// Time limit for the workers to catch up with the clients.
const PATIENCE: Duration = Duration::from_secs(120);

#[derive(Clone)]
struct Publisher {
    channel: Channel,
    queue: String,
    body: Vec<u8>,
}

impl Sender for Publisher {
    async fn send(&mut self, _number: u64) -> anyhow::Result<()> {
        let persistent = BasicProperties::default().with_delivery_mode(2);
        let options = BasicPublishOptions::default();
        let queue = self.queue.as_str().into();
        let confirm = self.channel.basic_publish("".into(), queue, options, &self.body, persistent).await?;
        let confirmed = confirm.await?;
        ensure!(matches!(confirmed, Confirmation::Ack(_)), "the broker did not confirm the message");
        Ok(())
    }
}

/// A new quorum queue. Its leader is on the first node.
struct Queue {
    name: String,
    control: Channel,
}

impl Queue {
    async fn declare(connection: &Connection, stage: &Stage<'_>) -> anyhow::Result<Self> {
        let name = format!("bench-{}-{}", std::process::id(), stage.clients);
        let mut arguments = FieldTable::default();
        for (key, value) in [("x-queue-type", "quorum"), ("x-queue-leader-locator", "client-local")] {
            arguments.insert(key.into(), AMQPValue::LongString(LongString::from(value)));
        }
        let control = connection.create_channel().await?;
        let options = QueueDeclareOptions { durable: true, ..Default::default() };
        control.queue_declare(name.as_str().into(), options, arguments).await?;
        Ok(Self { name, control })
    }

    async fn publishers(
        &self,
        connections: &[Connection],
        stage: &Stage<'_>,
    ) -> anyhow::Result<Vec<Publisher>> {
        let mut publishers = Vec::new();
        for (channel, clients) in open_channels(connections, stage).await? {
            channel.confirm_select(ConfirmSelectOptions::default()).await?;
            let publisher = Publisher { channel, queue: self.name.clone(), body: vec![b'x'; RECORD_BYTES] };
            publishers.extend(std::iter::repeat_n(publisher, clients));
        }
        Ok(publishers)
    }

    async fn delete(self) -> anyhow::Result<()> {
        self.control.queue_delete(self.name.as_str().into(), QueueDeleteOptions::default()).await?;
        Ok(())
    }
}

async fn connect(stage: &Stage<'_>) -> anyhow::Result<Vec<Connection>> {
    let mut connections = Vec::new();
    for node in stage.nodes.iter().cycle().take(stage.connections) {
        let properties = ConnectionProperties::default();
        connections.push(Connection::connect(&format!("amqp://guest:guest@{node}/%2f"), properties).await?);
    }
    Ok(connections)
}

/// Returns each channel with the number of clients that use it.
async fn open_channels(
    connections: &[Connection],
    stage: &Stage<'_>,
) -> anyhow::Result<Vec<(Channel, usize)>> {
    let count = if stage.share_channels { connections.len() } else { stage.clients };
    let mut channels = Vec::new();
    for (index, connection) in connections.iter().cycle().take(count).enumerate() {
        channels.push((connection.create_channel().await?, (stage.clients + index) / count));
    }
    Ok(channels)
}

pub async fn run(stage: &Stage<'_>) -> anyhow::Result<Row> {
    let connections = connect(stage).await?;
    let queue = Queue::declare(&connections[0], stage).await?;
    let row = stage::run(stage.seconds, queue.publishers(&connections, stage).await?).await?;
    queue.delete().await?;
    Ok(row)
}

/// Also takes and acknowledges the messages, with one worker for each client. A worker holds one message at a
/// time. The clock stops when the last acknowledgement is sent, because AMQP does not confirm it.
pub async fn cycles(stage: &Stage<'_>) -> anyhow::Result<Cycles> {
    // The broker throttles connections that publish, so the workers have their own.
    let publishing = connect(stage).await?;
    let consuming = connect(stage).await?;
    let queue = Queue::declare(&publishing[0], stage).await?;
    let publishers = queue.publishers(&publishing, stage).await?;
    let (counter, mut finished) = watch::channel(0);
    let mut consumers = JoinSet::new();
    for (channel, workers) in open_channels(&consuming, stage).await? {
        channel.basic_qos(workers.try_into()?, BasicQosOptions::default()).await?;
        let name = queue.name.as_str().into();
        let options = BasicConsumeOptions::default();
        let consumer = channel.basic_consume(name, "".into(), options, FieldTable::default()).await?;
        consumers.spawn(consume(consumer, counter.clone()));
    }
    let begun = Instant::now();
    let row = stage::run(stage.seconds, publishers).await?;
    ensure!(row.errors.is_empty(), "failed to publish: {:?}", row.errors);
    let cycles = tokio::select! {
        count = finished.wait_for(|count| *count >= row.accepted) => *count?,
        ended = consumers.join_next() => bail!("a consumer has ended: {ended:?}"),
        () = tokio::time::sleep(PATIENCE) => bail!("timed out waiting for the last message"),
    };
    let seconds = begun.elapsed().as_secs_f64();
    ensure!(cycles == row.accepted, "took {cycles} messages, but published {}", row.accepted);
    queue.delete().await?;
    Ok(Cycles { clients: stage.clients, cycles, seconds, cycles_per_second: cycles as f64 / seconds })
}

/// One acknowledgement covers all messages that have arrived, which is cheapest for the broker.
async fn consume(consumer: Consumer, finished: watch::Sender<usize>) -> anyhow::Result<()> {
    let mut batches = consumer.ready_chunks(1024);
    while let Some(batch) = batches.next().await {
        let batch = batch.into_iter().collect::<Result<Vec<_>, _>>()?;
        ensure!(batch.iter().all(|message| !message.redelivered), "a message was delivered twice");
        if let Some(last) = batch.last() {
            last.ack(BasicAckOptions { multiple: true }).await?;
        }
        finished.send_modify(|count| *count += batch.len());
    }
    Ok(())
}
