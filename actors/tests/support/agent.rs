//! Runs the jobs of any test through the agent, if scripts/test-long.sh asks for that.

use std::path::Path;
use std::sync::Arc;

use attempt::{ContainerWork, DriverOptions};
use containers::init_binary;
use fixtures::SshHost;
use machines::{Driver, Program};

/// The machine of one node.
#[derive(Clone)]
pub struct AgentHost(pub Option<Arc<SshHost>>);

impl AgentHost {
    pub fn start_if_asked() -> Self {
        Self(SshHost::for_all_jobs().unwrap().map(Arc::new))
    }

    /// `dir` is the node's directory.
    pub fn take_over(&self, work: ContainerWork, dir: &Path) -> ContainerWork {
        let Some(host) = &self.0 else { return work };
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../config/drivers/ssh").to_owned();
        let program = Program { path, arguments: host.driver_command().split_off(1) };
        let driver = Driver { program, state: dir.join("driver"), agents: dir.to_owned() };
        if !driver.state.exists() {
            std::fs::copy(init_binary::install(dir).unwrap(), dir.join("troupe-agent-linux-x64")).unwrap();
            driver.set_up().unwrap();
        }
        // Some tests have jobs of forks.
        work.with_driver(DriverOptions { driver, reuses_machines: false })
    }
}
