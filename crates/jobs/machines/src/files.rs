//! Lists, reads and writes the files of a machine. All paths are portable. Blocking.
//!
//! An operation whose link breaks goes on, or begins again, over the next one.

use std::ffi::OsStr;
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use job_protocol::agent_wire::{Change, FileEntry, FileKind, Found, MAX_AGENT_MESSAGE, Request, Written};
use job_protocol::link::{Channel, ChannelReader, ChannelWriter, Link, WaitCheck};
use job_protocol::message;

use crate::connection::Connection;
use crate::{Program, path_bytes};

/// The paths or chunks in one request.
pub(crate) const BATCH_LENGTH: usize = 1000;
const MAX_TRIES: u32 = 10;
/// Limits for one search, which bound its time and memory whatever the agent sends.
const MAX_VISITED_ENTRIES: usize = 10_000_000;
const MAX_FOUND_BYTES: usize = 256 << 20;
const MAX_PATH_BYTES: usize = 4096;
const BUFFER_BYTES: usize = 64 * 1024;

/// Cheap to clone.
#[derive(Clone)]
pub struct Files {
    connection: Arc<Connection>,
    check: WaitCheck,
}

#[derive(Debug, Clone)]
pub struct RemoteFile {
    pub path: PathBuf,
    pub kind: FileKind,
    /// The kind of a link's target, or `Other` if it has none.
    pub followed_kind: FileKind,
    pub link_target: PathBuf,
    pub mode: u32,
    pub size: u64,
    /// By the machine's clock.
    pub modified_ms: u64,
}

#[derive(Debug, Clone, Copy)]
pub struct WriteSummary {
    /// The links that became plain files, because the machine's user may not create links.
    pub plain_links: u32,
}

pub struct ChangeSender<'a> {
    to: BufWriter<ChannelWriter>,
    files: &'a Files,
}

impl ChangeSender<'_> {
    pub fn send(&mut self, change: &Change) -> io::Result<()> {
        (self.files.check)()?;
        message::send(&mut self.to, change)
    }

    /// Sends a change that `size` bytes follow.
    pub fn send_with_bytes(&mut self, change: &Change, size: u64, from: impl Read) -> io::Result<()> {
        self.send(change)?;
        let copied = io::copy(&mut self.files.checked(from).take(size), &mut self.to)?;
        if copied < size { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    /// `mode` is like `0o644`.
    pub fn send_file(&mut self, path: &Path, mode: u32, size: u64, from: impl Read) -> io::Result<()> {
        self.send_with_bytes(&Change::File { path: path_bytes(path), mode, modified_ms: 0, size }, size, from)
    }
}

struct CheckedReader<'a, R> {
    from: R,
    files: &'a Files,
}

impl<R: Read> Read for CheckedReader<'_, R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        (self.files.check)()?;
        self.from.read(to)
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the agent has sent {what}"))
}

fn receive(from: &mut ChannelReader) -> io::Result<Found> {
    match message::receive(from, MAX_AGENT_MESSAGE)? {
        Found::Failed { why } => Err(io::Error::other(Program::quote(&why))),
        found => Ok(found),
    }
}

impl RemoteFile {
    fn new(path: PathBuf, entry: &FileEntry) -> io::Result<Self> {
        if path.as_os_str().len().max(entry.link_target.0.len()) > MAX_PATH_BYTES {
            return Err(invalid(&format!("a path of more than {MAX_PATH_BYTES} bytes")));
        }
        let FileEntry { kind, followed_kind, mode, size, modified_ms, .. } = *entry;
        let link_target = OsStr::from_bytes(&entry.link_target.0).into();
        Ok(Self { path, kind, followed_kind, link_target, mode: mode & 0o777, size, modified_ms })
    }

    fn in_directory(directory: &Path, entry: &FileEntry) -> io::Result<Self> {
        let name = &entry.name.0[..];
        if matches!(name, b"" | b"." | b"..") || name.contains(&b'/') || name.contains(&0) {
            return Err(invalid("an invalid name of a file"));
        }
        Self::new(directory.join(OsStr::from_bytes(name)), entry)
    }
}

impl Files {
    /// An operation ends as soon as `check` fails.
    pub fn new(
        connection: Arc<Connection>,
        check: impl Fn() -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self { connection, check: Arc::new(check) }
    }

