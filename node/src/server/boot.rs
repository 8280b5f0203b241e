//! Creates the id of this process, which also tells whether it has the machine and the data directory of an earlier
//! one (docs/adr/0056).

use std::fs::{self, File};
use std::path::Path;

use domain::BootId;
use raft_store::disk::DiskFile as _;
use sha2::{Digest as _, Sha256};

/// `lock` is the data directory's lock file. A copy of the files has another one. A copy of the whole disk has the
/// same, but its machine has other network cards.
pub fn new_boot_id(lock: &File) -> BootId {
    let mut home = Sha256::new();
    home.update(lock.identity().unwrap_or_default().to_be_bytes());
    home.update(hardware_address(Path::new("/sys/class/net")).unwrap_or_default());
    let [a, b, c, d, ..]: [u8; 32] = home.finalize().into();
    BootId::new(u32::from_be_bytes([a, b, c, d]), rand::random())
}

/// Returns the permanent address of the first network card. Unlike `/etc/machine-id`, it differs on a cloned machine,
/// and unlike the kernel's boot id, it survives a reboot.
pub fn hardware_address(interfaces: &Path) -> Option<String> {
    let is_permanent =
        |dir: &Path| fs::read_to_string(dir.join("addr_assign_type")).is_ok_and(|kind| kind.trim() == "0");
    let all = fs::read_dir(interfaces).ok()?.flatten().map(|entry| entry.path());
    let first = all.filter(|dir| dir.join("device").exists() && is_permanent(dir)).min()?;
    fs::read_to_string(first.join("address")).ok()
}
