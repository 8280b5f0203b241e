//! The job of an agent: applies the node's instructions, and sends it the spool.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use init_system::sys::ProcessGroup;
use job_protocol::agent_wire::{Instruction, MAX_NODE_MESSAGE, SpoolPart};
use job_protocol::disk;
use job_protocol::link::{ChannelHandle, ChannelReader, ChannelWriter, WINDOW_BYTES};
use job_protocol::message::{self, Bytes};
use job_protocol::shell::Reply;
use job_protocol::wire::{MAX_BODY, Order, Plan};

use super::job_processes::StepProcesses;
use super::lock;
use crate::backlog::Backlog;
use crate::orders::Job;
use crate::shells;
use crate::spool::{self, Spool};
use crate::state::SharedState;

/// The node stores each part before it reads the next, so it has all that was sent before this many bytes.
const UNCONFIRMED_BYTES: u64 = (WINDOW_BYTES + 2 * MAX_BODY) as u64;
const KILLED_EXIT_CODE: i32 = 137;
const ERROR_EXIT_CODE: i32 = 2;
/// How often a thread that waits for output looks whether the node still wants it.
const SPOOL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Pauses {
    /// None while the job runs.
    since: Option<Instant>,
    earlier: Duration,
}

pub struct AgentJob {
    control: PathBuf,
    backlog: Backlog,
    shared: Arc<SharedState>,
    processes: StepProcesses,
    steps: OnceLock<Arc<Job>>,
    pauses: Arc<Mutex<Pauses>>,
    /// Locked while the job is started, paused, resumed or ended. Holds the spool's last part.
    end: Mutex<Option<SpoolPart>>,
}

impl AgentJob {
    pub fn new(directory: &Path, processes: StepProcesses) -> io::Result<Self> {
        let control = directory.join("control");
        fs::create_dir(&control)?;
        let pauses = Arc::<Mutex<Pauses>>::default();
        let measured = Arc::clone(&pauses);
        let paused = move || {
            let pauses = lock(&measured);
            pauses.earlier + pauses.since.map_or(Duration::ZERO, |since| since.elapsed())
        };
        Ok(Self {
            control,
            backlog: Backlog::default(),
            shared: Arc::new(SharedState::new(paused)),
            processes,
            steps: OnceLock::new(),
            pauses,
            end: Mutex::default(),
        })
    }

    pub fn has_started(&self) -> bool {
        self.steps.get().is_some()
    }

    pub fn is_paused(&self) -> bool {
        lock(&self.pauses).since.is_some()
    }

    /// Applies instructions until the channel ends. One that fails ends the job.
    pub fn obey(self: &Arc<Self>, mut from: ChannelReader) -> io::Result<()> {
        loop {
            if let Err(error) = self.apply(message::receive(&mut from, MAX_NODE_MESSAGE)?) {
                self.fail(&error);
            }
        }
    }

    fn apply(self: &Arc<Self>, instruction: Instruction) -> io::Result<()> {
        match instruction {
            Instruction::Start { plan, variables, now_ms } => self.start(&plan.0, variables, now_ms)?,
            Instruction::Order { number, order } => {
                let mut state = self.shared.lock();
                if number > state.announced {
                    fs::write(self.control.join(Order::file_name(number)), order.0)?;
                    state.announced = number;
                }
                drop(state);
                self.shared.change(|_| {});
            }
            Instruction::StepDone { order, exit_code } => {
                self.shared.change(|s| s.host = s.host.max(Some((order, exit_code))));
            }
            Instruction::Cancel => self.shared.change(|s| s.cancelled = true),
            Instruction::Kill => self.end(KILLED_EXIT_CODE, String::new()),
            Instruction::Pause { is_paused } => self.set_paused(is_paused)?,
        }
        Ok(())
    }