    /// For work that nobody can cancel. Operations fail once this time has passed.
    pub fn with_time_limit(connection: Arc<Connection>, limit: Duration) -> Self {
        let began = Instant::now();
        Self::new(
            connection,
            move || if began.elapsed() < limit { Ok(()) } else { Err(ErrorKind::TimedOut.into()) },
        )
    }

    /// Adds [`Connection::clock_offset_ms`] to a file's time.
    #[must_use]
    pub fn node_time_ms(&self, file: &RemoteFile) -> u64 {
        file.modified_ms.saturating_add_signed(self.connection.clock_offset_ms())
    }

    fn checked<R>(&self, from: R) -> CheckedReader<'_, R> {
        CheckedReader { from, files: self }
    }

    pub(crate) fn request(&self, link: &Link, request: &Request) -> io::Result<Channel> {
        crate::connection::send_request(link.open()?.with_check(Arc::clone(&self.check)), request)
    }

    pub(crate) fn with_link<T>(&self, mut operation: impl FnMut(&Link) -> io::Result<T>) -> io::Result<T> {
        let mut tries = 1;
        loop {
            let link = self.connection.link(&*self.check)?;
            match operation(&link) {
                Err(_) if link.check().is_err() && tries < MAX_TRIES => tries += 1,
                done => return done,
            }
        }
    }

    /// Does not follow a link at the end of the path. None if the path is missing.
    pub fn inspect(&self, path: &Path) -> io::Result<Option<RemoteFile>> {
        self.with_link(|link| {
            let mut channel = self.request(link, &Request::Inspect { paths: vec![path_bytes(path)] })?;
            match receive(&mut channel.reader)? {
                Found::Entry { entry } => RemoteFile::new(path.to_owned(), &entry).map(Some),
                _ => Ok(None),
            }
        })
    }

    /// Returns what `is_wanted` accepts below a directory, parents first. It looks into the directories that it accepts, and
    /// with `follows_links` also into those that accepted links lead to. Each level of the tree takes one round trip.
    pub fn find(
        &self,
        top: &Path,
        follows_links: bool,
        is_wanted: &dyn Fn(&RemoteFile) -> bool,
    ) -> io::Result<Vec<RemoteFile>> {
        let mut found = Vec::new();
        let mut level = vec![top.to_owned()];
        let mut visited = 0;
        let mut found_bytes = 0;
        while !level.is_empty() {
            let first = found.len();
            for directories in level.chunks(BATCH_LENGTH) {
                let listed = self.with_link(|link| {
                    let mut wanted = Vec::new();
                    self.list(link, directories, |file| {
                        visited += 1;
                        if is_wanted(&file) {
                            let paths = file.path.as_os_str().len() + file.link_target.as_os_str().len();
                            found_bytes += size_of::<RemoteFile>() + paths;
                            wanted.push(file);
                        }
                        let is_too_large = visited > MAX_VISITED_ENTRIES || found_bytes > MAX_FOUND_BYTES;
                        let why = || format!("{} has too many files to search", top.display());
                        if is_too_large { Err(io::Error::other(why())) } else { Ok(()) }
                    })?;
                    Ok(wanted)
                })?;
                found.extend(listed);
            }
            let kind = |file: &RemoteFile| if follows_links { file.followed_kind } else { file.kind };
            let directories = found[first..].iter().filter(|file| kind(file) == FileKind::Directory);
            level = directories.map(|directory| directory.path.clone()).collect();
        }
        Ok(found)
    }

    fn list(
        &self,
        link: &Link,
        directories: &[PathBuf],
        mut visit: impl FnMut(RemoteFile) -> io::Result<()>,
    ) -> io::Result<()> {
        let paths = directories.iter().map(|path| path_bytes(path)).collect();
        let mut channel = self.request(link, &Request::List { directories: paths })?;
        for directory in directories {
            while let Found::Entry { entry } = receive(&mut channel.reader)? {
                (self.check)()?;
                visit(RemoteFile::in_directory(directory, &entry)?)?;
            }
        }
        Ok(())
    }

    /// Calls `take` once for each file, in order, with its index, size and content. Follows links.
    pub fn read_each(
        &self,
        paths: &[&Path],
        mut take: impl FnMut(usize, u64, &mut dyn Read) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut contents =
            Contents { files: self, paths, index: 0, size: 0, offset: 0, source: None, batch_end: 0 };
        for index in 0..paths.len() {
            let size = contents.begin(index)?;
            take(index, size, &mut contents)?;
            io::copy(&mut contents, &mut io::sink())?;
        }
        Ok(())
    }

    /// Reads a regular file of at most `limit` bytes. Follows links.
    pub fn read(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.read_each(&[path], |_, size, from| match size > limit {
            true => Err(io::Error::new(ErrorKind::FileTooLarge, format!("it has more than {limit} bytes"))),
            false => from.read_to_end(&mut bytes).map(drop),
        })?;
        Ok(bytes)
    }

    /// Applies the changes that `send` sends. It is called again if the link breaks.
    pub fn write(
        &self,
        mut send: impl FnMut(&mut ChangeSender<'_>) -> io::Result<()>,
    ) -> io::Result<WriteSummary> {
        self.with_link(|link| self.write_over(link, &mut send))
    }

    pub(crate) fn write_over(
        &self,
        link: &Link,
        send: &mut dyn FnMut(&mut ChangeSender<'_>) -> io::Result<()>,
    ) -> io::Result<WriteSummary> {
        let mut channel = self.request(link, &Request::Write)?;
        let handle = channel.handle();
        let mut sender =
            ChangeSender { to: BufWriter::with_capacity(BUFFER_BYTES, channel.writer), files: self };
        let sent =
            send(&mut sender).and_then(|()| sender.send(&Change::Last)).and_then(|()| sender.to.flush());
        let has_agent_stopped = handle.is_refused();
        // This ends the changes, so the agent answers also if they are incomplete. Nothing is then written any more.
        drop(sender);
        match (message::receive(&mut channel.reader, MAX_AGENT_MESSAGE), sent) {
            (_, Err(error)) if !has_agent_stopped => Err(error),
            (Ok(Written::Done { plain_links }), sent) => sent.map(|()| WriteSummary { plain_links }),
            (Ok(Written::Failed { why }), _) => Err(io::Error::other(Program::quote(&why))),
            (Err(error), _) => Err(error),
        }
    }
}

/// Reads one file after the other. If the link breaks, it asks for the current file again and skips what it has.
struct Contents<'a> {
    files: &'a Files,
    paths: &'a [&'a Path],
    index: usize,
    size: u64,
    offset: u64,
    source: Option<(Link, ChannelReader)>,
    /// The index after the last file that `source` has.
    batch_end: usize,
}

