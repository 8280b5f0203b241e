//! Runs the steps of a job, and writes their output and results to the spool: as the first process of a
//! [container], or as the [agent] on another machine.

mod agent;
mod backlog;
#[cfg(target_os = "linux")]
mod container;
mod declared_artifacts;
mod detached;
mod files;
#[cfg(target_os = "linux")]
mod guard;
#[cfg(target_os = "linux")]
mod home;
#[cfg(target_os = "linux")]
mod layer;
#[cfg(target_os = "linux")]
mod lease;
#[cfg(target_os = "linux")]
mod machine;
#[cfg(target_os = "linux")]
mod meter;
mod orders;
#[cfg(target_os = "linux")]
mod packets;
#[cfg(target_os = "linux")]
mod probe;
mod process;
mod shells;
mod spool;
mod state;
mod stop;
#[cfg(target_os = "linux")]
mod tools;
#[cfg(target_os = "linux")]
mod waiting;
#[cfg(target_os = "linux")]
mod work_folder;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
    if !agent::is_called() {
        return container::main();
    }
    agent::main()
}
