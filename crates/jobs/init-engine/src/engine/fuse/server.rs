//! Answers the kernel's requests about one folder of the job.
//!
//! The kernel checks the caller's permissions. It asks for each name at each use, so the job's changes show at once.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File, FileType, Metadata, OpenOptions, Permissions};
use std::io::{self, IoSlice, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{
    DirBuilderExt, DirEntryExt, FileExt, FileTypeExt, MetadataExt, PermissionsExt, chown, symlink,
};
use std::path::Path;
use std::rc::Rc;

use init_system::sys::files;
use libc::{EINVAL, S_IFDIR, S_IFIFO, S_IFLNK, S_IFMT, S_IFREG, S_IFSOCK};
use rustix::fs::{
    AtFlags, CWD, FallocateFlags, OFlags, RenameFlags, Timespec, UTIME_NOW, UTIME_OMIT, fallocate, fstatvfs,
    linkat, readlinkat, renameat_with,
};
use rustix::io::Errno;

use super::message::{Reply, Request, operation};
use super::nodes::{Nodes, path_of};

const PROTOCOL_VERSION: [u32; 2] = [7, 31];
const MAX_WRITE_BYTES: u32 = 128 << 10;
/// Room for the largest write with its headers.
const REQUEST_BYTES: usize = MAX_WRITE_BYTES as usize + 4096;

struct OpenFile {
    file: File,
    /// Keeps the node usable if the file loses its name.
    _node: Rc<File>,
}

struct Entry {
    name: OsString,
    inode: u64,
    kind: u32,
}

struct OpenFolder {
    /// Stays usable if the job renames the folder.
    folder: Rc<File>,
    /// What the folder contained when its start was last read.
    entries: Vec<Entry>,
}

/// A folder may contain several file systems. Programs such as `cp` take files with the same number for one.
#[derive(Default)]
struct InodeNumbers {
    devices: Vec<u64>,
}

impl InodeNumbers {
    /// Keeps the numbers small, because JavaScript loses the low bits of those above 2^53.
    fn of(&mut self, device: u64, inode: u64) -> u64 {
        let index = self.devices.iter().position(|known| *known == device).unwrap_or_else(|| {
            self.devices.push(device);
            self.devices.len() - 1
        });
        inode ^ ((index as u64) << 40)
    }
}

pub struct Server {
    nodes: Nodes,
    /// The user and the group that stand for the job's root in the engine.
    engine_root: (u32, u32),
    files: HashMap<u64, OpenFile>,
    folders: HashMap<u64, OpenFolder>,
    inodes: InodeNumbers,
    last_handle: u64,
}

impl Server {
    pub fn new(folder: File, engine_root: (u32, u32)) -> Self {
        let nodes = Nodes::new(folder);
        Self {
            nodes,
            engine_root,
            files: HashMap::new(),
            folders: HashMap::new(),
            inodes: InodeNumbers::default(),
            last_handle: 0,
        }
    }

    /// Serves until the file system is unmounted.
    pub fn run(mut self, mut device: File) -> io::Result<()> {
        let mut buffer = vec![0; REQUEST_BYTES];
        loop {
            let length = match device.read(&mut buffer) {
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::NotFound) =>
                {
                    continue;
                }
                length => length?,
            };
            let mut request = Request::parse(&buffer[..length])?;
            if matches!(request.operation, operation::FORGET | operation::BATCH_FORGET) {
                self.forget(&mut request)?;
                continue;
            }
            let (reply, error) = match self.answer(&mut request) {
                Ok(reply) => (reply, 0),
                Err(error) => (Reply::default(), error.raw_os_error().unwrap_or(EINVAL)),
            };
            let header = reply.header(request.id, error);
            // This fails if the caller has been killed meanwhile.
            let _sent = device.write_vectored(&[IoSlice::new(&header), IoSlice::new(&reply.0)]);
        }
    }

    fn forget(&mut self, request: &mut Request<'_>) -> io::Result<()> {
        if request.operation == operation::FORGET {
            self.nodes.forget(request.node, request.u64()?);
            return Ok(());
        }
        let count = request.u32()?;
        request.u32()?;
        for _ in 0..count {
            self.nodes.forget(request.u64()?, request.u64()?);
        }
        Ok(())
    }

    fn answer(&mut self, request: &mut Request<'_>) -> io::Result<Reply> {
        let done = |()| Reply::default();
        match request.operation {
            operation::INIT => agree_on_protocol(request),
            operation::LOOKUP => self.look_up(request.node, request.name()?).map(|(_, reply)| reply),
            operation::GETATTR => self.get_attributes(request.node),
            operation::SETATTR => self.set_attributes(request),
            operation::READLINK => {
                Ok(Reply(readlinkat(self.nodes.file(request.node)?, c"", [])?.into_bytes()))
            }
            operation::SYMLINK | operation::MKNOD | operation::MKDIR | operation::LINK => {
                self.add_entry(request)
            }
            operation::CREATE => self.create_and_open(request),
            operation::UNLINK | operation::RMDIR => {
                let folder = self.nodes.file(request.node)?;
                let path = path_of(&folder).join(request.name()?);
                if request.operation == operation::RMDIR {
                    fs::remove_dir(path)
                } else {
                    fs::remove_file(path)
                }
                .map(done)
            }
            operation::RENAME | operation::RENAME2 => self.rename(request).map(done),
            operation::OPEN => {
                let file = self.open_regular(request.node, &open_options(request.open_flags()?))?;
                self.add_handle(request.node, file, Reply::default())
            }
            operation::READ => self.read(request),
            operation::WRITE => self.write(request),
            operation::FALLOCATE => {
                let file = self.open_file(request.u64()?)?;
                let offset = request.u64()?;
                let length = request.u64()?;
                fallocate(file, FallocateFlags::from_bits_retain(request.u32()?), offset, length)?;
                Ok(Reply::default())
            }
            operation::FSYNC => self.open_file(request.u64()?)?.sync_all().map(done),
            operation::FSYNCDIR => {
                File::open(path_of(&*self.nodes.file(request.node)?).join("."))?.sync_all().map(done)
            }
            operation::OPENDIR => {
                let folder = self.nodes.file(request.node)?;
                self.last_handle += 1;
                self.folders.insert(self.last_handle, OpenFolder { folder, entries: Vec::new() });
                Ok(Reply::default().u64s([self.last_handle, 0]))
            }
            operation::READDIR => self.read_folder(request),
            operation::RELEASE | operation::RELEASEDIR => {
                let handle = request.u64()?;
                self.files.remove(&handle);
                self.folders.remove(&handle);
                Ok(Reply::default())
            }
            operation::STATFS => {
                let found = fstatvfs(self.nodes.file(request.node)?)?;
                let sizes = [found.f_bsize, found.f_namemax, found.f_frsize].map(|size| size as u32);
                let counts = [found.f_blocks, found.f_bfree, found.f_bavail, found.f_files, found.f_ffree];
                Ok(Reply::default().u64s(counts).u32s(sizes).u32s([0; 7]))
            }
            // The kernel then does without the operation: it keeps locks to itself, and refuses extended attributes.
            _ => Err(Errno::NOSYS.into()),
        }
    }

    fn look_up(&mut self, parent: u64, name: &OsStr) -> io::Result<(u64, Reply)> {
        let (node, found) = self.nodes.look_up(parent, name)?;
        let reply = Reply::default().u64s([node, 0, 0, 0]).u32s([0, valid_nanos(&found)]);
        Ok((node, self.add_attributes(reply, &found)))
    }

    fn get_attributes(&mut self, node: u64) -> io::Result<Reply> {
        let found = self.nodes.file(node)?.metadata()?;
        Ok(self.add_attributes(Reply::default().u64s([0]).u32s([valid_nanos(&found), 0]), &found))
    }

    fn add_attributes(&mut self, reply: Reply, found: &Metadata) -> Reply {
        let (user, group) = self.swap_root((found.uid(), found.gid()));
        reply
            .u64s([self.inodes.of(found.dev(), found.ino()), found.size(), found.blocks()])
            .u64s([found.atime(), found.mtime(), found.ctime()].map(|seconds| seconds as u64))
            .u32s([found.atime_nsec(), found.mtime_nsec(), found.ctime_nsec()].map(|nanos| nanos as u32))
            .u32s([found.mode(), found.nlink() as u32, user, group, 0, found.blksize() as u32, 0])
    }

    /// Translates an owner from the job's view to the engine's, or back.
    fn swap_root(&self, (user, group): (u32, u32)) -> (u32, u32) {
        let swap = |id, root| match id {
            0 => root,
            _ if id == root => 0,
            _ => id,
        };
        (swap(user, self.engine_root.0), swap(group, self.engine_root.1))
    }

    fn set_attributes(&mut self, request: &mut Request<'_>) -> io::Result<Reply> {
        const MODE: u32 = 1;
        const USER: u32 = 1 << 1;
        const GROUP: u32 = 1 << 2;
        const SIZE: u32 = 1 << 3;
        const ACCESSED: u32 = 1 << 4;
        const MODIFIED: u32 = 1 << 5;
        let changes = request.u32()?;
        let has = |change: u32| changes & change != 0;
        request.bytes(12)?;
        let size = request.u64()?;
        request.bytes(8)?;
        let seconds = [request.u64()?, request.u64()?, request.u64()?];
        let nanos = [request.u32()?, request.u32()?, request.u32()?];
        let mode = request.u32()?;
        request.bytes(4)?;
        let (user, group) = self.swap_root((request.u32()?, request.u32()?));

        let file = self.nodes.file(request.node)?;
        let path = path_of(&file);
        if has(USER | GROUP) {
            chown(&path, has(USER).then_some(user), has(GROUP).then_some(group))?;
        }
        if has(MODE) {
            // Only a member of the file's group keeps the set-group-id bit. The kernel has checked that of the caller.
            let found = file.metadata()?;
            files::create_files_as((found.uid(), found.gid()))?;
            fs::set_permissions(&path, Permissions::from_mode(mode))?;
        }
        if has(SIZE) {
            self.open_regular(request.node, OpenOptions::new().write(true))?.set_len(size)?;
        }
        if has(ACCESSED | MODIFIED) {
            // The flag that asks for the present time is three bits above that of its time.
            let time = |index: usize, change: u32| match (has(change), has(change << 3)) {
                (false, _) => Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
                (true, true) => Timespec { tv_sec: 0, tv_nsec: UTIME_NOW },
                (true, false) => Timespec { tv_sec: seconds[index] as i64, tv_nsec: i64::from(nanos[index]) },
            };
            files::set_times(&path, time(0, ACCESSED), time(1, MODIFIED))?;
        }
        self.get_attributes(request.node)
    }

    /// Calls `create` with the path of a new entry, which then belongs to the caller.
    fn create<T>(
        &mut self,
        request: &Request<'_>,
        name: &OsStr,
        create: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        let folder = self.nodes.file(request.node)?;
        files::create_files_as(self.swap_root(request.caller))?;
        create(&path_of(&folder).join(name))
    }

    fn add_entry(&mut self, request: &mut Request<'_>) -> io::Result<Reply> {
        let name;
        match request.operation {
            operation::SYMLINK => {
                name = request.name()?;
                let target = request.text()?;
                self.create(request, name, |path| symlink(target, path))?;
            }
            operation::LINK => {
                let old = self.nodes.file(request.u64()?)?;
                name = request.name()?;
                self.create(request, name, |path| {
                    Ok(linkat(CWD, path_of(&old), CWD, path, AtFlags::SYMLINK_FOLLOW)?)
                })?;
            }
            operation::MKDIR => {
                let mode = request.u32()?;
                request.bytes(4)?;
                name = request.name()?;
                self.create(request, name, |path| DirBuilder::new().mode(mode).create(path))?;
            }
            _ => {
                let mode = request.u32()?;
                request.bytes(12)?;
                name = request.name()?;
                if !matches!(mode & S_IFMT, S_IFREG | S_IFIFO | S_IFSOCK) {
                    return Err(Errno::PERM.into());
                }
                self.create(request, name, |path| files::create_node(path, mode))?;
            }
        }
        self.look_up(request.node, name).map(|(_, reply)| reply)
    }

    fn create_and_open(&mut self, request: &mut Request<'_>) -> io::Result<Reply> {
        let flags = request.open_flags()?;
        let mode = request.u32()?;
        request.bytes(8)?;
        let name = request.name()?;
        match self.create(request, name, |path| files::create_node(path, S_IFREG | (mode & !S_IFMT))) {
            // The job has just created the file, and the kernel has not checked its permissions.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && !flags.contains(OFlags::EXCL) => {
                return Err(Errno::STALE.into());
            }
            created => created?,
        }
        let (node, entry) = self.look_up(request.node, name)?;
        let file =
            self.open_regular(node, &open_options(flags)).inspect_err(|_| self.nodes.forget(node, 1))?;
        self.add_handle(node, file, entry)
    }

    fn rename(&mut self, request: &mut Request<'_>) -> io::Result<()> {
        let new_parent = request.u64()?;
        let mut flags = RenameFlags::empty();
        if request.operation == operation::RENAME2 {
            flags = RenameFlags::from_bits_retain(request.u32()?);
            request.bytes(4)?;
        }
        if !(RenameFlags::NOREPLACE | RenameFlags::EXCHANGE).contains(flags) {
            return Err(Errno::INVAL.into());
        }
        let old_name = request.name()?;
        let new_name = request.name()?;
        let from = self.nodes.file(request.node)?;
        let to = self.nodes.file(new_parent)?;
        renameat_with(from, old_name, to, new_name, flags)?;
        self.nodes.note_place(request.node, old_name);
        self.nodes.note_place(new_parent, new_name);
        Ok(())
    }

    /// Opens nothing else, because a FIFO would block the server, and a device is the node's.
    fn open_regular(&mut self, node: u64, options: &OpenOptions) -> io::Result<File> {
        let file = self.nodes.file(node)?;
        if !file.metadata()?.is_file() {
            return Err(Errno::PERM.into());
        }
        options.open(path_of(&file))
    }

    fn add_handle(&mut self, node: u64, file: File, reply: Reply) -> io::Result<Reply> {
        self.last_handle += 1;
        self.files.insert(self.last_handle, OpenFile { file, _node: self.nodes.file(node)? });
        Ok(reply.u64s([self.last_handle, 0]))
    }

    fn open_file(&self, handle: u64) -> io::Result<&File> {
        self.files.get(&handle).map(|open| &open.file).ok_or_else(|| Errno::BADF.into())
    }

    fn read(&self, request: &mut Request<'_>) -> io::Result<Reply> {
        let file = self.open_file(request.u64()?)?;
        let offset = request.u64()?;
        let mut data = vec![0; request.u32()? as usize];
        let length = file.read_at(&mut data, offset)?;
        data.truncate(length);
        Ok(Reply(data))
    }

    fn write(&self, request: &mut Request<'_>) -> io::Result<Reply> {
        let file = self.open_file(request.u64()?)?;
        let offset = request.u64()?;
        let length = request.u32()?;
        request.bytes(12)?;
        let flags = request.open_flags()?;
        request.bytes(4)?;
        let data = request.bytes(length as usize)?;
        // The kernel's offset misses what the job has appended. It writes mapped pages with the same handle, but
        // without the flag.
        let written = if !flags.contains(OFlags::APPEND) {
            file.write_at(data, offset)?
        } else {
            OpenOptions::new().append(true).open(path_of(file))?.write(data)?
        };
        Ok(Reply::default().u32s([written as u32, 0]))
    }

    fn read_folder(&mut self, request: &mut Request<'_>) -> io::Result<Reply> {
        const ENTRY_HEADER_BYTES: usize = 24;
        let handle = request.u64()?;
        let start = request.u64()? as usize;
        let max_bytes = request.u32()? as usize;
        let open = self.folders.get_mut(&handle).ok_or(Errno::BADF)?;
        if start == 0 || open.entries.is_empty() {
            open.entries = list(&open.folder, &mut self.inodes)?;
        }
        let mut reply = Reply::default();
        for (index, entry) in open.entries.iter().enumerate().skip(start) {
            let name = entry.name.as_bytes();
            let end = (reply.0.len() + ENTRY_HEADER_BYTES + name.len()).next_multiple_of(8);
            if end > max_bytes {
                break;
            }
            reply = reply.u64s([entry.inode, index as u64 + 1]).u32s([name.len() as u32, entry.kind >> 12]);
            reply.0.extend_from_slice(name);
            reply.0.resize(end, 0);
        }
        Ok(reply)
    }
}

