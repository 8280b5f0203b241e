//! The list from which the init learns where the ports of the job's `localhost` lead.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use job_protocol::wire::{FORWARDS_FILE, parse_forward};

use attempt::disk::directories::AttemptDirectory;
use attempt::node::toolkit;

/// The address of a service for each local port.
pub type Forwards = BTreeMap<u16, SocketAddr>;

#[derive(Clone)]
pub struct ForwardsFile {
    /// The job can read this folder, but not change it.
    pub folder: PathBuf,
}

impl ForwardsFile {
    pub(super) fn new(directories: &AttemptDirectory) -> Self {
        Self { folder: toolkit::socket_directory(directories) }
    }

    /// Replaces the list in one step, because the init reads it for each connection. Blocking.
    pub fn write(&self, forwards: &Forwards) -> io::Result<()> {
        let file = self.folder.join(FORWARDS_FILE);
        let new = file.with_extension("new");
        fs::create_dir_all(&self.folder)?;
        fs::write(&new, String::from_iter(forwards.iter().map(|(port, to)| format!("{port} {to}\n"))))?;
        // The container may run as any user.
        fs::set_permissions(&self.folder, Permissions::from_mode(0o755))?;
        fs::set_permissions(&new, Permissions::from_mode(0o644))?;
        fs::rename(new, file)
    }

    /// Writes the `current` addresses. The `unknown` ports keep theirs, unless another service has it now. Blocking.
    pub fn update(&self, current: Forwards, unknown: &[u16]) -> io::Result<()> {
        let earlier = match fs::read_to_string(self.folder.join(FORWARDS_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read?,
        };
        let mut forwards = Forwards::from_iter(earlier.lines().filter_map(parse_forward));
        forwards
            .retain(|port, to| unknown.contains(port) && current.values().all(|taken| taken.ip() != to.ip()));
        forwards.extend(current);
        self.write(&forwards)
    }
}
