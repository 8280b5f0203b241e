//! Runs the node's orders one after the other, within their time limits.
//!
//! The node decides which step comes next, and gives an *order* for it. It writes each order to a numbered file in
//! the control directory, and announces the number. The start, output and end of the order go to the *spool*, a
//! stream of frames that the node reads. A background step takes two orders: one *detaches* its process, and a later
//! one *joins* it, which means waiting for its end.
//!
//! Once the job is cancelled or out of time, and its running steps have ended, it is *stopping*, and gets a few minutes
//! to clean up. In that time an order runs only if the node already knew of the stop when it issued the order
//! (`order.stopping`), as for a step with `always()`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use job_protocol::stopping::CLEANUP_MINUTES;
use job_protocol::wire::{FrameKind, Order, Outcome, Plan, Run, Work};

use crate::declared_artifacts::DeclaredArtifacts;
use crate::detached::DetachedProcess;
use crate::files::StepFiles;
use crate::process::ProcessExit;
use crate::spool::{OrderId, Spool};
use crate::state::{Deadline, SharedState, State};

/// What all orders of a job share.
pub struct Job {
    pub plan: Plan,
    /// The control directory: orders are read from it, and scripts are written to it.
    pub control: PathBuf,
    pub spool: Arc<Spool>,
    pub shared: Arc<SharedState>,
    /// What each step gets in addition to this process's variables.
    pub variables: Vec<(String, String)>,
    /// None in an agent, which is this program when it runs steps directly on a machine, without a container.
    pub container: Option<Arc<dyn ContainerFeatures>>,
    /// Ends the whole job at once, with this exit code.
    pub abort: Box<dyn Fn(i32) + Send + Sync>,
}

/// What only steps in a container get.
pub trait ContainerFeatures: Send + Sync {
    /// Prepares for a step. Returns the words that go before its program.
    fn prepare_step(&self, run: &Run) -> io::Result<Vec<OsString>>;

    /// Called after a step has succeeded. Saves what later jobs can reuse.
    fn finish_step(&self, run: &Run);

    /// Lets the compilers that a script runs use the build cache.
    fn connect_compilers(&self, command: &mut Command);

    /// Gives the package managers that a script or an action runs what earlier jobs have downloaded.
    fn restore_downloads(&self, run: &Run, command: &Command);
}

/// What the loop over the orders remembers from one order to the next.
struct LoopState {
    /// The end of the job's time, or of its time to clean up once it is stopping.
    deadline: Option<Deadline>,
    stopping: bool,
    /// Background processes that have not been joined yet, keyed by order number.
    detached: BTreeMap<u32, DetachedProcess>,
    artifacts: DeclaredArtifacts,
}

impl LoopState {
    /// A job that is already stopping cannot be cancelled again.
    fn is_cancellable(&self) -> bool {
        !self.stopping
    }
}

/// How an order ended, including what became of the files that its step wrote.
struct OrderEnd {
    exit: ProcessExit,
    /// A bit for each of the step's files, such as `GITHUB_OUTPUT`, that could not be read.
    bad_files: u8,
}

impl OrderEnd {
    fn without_files(exit: ProcessExit) -> Self {
        Self { exit, bad_files: 0 }
    }

    fn to_frame(&self, order: u32) -> FrameKind {
        let ProcessExit { exit_code, signal, outcome } = self.exit;
        FrameKind::OrderOver { order, exit_code, signal, outcome, bad_files: self.bad_files }
    }
}

impl Job {
    /// Runs all orders. Returns whether the job succeeded. An error means that the spool or the control
    /// directory failed, or that an order is invalid.
    pub fn run(self: &Arc<Self>) -> io::Result<bool> {
        let mut loop_state = LoopState {
            deadline: self.shared.deadline_after(self.plan.timeout_ms),
            stopping: false,
            detached: BTreeMap::new(),
            artifacts: DeclaredArtifacts::default(),
        };

        for number in 1.. {
            self.wait_for_order(number, &mut loop_state)?;
            let order = self.take_order(number)?;
            let id = OrderId { number, step: order.step };

            match &order.work {
                Work::Finish { success } => return Ok(*success),
                Work::Join { detached, cancel } => self.join(id, *detached, *cancel, &mut loop_state)?,
                Work::Host | Work::Detach(_) => {
                    self.execute(id, &order, &mut loop_state)?;
                }
                Work::Run(run) => {
                    let outcome = self.execute(id, &order, &mut loop_state)?;
                    // No `Finish` follows an order that the node has marked as the last.
                    if run.last && outcome != Outcome::Skipped {
                        return Ok(outcome == Outcome::Succeeded);
                    }
                }
            }
        }
        Ok(false)
    }

