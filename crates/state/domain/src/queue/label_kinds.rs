//! Finds the words in a label that ask for another machine than Linux on x64.

use std::collections::BTreeSet;

/// A system, processor or device. Its jobs cannot run just anywhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineKind(&'static [&'static str]);

const SYSTEMS: [MachineKind; 5] = [
    MachineKind(&["windows", "win", "winserver", "windowsserver"]),
    MachineKind(&["macos", "mac", "darwin", "osx", "xcode"]),
    MachineKind(&["freebsd", "openbsd", "netbsd"]),
    MachineKind(&["solaris", "illumos"]),
    MachineKind(&["aix"]),
];
const HARDWARE: [MachineKind; 9] = [
    MachineKind(&[
        "arm",
        "aarch",
        "armv",
        "armhf",
        "armel",
        "graviton",
        "raspberry",
        "raspberrypi",
        "raspi",
        "rpi",
    ]),
    MachineKind(&["x86", "i386", "i486", "i586", "i686", "386", "ia32"]),
    MachineKind(&["sparc"]),
    MachineKind(&["gpu", "cuda", "nvidia", "rocm", "tpu", "a100", "h100", "g4dn", "g5", "g6", "l4", "t4"]),
    MachineKind(&["ppc", "powerpc"]),
    MachineKind(&["riscv", "risc"]),
    MachineKind(&["s390", "s390x"]),
    MachineKind(&["loongarch", "loong"]),
    MachineKind(&["mips", "mipsel"]),
];

impl MachineKind {
    #[must_use]
    pub fn is_system(self) -> bool {
        SYSTEMS.contains(&self)
    }
}

#[must_use]
pub fn kinds_of(label: &str) -> BTreeSet<MachineKind> {
    let label = label.to_ascii_lowercase().replace("x86_64", "x64").replace("x86-64", "x64");
    let mut words = Vec::from_iter(label.split(|c: char| !c.is_ascii_alphabetic()));
    words.extend(label.split(|c: char| !c.is_ascii_alphanumeric()));
    SYSTEMS
        .into_iter()
        .chain(HARDWARE)
        .filter(|kind| kind.0.iter().any(|word| words.contains(word)))
        .collect()
}
