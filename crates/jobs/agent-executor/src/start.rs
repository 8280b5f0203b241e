//! Creates the machine of an attempt, prepares it and starts its job, or finds it again after a restart of this node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use common::error::with_context;
use common::system::{System, github_architecture};
use common::{duration, size, text};
use domain::{FORKS_LABEL, Phase, TrustLevel};
use futures::FutureExt;
use futures::future::BoxFuture;
use job_protocol::wire::TOOLKIT_SOCKET;
use machines::{Change, Connection, ConnectionOptions, Facts, MachineSize, Notice, path_bytes};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;
use traced::blocking;
use workflow::contexts::payload_text;

use super::host_disk;
use super::machine::{Agent, AgentMachine, EVENT_FILE};
use super::record::{self, MachineRecord};
use attempt::attempt_state::{RunningAttempt, container_lease};
use attempt::disk::directories::MACHINE_FILE;
use attempt::error::AttemptError;
use attempt::executor::{MachineNotice, PreparedMachine};
use attempt::inputs::plan;
use attempt::machine::MachineState;
use attempt::machine::size::JobSize;
use attempt::node::toolkit;
use attempt::published::provider::{ActionNeeds, retry_fetch};
use attempt::work::Task;

pub(super) async fn open(machine: &AgentMachine, task: &Task) -> Result<(), AttemptError> {
    let record = if task.adopted { read_record(machine).await? } else { None };
    let agent = match record {
        // The job may be running, so it must be followed even if it is cancelled.
        Some(MachineRecord { facts, is_of_this_boot }) => {
            machine.executor.take_slot(task.attempt, task.fence, task.slot).await;
            let agent = connect(machine, task, Some(facts)).await?;
            if !is_of_this_boot {
                // The deletion then knows how long the job may still run.
                machine.agent.get_or_init(|| agent);
                return Err(AttemptError::node("the computer of its node has restarted"));
            }
            agent
        }
        None => tokio::select! {
            created = create(machine, task) => created?,
            () = task.kill.cancelled() => return Err(AttemptError::Killed),
            () = task.cancel.cancelled() => return Err(AttemptError::Cancelled),
        },
    };
    machine.agent.get_or_init(|| agent);
    Ok(())
}