impl Contents<'_> {
    /// Moves to the next file, and returns its size.
    fn begin(&mut self, index: usize) -> io::Result<u64> {
        self.index = index;
        self.offset = 0;
        let next = self.source.as_mut().filter(|_| index < self.batch_end);
        self.size = match next.map(|(link, from)| (receive_size(from), link)) {
            Some((size, link)) if size.is_ok() || link.check().is_ok() => size?,
            _ => self.ask()?,
        };
        Ok(self.size)
    }

    fn ask(&mut self) -> io::Result<u64> {
        self.batch_end = self.paths.len().min(self.index + BATCH_LENGTH);
        let paths =
            Vec::from_iter(self.paths[self.index..self.batch_end].iter().map(|path| path_bytes(path)));
        let (source, size) = self.files.with_link(|link| {
            let mut from = self.files.request(link, &Request::Read { paths: paths.clone() })?.reader;
            let size = receive_size(&mut from)?;
            io::copy(&mut from.by_ref().take(self.offset.min(size)), &mut io::sink())?;
            Ok(((link.clone(), from), size))
        })?;
        self.source = Some(source);
        Ok(size)
    }
}

fn receive_size(from: &mut ChannelReader) -> io::Result<u64> {
    match receive(from)? {
        Found::Content { size } => Ok(size),
        _ => Err(invalid("no content of a file")),
    }
}

impl Read for Contents<'_> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let length = to.len().min(usize::try_from(self.size - self.offset).unwrap_or(usize::MAX));
        if length == 0 {
            return Ok(0);
        }
        let path = self.paths[self.index].display();
        for _ in 0..MAX_TRIES {
            (self.files.check)()?;
            let (link, from) = self.source.as_mut().ok_or(ErrorKind::NotConnected)?;
            match from.read(&mut to[..length]) {
                Ok(0) => return Err(io::Error::other(format!("the machine cannot read all of {path}"))),
                Ok(count) => {
                    self.offset += count as u64;
                    return Ok(count);
                }
                Err(error) if link.check().is_ok() => return Err(error),
                Err(_) if self.ask()? != self.size => {
                    return Err(io::Error::other(format!("{path} has changed")));
                }
                Err(_) => {}
            }
        }
        Err(io::Error::other(format!("the stream keeps breaking while {path} is read")))
    }
}
