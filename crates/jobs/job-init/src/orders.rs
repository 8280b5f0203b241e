//! Runs the node's orders one after the other, within their limits.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use job_protocol::wire::{FrameKind, Order, Outcome, Plan, Run, Work};

use crate::declared_artifacts::DeclaredArtifacts;
use crate::detached::DetachedProcess;
use crate::files::StepFiles;
use crate::process::ProcessExit;
use crate::spool::{OrderId, Spool};
use crate::state::{Deadline, SharedState, State};

pub struct Job {
    pub plan: Plan,
    /// The control directory: orders are read from it, and scripts are written to it.
    pub control: PathBuf,
    pub spool: Arc<Spool>,
    pub shared: Arc<SharedState>,
    /// What each step gets in addition to this process's variables.
    pub variables: Vec<(String, String)>,
    /// None in an agent.
    pub container: Option<Arc<dyn ContainerFeatures>>,
}

/// What only steps in a container get.
pub trait ContainerFeatures: Send + Sync {
    /// Prepares for a step. Returns the words that go before its program.
    fn prepare_step(&self, run: &Run) -> io::Result<Vec<OsString>>;

    /// Keeps what a step that has succeeded leaves for later jobs.
    fn finish_step(&self, run: &Run);

    /// Lets the compilers that a script runs use the build cache.
    fn connect_compilers(&self, command: &mut Command);
}

/// The current deadline and whether the job is stopping.
struct RunState {
    deadline: Option<Deadline>,
    /// The job is cancelled or out of time. Until the deadline, only orders with `stopping` are run.
    stopping: bool,
    /// Background processes that have not been joined yet, keyed by order number.
    detached: BTreeMap<u32, DetachedProcess>,
    artifacts: DeclaredArtifacts,
}

impl Job {
    /// Runs all orders. Returns whether the job succeeded. An error means that the spool or the control
    /// directory failed, or that an order is invalid.
    pub fn run(self: &Arc<Self>) -> io::Result<bool> {
        let deadline = self.shared.deadline_after(self.plan.timeout_ms);
        let mut run_state = RunState {
            deadline,
            stopping: false,
            detached: BTreeMap::new(),
            artifacts: DeclaredArtifacts::default(),
        };
        for number in 1.. {
            let order = self.next(number, &mut run_state)?;
            match order.work {
                Work::Finish { success } => return Ok(success),
                Work::Host => self.execute(number, &order, None, &mut run_state)?,
                Work::Detach(ref run) => self.execute(number, &order, Some(run), &mut run_state)?,
                Work::Join { detached, cancel } => {
                    self.join(number, order.step, detached, cancel, &mut run_state)?
                }
                Work::Run(ref run) => {
                    let outcome = self.execute(number, &order, Some(run), &mut run_state)?;
                    if run.last && outcome != Outcome::Skipped {
                        return Ok(outcome == Outcome::Succeeded);
                    }
                    outcome
                }
            };
        }
        Ok(false)
    }

    /// Waits until the node announces order `number`, then reads it.
    fn next(&self, number: u32, run_state: &mut RunState) -> io::Result<Order> {
        loop {
            self.check_stopping(run_state)?;
            let until = run_state.deadline.filter(|_| !run_state.stopping);
            let cancellable = !run_state.stopping;
            let announced = |s: &State| s.announced >= number;
            self.shared.wait(until, |s| announced(s) || (cancellable && s.cancelled));
            if announced(&self.shared.lock()) {
                break;
            }
        }
        let path = self.control.join(Order::file_name(number));
        let order = Order::decode(&std::fs::read(&path)?).map_err(io::Error::other)?;
        // The order may have secrets, which later steps must not find.
        std::fs::remove_file(&path)?;
        Ok(order)
    }

    /// Enters the stopping state and reports it in the spool, if the job was cancelled or timed out.
    fn check_stopping(&self, run_state: &mut RunState) -> io::Result<()> {
        if run_state.stopping {
            return Ok(());
        }
        let outcome = if self.shared.lock().cancelled {
            Outcome::Cancelled
        } else if self.shared.has_passed(run_state.deadline) {
            Outcome::TimedOut
        } else {
            return Ok(());
        };
        (run_state.deadline, run_state.stopping) =
            (self.shared.deadline_after(self.plan.grace_ms.max(1)), true);
        self.spool.append(0, FrameKind::Stopping { outcome })
    }

