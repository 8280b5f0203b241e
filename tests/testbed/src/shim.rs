//! Preloads a library into a node's process that delays each sync and shifts the wall clock. Both can change
//! at any time. The library maps the files through which the tests control it; see `shim.c`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The values that tests can change, each in its own file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Knob {
    Sync,
    Clock,
}

impl Knob {
    fn file(self) -> &'static str {
        match self {
            Self::Sync => "sync_ms",
            Self::Clock => "clock_ms",
        }
    }
}

/// The preloaded library and the control files of one node.
#[derive(Debug, Clone)]
pub struct Shim {
    library: PathBuf,
    knobs: PathBuf,
}

impl Shim {
    /// Compiles the library into a directory. Needs a C compiler, which Rust's linker normally is.
    #[must_use]
    pub fn library(dir: &Path) -> PathBuf {
        let library = dir.join("shim.so");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/shim.c");
        let compiler = Command::new("cc")
            .args(["-shared", "-fPIC", "-O1", "-Wall", "-Werror", "-o"])
            .arg(&library)
            .arg(source)
            .arg("-ldl")
            .output()
            .unwrap();
        assert!(compiler.status.success(), "{}", String::from_utf8_lossy(&compiler.stderr));
        library
    }

    /// Creates the control files for the node in this directory, without any effect yet.
    #[must_use]
    pub fn new(library: &Path, node: &Path) -> Self {
        let knobs = node.join("knobs");
        fs::create_dir_all(&knobs).unwrap();
        for knob in [Knob::Sync, Knob::Clock] {
            fs::write(knobs.join(knob.file()), [0; 16]).unwrap();
        }
        Self { library: library.to_owned(), knobs }
    }

    /// Returns the environment variables for the node's process.
    #[must_use]
    pub fn environment(&self) -> [(&'static str, &Path); 2] {
        [("LD_PRELOAD", &self.library), ("TROUPE_TEST_KNOBS", &self.knobs)]
    }

    /// Delays every further sync by this time.
    pub fn sync_takes(&self, longer: Duration) {
        self.turn(Knob::Sync, longer.as_millis() as i64);
    }

    /// Holds every further sync until the next call of [`Self::sync_takes`].
    pub fn stall_syncs(&self) {
        self.turn(Knob::Sync, -1);
    }

    /// Sets the wall clock ahead by this many milliseconds, or back if negative.
    pub fn clock_is_ahead(&self, millis: i64) {
        self.turn(Knob::Clock, millis);
    }

    /// Returns how many syncs have been delayed.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.count(Knob::Sync)
    }

    /// Returns how often the wall clock was read while it was wrong.
    #[must_use]
    pub fn reads(&self) -> u64 {
        self.count(Knob::Clock)
    }

    fn open(&self, knob: Knob) -> File {
        File::options().read(true).write(true).open(self.knobs.join(knob.file())).unwrap()
    }

    fn turn(&self, knob: Knob, value: i64) {
        self.open(knob).write_all_at(&value.to_ne_bytes(), 0).unwrap();
    }

    fn count(&self, knob: Knob) -> u64 {
        let mut bytes = [0; 8];
        self.open(knob).read_exact_at(&mut bytes, 8).unwrap();
        u64::from_ne_bytes(bytes)
    }
}
