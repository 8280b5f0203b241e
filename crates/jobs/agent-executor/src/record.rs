//! The file from which a restarted node learns that an attempt has a machine. Blocking.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use job_protocol::agent_wire::{MAX_AGENT_MESSAGE, MachineFacts};
use job_protocol::message;
use machines::Facts;

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

pub(super) struct MachineRecord {
    pub(super) facts: Facts,
    /// The attempt's other files are not synced, so it cannot go on after the node's computer has restarted.
    pub(super) is_of_this_boot: bool,
}

/// Syncs the file, because a node without it would run the steps again.
pub(super) fn write(path: &Path, facts: Facts) -> io::Result<()> {
    message::send(&mut File::create(path)?, &(facts.stated, fs::read_to_string(BOOT_ID)?))?;
    // The attempt's directory is new too.
    path.ancestors().take(3).try_for_each(|path| File::open(path)?.sync_all())
}

pub(super) fn read(path: &Path) -> io::Result<MachineRecord> {
    let (stated, boot): (MachineFacts, String) = message::receive(&mut File::open(path)?, MAX_AGENT_MESSAGE)?;
    Ok(MachineRecord { facts: Facts::check(stated)?, is_of_this_boot: boot == fs::read_to_string(BOOT_ID)? })
}
