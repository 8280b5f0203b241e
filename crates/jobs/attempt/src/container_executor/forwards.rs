//! The list from which the init learns where the ports of the job's `localhost` lead.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use job_protocol::wire::{FORWARDS_FILE, parse_forward};

use crate::disk::directories::AttemptDirectory;
use crate::node::toolkit;

/// The address of a service for each local port.
pub(super) type Forwards = BTreeMap<u16, SocketAddr>;

#[derive(Clone)]
pub(super) struct ForwardsFile {
    /// The job can read this folder, but not change it.
    folder: PathBuf,
}

impl ForwardsFile {
    pub(super) fn new(directories: &AttemptDirectory) -> Self {
        Self { folder: toolkit::socket_directory(directories) }
    }

    /// Replaces the list in one step, because the init reads it for each connection. Blocking.
    pub(super) fn write(&self, forwards: &Forwards) -> io::Result<()> {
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
    pub(super) fn update(&self, current: Forwards, unknown: &[u16]) -> io::Result<()> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_of_unknown_address_keeps_its_last_one_unless_another_has_it() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let file = ForwardsFile { folder: dir.path().join("mounted") };
        let at = |host| SocketAddr::from(([127, 0, 0, host], 80));
        file.write(&Forwards::from([(1, at(1)), (2, at(2)), (3, at(3)), (4, at(4))]))?;
        file.update(Forwards::from([(3, at(2))]), &[1, 2])?;
        assert_eq!(fs::read_to_string(file.folder.join(FORWARDS_FILE))?, "1 127.0.0.1:80\n3 127.0.0.2:80\n");
        Ok(())
    }
}
