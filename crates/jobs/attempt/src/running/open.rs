//! Reads an attempt's inputs, and opens its directory and its log.

use std::sync::Arc;

use common::error::with_context;
use domain::{RunPurpose, WarmUpWork};
use traced::{blocking, spawn_blocking};

use crate::attempt_state::network_watch::AttemptNetwork;
use crate::attempt_state::permit::PermitWriter;
use crate::attempt_state::timing::Stopwatch;
use crate::attempt_state::{RunningAttempt, container_lease};
use crate::disk::directories::AttemptDirectory;
use crate::disk::stored;
use crate::disk::watched::WatchedAttempt;
use crate::error::AttemptError;
use crate::inputs::job::JobInputs;
use crate::inputs::listing::list_commit;
use crate::inputs::{plan, rights, tokens, variables};
use crate::job_files::JobFiles;
use crate::machine::Machine;
use crate::node::services::NodeServices;
use crate::steps::driver::StepDriver;
use crate::steps::log_pump::LogPump;
use crate::work::Task;
use shortcuts::node_payoffs::AttemptPayoffs;

const CANNOT_PREPARE: &str = "cannot prepare the job";

impl RunningAttempt {
    pub(super) async fn open(
        node: Arc<NodeServices>,
        machine: Arc<dyn Machine>,
        task: Task,
        stopwatch: Stopwatch,
        payoffs: AttemptPayoffs,
    ) -> Result<Self, AttemptError> {
        let attempt = task.attempt;
        let directories = AttemptDirectory::new(node.attempt_directory(attempt));
        let state = node.replica.view();
        if state.purpose(attempt.job.run) == RunPurpose::WarmUp(WarmUpWork::Job) {
            return Err(AttemptError::WarmUpOfWholeJob);
        }

        let current_variables = variables::of_job(&state, attempt.job);
        let own = directories.clone();
        let variables = blocking(move || {
            own.create_root()?;
            stored::read_or_write(&own.root, stored::VARIABLES, current_variables)
        });
        let variables =
            variables.await.map_err(|error| AttemptError::cannot_prepare(&directories.root, error))?;
        let engine = machine.containers().map(|containers| containers.engine());
        let network = Box::pin(AttemptNetwork::open(&node, &task, engine, &directories.root)).await?;
        let tokens =
            unless_stopped(&task, Box::pin(tokens::obtain(&node, attempt, &directories.root))).await?;
        let tokens = tokens.map_err(|error| {
            AttemptError::node(with_context("cannot get the job's tokens and secrets", error))
        })?;
        let secrets = tokens.secrets.clone();
        // Reading the inputs and creating the driver both evaluate expressions, which can take seconds.
        let read = spawn_blocking({
            let node = Arc::clone(&node);
            let machine = Arc::clone(&machine);
            let slot = task.slot;
            move || JobInputs::read(&node, &*machine, attempt, slot, &variables, tokens)
        });
        let inputs = read.await.map_err(|join| AttemptError::job(with_context(CANNOT_PREPARE, join)))??;
        let (driver, inputs) = Box::pin(create_driver(&node, &task, inputs)).await?;
        let shortcuts = rights::read(&node, &task, &inputs, secrets, &network.rules, payoffs);
        let audited = node.peer.audit_secrets(attempt, inputs.used_secrets.clone()).await;
        audited.map_err(AttemptError::node)?;
        let events = plan::max_events(&inputs.spec);
        let listening = inputs.log_filter_settings();
        let progress = task.progress.clone();
        let log = LogPump::open(&node.logs, attempt, &directories.spool, driver, events, listening, progress)
            .await?;
        let directory = directories.clone();
        let pause_record = spawn_blocking(move || directory.read_pause_record()).await.unwrap_or_default();
        let permits =
            PermitWriter::start(attempt, Arc::clone(&machine), container_lease(&task), pause_record.total);
        let reserved_mib = state.jobs().get(&attempt.job).map_or(0, |job| job.requirements().disk_mib);
        let watched =
            WatchedAttempt::new(attempt, task.fence, directories.clone(), u64::from(reserved_mib) << 20);
        let files = JobFiles::new(
            Arc::clone(&node),
            Arc::clone(&machine),
            directories.clone(),
            inputs.layout.clone(),
        );
        Ok(Self {
            files: Arc::new(files),
            disk: node.disk_guard.watch(watched),
            has_files: true,
            node,
            task,
            inputs,
            shortcuts,
            layer_use: Arc::default(),
            directories,
            log,
            network,
            permits,
            pause_record,
            start_requested: false,
            machine,
            stopwatch,
        })
    }
}

/// An adopted machine must be stopped in order, which takes its inputs. So its attempt waits in any case.
async fn unless_stopped<T>(task: &Task, work: impl Future<Output = T>) -> Result<T, AttemptError> {
    tokio::select! {
        biased;
        result = work => Ok(result),
        () = task.kill.cancelled(), if !task.adopted => Err(AttemptError::Killed),
        () = task.cancel.cancelled(), if !task.adopted => Err(AttemptError::Cancelled),
    }
}

/// Returns the inputs too. Those of a builder lose the steps that lack a lock file.
async fn create_driver(
    node: &NodeServices,
    task: &Task,
    mut inputs: JobInputs,
) -> Result<(StepDriver, JobInputs), AttemptError> {
    if inputs.is_builder && inputs.setup.as_ref().is_ok_and(|setup| !setup.lock_files.is_empty()) {
        let listed = unless_stopped(task, Box::pin(list_commit(node, &inputs))).await?;
        let (_, listing) = listed.map_err(AttemptError::job)?;
        inputs.end_setup_at_missing_lock_file(&listing);
        if let Err(why) = &inputs.setup {
            return Err(AttemptError::job(why.clone()));
        }
    }

    let create = spawn_blocking(move || {
        let driver = StepDriver::new(inputs.sequencer_inputs());
        let driver = if inputs.keep.is_some() { driver.keeping_init() } else { driver };
        let driver = match inputs.setup.as_ref().ok().filter(|_| inputs.is_builder) {
            Some(setup) => driver.recording(setup.sequencer(inputs.setup_inputs()), inputs.runtime_token()),
            None => driver,
        };
        (driver, inputs)
    });
    create.await.map_err(|join| AttemptError::job(with_context(CANNOT_PREPARE, join)))
}
