//! Keeps what the compiler makes of Cargo's dependencies, including macros and the programs of build scripts.
//!
//! Cargo starts with its own `target` and runs every build script. The wrapper answers a call of the compiler from
//! the kept directory if its inputs are unchanged. There, each call has a folder with its outputs in `out`, what it
//! has printed in `messages`, what its [macros] may have read, and a `checksum` of its inputs and outputs.

use std::collections::{BTreeMap, HashSet};
use std::env;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use super::KeptDirectory;
use super::macros::{self, MacroTrace};
use crate::compilers::archive::{self, Files, MAX_BYTES};
use crate::compilers::step::{Step, digest};
use crate::compilers::user_id;

pub(in crate::compilers) const TOOL: &str = "cargo-directory";

/// One call of the compiler.
pub(in crate::compilers) struct Compilation {
    folder: PathBuf,
    out_dir: PathBuf,
    /// Cargo has the compiler put this into the name of each output.
    suffix: String,
    /// Where the compiler finds other crates, and puts this one.
    crate_folders: Vec<PathBuf>,
    /// The job's temporary directory.
    temp: PathBuf,
}

impl Compilation {
    /// Call only for a dependency. Returns None if the call is not kept. The first call restores the directory.
    pub(in crate::compilers) fn open(
        control: &Path,
        compiler: &OsStr,
        arguments: &[OsString],
    ) -> io::Result<Option<Self>> {
        let current = env::current_dir()?;
        let step = Step::of(&Command::new(compiler), &current).filter(|step| step.leaves_to_init(TOOL, &[]));
        let words: Option<Vec<&str>> = arguments.iter().map(|word| word.to_str()).collect();
        let Some((step, words)) = step.zip(words.filter(|words| has_known_inputs(words))) else {
            return Ok(None);
        };
        let suffix = words.iter().find_map(|word| word.strip_prefix("extra-filename="));
        let Some((out_dir, suffix)) = values(&words, "--out-dir").next().zip(suffix) else { return Ok(None) };
        let directory = step.temp.join(format!("troupe-cargo-{}", user_id()?));
        let toolchain = prepare(&step, control, &directory, compiler)?;
        let mut crates = Vec::new();
        let searched = values(&words, "-L").filter_map(|path| path.strip_prefix("dependency="));
        let mut crate_folders: Vec<PathBuf> = searched.chain([out_dir]).map(PathBuf::from).collect();
        for (_, path) in values(&words, "--extern").filter_map(|value| value.split_once('=')) {
            crates.push(digest(fs::read(path)?));
            crate_folders.push(path.into());
        }
        let variables =
            BTreeMap::from_iter(env::vars_os().filter(|(name, _)| {
                name.as_encoded_bytes().starts_with(b"CARGO_") && name != "CARGO_MAKEFLAGS"
            }));
        let folder = directory.join(digest((toolchain, current, &words, crates, variables)));
        let suffix = suffix.to_owned();
        Ok(Some(Self { folder, out_dir: out_dir.into(), suffix, crate_folders, temp: step.temp }))
    }

    pub(in crate::compilers) fn new_trace(&self) -> MacroTrace {
        MacroTrace::new(&self.crate_folders, &self.suffix)
    }

    /// Leaves the files and messages that the compiler would. Returns false if it must run.
    pub(in crate::compilers) fn replay(&self) -> io::Result<bool> {
        let path = self.folder.join("checksum");
        let Ok(recorded) = fs::read_to_string(&path) else { return Ok(false) };
        if !self.checksum().is_ok_and(|checksum| checksum == recorded) {
            return Ok(false);
        }
        // Marks the call as used. Cargo compares times of the file system, whose clock lags behind the system's.
        fs::write(&path, recorded)?;
        let now = path.metadata()?.modified()?;
        let outputs = self.folder.join("out");
        for (name, _) in archive::list(&outputs)? {
            let output = self.out_dir.join(&name);
            let _missing = fs::remove_file(&output);
            super::link_or_copy(&outputs.join(name), &output)?;
            File::open(output)?.set_modified(now)?;
        }
        io::stderr().write_all(&fs::read(self.folder.join("messages"))?).map(|()| true)
    }

