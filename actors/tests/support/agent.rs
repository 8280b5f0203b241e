//! Runs the jobs of any test through the agent, if scripts/test-long.sh asks for that.

use std::path::Path;
use std::sync::Arc;

use containers::ContainerEngine;
use executors::{Backend, DriverOptions};
use fixtures::SshHost;
use machines::{Driver, Program};

/// The machine of one node.
#[derive(Clone)]
pub struct AgentHost(pub Option<Arc<SshHost>>);

impl AgentHost {
    pub fn start_if_asked() -> Self {
        Self(SshHost::for_all_jobs().unwrap().map(Arc::new))
    }

    /// Returns the host's driver, or the engine if there is no host. `dir` is the node's directory.
    pub fn backend(&self, engine: Arc<dyn ContainerEngine>, dir: &Path) -> Backend {
        let Some(host) = &self.0 else { return Backend::Engine(engine) };
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../config/drivers/ssh").to_owned();
        let program = Program { path, arguments: host.driver_command().split_off(1) };
        let driver = Driver::new(program, dir.join("driver"), dir.to_owned());
        if !dir.join("driver").exists() {
            std::fs::copy(init_binary::install(dir).unwrap(), dir.join("troupe-agent-linux-x64")).unwrap();
            driver.set_up().unwrap();
        }
        // Some tests have jobs of forks.
        Backend::Driver(DriverOptions { driver, reuses_machines: false })
    }
}

/// Removes `container` from the jobs of a workflow if they run through the agent.
pub fn fit_workflow(text: &str) -> String {
    let is_kept = |line: &&str| !(SshHost::runs_all_jobs() && line.trim().starts_with("container: "));
    text.split_inclusive('\n').filter(is_kept).collect()
}

/// Removes the lines that a log has only if its job runs through the agent.
pub fn without_own_lines(log: &str) -> String {
    let log = if SshHost::runs_all_jobs() { fixtures::without_header(log) } else { log };
    log.split_inclusive('\n')
        .filter(|line| !line.ends_with(" to the machine\n") && !line.starts_with("Checking out commit "))
        .collect()
}
