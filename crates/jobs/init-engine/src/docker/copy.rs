//! Does the work of `docker cp` inside a service, so that it has no more rights than the service's root.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use init_system::sys::files;
use job_protocol::docker_wire::copy::{AS_SERVICE_USER, KEEP_KINDS, MISSING_EXIT_CODE, PACK, STAT, UNPACK};
use job_protocol::tar::{self, Entry};
use rustix::fs::Timespec;
use serde_json::json;

/// The arguments are an action, an absolute path, and flags.
pub fn run(args: impl Iterator<Item = OsString>) -> io::Result<i32> {
    let args = Vec::from_iter(args.map(|word| word.to_string_lossy().into_owned()));
    let [action, path, flags @ ..] = &args[..] else { return Err(ErrorKind::InvalidInput.into()) };
    // `Path` would drop a last part `.`, with which a client asks for a folder's content.
    let name = path.split('/').rfind(|part| !part.is_empty()).unwrap_or("/");
    let path = Path::new(path);
    let found = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(MISSING_EXIT_CODE),
        found => found?,
    };
    let mut output = BufWriter::new(io::stdout().lock());
    match action.as_str() {
        STAT => output.write_all(describe(path, name, &found)?.as_bytes())?,
        PACK => {
            Packer { output: &mut output, names: HashMap::new() }.add(path, Path::new(name))?;
            output.write_all(&tar::END)?;
        }
        UNPACK => {
            let has = |flag| flags.iter().any(|one| one == flag);
            let owner = has(AS_SERVICE_USER).then(|| fs::metadata("/proc/1")).transpose()?;
            let mut input = io::stdin().lock();
            let unpacked = Unpacker { root: path, keeps_kinds: has(KEEP_KINDS), owner }.unpack(&mut input);
            // A client that cannot send its whole archive reports that, instead of the answer.
            io::copy(&mut input, &mut io::sink())?;
            unpacked?;
        }
        _ => return Err(ErrorKind::InvalidInput.into()),
    }
    output.flush().map(|()| 0)
}

/// Returns Docker's description of a path, but with the time in seconds.
fn describe(path: &Path, name: &str, found: &Metadata) -> io::Result<String> {
    let mut target = PathBuf::new();
    if found.is_symlink() {
        let next = path.with_file_name("").join(fs::read_link(path)?);
        target = fs::canonicalize(path).unwrap_or(next);
    }
    let kind = found.file_type();
    // The bits of Go's `fs.FileMode`.
    let bits = [
        (31, kind.is_dir()),
        (27, kind.is_symlink()),
        (26, kind.is_block_device() || kind.is_char_device()),
        (25, kind.is_fifo()),
        (24, kind.is_socket()),
        (23, found.mode() & 0o4000 != 0),
        (22, found.mode() & 0o2000 != 0),
        (21, kind.is_char_device()),
        (20, found.mode() & 0o1000 != 0),
    ];
    let mode =
        bits.into_iter().fold(found.mode() & 0o777, |mode, (bit, is_set)| mode | u32::from(is_set) << bit);
    let description = json!({
        "name": name,
        "size": found.size(),
        "mode": mode,
        "mtime": found.mtime(),
        "linkTarget": target.to_string_lossy(),
    });
    Ok(description.to_string())
}

