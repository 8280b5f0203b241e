//! Keeps an engine's data as an archive for each large layer and one for the rest, so that a job packs only the layers
//! that it has made (docs/adr/0104).
//!
//! On its way in or out, a large layer lies on a *shelf*: a folder with a subfolder for each layer's number.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::Child;

use init_system::parallel;
use job_protocol::docker_wire::{LargeLayer, NEW_LAYERS_FILE, OLD_LARGE_LAYERS, OLD_LAYERS_FILE, Report};

use super::large_layers::{self, Fingerprint, Layer};

/// The file in the data that has the path of each large layer, followed by a zero byte.
const LIST_FILE: &str = "troupe-large-layers";
/// The name of a layer in its folder on a shelf, and in its archive.
const LAYER: &str = "layer";

/// How an engine turns the content of a folder into an archive, and back.
#[derive(Clone, Copy)]
pub struct Format {
    /// Appends to the file, which may grow to this many bytes.
    pub pack: fn(&Path, &File, u64) -> io::Result<()>,
    pub unpack: fn(File, &Path) -> io::Result<()>,
}

pub struct LayerArchives {
    format: Format,
    old: Option<File>,
    /// By their numbers. None if the cluster keeps all layers in one archive.
    old_large: Option<HashMap<usize, File>>,
    new: File,
    /// The number of each large layer that was restored.
    restored: HashMap<Fingerprint, usize>,
}

impl LayerArchives {
    /// Opens all files in the folder that is shared with the node, because a rootless engine loses its way there.
    pub fn open(shared: &Path, format: Format) -> io::Result<Self> {
        let old_large = fs::read_dir(shared.join(OLD_LARGE_LAYERS)).ok().map(open_numbered).transpose()?;
        let old = File::open(shared.join(OLD_LAYERS_FILE)).ok();
        let new = File::create(shared.join(NEW_LAYERS_FILE))?;
        Ok(Self { format, old, old_large, new, restored: HashMap::new() })
    }

    /// Fills `data` with the layers of an earlier job. Returns false if there are none. The node may have put some on the
    /// `shelf`. After an error, the caller must remove `data`.
    pub fn restore(&mut self, data: &Path, shelf: &Path) -> io::Result<bool> {
        let Some(old) = self.old.take() else { return Ok(false) };
        let mut archives = vec![(old, data.to_owned())];
        let large = self.old_large.iter_mut().flat_map(HashMap::drain);
        archives.extend(large.map(|(number, file)| (file, shelf.join(number.to_string()))));
        parallel::for_each(archives, |(archive, folder)| {
            fs::create_dir_all(&folder)?;
            (self.format.unpack)(archive, &folder)
        })?;

        let list = fs::read(data.join(LIST_FILE)).unwrap_or_default();
        let _missing = fs::remove_file(data.join(LIST_FILE));
        for (number, path) in list.split(|byte| *byte == 0).filter(|path| !path.is_empty()).enumerate() {
            let path = Path::new(OsStr::from_bytes(path));
            let layer = shelf.join(number.to_string()).join(LAYER);
            if layer.symlink_metadata().is_err() {
                return Err(io::Error::other("one of them has been removed from the caches"));
            }

            fs::rename(layer, data.join(path))?;
            let found = large_layers::inspect(data, path.to_owned());
            self.restored.extend(found.map(|layer| (layer.fingerprint, number)));
        }
        Ok(true)
    }

    /// Moves the large layers to a new `shelf`, and writes the archives. Nothing may change below `data` meanwhile.
    pub fn save(&mut self, data: &Path, shelf: &Path, max_bytes: u64) -> io::Result<Vec<Report>> {
        let layers = if self.old_large.is_some() { large_layers::find(data)? } else { Vec::new() };
        write_list(data, &layers)?;
        shelve(data, &layers, shelf)?;

        let mut reports = Vec::new();
        for (number, layer) in layers.iter().enumerate() {
            let kept = match self.restored.get(&layer.fingerprint) {
                Some(old) => LargeLayer::Unchanged(*old),
                None => LargeLayer::Packed(self.pack(&shelf.join(number.to_string()), max_bytes)?),
            };
            reports.push(Report::Layer(kept));
        }

        self.pack(data, max_bytes)?;
        reports.push(Report::Archived);
        Ok(reports)
    }

    /// Like [`Self::save`], for a job that keeps no layers. Moves only those that are unchanged.
    pub fn give_back(&self, data: &Path, shelf: &Path) -> io::Result<Vec<Report>> {
        if self.restored.is_empty() {
            return Ok(Vec::new());
        }

        let mut layers = large_layers::find(data)?;
        layers.retain(|layer| self.restored.contains_key(&layer.fingerprint));
        shelve(data, &layers, shelf)?;

        let numbers = layers.iter().filter_map(|layer| self.restored.get(&layer.fingerprint));
        Ok(numbers.map(|old| Report::Layer(LargeLayer::Unchanged(*old))).collect())
    }

    /// Returns the size of the archive.
    fn pack(&mut self, folder: &Path, max_bytes: u64) -> io::Result<u64> {
        let start = self.new.stream_position()?;
        (self.format.pack)(folder, &self.new, max_bytes)?;
        Ok(self.new.stream_position()? - start)
    }
}

