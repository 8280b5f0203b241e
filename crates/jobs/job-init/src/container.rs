//! The first process of a job's container. Runs the node's orders and writes output and results to the spool.
//!
//! `troupe-init run [CONTROL]` runs a job. The default control directory is `/troupe`. `troupe-init guard
//! CONTROL COMMAND...` is the first process of services, and `guard-step` that of container steps. `troupe-init machine ROOT
//! SCRIPT` runs a script on the host whose files are at ROOT, with the host's programs. `troupe-init wait [CONTROL]`
//! runs a job once the node has one. `trace` and `traced` run a step of a set-up, and `layer` completes its image.
//! `rootless-engine` and `rootful-engine` run a job's Docker engine in a container of its own. The links
//! `rustc-wrapper`, `cpp-wrapper` and `cc-check` connect compilers to the build cache. `packets` and `idle` serve the
//! node's network guard. `probe` serves `troupe doctor`.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use init_engine::{docker, engine};
use init_reuse::compilers::downloads::Downloads;
use init_reuse::{compilers, tracer};
use init_system::{forward, sys};
use job_protocol::stopping::STEP_GUARD_SUBCOMMAND;
use job_protocol::wire::{Order, Plan, Run, TOOLS};
use job_protocol::{disk, packet_wire, shell, work_wire};

use crate::guard::Guarded;
use crate::lease::{self, Lease, kill_steps_and_exit};
use crate::orders::{ContainerFeatures, Job};
use crate::spool::Spool;
use crate::state::SharedState;
use crate::{guard, home, layer, machine, meter, packets, probe, shells, tools, waiting, work_folder};

struct Container {
    control: PathBuf,
    workspace: String,
    downloads: Downloads,
    tools: tools::KeptTools,
}

impl ContainerFeatures for Container {
    fn prepare_step(&self, run: &Run) -> io::Result<Vec<OsString>> {
        self.tools.copy_for_step(&run.env);
        tracer::prefix(&self.control, &self.workspace)
    }

    fn finish_step(&self, run: &Run) {
        self.tools.keep_from_step(&run.env);
    }

    fn connect_compilers(&self, command: &mut Command) {
        compilers::connect(command, &self.control, Path::new(&self.workspace));
    }

    fn restore_downloads(&self, run: &Run, command: &Command) {
        self.downloads.restore(command, &run.script, Path::new(&self.workspace));
    }
}