fn agree_on_protocol(request: &mut Request<'_>) -> io::Result<Reply> {
    const ASYNC_READ: u32 = 1;
    const BIG_WRITES: u32 = 1 << 5;
    /// The kernel drops the cached content of a file that the job has changed.
    const AUTO_INVAL_DATA: u32 = 1 << 12;
    request.bytes(8)?;
    let read_ahead = request.u32()?;
    let features = request.u32()? & (ASYNC_READ | BIG_WRITES | AUTO_INVAL_DATA);
    Ok(Reply::default().u32s(PROTOCOL_VERSION).u32s([read_ahead, features, 0, MAX_WRITE_BYTES]).u32s([0; 10]))
}

/// Returns how long the kernel may rely on a file's attributes. Without a moment for folders, it would ask twice about
/// each part of a path.
fn valid_nanos(found: &Metadata) -> u32 {
    if found.is_dir() { 10_000_000 } else { 0 }
}

fn open_options(flags: OFlags) -> OpenOptions {
    let access = flags & OFlags::RWMODE;
    let mut options = OpenOptions::new();
    options.read(access != OFlags::WRONLY).write(access != OFlags::RDONLY);
    options
}

fn list(folder: &File, inodes: &mut InodeNumbers) -> io::Result<Vec<Entry>> {
    let own = folder.metadata()?;
    let inode = inodes.of(own.dev(), own.ino());
    let dots = |name: &str| Entry { name: name.into(), inode, kind: S_IFDIR };
    let mut entries = vec![dots("."), dots("..")];
    for entry in fs::read_dir(path_of(folder))? {
        let entry = entry?;
        let kind = entry.file_type().map_or(0, type_bits);
        entries.push(Entry { name: entry.file_name(), inode: inodes.of(own.dev(), entry.ino()), kind });
    }
    Ok(entries)
}

/// Returns 0 for the rare types, about which programs then ask.
fn type_bits(kind: FileType) -> u32 {
    match kind {
        _ if kind.is_file() => S_IFREG,
        _ if kind.is_dir() => S_IFDIR,
        _ if kind.is_symlink() => S_IFLNK,
        _ if kind.is_fifo() => S_IFIFO,
        _ if kind.is_socket() => S_IFSOCK,
        _ => 0,
    }
}
