//! The messages of the kernel's FUSE protocol, as `linux/fuse.h` defines them. Pure.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;

use rustix::fs::OFlags;
use rustix::io::Errno;

pub mod operation {
    pub const LOOKUP: u32 = 1;
    pub const FORGET: u32 = 2;
    pub const GETATTR: u32 = 3;
    pub const SETATTR: u32 = 4;
    pub const READLINK: u32 = 5;
    pub const SYMLINK: u32 = 6;
    pub const MKNOD: u32 = 8;
    pub const MKDIR: u32 = 9;
    pub const UNLINK: u32 = 10;
    pub const RMDIR: u32 = 11;
    pub const RENAME: u32 = 12;
    pub const LINK: u32 = 13;
    pub const OPEN: u32 = 14;
    pub const READ: u32 = 15;
    pub const WRITE: u32 = 16;
    pub const STATFS: u32 = 17;
    pub const RELEASE: u32 = 18;
    pub const FSYNC: u32 = 20;
    pub const INIT: u32 = 26;
    pub const OPENDIR: u32 = 27;
    pub const READDIR: u32 = 28;
    pub const RELEASEDIR: u32 = 29;
    pub const FSYNCDIR: u32 = 30;
    pub const CREATE: u32 = 35;
    pub const BATCH_FORGET: u32 = 42;
    pub const FALLOCATE: u32 = 43;
    pub const RENAME2: u32 = 45;
}

/// A request of the kernel. Its methods take its arguments one by one.
pub struct Request<'a> {
    pub operation: u32,
    pub id: u64,
    pub node: u64,
    /// The user and the group of the process that asks.
    pub caller: (u32, u32),
    arguments: &'a [u8],
}

impl<'a> Request<'a> {
    pub fn parse(bytes: &'a [u8]) -> io::Result<Self> {
        let mut request = Self { operation: 0, id: 0, node: 0, caller: (0, 0), arguments: bytes };
        request.bytes(4)?;
        request.operation = request.u32()?;
        request.id = request.u64()?;
        request.node = request.u64()?;
        request.caller = (request.u32()?, request.u32()?);
        request.bytes(8)?;
        Ok(request)
    }

    pub fn bytes(&mut self, count: usize) -> io::Result<&'a [u8]> {
        self.arguments.split_off(..count).ok_or_else(invalid)
    }

    pub fn u32(&mut self) -> io::Result<u32> {
        self.bytes(4)?.try_into().map(u32::from_ne_bytes).map_err(|_| invalid())
    }

    pub fn u64(&mut self) -> io::Result<u64> {
        self.bytes(8)?.try_into().map(u64::from_ne_bytes).map_err(|_| invalid())
    }

    pub fn open_flags(&mut self) -> io::Result<OFlags> {
        self.u32().map(OFlags::from_bits_retain)
    }

    pub fn text(&mut self) -> io::Result<&'a OsStr> {
        let length = self.arguments.iter().position(|byte| *byte == 0).ok_or_else(invalid)?;
        Ok(OsStr::from_bytes(&self.bytes(length + 1)?[..length]))
    }

    /// Takes the name of an entry, which cannot lead out of its folder.
    pub fn name(&mut self) -> io::Result<&'a OsStr> {
        let name = self.text()?;
        let is_path = matches!(name.as_bytes(), b"" | b"." | b"..") || name.as_bytes().contains(&b'/');
        if is_path { Err(invalid()) } else { Ok(name) }
    }
}

fn invalid() -> io::Error {
    Errno::INVAL.into()
}

/// The body of a reply.
#[derive(Default)]
pub struct Reply(pub Vec<u8>);

impl Reply {
    pub fn u32s<const N: usize>(mut self, values: [u32; N]) -> Self {
        self.0.extend_from_slice(values.map(u32::to_ne_bytes).as_flattened());
        self
    }

    pub fn u64s<const N: usize>(mut self, values: [u64; N]) -> Self {
        self.0.extend_from_slice(values.map(u64::to_ne_bytes).as_flattened());
        self
    }

    /// Returns what precedes this body. `error` is 0 or the number of an error.
    pub fn header(&self, request: u64, error: i32) -> Vec<u8> {
        const HEADER_BYTES: usize = 16;
        Self::default().u32s([(HEADER_BYTES + self.0.len()) as u32, -error as u32]).u64s([request]).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_cannot_leave_its_folder() {
        let is_name = |text: &str| {
            let bytes = [&[0; 40], text.as_bytes()].concat();
            Request::parse(&bytes).and_then(|mut request| request.name()).is_ok()
        };
        assert!(["a\0", "...\0"].into_iter().all(is_name));
        assert!(!["\0", ".\0", "..\0", "a/b\0", "/\0", "a"].into_iter().any(is_name));
    }
}
