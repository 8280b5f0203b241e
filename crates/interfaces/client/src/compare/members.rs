//! Unpacks one level of a tar, zip, gzip or zstd file into a temporary file. Blocking.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::rc::Rc;

use common::text::rfc3339;

const MAX_MEMBERS: usize = 200_000;
/// The `tar` crate keeps long names and extended headers in memory.
const MAX_NAME_BYTES: u64 = 64 << 20;

/// A range of a file, with its own position.
#[derive(Clone)]
pub struct Slice {
    file: Rc<File>,
    start: u64,
    pub(crate) size: u64,
    position: u64,
}

impl Slice {
    pub fn whole(file: File) -> io::Result<Self> {
        Ok(Self { size: file.metadata()?.len(), file: Rc::new(file), start: 0, position: 0 })
    }

    /// Returns fewer bytes at the end.
    pub(crate) fn bytes(&self, position: u64, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length.min(self.size.saturating_sub(position)) as usize];
        self.file_at(position)?.read_exact(&mut bytes).map(|()| bytes)
    }

    /// Slices share their file, so each read sets its position anew.
    fn file_at(&self, position: u64) -> io::Result<&File> {
        let mut file = &*self.file;
        file.seek(SeekFrom::Start(self.start + position.min(self.size))).map(|_| file)
    }
}

impl Read for Slice {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let length = self.size.saturating_sub(self.position).min(to.len() as u64) as usize;
        let read = self.file_at(self.position)?.read(&mut to[..length])?;
        self.position += read as u64;
        Ok(read)
    }
}

impl Seek for Slice {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(distance) => self.size.checked_add_signed(distance),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

pub(crate) struct Member {
    /// Empty for the contents of a compressed file.
    pub(crate) name: String,
    /// The same names in the same order for all members of a format.
    pub(crate) metadata: Vec<(&'static str, String)>,
    pub(crate) contents: Slice,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Tar,
    Zip,
    Gzip,
    Zstd,
}

impl Format {
    pub(crate) fn detect(file: &Slice) -> io::Result<Option<Self>> {
        let start = file.bytes(0, 262)?;
        Ok(match start[..] {
            _ if start.get(257..) == Some(b"ustar") => Some(Self::Tar),
            [b'P', b'K', 3, 4, ..] => Some(Self::Zip),
            [0x1f, 0x8b, 8, ..] => Some(Self::Gzip),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Some(Self::Zstd),
            _ => None,
        })
    }

    /// Takes the unpacked bytes from `budget`, and fails if it runs out.
    pub(crate) fn unpack(self, file: &Slice, budget: &mut u64) -> io::Result<Vec<Member>> {
        let mut to = Unpacker { file: Rc::new(tempfile::tempfile()?), budget, members: Vec::new() };
        let from = BufReader::new(file.clone());
        match self {
            Self::Tar => check_tar_names(file.clone()).and_then(|()| to.add_tar(from))?,
            Self::Zip => to.add_zip(from)?,
            Self::Zstd => to.add(String::new(), Vec::new(), zstd::Decoder::with_buffer(from)?)?,
            Self::Gzip => {
                let contents = flate2::bufread::MultiGzDecoder::new(from);
                let header = contents.header().cloned().unwrap_or_default();
                let metadata = vec![
                    ("time in the gzip header", time(header.mtime().into())),
                    ("name in the gzip header", text(header.filename())),
                ];
                to.add(String::new(), metadata, contents)?;
            }
        }
        Ok(to.members)
    }
}

fn time(seconds: u64) -> String {
    rfc3339(seconds.saturating_mul(1000))
}

fn text(bytes: Option<&[u8]>) -> String {
    format!("\"{}\"", bytes.unwrap_or_default().escape_ascii())
}

fn check_tar_names(file: Slice) -> io::Result<()> {
    let mut bytes = 0_u64;
    for entry in tar::Archive::new(file).entries_with_seek()?.raw(true) {
        let entry = entry?;
        let kind = entry.header().entry_type();
        if kind.is_gnu_longname() || kind.is_gnu_longlink() || kind.is_pax_local_extensions() {
            bytes = bytes.saturating_add(entry.size());
        }
        if bytes > MAX_NAME_BYTES {
            return Err(io::Error::other("its names are too long"));
        }
    }
    Ok(())
}

struct Unpacker<'a> {
    file: Rc<File>,
    budget: &'a mut u64,
    members: Vec<Member>,
}

impl Unpacker<'_> {
    fn add(
        &mut self,
        name: String,
        metadata: Vec<(&'static str, String)>,
        contents: impl Read,
    ) -> io::Result<()> {
        let start = self.members.last().map_or(0, |last| last.contents.start + last.contents.size);
        let size = io::copy(&mut contents.take(*self.budget), &mut &*self.file)?;
        *self.budget -= size;
        if *self.budget == 0 || self.members.len() >= MAX_MEMBERS {
            return Err(io::Error::other("it is too large"));
        }
        self.members.push(Member {
            name,
            metadata,
            contents: Slice { file: Rc::clone(&self.file), start, size, position: 0 },
        });
        Ok(())
    }

    fn add_tar(&mut self, from: impl Read) -> io::Result<()> {
        for entry in tar::Archive::new(from).entries()? {
            let entry = entry?;
            let header = entry.header();
            let metadata = vec![
                ("time", time(header.mtime().unwrap_or(0))),
                ("mode", format!("{:o}", header.mode().unwrap_or(0))),
                ("owner", format!("{}:{}", header.uid().unwrap_or(0), header.gid().unwrap_or(0))),
                ("user", text(header.username_bytes())),
                ("link", text(entry.link_name_bytes().as_deref())),
            ];
            self.add(String::from_utf8_lossy(&entry.path_bytes()).into_owned(), metadata, entry)?;
        }
        Ok(())
    }

    fn add_zip(&mut self, from: impl Read + Seek) -> io::Result<()> {
        let mut zip = zip::ZipArchive::new(from)?;
        for at in 0..zip.len() {
            let entry = zip.by_index(at)?;
            let metadata = vec![
                ("time", entry.last_modified().map(|time| time.to_string()).unwrap_or_default()),
                ("mode", format!("{:o}", entry.unix_mode().unwrap_or(0) & 0o7777)),
            ];
            self.add(String::from_utf8_lossy(entry.name_raw()).into_owned(), metadata, entry)?;
        }
        Ok(())
    }
}
