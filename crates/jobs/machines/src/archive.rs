//! Converts between the files of a machine and tar archives, as a container engine reads and writes them. Blocking.

use std::io::{self, BufWriter, PipeReader, Read, Write};
use std::path::{Component, Path, PathBuf};
use std::thread::{self, JoinHandle};

use job_protocol::agent_wire::{Change, FileKind};
use tar::{Builder, EntryType, Header};

use crate::files::{ChangeSender, Files, RemoteFile};
use crate::path_bytes;

const BUFFER_BYTES: usize = 256 * 1024;

impl Files {
    /// Returns an archive of `top` and of what `is_wanted` accepts below it, or None if `top` is missing. Its names begin
    /// with the last part of `top`. `time_of` gives the time of each entry, in seconds since 1970.
    pub fn read_archive(
        &self,
        top: &Path,
        is_wanted: &dyn Fn(&RemoteFile) -> bool,
        time_of: impl Fn(&RemoteFile) -> u64 + Send + 'static,
    ) -> io::Result<Option<Box<dyn Read>>> {
        let Some(first) = self.inspect(top)? else { return Ok(None) };
        let mut found =
            if first.kind == FileKind::Directory { self.find(top, false, is_wanted)? } else { Vec::new() };
        found.insert(0, first);
        let (from, to) = io::pipe()?;
        let files = self.clone();
        let above = top.parent().unwrap_or(top).to_owned();
        let write =
            move || files.write_tar(&found, &above, &time_of, BufWriter::with_capacity(BUFFER_BYTES, to));
        Ok(Some(Box::new(ArchiveReader { from, writer: Some(thread::Builder::new().spawn(write)?) })))
    }

    fn write_tar(
        &self,
        found: &[RemoteFile],
        above: &Path,
        time_of: &dyn Fn(&RemoteFile) -> u64,
        to: impl Write,
    ) -> io::Result<()> {
        // A builder that is dropped ends its archive, which would make a part look like the whole.
        let mut tar = Builder::new(EndOnSuccess { to, has_failed: false });
        let header = |file: &RemoteFile, kind, size| {
            let mut header = Header::new_gnu();
            header.set_entry_type(kind);
            header.set_size(size);
            header.set_mode(file.mode);
            header.set_mtime(time_of(file));
            header.set_uid(0);
            header.set_gid(0);
            header
        };
        let name = |file: &RemoteFile| file.path.strip_prefix(above).unwrap_or(&file.path).to_owned();
        let mut append_all = || {
            let (regular, others): (Vec<_>, Vec<_>) =
                found.iter().partition(|file| file.kind == FileKind::File);
            for file in others {
                match file.kind {
                    FileKind::Link => tar.append_link(
                        &mut header(file, EntryType::Symlink, 0),
                        name(file),
                        &file.link_target,
                    ),
                    FileKind::Directory => {
                        tar.append_data(&mut header(file, EntryType::Directory, 0), name(file), io::empty())
                    }
                    _ => tar.append_data(&mut header(file, EntryType::Fifo, 0), name(file), io::empty()),
                }?;
            }
            self.read_each(
                &Vec::from_iter(regular.iter().map(|file| file.path.as_path())),
                |index, size, from| {
                    tar.append_data(
                        &mut header(regular[index], EntryType::Regular, size),
                        name(regular[index]),
                        from,
                    )
                },
            )
        };
        let appended = append_all();
        tar.get_mut().has_failed = appended.is_err();
        appended.and_then(|()| tar.into_inner()?.flush())
    }
}

struct EndOnSuccess<W> {
    to: W,
    has_failed: bool,
}

impl<W: Write> Write for EndOnSuccess<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.has_failed { Err(io::ErrorKind::BrokenPipe.into()) } else { self.to.write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// Reports the writer's error in place of the end.
struct ArchiveReader {
    from: PipeReader,
    writer: Option<JoinHandle<io::Result<()>>>,
}

impl Read for ArchiveReader {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(to)?;
        if let Some(writer) = self.writer.take_if(|_| count == 0 && !to.is_empty()) {
            writer.join().map_err(|_| io::Error::other("the thread that reads the files has panicked"))??;
        }
        Ok(count)
    }
}

impl ChangeSender<'_> {
    /// Sends the entries of the archive that `write` writes. Their names are absolute paths without the first `/`.
    pub fn send_archive(
        &mut self,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send,
    ) -> io::Result<()> {
        let (from, to) = io::pipe()?;
        thread::scope(|scope| {
            let writer = thread::Builder::new().spawn_scoped(scope, move || {
                let mut to = BufWriter::with_capacity(BUFFER_BYTES, to);
                write(&mut to).and_then(|()| to.flush())
            })?;
            let sent = self.send_entries(from);
            let written =
                writer.join().unwrap_or_else(|_| Err(io::Error::other("the archive's thread has panicked")));
            match (written, sent) {
                // Either failure causes the other. An archive that ends early shows that the writer's was first.
                (Err(_), Err(error)) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
                (written, sent) => written.and(sent),
            }
        })
    }

    fn send_entries(&mut self, from: PipeReader) -> io::Result<()> {
        let mut tar = tar::Archive::new(from);
        for entry in tar.entries()? {
            let mut entry = entry?;
            let path = path_bytes(&absolute(&entry.path()?));
            let target = entry.link_name()?.unwrap_or_default().into_owned();
            let size = entry.size();
            let header = entry.header();
            match header.entry_type() {
                EntryType::Directory => self.send(&Change::Directory { path })?,
                EntryType::Symlink => self.send(&Change::Link { path, target: path_bytes(&target) })?,
                EntryType::Link => {
                    self.send(&Change::HardLink { path, target: path_bytes(&absolute(&target)) })?
                }
                _ => {
                    let modified_ms = header.mtime()?.saturating_mul(1000);
                    let change = Change::File { path, mode: header.mode()?, modified_ms, size };
                    self.send_with_bytes(&change, size, &mut entry)?;
                }
            }
        }
        // The writer must not find the pipe closed when it ends the archive.
        io::copy(&mut tar.into_inner(), &mut io::sink()).map(drop)
    }
}

fn absolute(name: &Path) -> PathBuf {
    std::iter::once(Component::RootDir).chain(name.components()).collect()
}