    /// Call when the compiler has succeeded. Cargo's lock on `target` keeps others from making the same call.
    pub(in crate::compilers) fn record(&self, messages: &[u8], trace: &MacroTrace) -> io::Result<()> {
        let _missing = fs::remove_dir_all(&self.folder);
        let outputs = self.folder.join("out");
        fs::create_dir_all(&outputs)?;
        for entry in fs::read_dir(&self.out_dir)? {
            let name = entry?.file_name();
            if name.to_string_lossy().contains(&self.suffix) {
                super::link_or_copy(&self.out_dir.join(&name), &outputs.join(&name))?;
            }
        }

        let sources: Vec<PathBuf> = self.read_list()?.lines().filter_map(source_in_line).collect();
        if !trace.save(&self.folder, &sources, &self.temp)? {
            return fs::remove_dir_all(&self.folder);
        }
        fs::write(self.folder.join("messages"), messages)?;
        fs::write(self.folder.join("checksum"), self.checksum()?)
    }

    /// Returns the compiler's list of the files and variables that it has read.
    fn read_list(&self) -> io::Result<String> {
        let outputs = self.folder.join("out");
        let list = archive::list(&outputs)?.into_iter().find(|(name, _)| has_ending(name, "d"));
        let (name, _) = list.ok_or(io::ErrorKind::NotFound)?;
        Ok(String::from_utf8_lossy(&fs::read(outputs.join(name))?).into_owned())
    }

    /// Covers the inputs as they are now. It also covers the outputs, which a step can change through their links in
    /// `target`.
    fn checksum(&self) -> io::Result<String> {
        let outputs = self.folder.join("out");
        let mut digests = BTreeMap::new();
        for (name, _) in archive::list(&outputs)? {
            let content = fs::read(outputs.join(&name))?;
            digests.insert(name, digest(content));
        }

        let mut inputs = Vec::new();
        for line in self.read_list()?.lines() {
            if let Some(variable) = line.strip_prefix("# env-dep:") {
                inputs.push(digest(variable.split('=').next().and_then(env::var_os)));
            } else if let Some(source) = source_in_line(line) {
                inputs.push(digest(fs::read(source)?));
            }
        }
        Ok(digest((digests, inputs, macros::checksum(&self.folder)?)))
    }
}

fn source_in_line(line: &str) -> Option<PathBuf> {
    line.strip_suffix(':').map(|source| source.replace("\\ ", " ").into())
}

/// Restores the directory while other calls wait. Returns a digest of the toolchain, taken once for each run of Cargo.
fn prepare(step: &Step, control: &Path, directory: &Path, compiler: &OsStr) -> io::Result<String> {
    let lock = File::create(directory.with_extension("lock"))?;
    lock.lock()?;
    if !super::is_kept(control, TOOL, directory) {
        let kept =
            KeptDirectory { tool: TOOL, path: directory, base: Path::new(""), key: user_id()?.to_string() };
        kept.restore(step, control, |draft| fs::rename(draft, directory))?;
    }
    let known = directory.with_extension(digest((compiler, std::os::unix::process::parent_id())));
    fs::read_to_string(&known).or_else(|_| {
        let version = Command::new(compiler).arg("-vV").output()?.stdout;
        let toolchain = digest((compiler, version, step.toolchain_key(&["cc"])));
        fs::write(&known, &toolchain).map(|()| toolchain)
    })
}

fn values<'a>(words: &'a [&'a str], option: &'a str) -> impl Iterator<Item = &'a str> {
    words.windows(2).filter(move |pair| pair[0] == option).map(|pair| pair[1])
}

fn has_ending(path: impl AsRef<Path>, ending: &str) -> bool {
    path.as_ref().extension().is_some_and(|own| own == ending)
}

/// The compiler does not list native libraries, what the linker reads, or the files that its options name.
fn has_known_inputs(words: &[&str]) -> bool {
    let names_file = |word: &&str| {
        ["@", "-l", "-Z", "--sysroot"].iter().any(|start| word.starts_with(start))
            || word.contains("profile-use")
            || has_ending(word, "json")
    };
    let adds_to_link = |word: &&str| {
        word.contains("link-arg") && !word.contains("=-fuse-ld=")
            || word.contains("linker=") && word.contains('/')
            || word.starts_with("-L") && *word != "-L"
    };
    let links_only_crates =
        !words.iter().any(adds_to_link) && values(words, "-L").all(|path| path.starts_with("dependency="));
    let is_build_script = values(words, "--crate-name").any(|name| name.starts_with("build_script_"));
    let is_known = match Vec::from_iter(values(words, "--crate-type"))[..] {
        ["lib" | "rlib"] => true,
        ["proc-macro"] => links_only_crates,
        ["bin"] => is_build_script && links_only_crates,
        _ => false,
    };
    is_known && !words.iter().any(names_file) && words.iter().any(|word| word.starts_with("--emit=dep-info"))
}