async fn read_record(machine: &AgentMachine) -> Result<Option<MachineRecord>, AttemptError> {
    let file = machine.directories.root.join(MACHINE_FILE);
    match blocking(move || record::read(&file)).await {
        Ok(record) => Ok(Some(record)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        // A new machine would run the steps a second time.
        Err(error) => {
            Err(AttemptError::node(with_context("cannot read the record of the job's machine", error)))
        }
    }
}

/// Returns the job's size. Fails for a fork's job that the planner should have kept away, as one of an earlier release.
fn check_job(machine: &AgentMachine) -> Result<MachineSize, AttemptError> {
    let node = &machine.executor.node;
    let state = node.replica.view();
    let id = machine.attempt.job;
    let unknown = || AttemptError::node(format!("job {id} is not in this node's state"));
    let own = state.nodes().get(&node.options.node).ok_or_else(unknown)?;
    let is_of_fork = state.runs().get(&id.run).ok_or_else(unknown)?.event.trust() == TrustLevel::Fork;
    if is_of_fork
        && machine.executor.options.reuses_machines
        && own.labels.iter().all(|label| label != FORKS_LABEL)
    {
        return Err(AttemptError::job("a fork's job cannot run on a machine that is used again"));
    }
    let limits =
        JobSize::on_node(state.jobs().get(&id).ok_or_else(unknown)?, own.capacity, usize::MAX).limits;
    Ok(MachineSize { cpu_millis: limits.cpu_millis, memory_mib: limits.memory_mib })
}

async fn create(machine: &AgentMachine, task: &Task) -> Result<Agent, AttemptError> {
    let AgentMachine { executor, attempt, fence, directories, .. } = machine;
    let size = check_job(machine)?;
    let cannot_prepare = |error| AttemptError::cannot_prepare(&directories.root, error);
    executor.take_slot(*attempt, *fence, task.slot).await;
    let began = Instant::now();
    let own = directories.clone();
    let Task { attempt, fence, .. } = *task;
    // A restarted node then deletes the machine, even if the driver does not list it yet.
    blocking(move || {
        own.create_root().and_then(|()| own.write_fence(attempt, fence)).and_then(|()| own.create_copies())
    })
    .await
    .map_err(cannot_prepare)?;
    let name = executor.machine_name(attempt, fence);
    let created = executor.options.driver.create(&name, size, &directories.engine).await;
    // One login after the other: sshd drops some if many begin at once.
    let host = host_disk::inspect(machine).await;
    if let Some(why) = host.and_then(|host| host.lack_of_room()) {
        return Err(AttemptError::node(why));
    }
    created.map_err(AttemptError::node)?;
    let agent = connect(machine, task, None).await?;
    let file = directories.root.join(MACHINE_FILE);
    let facts = agent.facts.clone();
    blocking(move || record::write(&file, facts)).await.map_err(cannot_prepare)?;
    Ok(Agent { creation_time: Some(began.elapsed()), ..agent })
}

/// Waits for the agent only if its facts are not `known`.
async fn connect(machine: &AgentMachine, task: &Task, known: Option<Facts>) -> Result<Agent, AttemptError> {
    let unreachable =
        |error: io::Error| AttemptError::node(with_context("cannot connect to the job's machine", error));
    let lease = container_lease(task);
    let spool_has_grown = Arc::new(Notify::new());
    let grown = Arc::clone(&spool_has_grown);
    let (notes, notices) = mpsc::unbounded_channel();
    let notify = move |notice| {
        let line = match notice {
            Notice::SpoolHasGrown => return grown.notify_one(),
            Notice::Interrupted(why) => {
                format!(
                    "the stream to the job's machine is broken: {why}. The job goes on, also after a cancel, until \
                     the stream is back or its agent ends it within five minutes"
                )
            }
            Notice::Resumed => "the stream to the job's machine is back".to_owned(),
        };
        // Nobody reads these once the job has ended.
        drop(notes.send(MachineNotice::Note(line)));
    };
    let connection = Connection::start(ConnectionOptions {
        driver: machine.executor.options.driver.clone(),
        machine: machine.executor.machine_name(task.attempt, task.fence),
        spool: machine.directories.spool.clone(),
        services: toolkit::socket_directory(&machine.directories).join(TOOLKIT_SOCKET),
        permit: Box::new(move || {
            lease.end().map_or(Duration::ZERO, |end| end.saturating_duration_since(Instant::now()))
        }),
        notify: Box::new(notify),
    });
    let connection = Arc::new(connection.map_err(unreachable)?);
    let facts = match known {
        Some(facts) => facts,
        None => connection.greeting().await.map_err(unreachable)?.0,
    };
    Ok(Agent { facts, connection, creation_time: None, spool_has_grown, notices: Mutex::new(Some(notices)) })
}

pub(super) async fn adopt(machine: &AgentMachine) -> Result<Option<MachineState>, AttemptError> {
    match machine.agent().connection.greeting().await {
        Ok((_, status)) if status.is_paused => Ok(Some(MachineState::Paused)),
        Ok((_, status)) => Ok(status.has_started.then_some(MachineState::Running)),
        // The copy of the spool may be complete. Otherwise the wait for the job's end reports the loss.
        Err(_) if machine.directories.init_has_started() => Ok(Some(MachineState::Running)),
        Err(error) => Err(AttemptError::node(error)),
    }
}

pub(super) struct PreparedAgent<'m>(&'m AgentMachine);