    /// Waits until the node announces the order. Wakes up meanwhile if the job must start stopping.
    fn wait_for_order(&self, number: u32, loop_state: &mut LoopState) -> io::Result<()> {
        let is_announced = |state: &State| state.announced >= number;
        loop {
            self.check_stopping(loop_state)?;

            // The job's deadline and a cancel only matter here because they make the job start stopping.
            let until = if loop_state.stopping { None } else { loop_state.deadline };
            let cancellable = loop_state.is_cancellable();
            self.shared.wait(until, |state| is_announced(state) || (cancellable && state.cancelled));
            if is_announced(&self.shared.lock()) {
                return Ok(());
            }
        }
    }

    fn take_order(&self, number: u32) -> io::Result<Order> {
        let path = self.control.join(Order::file_name(number));
        let order = Order::decode(&std::fs::read(&path)?).map_err(io::Error::other)?;

        // The order may have secrets, which later steps must not find.
        std::fs::remove_file(&path)?;
        Ok(order)
    }

    /// Enters the stopping state and reports it in the spool, if the job was cancelled or timed out.
    fn check_stopping(&self, loop_state: &mut LoopState) -> io::Result<()> {
        if loop_state.stopping {
            return Ok(());
        }

        let outcome = if self.shared.lock().cancelled {
            Outcome::Cancelled
        } else if self.shared.has_passed(loop_state.deadline) {
            Outcome::TimedOut
        } else {
            return Ok(());
        };

        // Background steps are being stopped too. They may still hold what the next step cleans up.
        self.shared.wait(None, |state| state.detached.is_empty());

        loop_state.deadline = self.shared.deadline_after(CLEANUP_MINUTES * 60_000);
        loop_state.stopping = true;
        self.spool.append(0, FrameKind::Stopping { outcome })
    }

    /// Says so in the step's output if the time to clean up has ended the step, or has kept it from running.
    fn report_cleanup_limit(&self, step: u16, outcome: Outcome, loop_state: &LoopState) -> io::Result<()> {
        let has_limit_passed = loop_state.stopping && self.shared.has_passed(loop_state.deadline);
        if !has_limit_passed || !matches!(outcome, Outcome::TimedOut | Outcome::Skipped) {
            return Ok(());
        }

        let message = format!(
            "troupe: the limit of {CLEANUP_MINUTES} minutes for all steps after a cancel or the job's time limit has passed\n"
        );
        self.spool.append(step, FrameKind::Stderr(message.into_bytes()))
    }

    /// Waits for the background process of the order `target`, or stops it if `cancel` is set. Reports its output
    /// and result as those of this order. Runs even after the job's deadline, because the output is still needed.
    fn join(&self, id: OrderId, target: u32, cancel: bool, loop_state: &mut LoopState) -> io::Result<()> {
        let Some(process) = loop_state.detached.remove(&target) else {
            return Err(io::Error::other(format!("order {target} is not detached")));
        };
        self.shared.change(|state| state.to_cancel.extend(cancel.then_some(target)));

        // The frames get the times at which the process really began and ended.
        self.spool.append_at(process.began_ms, id.step, FrameKind::OrderStarted { order: id.number })?;
        // Copy the output that was held back while the process ran in the background.
        self.spool.release(target)?;
        let (exit, files, ended_ms) = process.join()?;
        let end = self.collect_files(files, id.step, exit, loop_state)?;

        self.check_stopping(loop_state)?;
        self.report_cleanup_limit(id.step, end.exit.outcome, loop_state)?;
        self.spool.append_at(ended_ms, id.step, end.to_frame(id.number))
    }

    /// Performs an order and reports its start and end, or reports that it is skipped.
    fn execute(
        self: &Arc<Self>,
        id: OrderId,
        order: &Order,
        loop_state: &mut LoopState,
    ) -> io::Result<Outcome> {
        self.check_stopping(loop_state)?;
        let may_clean_up = || order.stopping && !self.shared.has_passed(loop_state.deadline);
        let may_run = !loop_state.stopping || may_clean_up();
        if !may_run {
            let skipped = OrderEnd::without_files(ProcessExit::without_process(Outcome::Skipped));
            self.report_cleanup_limit(id.step, Outcome::Skipped, loop_state)?;
            self.spool.append(id.step, skipped.to_frame(id.number))?;
            return Ok(Outcome::Skipped);
        }

        self.spool.append(id.step, FrameKind::OrderStarted { order: id.number })?;
        let until = self.shared.earlier(self.shared.deadline_after(order.timeout_ms), loop_state.deadline);
        let end = match &order.work {
            Work::Run(run) => self.run_in_foreground(id, run, until, loop_state)?,
            Work::Detach(run) => self.start_in_background(id, run, order.timeout_ms, loop_state)?,
            // Only `Work::Host` gets here: a step that the node performs itself.
            _ => self.wait_for_node_step(id.number, until, loop_state),
        };

        self.check_stopping(loop_state)?;
        self.report_cleanup_limit(id.step, end.exit.outcome, loop_state)?;
        self.spool.append(id.step, end.to_frame(id.number))?;
        Ok(end.exit.outcome)
    }