    fn start(
        self: &Arc<Self>,
        plan: &[u8],
        mut variables: Vec<(String, String)>,
        now_ms: u64,
    ) -> io::Result<()> {
        let end = lock(&self.end);
        if end.is_some() || self.has_started() {
            return Ok(());
        }
        spool::follow_clock(now_ms);
        if cfg!(windows) {
            // Outside of servers, Windows PowerShell refuses all script files by default.
            variables.insert(0, ("PSExecutionPolicyPreference".to_owned(), "Bypass".to_owned()));
        }
        let owner = Arc::downgrade(self);
        let steps = Arc::new(Job {
            plan: Plan::decode(plan).map_err(io::Error::other)?,
            control: self.control.clone(),
            spool: Arc::new(Spool::with_backlog(&self.backlog)),
            shared: Arc::clone(&self.shared),
            variables,
            container: None,
            abort: Box::new(move |code| {
                if let Some(job) = owner.upgrade() {
                    job.end(code, String::new());
                }
            }),
        });
        self.steps.get_or_init(|| Arc::clone(&steps));
        let job = Arc::clone(self);
        let run = move || match steps.run() {
            Ok(has_succeeded) => job.end(i32::from(!has_succeeded), String::new()),
            Err(error) => job.fail(&error),
        };
        thread::Builder::new().spawn(run).map(drop)
    }

    fn set_paused(&self, is_paused: bool) -> io::Result<()> {
        let end = lock(&self.end);
        if end.is_some() || is_paused == self.is_paused() {
            return Ok(());
        }
        if is_paused {
            lock(&self.pauses).since = Some(Instant::now());
            self.shared.change(|s| s.is_held = true);
            return self.processes.pause().map(drop);
        }
        self.processes.resume()?;
        let mut pauses = lock(&self.pauses);
        let length = pauses.since.take().map_or(Duration::ZERO, |since| since.elapsed());
        pauses.earlier += length;
        drop(pauses);
        self.shared.change(|s| s.is_held = false);
        Ok(())
    }

    fn fail(&self, error: &io::Error) {
        let code = if disk::is_disk_failure(error) { disk::DISK_FAILURE_EXIT_CODE } else { ERROR_EXIT_CODE };
        self.end(code, error.to_string());
    }

    /// Ends all processes of the job. Only the first call has an effect.
    pub fn end(&self, exit_code: i32, error: String) {
        let mut end = lock(&self.end);
        if end.is_some() {
            return;
        }
        self.backlog.close();
        self.shared.change(|s| {
            s.is_held = true;
            s.groups.values().for_each(ProcessGroup::kill);
        });
        let error = self.processes.kill().map_or_else(|failure| failure.to_string(), |()| error);
        *end = Some(SpoolPart::Ended { exit_code, error });
    }

    pub fn send_spool(
        &self,
        mut offset: u64,
        mut to: ChannelWriter,
        channel: &ChannelHandle,
    ) -> io::Result<()> {
        while !channel.is_refused() {
            // Taken before the read, so that it sees all that came before the end.
            let end = lock(&self.end).clone();
            match (self.backlog.read(offset, MAX_BODY, SPOOL_CHECK_INTERVAL), end) {
                (Some(bytes), _) if !bytes.is_empty() => {
                    offset += bytes.len() as u64;
                    message::send(&mut to, &SpoolPart::Data { bytes: Bytes(bytes) })?;
                    self.backlog.forget_before(offset.saturating_sub(UNCONFIRMED_BYTES));
                }
                (None, _) => {
                    self.end(KILLED_EXIT_CODE, String::new());
                    let error = "the node has lost a part of the output".to_owned();
                    return message::send(&mut to, &SpoolPart::Ended { exit_code: KILLED_EXIT_CODE, error });
                }
                (Some(_), Some(end)) => return message::send(&mut to, &end),
                (Some(_), None) => {}
            }
        }
        Ok(())
    }

    pub fn serve_shell(
        &self,
        from: ChannelReader,
        mut to: ChannelWriter,
        channel: &ChannelHandle,
    ) -> io::Result<()> {
        let has_ended = lock(&self.end).is_some();
        match self.steps.get().filter(|_| !has_ended) {
            Some(steps) => shells::serve(steps, from, to, || channel.is_refused()),
            None => to.write_all(&Reply::Failed("the job is not running".to_owned()).encode()),
        }
    }
}