pub(super) async fn prepare<'m>(
    machine: &'m AgentMachine,
    running: &mut RunningAttempt,
) -> Result<PreparedAgent<'m>, AttemptError> {
    let agent = machine.agent();
    // Programs read the log of an ad hoc job as the output of a command.
    if running.inputs.repo.is_some() {
        running.log.write_message(0, &describe(agent)).await;
        running.log.write_message(0, &running.inputs.describe_token()).await;
    }
    let containers = &running.inputs.containers;
    let keys =
        [("an image or `container`", !containers.is_on_host), ("`services`", containers.has_services())];
    if let Some((key, _)) = keys.into_iter().find(|(_, is_used)| *is_used) {
        return Err(AttemptError::job(format!(
            "{key} needs a node with Docker, but this job runs directly on a machine with {}; remove it, or choose \
             other labels",
            agent.facts.system.name()
        )));
    }
    let deadline = Instant::now() + running.time_limit();
    let sent = send_first_files(machine, running);
    running.with_deadline(deadline, "preparing the machine", sent).await?;
    running.stopwatch.lap(Phase::Preparation);

    let needed = ActionNeeds::from_steps(&running.inputs.spec.steps);
    let provider = running.action_provider();
    let fetched = retry_fetch(|| async { Ok(provider.add_needed(&needed).await?) });
    let mut lines = running.with_deadline(deadline, "fetching actions", fetched).await?;
    if agent.facts.system == System::FreeBsd && !needed.node.is_empty() {
        lines.push("actions run with the machine's Node.js, whatever version they ask for".to_owned());
    }
    running.stopwatch.lap(if needed == ActionNeeds::default() { Phase::Preparation } else { Phase::Actions });
    for line in lines {
        running.log.write_message(0, &line).await;
    }
    Ok(PreparedAgent(machine))
}

fn describe(Agent { facts, creation_time, .. }: &Agent) -> String {
    let ready =
        creation_time.map(|time| format!(", ready after {}", duration::format(time.as_millis() as u64)));
    format!(
        "machine: {} {} without a container, with {} and {} of memory{}",
        facts.system.name(),
        github_architecture(&facts.stated.architecture),
        text::count(facts.stated.cpus as usize, "CPU"),
        size::format(facts.stated.memory_mib.saturating_mul(1 << 20)),
        ready.unwrap_or_default()
    )
}

/// Sends the event and the node's CAs, and creates the workspace.
async fn send_first_files(machine: &AgentMachine, running: &RunningAttempt) -> Result<(), AttemptError> {
    let agent = machine.agent();
    let directories = machine.directories.clone();
    let network = running.inputs.network.clone();
    let event = Arc::clone(&running.inputs.event);
    let workspace = path_bytes(running.inputs.workspace.path.as_ref());
    let [temp, event_file] = ["temp", EVENT_FILE].map(|name| agent.path(name));
    let sent = agent.with_files(move |files| {
        network.write_files(&directories.temp, &directories.staging)?;
        files.send_tree(
            &directories.temp,
            Path::new(&temp),
            &[],
            &[Change::Directory { path: workspace }],
        )?;
        let payload =
            Some(payload_text(&event)).filter(|text| !text.is_empty()).unwrap_or_else(|| "{}".into());
        files.write(|sender| {
            sender.send_file(Path::new(&event_file), 0o644, payload.len() as u64, payload.as_bytes())
        })
    });
    sent.await
        .map(drop)
        .map_err(|error| AttemptError::node(with_context("cannot prepare the job's machine", error)))
}

impl PreparedMachine for PreparedAgent<'_> {
    fn start<'r>(
        self: Box<Self>,
        running: &'r mut RunningAttempt,
        _: Duration,
    ) -> BoxFuture<'r, Result<(), AttemptError>>
    where
        Self: 'r,
    {
        async move {
            let RunningAttempt { node, inputs, directories, .. } = running;
            let spool = directories.spool.clone();
            // The file tells a restarted node that the steps may have begun.
            let created: io::Result<_> =
                blocking(move || fs::OpenOptions::new().append(true).create(true).open(spool)).await;
            created.map_err(|error| AttemptError::cannot_prepare(&directories.root, error))?;
            let plan = plan::init_plan(&inputs.spec, inputs.workspace.native_path(), node.options.grace);
            self.0.agent().connection.start_job(&plan, inputs.env.clone().into_iter().collect());
            Ok(())
        }
        .boxed()
    }
}