/// Returns the files of the calls that were made since a time, as far as they fit.
pub(super) fn select(directory: &Path, used_since: SystemTime) -> io::Result<Files> {
    let mut calls = BTreeMap::<PathBuf, Files>::new();
    for (path, found) in archive::list(directory)? {
        calls.entry(path.iter().take(1).collect()).or_default().push((path, found));
    }
    let is_used = |files: &Files| {
        files.iter().any(|(path, found)| {
            path.ends_with("checksum") && found.modified().is_ok_and(|at| at >= used_since)
        })
    };
    let mut calls = Vec::from_iter(calls.into_values().filter(is_used));
    // Libraries go last, because macros and build scripts hold up more of a build.
    calls
        .sort_by_key(|files| (files.iter().any(|(path, _)| has_ending(path, "rmeta")), archive::size(files)));
    let mut bytes = 0;
    calls.retain(|files| {
        bytes += archive::size(files);
        bytes <= MAX_BYTES
    });
    Ok(calls.concat())
}

/// Returns the folders of the calls that the compiler has made since a time. A call whose inputs have changed is recorded
/// under the same paths again, and a replay renews the times of its checksum and its outputs.
pub(super) fn recorded_calls(files: &Files, since: SystemTime) -> HashSet<&Path> {
    let renewed = files.iter().filter(|(_, found)| found.modified().is_ok_and(|at| at >= since));
    renewed.filter(|(path, _)| path.ends_with("messages")).filter_map(|(path, _)| path.parent()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_with_unlisted_inputs_is_not_kept() {
        for (rest, is_kept) in [
            ("lib -L native=/a", true),
            ("lib -l static=a", false),
            ("lib --crate-type cdylib", false),
            ("lib --target a.json", false),
            ("proc-macro -L dependency=/a", true),
            ("proc-macro -L native=/a", false),
            ("bin --crate-name build_script_build", true),
            ("bin --crate-name tool", false),
        ] {
            let line = format!("--emit=dep-info,link --crate-type {rest}");
            assert_eq!(has_known_inputs(&Vec::from_iter(line.split(' '))), is_kept, "{rest}");
        }
    }

    #[test]
    fn call_is_replayed_until_a_source_or_an_output_changes() {
        for changed in ["the source.rs", "liba-1.rlib"] {
            let root = tempfile::tempdir().unwrap();
            let path = |name| root.path().join(name);
            let call = Compilation {
                folder: path("kept"),
                out_dir: path(""),
                suffix: "-1".to_owned(),
                crate_folders: Vec::new(),
                temp: path(""),
            };
            fs::write(path("the source.rs"), "").unwrap();
            fs::write(path("a-1.d"), format!("{}:\n", path("the\\ source.rs").display())).unwrap();
            fs::write(path("liba-1.rlib"), "code").unwrap();
            call.record(b"", &call.new_trace()).unwrap();
            fs::remove_file(path("liba-1.rlib")).unwrap();
            assert!(call.replay().unwrap());
            assert_eq!(fs::read(path("liba-1.rlib")).unwrap(), b"code");
            fs::write(path(changed), "patched").unwrap();
            assert!(!call.replay().unwrap(), "{changed}");
        }
    }

    #[test]
    fn call_counts_as_recorded_only_if_its_messages_are_new() {
        let root = tempfile::tempdir().unwrap();
        for call in ["recorded", "replayed"] {
            fs::create_dir(root.path().join(call)).unwrap();
            fs::write(root.path().join(call).join("checksum"), "").unwrap();
            fs::write(root.path().join(call).join("messages"), "").unwrap();
        }
        let restored = File::open(root.path().join("replayed/messages")).unwrap();
        restored.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let since = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(1);

        let files = select(root.path(), since).unwrap();

        assert_eq!(recorded_calls(&files, since), HashSet::from([Path::new("recorded")]));
    }

    #[test]
    fn directory_that_is_too_large_keeps_its_macros() {
        let root = tempfile::tempdir().unwrap();
        for (call, output) in [("a", "a/lib.rmeta"), ("b", "b/lib.so")] {
            fs::create_dir(root.path().join(call)).unwrap();
            fs::write(root.path().join(call).join("checksum"), "").unwrap();
            File::create(root.path().join(output)).unwrap().set_len(MAX_BYTES).unwrap();
        }
        let files = select(root.path(), SystemTime::UNIX_EPOCH).unwrap();
        assert!(files.len() == 2 && files.iter().all(|(path, _)| path.starts_with("b")));
    }
}