    fn run_in_foreground(
        &self,
        id: OrderId,
        run: &Run,
        until: Option<Deadline>,
        loop_state: &mut LoopState,
    ) -> io::Result<OrderEnd> {
        let files = self.create_files(id, run, loop_state)?;
        let exit = self.process(id, run, files.as_ref(), until, loop_state.is_cancellable())?;
        self.collect_files(files, id.step, exit, loop_state)
    }

    /// The order succeeds at once. The process's own result is reported when it is joined.
    fn start_in_background(
        self: &Arc<Self>,
        id: OrderId,
        run: &Run,
        timeout_ms: u64,
        loop_state: &mut LoopState,
    ) -> io::Result<OrderEnd> {
        let files = self.create_files(id, run, loop_state)?;
        let cancellable = loop_state.is_cancellable();
        let process = DetachedProcess::start(
            self,
            id,
            run.clone(),
            files,
            timeout_ms,
            loop_state.deadline,
            cancellable,
        )?;
        loop_state.detached.insert(id.number, process);

        Ok(OrderEnd::without_files(ProcessExit::without_process(Outcome::Succeeded)))
    }

    /// Waits while the node performs a step itself, such as a built-in action.
    fn wait_for_node_step(&self, number: u32, until: Option<Deadline>, loop_state: &LoopState) -> OrderEnd {
        // `state.host` has the last order that the node has performed itself, and its exit code.
        let exit_code =
            |state: &State| state.host.filter(|(order, _)| *order == number).map(|(_, code)| code);
        let is_cancelled = |state: &State| loop_state.is_cancellable() && state.cancelled;
        self.shared.wait(until, |state| exit_code(state).is_some() || is_cancelled(state));

        let state = self.shared.lock();
        OrderEnd::without_files(match exit_code(&state) {
            Some(code) => ProcessExit::from_code(code),
            None if is_cancelled(&state) => ProcessExit::without_process(Outcome::Cancelled),
            None => ProcessExit::without_process(Outcome::TimedOut),
        })
    }

    /// Creates the files that a step can write, such as `GITHUB_OUTPUT`, if its order asks for them.
    fn create_files(&self, id: OrderId, run: &Run, loop_state: &LoopState) -> io::Result<Option<StepFiles>> {
        if !run.files {
            return Ok(None);
        }
        StepFiles::create(&self.control, id.number, &loop_state.artifacts).map(Some)
    }

    /// Copies what a step wrote to its files into the spool. An invalid entry in `GITHUB_ARTIFACTS` fails the step.
    fn collect_files(
        &self,
        files: Option<StepFiles>,
        step: u16,
        mut exit: ProcessExit,
        loop_state: &mut LoopState,
    ) -> io::Result<OrderEnd> {
        let Some(files) = files else { return Ok(OrderEnd::without_files(exit)) };

        let declared = files.read_artifacts();
        if let Err(error) = loop_state.artifacts.add(declared.as_deref(), self.plan.workspace.as_ref()) {
            let message = format!("troupe: GITHUB_ARTIFACTS: {error}\n");
            self.spool.append(step, FrameKind::Stderr(message.into_bytes()))?;
            if exit.outcome == Outcome::Succeeded {
                exit = ProcessExit::from_code(1);
            }
        }

        let bad_files = files.write_to_spool(&self.spool, step)?;
        Ok(OrderEnd { exit, bad_files })
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::fs::{self, File};
    use std::time::Duration;

    use super::*;

    #[test]
    fn steps_that_the_limit_for_cleaning_up_ends_or_skips_name_it() {
        let dir = tempfile::tempdir().unwrap();
        let spool = dir.path().join("spool");
        let job = Arc::new(Job {
            plan: Plan { workspace: "/".into(), timeout_ms: 0, grace_ms: 100, drain_ms: 100 },
            control: dir.path().to_owned(),
            spool: Arc::new(Spool::new(File::create(&spool).unwrap(), None)),
            shared: Arc::new(SharedState::new(|| Duration::ZERO)),
            variables: Vec::new(),
            container: None,
            abort: Box::new(|code| panic!("aborted with {code}")),
        });
        let mut loop_state = LoopState {
            deadline: job.shared.deadline_after(100),
            stopping: true,
            detached: BTreeMap::new(),
            artifacts: DeclaredArtifacts::default(),
        };
        let run = Run { script: b"sleep 600".to_vec(), ..Run::default() };
        let order = Order { step: 0, stopping: true, timeout_ms: 0, work: Work::Run(run) };

        let outcomes =
            [1, 2].map(|number| job.execute(OrderId { number, step: 0 }, &order, &mut loop_state).unwrap());

        assert_eq!(outcomes[1], Outcome::Skipped);
        let written = String::from_utf8_lossy(&fs::read(spool).unwrap()).into_owned();
        assert_eq!(written.matches("the limit of 5 minutes").count(), 2, "{outcomes:?}");
    }
}
