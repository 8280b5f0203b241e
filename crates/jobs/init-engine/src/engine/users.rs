//! The user namespace of a rootless engine. It never contains the node's root.
//!
//! Its root is an id that nobody else uses. All other ids are the job's own, so that `--user $(id -u)` works.

use std::fs::{self, File};
use std::io;
use std::process::{Child, Command, Stdio};

use init_system::sys::namespaces::{self, NETWORK, USER};

use super::Context;

/// The engine's root, as the node sees it. It is above the ranges that `useradd` and systemd hand out, and below the
/// ids that some programs take for negative.
const PREFERRED_ROOT: u32 = 2_000_000_000;

/// A new user namespace, and a network namespace that it owns.
pub struct Namespaces {
    pub users: File,
    pub network: File,
    /// The engine's root and its group, as the node sees them.
    pub root: (u32, u32),
    /// A process in the namespaces. `ip` names a namespace by a process.
    pub holder: Child,
}

impl Namespaces {
    pub fn create() -> io::Result<Self> {
        let mut command = Command::new("cat");
        namespaces::start_unshared(command.stdin(Stdio::piped()), USER | NETWORK);
        let holder = command.spawn().context("create a user namespace")?;
        let process = format!("/proc/{}", holder.id());
        let map = |file: &str| {
            let root = choose_root(&fs::read_to_string(format!("/proc/self/{file}"))?);
            fs::write(format!("{process}/{file}"), format!("0 {root} 1\n1 1 {}\n", root - 1))?;
            Ok(root)
        };
        let root = (map("uid_map").context("map users")?, map("gid_map").context("map groups")?);
        let open = |kind: &str| File::open(format!("{process}/ns/{kind}"));
        Ok(Self { users: open("user")?, network: open("net")?, root, holder })
    }

    /// Gives up every right on the node, for good. The process must have one thread.
    pub fn enter(mut self) -> io::Result<File> {
        // `wait` closes the holder's input, which ends it.
        self.holder.wait()?;
        namespaces::enter(&self.users, USER).context("enter the user namespace")?;
        namespaces::become_root().context("become the root of the user namespace")?;
        Ok(self.network)
    }
}

/// Chooses the engine's root among the ids of this container, of which a rootless node has only about 65,536.
fn choose_root(own_map: &str) -> u32 {
    let ranges = own_map.lines().filter_map(|line| {
        let numbers = Vec::from_iter(line.split_whitespace().filter_map(|word| word.parse::<u32>().ok()));
        Some(numbers.first()?.saturating_add(numbers.get(2)?.saturating_sub(1)))
    });
    ranges.max().unwrap_or_default().clamp(2, PREFERRED_ROOT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_is_a_high_id_that_the_container_has() {
        assert_eq!(choose_root("         0          0 4294967295\n"), PREFERRED_ROOT);
        assert_eq!(choose_root("0 1000 1\n1 100000 65536\n"), 65_536);
        assert_ne!(choose_root("0 1000 1\n"), 0);
    }
}
