//! A boot id tells a restart from a copy of the data directory.

use std::fs::{self, File};

use node::internals::boot_id::{hardware_address, new_boot_id};

#[test]
fn restart_has_the_same_home_and_a_copy_has_another() -> std::io::Result<()> {
    let dir = tempfile::tempdir()?;
    let [lock, copy] = ["lock", "copy"].map(|name| dir.path().join(name));
    let first = new_boot_id(&File::create(&lock)?);
    let restarted = new_boot_id(&File::open(&lock)?);
    assert!(restarted != first && restarted.has_home_of(first));
    // Files that are created within one tick of the kernel's clock have the same time.
    while fs::metadata(&copy).and_then(|copy| copy.modified()).ok() <= Some(fs::metadata(&lock)?.modified()?)
    {
        drop(fs::remove_file(&copy));
        fs::copy(&lock, &copy)?;
    }
    assert!(!new_boot_id(&File::open(&copy)?).has_home_of(first));
    Ok(())
}

#[test]
fn bridges_and_random_addresses_do_not_stand_for_the_machine() -> std::io::Result<()> {
    let dir = tempfile::tempdir()?;
    for (name, part, kind) in [("br0", "bridge", "0"), ("eth0", "device", "1"), ("eth1", "device", "0")] {
        assert_eq!(hardware_address(dir.path()), None);
        let interface = dir.path().join(name);
        fs::create_dir_all(interface.join(part))?;
        fs::write(interface.join("addr_assign_type"), kind)?;
        fs::write(interface.join("address"), name)?;
    }
    assert_eq!(hardware_address(dir.path()).as_deref(), Some("eth1"));
    Ok(())
}
