//! How `troupe doctor` judges a disk, and the owner of the data.

use common::disk::Inodes;
use common::size::MIB;
use containers::eviction::DiskSpace;
use node::config::Config;
use node::internals::doctor::Outcome;
use node::internals::doctor_disks::{Disk, Purpose, judge, judge_owner};
use rustix::fs::StatVfsMountFlags;

use super::doctor_support::assert_finds;

#[test]
fn root_is_told_to_check_as_the_owner_of_the_data() {
    assert_finds(judge_owner(1000, true).as_slice(), Outcome::Warning, "sudo -u '#1000'");
    assert_eq!([judge_owner(0, true), judge_owner(1000, false)], [None, None]);
}

#[test]
fn each_fault_of_a_disk_is_told_apart() {
    let space = DiskSpace { total: 1 << 40, free: 1 << 39, inodes: Inodes::default() };
    let good = Disk { space, kind: 0xef53, flags: StatVfsMountFlags::empty(), is_writable: true };
    let inodes = Inodes { total: 9000, free: 3 };
    for (disk, outcome, part) in [
        (good, Outcome::Passed, "free"),
        (Disk { flags: StatVfsMountFlags::RDONLY, is_writable: false, ..good }, Outcome::Failed, "read-only"),
        (Disk { flags: StatVfsMountFlags::NOEXEC, ..good }, Outcome::Warning, "noexec"),
        (Disk { space: DiskSpace { free: MIB, ..space }, ..good }, Outcome::Failed, "is full"),
        (Disk { space: DiskSpace { inodes, ..space }, ..good }, Outcome::Failed, "3 free inodes"),
        (Disk { kind: 0x6969, ..good }, Outcome::Warning, "NFS"),
    ] {
        assert_finds(&[judge(Purpose::Data, "/data", disk, &Config::default())], outcome, part);
    }
}