fn naming(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

struct Packer<W> {
    output: W,
    /// The first name of each file that has several, by device and inode.
    names: HashMap<(u64, u64), PathBuf>,
}

impl<W: Write> Packer<W> {
    fn add(&mut self, path: &Path, name: &Path) -> io::Result<()> {
        let children = match self.add_entry(path, name) {
            // The service keeps running, and may remove files.
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            children => children.map_err(naming(path))?,
        };
        children.iter().try_for_each(|child| self.add(&path.join(child), &name.join(child)))
    }

    /// Returns the names in a folder. Leaves out sockets and devices.
    fn add_entry(&mut self, path: &Path, name: &Path) -> io::Result<Vec<OsString>> {
        let found = fs::symlink_metadata(path)?;
        let entry = Entry {
            path: name.to_owned(),
            mode: found.mode() & 0o7777,
            user: found.uid(),
            group: found.gid(),
            modified: found.mtime().try_into().unwrap_or(0),
            ..Entry::default()
        };
        let identity = (found.dev(), found.ino());
        let mut children = Vec::new();
        let mut content: Box<dyn Read> = Box::new(io::empty());
        let entry = if found.is_dir() {
            // Docker copies from outside, where the kernel's file systems are not mounted.
            if !["/proc", "/sys", "/dev"].map(Path::new).contains(&path) {
                children =
                    fs::read_dir(path)?.map(|child| Ok(child?.file_name())).collect::<io::Result<_>>()?;
                children.sort();
            }
            Entry { kind: tar::DIRECTORY, path: name.join(""), ..entry }
        } else if found.is_symlink() {
            Entry { kind: tar::SYMBOLIC_LINK, target: fs::read_link(path)?, ..entry }
        } else if let Some(first) = self.names.get(&identity) {
            Entry { kind: tar::HARD_LINK, target: first.clone(), ..entry }
        } else if found.is_file() {
            content = Box::new(File::open(path)?);
            self.names.extend((found.nlink() > 1).then(|| (identity, name.to_owned())));
            Entry { kind: tar::FILE, size: found.size(), ..entry }
        } else if found.file_type().is_fifo() {
            Entry { kind: tar::FIFO, ..entry }
        } else {
            return Ok(children);
        };
        entry.write(content, &mut self.output).map(|()| children)
    }
}

struct Unpacker<'a> {
    root: &'a Path,
    /// Whether a folder and a file may not replace each other.
    keeps_kinds: bool,
    /// A file whose owner replaces those of the archive.
    owner: Option<Metadata>,
}

impl Unpacker<'_> {
    fn unpack(&self, input: &mut impl Read) -> io::Result<()> {
        if !self.root.is_dir() {
            return Err(naming(self.root)(ErrorKind::NotADirectory.into()));
        }
        let mut times = Vec::new();
        while let Some(entry) = Entry::read(input)? {
            let path = self.locate(&entry.path)?;
            // The target folder keeps its owner and mode.
            if path == self.root {
                continue;
            }
            self.make_room(&entry, &path)
                .and_then(|()| self.create(&entry, &path, input))
                .map_err(naming(&path))?;
            if entry.kind == tar::DIRECTORY {
                times.push((path, entry.modified));
            }
        }
        // Each new entry has changed the time of its folder.
        times.into_iter().try_for_each(|(path, modified)| set_time(&path, modified))
    }

    fn locate(&self, name: &Path) -> io::Result<PathBuf> {
        let mut below = PathBuf::new();
        for part in name.components() {
            match part {
                Component::Normal(part) => below.push(part),
                Component::ParentDir if !below.pop() => {
                    return Err(io::Error::other(format!("{} is outside of the target", name.display())));
                }
                _ => {}
            }
        }
        Ok(self.root.join(below))
    }

    fn make_room(&self, entry: &Entry, path: &Path) -> io::Result<()> {
        let Ok(old) = fs::symlink_metadata(path) else {
            return path.parent().map_or(Ok(()), fs::create_dir_all);
        };
        match (old.is_dir(), entry.kind == tar::DIRECTORY) {
            (true, true) => Ok(()),
            (true, false) if self.keeps_kinds => Err(ErrorKind::IsADirectory.into()),
            (false, true) if self.keeps_kinds => Err(ErrorKind::NotADirectory.into()),
            (true, false) => fs::remove_dir_all(path),
            (false, _) => fs::remove_file(path),
        }
    }

    fn create(&self, entry: &Entry, path: &Path, input: &mut impl Read) -> io::Result<()> {
        match entry.kind {
            tar::FILE => entry.copy_content(input, &mut File::create_new(path)?)?,
            tar::DIRECTORY => fs::create_dir_all(path)?,
            tar::SYMBOLIC_LINK => symlink(&entry.target, path)?,
            tar::FIFO => files::create_node(path, libc::S_IFIFO)?,
            tar::HARD_LINK => return fs::hard_link(self.locate(&entry.target)?, path),
            _ => return Err(io::Error::other("devices and sparse files cannot be copied into a service")),
        }
        let user = self.owner.as_ref().map_or(entry.user, Metadata::uid);
        let group = self.owner.as_ref().map_or(entry.group, Metadata::gid);
        lchown(path, Some(user), Some(group))?;
        if entry.kind == tar::SYMBOLIC_LINK {
            return Ok(());
        }
        fs::set_permissions(path, Permissions::from_mode(entry.mode))?;
        set_time(path, entry.modified)
    }
}

fn set_time(path: &Path, seconds: u64) -> io::Result<()> {
    let time = Timespec { tv_sec: seconds.try_into().unwrap_or(0), tv_nsec: 0 };
    files::set_times(path, time, time)
}
