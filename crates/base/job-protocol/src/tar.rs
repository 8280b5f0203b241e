//! Reads and writes the tar archives of Docker's API, of snapshots' layers and of kept layers. Reads the formats ustar,
//! pax and GNU. Writes GNU, or pax for an entry that needs it.
//!
//! The `tar` crate (0.4.46) cannot replace this file. It splits pax records at line feeds instead of by their lengths,
//! so it cannot read an extended attribute whose value has that byte, and values such as file capabilities are binary.
//! It also reads long names and pax headers into memory without a limit.

use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

pub const FILE: u8 = b'0';
pub const HARD_LINK: u8 = b'1';
pub const SYMBOLIC_LINK: u8 = b'2';
pub const CHARACTER_DEVICE: u8 = b'3';
pub const BLOCK_DEVICE: u8 = b'4';
pub const DIRECTORY: u8 = b'5';
pub const FIFO: u8 = b'6';
const LONG_NAME: u8 = b'L';
const LONG_TARGET: u8 = b'K';
const PAX: u8 = b'x';
const GLOBAL_PAX: u8 = b'g';
const ATTRIBUTE_PREFIX: &[u8] = b"SCHILY.xattr.";

pub const BLOCK: usize = 512;
pub const END: [u8; 2 * BLOCK] = [0; 2 * BLOCK];
const MAX_EXTENSION_BYTES: u64 = 1 << 20;

