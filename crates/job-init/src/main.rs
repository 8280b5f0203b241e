//! The first process of a job's container. Runs the node's orders and writes output and results to the spool.
//!
//! `troupe-init run [CONTROL]` runs a job. The default control directory is `/troupe`. `troupe-init guard
//! CONTROL COMMAND...` is the first process of services and container steps. `troupe-init machine ROOT
//! SCRIPT` runs a script on the host whose files are at ROOT, with the host's programs. `troupe-init wait [CONTROL]`
//! runs a job once the node has one. `trace` and `traced` run a step of a set-up, and `layer` completes its image.
//! `rootless-engine` and `rootful-engine` run a job's Docker engine in a container of its own. `go-cache` and the
//! link `rustc-wrapper` connect compilers to the build cache.

mod compilers;
mod detached;
mod docker;
mod engine;
mod files;
mod forward;
mod guard;
mod home;
mod layer;
mod lease;
mod machine;
mod meter;
mod orders;
mod process;
mod relay;
mod shells;
mod spool;
mod state;
mod sys;
mod tools;
mod tracer;
mod waiting;

use std::fs::{File, OpenOptions};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::{io, thread};

use job_init::disk;
use job_init::wire::{Order, Plan};

fn run(control: PathBuf) -> io::Result<bool> {
    let plan = Plan::decode(&std::fs::read(control.join("plan"))?).map_err(io::Error::other)?;
    // Open for reading and writing, so that reading does not end while no node has the FIFO open.
    let fifo = OpenOptions::new().read(true).write(true).open(control.join("control"))?;
    let spool: File = OpenOptions::new().append(true).create(true).open(control.join("spool"))?;
    let wakeup = files::open_wakeup_fifo(&control);
    sys::cancel_on_sigterm(fifo.as_raw_fd());
    let state = Arc::new(state::SharedState::new(lease::Lease::open(&control)?));

    lease::watch(Arc::clone(&state));
    if control.join(Order::file_name(1)).exists() {
        // The node writes the first order before the container starts, so it never announces that order.
        state.change(|s| s.announced = 1);
    }
    for refused in forward::start(&control) {
        eprintln!("troupe-init: {refused}");
    }
    let docker_host = docker::start(&control).unwrap_or_else(|error| {
        eprintln!("troupe-init: cannot listen for Docker's clients: {error}");
        None
    });
    let home = home::fallback_home().map(|home| ("HOME", home.to_owned()));
    let variables = home.into_iter().chain(docker_host.map(|host| ("DOCKER_HOST", host))).collect();
    let spool = Arc::new(spool::Spool::new(spool, wakeup));
    let job = Arc::new(orders::Job {
        plan,
        control,
        spool,
        shared: state,
        variables,
        downloads: Default::default(),
    });
    let own = Arc::clone(&job);
    thread::spawn(move || state::read_control_fifo(fifo, &own.shared, |number| shells::open(&own, number)));
    let meter = meter::Meter::start(&job.control);
    let result = job.run();
    if let Some(meter) = meter {
        meter.finish();
    }
    if matches!(result, Ok(true)) {
        job.downloads.keep();
    }
    let is_cancelled = job.shared.lock().cancelled;
    docker::stop(is_cancelled);
    result
}

fn main() -> ExitCode {
    let mut args = std::env::args_os();
    let program = PathBuf::from(args.next().unwrap_or_default());
    if let Some(control) = program.parent().filter(|_| program.ends_with(compilers::rust::WRAPPER_NAME)) {
        return exit_with("run the compiler", compilers::rust::run(control, &Vec::from_iter(args)));
    }
    let what = args.next().unwrap_or_default();
    sys::raise_open_files_limit();
    sys::raise_oom_score();
    if matches!(what.to_str(), Some("run" | "wait" | "guard")) {
        sys::clear_ambient_capabilities();
    }
    let mut control = || args.next().map_or_else(|| PathBuf::from("/troupe"), PathBuf::from);
    let (doing, result) = match what.to_str() {
        Some("run") => return run_job(control()),
        Some("wait") => ("wait for a job".to_owned(), waiting::run(&control()).map(|()| 0)),
        Some("guard") => {
            let control = control();
            (format!("guard a command by the permit in {}", control.display()), guard::run(&control, args))
        }
        Some("rootless-engine") => ("run a rootless engine".to_owned(), engine::rootless::run(args)),
        Some("rootful-engine") => ("run a rootful engine".to_owned(), engine::rootful::run(args)),
        Some(engine::DAEMON_SUBCOMMAND) => ("run dockerd".to_owned(), engine::run_as_first_process(args)),
        Some(engine::FOLDERS_SUBCOMMAND) => ("serve folders".to_owned(), engine::serve_folders(args)),
        Some("machine") => ("run the host's shell".to_owned(), Err(machine::run(args))),
        Some("trace") => ("trace the step".to_owned(), tracer::run(args)),
        Some("traced") => ("run the step".to_owned(), Err(tracer::run_traced(args))),
        Some(compilers::go::SUBCOMMAND) => {
            ("serve Go's cache".to_owned(), compilers::go::serve(&control()).map(|()| 0))
        }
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
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("troupe-init: cannot carry out the orders in {}: {error}", control.display());
            ExitCode::from(if disk::is_disk_failure(&error) { disk::DISK_FAILURE_EXIT_CODE as u8 } else { 2 })
        }
    }
}