fn open_numbered(folder: fs::ReadDir) -> io::Result<HashMap<usize, File>> {
    let mut files = HashMap::new();
    for entry in folder {
        let entry = entry?;
        let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
        files.insert(number.ok_or(io::ErrorKind::InvalidFilename)?, File::open(entry.path())?);
    }
    Ok(files)
}

/// The job may have left a link in the list's place, which could lead into a layer.
fn write_list(data: &Path, layers: &[Layer]) -> io::Result<()> {
    let _missing = fs::remove_file(data.join(LIST_FILE));
    // An engine of an earlier release can read such an archive, and expects no list.
    if layers.is_empty() {
        return Ok(());
    }

    let mut list = File::create_new(data.join(LIST_FILE))?;
    layers.iter().try_for_each(|layer| list.write_all(&[layer.path.as_os_str().as_bytes(), b"\0"].concat()))
}

/// The shelf must be new, because the node trusts what it finds there.
fn shelve(data: &Path, layers: &[Layer], shelf: &Path) -> io::Result<()> {
    let data = data.canonicalize()?;
    fs::create_dir(shelf)?;

    for (number, layer) in layers.iter().enumerate() {
        let folder = shelf.join(number.to_string());
        fs::create_dir(&folder)?;
        fs::rename(data.join(&layer.path), folder.join(LAYER))?;
    }
    Ok(())
}

/// Appends the archive that a program prints, and waits for its end.
pub fn save_output(name: &str, mut program: Child, mut to: &File, max_bytes: u64) -> io::Result<()> {
    let output = program.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let room = max_bytes.saturating_sub(to.stream_position()?);
    let copied = io::copy(&mut output.take(room.saturating_add(1)), &mut to);
    let status = program.wait()?;

    if copied? > room {
        return Err(io::Error::other(format!(
            "they exceed the limit of {} MiB for a cache",
            max_bytes >> 20
        )));
    }
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("{name} has failed with {status}"))) }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;
    use std::process::Command;

    use super::*;
    use crate::engine::tree_archive;

    const PLAIN: Format = Format {
        pack: |folder, mut to, _| tree_archive::pack(folder, &mut to),
        unpack: |from, folder| tree_archive::unpack(&mut BufReader::new(from), folder),
    };

    fn shell(folder: &Path, script: &str) {
        assert!(Command::new("sh").args(["-ec", script]).current_dir(folder).status().unwrap().success());
    }

    /// Keeps two large layers, restores them without the archives that are `lost`, and keeps them again after `script`.
    fn after(script: &str, lost: &[usize]) -> io::Result<Vec<Report>> {
        let root = tempfile::tempdir()?;
        let at = |name: &str| root.path().join(name);
        let fill = "mkdir -p old-large-layers first/overlay2/a/diff/bin first/overlay2/b/diff first/overlay2/small/diff
            cd first/overlay2; head -c 3000000 /dev/zero >a/diff/bin/file; head -c 2000000 /dev/zero >b/diff/file";
        shell(root.path(), fill);
        let reports = LayerArchives::open(root.path(), PLAIN)?.save(&at("first"), &at("out"), u64::MAX)?;

        let mut all = File::open(at(NEW_LAYERS_FILE))?;
        for (number, report) in reports.iter().enumerate() {
            let (name, bytes) = match report {
                Report::Layer(LargeLayer::Packed(bytes)) => (format!("{OLD_LARGE_LAYERS}/{number}"), *bytes),
                _ => (OLD_LAYERS_FILE.to_owned(), u64::MAX),
            };
            let name = if lost.contains(&number) { "lost" } else { &name };
            io::copy(&mut (&mut all).take(bytes), &mut File::create(at(name))?)?;
        }

        let mut archives = LayerArchives::open(root.path(), PLAIN)?;
        assert!(archives.restore(&at("second"), &at("in"))?);
        // The clock of files ticks only every few milliseconds.
        let tick = "touch ../../then; until touch ../../now; test ../../now -nt ../../then; do :; done";
        shell(&at("second/overlay2"), &format!("test -d small/diff; test -s b/diff/file; {tick}; {script}"));
        archives.save(&at("second"), &at("out-again"), u64::MAX)
    }

    fn unchanged(script: &str) -> Vec<usize> {
        let numbers = after(script, &[]).unwrap().into_iter().filter_map(|report| match report {
            Report::Layer(LargeLayer::Unchanged(number)) => Some(number),
            _ => None,
        });
        numbers.collect()
    }

    #[test]
    fn only_changed_layers_are_packed_again() {
        assert_eq!(unchanged("cat a/diff/bin/file >/dev/null; touch a/committed small/diff/new"), [0, 1]);
        for script in [
            "touch -r a/diff/bin/file time; printf x 1<>a/diff/bin/file; touch -r time a/diff/bin/file",
            "touch a/diff/new",
            "chmod 777 a/diff",
            "mv a/diff/bin a/diff/other",
            "ln a/diff/bin/file twin",
            "mv a/diff elsewhere; ln -s ../elsewhere a/diff",
        ] {
            assert_eq!(unchanged(script), [1], "{script}");
        }
    }

    #[test]
    fn set_without_one_of_its_layers_is_refused() {
        assert!(after("true", &[1]).unwrap_err().to_string().contains("has been removed"));
    }
}