fn run(control: PathBuf) -> io::Result<ExitCode> {
    let plan = Plan::decode(&std::fs::read(control.join("plan"))?).map_err(io::Error::other)?;
    // Open for reading and writing, so that reading does not end while no node has the FIFO open.
    let fifo = OpenOptions::new().read(true).write(true).open(control.join("control"))?;
    let spool: File = OpenOptions::new().append(true).create(true).open(control.join("spool"))?;
    let wakeup = sys::open_fifo(&control.join("bell"), OpenOptions::new().read(true).write(true), false).ok();
    sys::cancel_on_sigterm(fifo.try_clone()?);
    let lease = Lease::open(&control)?.map(Arc::new);
    let permits = lease.clone();
    // The permit is read each time, so that a resumed job knows at once how long it was paused.
    let paused_ms = move || permits.as_deref().and_then(Lease::read).map_or(0, |permit| permit.paused_ms);
    let state = Arc::new(SharedState::new(move || Duration::from_millis(paused_ms())));
    if let Some(lease) = lease {
        lease::watch(lease, Arc::clone(&state));
    }
    if control.join(Order::file_name(1)).exists() {
        // The node may have announced the first order before the FIFO was open.
        state.change(|s| s.announced = 1);
    }
    if control.join(work_wire::REQUEST_FILE).exists() {
        match work_folder::create(&plan.workspace) {
            Err(error) if !disk::is_disk_failure(&error) => {
                return Ok(ExitCode::from(work_wire::BLOCKED_EXIT_CODE));
            }
            created => created?,
        }
        work_folder::serve(&control)?;
    }
    for refused in forward::start(&control) {
        eprintln!("troupe-init: {refused}");
    }
    let docker_host = docker::start(&control).unwrap_or_else(|error| {
        eprintln!("troupe-init: cannot listen for Docker's clients: {error}");
        None
    });
    if let Err(error) = home::create_container_paths() {
        eprintln!("troupe-init: cannot create /__w and /github/workflow: {error}");
    }
    let home = home::fallback_home().map(|home| ("HOME".to_owned(), home.to_owned()));
    let variables =
        home.into_iter().chain(docker_host.map(|host| ("DOCKER_HOST".to_owned(), host))).collect();
    let spool = Arc::new(Spool::new(spool, wakeup));
    let workspace = plan.workspace.clone();
    let container = Arc::new(Container {
        control: control.clone(),
        workspace,
        downloads: Downloads::default(),
        tools: tools::KeptTools::new(control.join(TOOLS)),
    });
    let shared = Arc::clone(&state);
    let abort: Box<dyn Fn(i32) + Send + Sync> = Box::new(move |code| kill_steps_and_exit(&state, code));
    let job =
        Arc::new(Job { plan, control, spool, shared, variables, container: Some(container.clone()), abort });
    let own = Arc::clone(&job);
    thread::spawn(move || read_control_fifo(fifo, &own.shared, |number| open_shell(&own, number)));
    let meter = meter::Meter::start(&job.control);
    let result = job.run();
    if let Some(meter) = meter {
        meter.finish();
    }
    let is_cancelled = || job.shared.lock().cancelled;
    if let Ok(has_succeeded) = result
        && !is_cancelled()
    {
        let ending = if has_succeeded { compilers::Ending::Succeeded } else { compilers::Ending::Failed };
        container.downloads.keep(ending);
        compilers::kept::store_all(&job.control, ending);
    }
    docker::stop(is_cancelled());
    Ok(if result? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Applies the node's commands from the control FIFO. Invalid lines are ignored, because there is no way to
/// report them.
fn read_control_fifo(control: File, shared: &SharedState, open_shell: impl Fn(u32)) {
    for line in BufReader::new(control).split(b'\n') {
        let Ok(line) = line else { return };
        let line = String::from_utf8_lossy(&line);
        let mut words = line.split(' ');
        match (words.next(), words.next().map(str::parse::<u32>), words.next().map(str::parse)) {
            (Some("cancel"), None, None) => shared.change(|s| s.cancelled = true),
            (Some("kill"), None, None) => kill_steps_and_exit(shared, 128 + libc::SIGKILL),
            (Some("order"), Some(Ok(order)), None) => shared.change(|s| s.announced = s.announced.max(order)),
            (Some("shell"), Some(Ok(number)), None) => open_shell(number),
            (Some("host"), Some(Ok(order)), Some(Ok(code))) => {
                shared.change(|s| s.host = Some((order, code)))
            }
            _ => {}
        }
    }
}

/// Serves the shell with this number in a thread. A failure never affects the steps.
fn open_shell(job: &Arc<Job>, number: u32) {
    let job = Arc::clone(job);
    let serve = move || {
        let [requests, replies] = shell::fifo_names(number).map(|name| job.control.join(name));
        let requests = sys::open_fifo(&requests, OpenOptions::new().read(true), true)?;
        let replies = sys::open_fifo(&replies, OpenOptions::new().write(true), true)?;
        shells::serve(&job, requests, &replies, || sys::is_hung_up(&replies))
    };
    let report = move |error| eprintln!("troupe-init: cannot serve shell {number}: {error}");
    // The job may have used up its processes. The node then gets no answer, and says so.
    if let Err(error) = thread::Builder::new().spawn(move || serve().map_err(report)) {
        report(error);
    }
}

pub fn main() -> ExitCode {
    let mut args = std::env::args_os();
    let program = PathBuf::from(args.next().unwrap_or_default());
    if let Some(control) = program.parent().filter(|_| program.ends_with(compilers::rust::WRAPPER_NAME)) {
        return exit_with("run the compiler", compilers::rust::run(control, &Vec::from_iter(args)));
    }
    if program.ends_with(compilers::preprocessor::WRAPPER_NAME) {
        return exit_with("run the preprocessor", compilers::preprocessor::run(&Vec::from_iter(args)));
    }
    let what = args.next().unwrap_or_default();
    if program.ends_with(compilers::ccache::CHECK_NAME) {
        return exit_with("check the compiler", Ok(compilers::ccache::check(what.as_ref())));
    }
    // This helper serves all jobs, so the kernel should not prefer to kill it.
    if what == packet_wire::SUBCOMMAND {
        return exit_with("serve the network guard", packets::run(args.next()));
    }
    sys::raise_open_files_limit();
    sys::raise_oom_score();
    if matches!(what.to_str(), Some("run" | "wait" | "guard" | STEP_GUARD_SUBCOMMAND)) {
        sys::clear_ambient_capabilities();
        sys::raise_stack_limit();
    }
    let mut control = || args.next().map_or_else(|| PathBuf::from("/troupe"), PathBuf::from);
    let (doing, result) = match what.to_str() {
        Some("run") => return run_job(control()),
        Some("wait") => ("wait for a job".to_owned(), waiting::run(&control())),
        Some(word @ ("guard" | STEP_GUARD_SUBCOMMAND)) => {
            let control = control();
            let guarded = if word == STEP_GUARD_SUBCOMMAND { Guarded::Step } else { Guarded::Service };
            (
                format!("guard a command by the permit in {}", control.display()),
                guard::run(&control, guarded, args),
            )
        }
        Some("rootless-engine") => ("run a rootless engine".to_owned(), engine::rootless::run(args)),
        Some("rootful-engine") => ("run a rootful engine".to_owned(), engine::rootful::run(args)),
        Some(job_protocol::docker_wire::FINISH_SUBCOMMAND) => {
            ("finish the engine".to_owned(), engine::rootful::finish())
        }
        Some(engine::DAEMON_SUBCOMMAND) => ("run dockerd".to_owned(), engine::run_as_first_process(args)),
        Some(engine::FOLDERS_SUBCOMMAND) => ("serve folders".to_owned(), engine::serve_folders(args)),
        Some("machine") => ("run the host's shell".to_owned(), Err(machine::run(args))),
        Some(packet_wire::IDLE_SUBCOMMAND) => {
            ("read the input".to_owned(), io::copy(&mut io::stdin(), &mut io::sink()).map(|_| 0))
        }
        Some("trace") => ("trace the step".to_owned(), tracer::run(args)),
        Some("traced") => ("run the step".to_owned(), Err(tracer::run_traced(args))),
        Some(job_protocol::docker_wire::copy::SUBCOMMAND) => {
            ("copy files".to_owned(), docker::copy::run(args))
        }
        Some("probe") => ("probe the container".to_owned(), probe::run(args.next()).map(|()| 0)),
        Some("root-mount") => ("describe the root mount".to_owned(), machine::print_root_mount().map(|()| 0)),
        Some("layer") => ("remove files".to_owned(), layer::remove_listed_paths(Path::new("/")).map(|()| 0)),
        _ => {
            eprintln!(
                "troupe-init: usage: troupe-init run [CONTROL] | guard CONTROL COMMAND... | machine ROOT SCRIPT"
            );
            return ExitCode::from(2);
        }
    };
    exit_with(&doing, result)
}

fn exit_with(doing: &str, result: io::Result<i32>) -> ExitCode {
    match result {
        Ok(code) => ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX)),
        Err(error) => {
            eprintln!("troupe-init: cannot {doing}: {error}");
            ExitCode::from(2)
        }
    }
}

fn run_job(control: PathBuf) -> ExitCode {
    match run(control.clone()) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("troupe-init: cannot carry out the orders in {}: {error}", control.display());
            ExitCode::from(if disk::is_disk_failure(&error) { disk::DISK_FAILURE_EXIT_CODE as u8 } else { 2 })
        }
    }
}