    /// Waits for a background process and reports its output and result. Runs even after the job's deadline,
    /// because the output is still needed.
    fn join(
        &self,
        number: u32,
        step: u16,
        target: u32,
        cancel: bool,
        run_state: &mut RunState,
    ) -> io::Result<Outcome> {
        let detached = run_state
            .detached
            .remove(&target)
            .ok_or_else(|| io::Error::other(format!("order {target} is not detached")))?;
        self.shared.change(|s| s.to_cancel.extend(cancel.then_some(target)));
        self.spool.append_at(detached.began_ms, step, FrameKind::OrderStarted { order: number })?;
        self.spool.release(target)?;
        let (mut ended, files, ended_ms) = detached.join()?;
        let bad_files = self.collect_files(files, step, &mut ended, run_state)?;
        let (exit_code, signal, outcome) = ended;
        self.check_stopping(run_state)?;
        let over = FrameKind::OrderOver { order: number, exit_code, signal, outcome, bad_files };
        self.spool.append_at(ended_ms, step, over)?;
        Ok(outcome)
    }

    fn execute(
        self: &Arc<Self>,
        number: u32,
        order: &Order,
        run: Option<&Run>,
        run_state: &mut RunState,
    ) -> io::Result<Outcome> {
        self.check_stopping(run_state)?;
        let step = order.step;
        let late = run_state.stopping && (!order.stopping || self.shared.has_passed(run_state.deadline));
        if late {
            let outcome = Outcome::Skipped;
            let over =
                FrameKind::OrderOver { order: number, exit_code: None, signal: None, outcome, bad_files: 0 };
            self.spool.append(step, over)?;
            return Ok(outcome);
        }
        self.spool.append(step, FrameKind::OrderStarted { order: number })?;
        let until = self.shared.earlier(self.shared.deadline_after(order.timeout_ms), run_state.deadline);
        let mut bad_files = 0;
        let create_files = || StepFiles::create(&self.control, number, &run_state.artifacts);
        let files = run.is_some_and(|run| run.files).then(create_files).transpose()?;
        let (exit_code, signal, outcome) = match run {
            None => self.wait_for_node_step(number, until, run_state),
            Some(run) if matches!(order.work, Work::Detach(_)) => {
                let id = OrderId { number, step };
                let detached = DetachedProcess::start(
                    self,
                    id,
                    run.clone(),
                    files,
                    order.timeout_ms,
                    run_state.deadline,
                    !run_state.stopping,
                )?;
                run_state.detached.insert(number, detached);
                (None, None, Outcome::Succeeded)
            }
            Some(run) => {
                let mut ended =
                    self.process(OrderId { number, step }, run, files.as_ref(), until, !run_state.stopping)?;
                bad_files = self.collect_files(files, step, &mut ended, run_state)?;
                ended
            }
        };
        self.check_stopping(run_state)?;
        self.spool
            .append(step, FrameKind::OrderOver { order: number, exit_code, signal, outcome, bad_files })?;
        Ok(outcome)
    }

    /// Takes what a step wrote to its files, and returns the mask of the bad ones. A wrong artifact fails the step.
    fn collect_files(
        &self,
        files: Option<StepFiles>,
        step: u16,
        ended: &mut ProcessExit,
        run_state: &mut RunState,
    ) -> io::Result<u8> {
        let Some(files) = files else { return Ok(0) };
        if let Err(error) =
            run_state.artifacts.add(files.read_artifacts().as_deref(), self.plan.workspace.as_ref())
        {
            self.spool.append(
                step,
                FrameKind::Stderr(format!("troupe: GITHUB_ARTIFACTS: {error}\n").into_bytes()),
            )?;
            if ended.2 == Outcome::Succeeded {
                *ended = (Some(1), None, Outcome::Failed);
            }
        }
        files.write_to_spool(&self.spool, step)
    }

    fn wait_for_node_step(&self, number: u32, until: Option<Deadline>, run_state: &RunState) -> ProcessExit {
        let cancellable = !run_state.stopping;
        let answer = |s: &State| s.host.filter(|(order, _)| *order == number);
        self.shared.wait(until, |s| answer(s).is_some() || (cancellable && s.cancelled));
        let state = self.shared.lock();
        match answer(&state) {
            Some((_, 0)) => (Some(0), None, Outcome::Succeeded),
            Some((_, code)) => (Some(code), None, Outcome::Failed),
            None if cancellable && state.cancelled => (None, None, Outcome::Cancelled),
            None => (None, None, Outcome::TimedOut),
        }
    }
}
