//! What a driver's `list` says about a host that stays between jobs.

use common::size;
use job_protocol::host_report::HostTrouble;

use crate::Program;

/// Empty for a driver that prints only names.
#[derive(Debug, Clone, Default)]
pub struct HostStatus(Vec<HostTrouble>);

/// The part that a job has in the full disk of its host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskBlame {
    /// The job has taken more than the minimum of free space.
    Job,
    Host,
}

impl HostStatus {
    pub(crate) fn parse(listing: &str) -> Self {
        Self(listing.lines().filter_map(HostTrouble::parse).collect())
    }

    /// Says why the host has no room for another job, if it has none.
    #[must_use]
    pub fn lack_of_room(&self) -> Option<String> {
        self.0.iter().find_map(|trouble| match trouble {
            HostTrouble::NoRoom { min_free_bytes } => Some(format!(
                "the disk of its host has less than {} free (raft.min_free_mib), lacks inodes or refuses writes",
                size::format(*min_free_bytes)
            )),
            _ => None,
        })
    }

    /// Returns None unless the disk is so full that a machine's writes may have failed.
    #[must_use]
    pub fn blame(&self, name: &str) -> Option<DiskBlame> {
        self.0.iter().find_map(|trouble| match trouble {
            HostTrouble::Filled { machine } if machine == name => Some(DiskBlame::Job),
            HostTrouble::Starved { machine } if machine == name => Some(DiskBlame::Host),
            _ => None,
        })
    }

    /// Names the folders of earlier jobs that the agent cannot delete, if there are any. They are all in one directory.
    #[must_use]
    pub fn leftovers(&self) -> Option<String> {
        let mut paths = self.0.iter().filter_map(|trouble| match trouble {
            HostTrouble::Leftover { path } => Some(path),
            _ => None,
        });
        let first = Program::quote(paths.next()?);
        Some(match paths.count() {
            0 => first,
            more => format!("{first} and {more} more beside it"),
        })
    }
}