const NAME: Range<usize> = 0..100;
const MODE: Range<usize> = 100..108;
const USER: Range<usize> = 108..116;
const GROUP: Range<usize> = 116..124;
const SIZE: Range<usize> = 124..136;
const MODIFIED: Range<usize> = 136..148;
const CHECKSUM: Range<usize> = 148..156;
const KIND: usize = 156;
const TARGET: Range<usize> = 157..257;
const MAGIC: Range<usize> = 257..265;
const MAJOR: Range<usize> = 329..337;
const MINOR: Range<usize> = 337..345;
const PREFIX: Range<usize> = 345..500;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Entry {
    pub path: PathBuf,
    pub kind: u8,
    pub mode: u32,
    pub user: u32,
    pub group: u32,
    pub size: u64,
    /// Seconds since 1970.
    pub modified: u64,
    pub modified_nanos: u32,
    /// Where a link leads.
    pub target: PathBuf,
    /// The major and the minor number of a device.
    pub device: [u32; 2],
    /// The names and values of extended attributes.
    pub attributes: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Entry {
    /// Reads up to the next entry's content, which [`Self::copy_content`] takes. None at the archive's end.
    pub fn read(from: &mut impl Read) -> io::Result<Option<Self>> {
        let invalid = || io::Error::other("expected a tar archive without sparse files, plain or with gzip");
        let mut extensions = std::collections::BTreeMap::new();
        loop {
            let mut block = Vec::new();
            from.take(BLOCK as u64).read_to_end(&mut block)?;
            if block.iter().all(|byte| *byte == 0) {
                return Ok(None);
            }
            let mut entry = block.first_chunk().and_then(Self::decode).ok_or_else(invalid)?;
            if !matches!(entry.kind, LONG_NAME | LONG_TARGET | PAX | GLOBAL_PAX) {
                let extend = |(kind, content): (u8, Vec<u8>)| entry.extend(kind, &content);
                extensions.into_iter().try_for_each(extend).ok_or_else(invalid)?;
                // Links, devices, directories and FIFOs have no content, whatever their size says.
                if (b'1'..=FIFO).contains(&entry.kind) {
                    entry.size = 0;
                }
                return Ok(Some(entry));
            }
            if entry.size > MAX_EXTENSION_BYTES {
                return Err(invalid());
            }
            let mut content = Vec::new();
            entry.copy_content(from, &mut content)?;
            extensions.insert(entry.kind, content);
        }
    }

    pub fn copy_content(&self, from: &mut impl Read, to: &mut impl Write) -> io::Result<()> {
        copy_exactly(&mut *from, self.size, to)?;
        self.skip_padding(from)
    }

    /// Reads from the end of the entry's content to the next entry.
    pub fn skip_padding(&self, from: &mut impl Read) -> io::Result<()> {
        io::copy(&mut from.take(self.padding() as u64), &mut io::sink()).map(drop)
    }

    fn padding(&self) -> usize {
        self.size.wrapping_neg() as usize % BLOCK
    }

    fn decode(block: &[u8; BLOCK]) -> Option<Self> {
        decode_number(&block[CHECKSUM]).filter(|sum| *sum == checksum(block))?;
        let prefix = if block[MAGIC].starts_with(b"ustar\0") { &block[PREFIX] } else { &[] };
        Some(Self {
            path: decode_path(prefix).join(decode_path(&block[NAME])),
            kind: if block[KIND] == 0 { FILE } else { block[KIND] },
            mode: decode_number(&block[MODE])? as u32 & 0o7777,
            user: decode_number(&block[USER])?.try_into().ok()?,
            group: decode_number(&block[GROUP])?.try_into().ok()?,
            size: decode_number(&block[SIZE])?,
            // Docker, too, replaces times before 1970.
            modified: decode_number(&block[MODIFIED]).unwrap_or(0),
            target: decode_path(&block[TARGET]),
            device: [MAJOR, MINOR].map(|field| decode_number(&block[field]).unwrap_or(0) as u32),
            ..Self::default()
        })
    }

    fn extend(&mut self, kind: u8, content: &[u8]) -> Option<()> {
        match kind {
            LONG_NAME => self.path = decode_path(content),
            LONG_TARGET => self.target = decode_path(content),
            PAX => self.apply_pax(content)?,
            _ => {}
        }
        Some(())
    }

    /// Each record is `LENGTH KEY=VALUE` and a line break. The length counts all of it.
    fn apply_pax(&mut self, mut records: &[u8]) -> Option<()> {
        while let Some(space) = records.iter().position(|byte| *byte == b' ') {
            let length = str::from_utf8(&records[..space]).ok()?.parse().ok()?;
            let record = records.split_off(..length)?.get(space + 1..)?.strip_suffix(b"\n")?;
            let mut parts = record.splitn(2, |byte| *byte == b'=');
            let key = parts.next()?;
            let value = parts.next()?;
            let number = || str::from_utf8(value).ok()?.split('.').next()?.parse::<u64>().ok();
            match key {
                // An empty value undoes an earlier record, so the header's own field holds.
                _ if value.is_empty() && !key.starts_with(ATTRIBUTE_PREFIX) => {}
                b"path" => self.path = decode_path(value),
                b"linkpath" => self.target = decode_path(value),
                b"size" => self.size = number()?,
                b"uid" => self.user = number()?.try_into().ok()?,
                b"gid" => self.group = number()?.try_into().ok()?,
                b"mtime" => {
                    self.modified = number().unwrap_or(0);
                    self.modified_nanos = decode_nanos(value).unwrap_or(0);
                }
                _ if key.starts_with(ATTRIBUTE_PREFIX) => {
                    self.attributes.push((key[ATTRIBUTE_PREFIX.len()..].to_vec(), value.to_vec()));
                }
                _ if key.starts_with(b"GNU.sparse.") => return None,
                _ => {}
            }
        }
        Some(())
    }

    fn encode_pax(&self) -> io::Result<Vec<u8>> {
        let mut records = Vec::new();
        if self.modified_nanos > 0 {
            let time = format!("{}.{:09}", self.modified, self.modified_nanos);
            records.extend(encode_record(b"mtime", time.as_bytes()));
        }
        for (name, value) in &self.attributes {
            if name.contains(&b'=') {
                return Err(io::Error::other(format!(
                    "{} has an attribute with = in its name",
                    self.path.display()
                )));
            }
            records.extend(encode_record(&[ATTRIBUTE_PREFIX, name].concat(), value));
        }
        Ok(records)
    }

    pub fn write(&self, content: impl Read, to: &mut impl Write) -> io::Result<()> {
        let records = self.encode_pax()?;
        if !records.is_empty() {
            let size = records.len() as u64;
            Self { path: "././@PaxHeader".into(), kind: PAX, size, ..Self::default() }
                .write(&records[..], to)?;
        }
        let mut block = [0; BLOCK];
        for (field, path, kind) in [(NAME, &self.path, LONG_NAME), (TARGET, &self.target, LONG_TARGET)] {
            let bytes = path.as_os_str().as_bytes();
            if bytes.len() > field.len() {
                let size = bytes.len() as u64;
                Self { path: "././@LongLink".into(), kind, size, ..Self::default() }.write(bytes, to)?;
            }
            let length = bytes.len().min(field.len());
            block[field][..length].copy_from_slice(&bytes[..length]);
        }
        encode_number(&mut block[MODE], self.mode.into());
        encode_number(&mut block[USER], self.user.into());
        encode_number(&mut block[GROUP], self.group.into());
        encode_number(&mut block[SIZE], self.size);
        encode_number(&mut block[MODIFIED], self.modified);
        encode_number(&mut block[MAJOR], self.device[0].into());
        encode_number(&mut block[MINOR], self.device[1].into());
        block[KIND] = self.kind;
        block[MAGIC].copy_from_slice(if records.is_empty() { b"ustar  \0" } else { b"ustar\x0000" });
        let sum = format!("{:06o}\0 ", checksum(&block));
        block[CHECKSUM].copy_from_slice(sum.as_bytes());
        to.write_all(&block)?;
        copy_exactly(content, self.size, to)?;
        to.write_all(&END[..self.padding()])
    }
}

fn copy_exactly(from: impl Read, size: u64, to: &mut impl Write) -> io::Result<()> {
    if io::copy(&mut from.take(size), to)? == size {
        Ok(())
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

fn checksum(block: &[u8; BLOCK]) -> u64 {
    (0..BLOCK).map(|index| u64::from(if CHECKSUM.contains(&index) { b' ' } else { block[index] })).sum()
}

fn decode_path(field: &[u8]) -> PathBuf {
    OsStr::from_bytes(field.split(|byte| *byte == 0).next().unwrap_or_default()).into()
}

fn decode_nanos(time: &[u8]) -> Option<u32> {
    let (_, fraction) = str::from_utf8(time).ok()?.split_once('.')?;
    format!("{fraction:0<9.9}").parse().ok()
}

fn encode_record(key: &[u8], value: &[u8]) -> Vec<u8> {
    let rest = [b" ", key, b"=", value, b"\n"].concat();
    // The length counts its own digits, which may make it one digit longer.
    let with_digits_of = |length: usize| rest.len() + length.to_string().len();
    [with_digits_of(with_digits_of(rest.len())).to_string().as_bytes(), &rest].concat()
}

/// A number is octal text, or binary after a byte of 0x80.
fn decode_number(field: &[u8]) -> Option<u64> {
    if let [0x80, bytes @ ..] = field {
        return bytes
            .iter()
            .try_fold(0_u64, |number, byte| Some(number.checked_mul(256)? + u64::from(*byte)));
    }
    match str::from_utf8(field).ok()?.trim_matches([' ', '\0']) {
        "" => Some(0),
        digits => u64::from_str_radix(digits, 8).ok(),
    }
}

fn encode_number(field: &mut [u8], number: u64) {
    let octal = format!("{number:0width$o}\0", width = field.len() - 1);
    if octal.len() == field.len() {
        return field.copy_from_slice(octal.as_bytes());
    }
    field.iter_mut().rev().zip(number.to_le_bytes()).for_each(|(place, byte)| *place = byte);
    field[0] = 0x80;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn devices_exact_times_and_attributes_of_any_length_survive() -> io::Result<()> {
        for length in 0..1100 {
            let entry = Entry {
                path: "a".repeat(200).into(),
                kind: CHARACTER_DEVICE,
                device: [1, 3],
                modified_nanos: 50,
                attributes: vec![(b"user.a".to_vec(), vec![b'\n'; length])],
                ..Entry::default()
            };
            let mut archive = Vec::new();
            entry.write(io::empty(), &mut archive)?;
            assert_eq!(Entry::read(&mut &archive[..])?, Some(entry));
        }
        Ok(())
    }

    #[test]
    fn long_names_and_large_numbers_survive_but_damage_does_not() -> io::Result<()> {
        let entry = Entry {
            path: "é".repeat(80).into(),
            kind: SYMBOLIC_LINK,
            user: u32::MAX,
            modified: 1 << 40,
            target: "b".repeat(600).into(),
            ..Entry::default()
        };
        let mut archive = Vec::new();
        entry.write(io::empty(), &mut archive)?;
        assert_eq!(Entry::read(&mut &archive[..])?, Some(entry));
        assert!(Entry::read(&mut &archive[..600]).is_err());
        archive[0] ^= 1;
        assert!(Entry::read(&mut &archive[..]).is_err());
        Ok(())
    }
}
