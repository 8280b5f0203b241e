//! Versions of the stored format, and fields that exist only from a certain version on.
//!
//! The bytes of a record state their format version. In each version, a record has exactly the fields that
//! existed then. Older bytes are read as they were written, and later fields get their defaults. A record is
//! written in the lowest version that can hold its values. Older releases can therefore read it as long as
//! nobody uses a new field.

use std::cell::Cell;
use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The stored format version of this build. Once a field is added, it is one more than the version of the
/// last release. docs/operations/upgrade.md lists the versions and the commits that they were released with.
pub const FORMAT: u8 = 3;
/// The version of the first release.
pub const FIRST_FORMAT: u8 = 1;

/// A field that was added in format version `SINCE`.
///
/// Older bytes give it the default value. While it has the default value, it does not change the hash of its
/// record, so that nodes with and without the field agree.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SinceFormat<const SINCE: u8, T>(pub T);

impl<const SINCE: u8, T> Deref for SinceFormat<SINCE, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<const SINCE: u8, T> DerefMut for SinceFormat<SINCE, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<const SINCE: u8, T> From<T> for SinceFormat<SINCE, T> {
    fn from(value: T) -> Self {
        Self(value)
    }
}

impl<const SINCE: u8, T: Hash + Default + PartialEq> Hash for SinceFormat<SINCE, T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        if self.0 != T::default() {
            hasher.write_u8(SINCE);
            self.0.hash(hasher);
        }
    }
}

thread_local! {
    /// The version that this thread reads or writes. serde cannot pass it down.
    static VERSION: Cell<u8> = const { Cell::new(FORMAT) };
    /// The highest version that any field of the current record has needed so far.
    static NEEDED: Cell<u8> = const { Cell::new(FIRST_FORMAT) };
    /// The version of the last record that was written. The next record usually needs the same one.
    static LAST: Cell<u8> = const { Cell::new(FIRST_FORMAT) };
}

/// Calls a function that reads or writes records of this format version.
pub fn in_version<R>(version: u8, work: impl FnOnce() -> R) -> R {
    struct Back(u8);
    impl Drop for Back {
        fn drop(&mut self) {
            VERSION.set(self.0);
        }
    }
    let _back = Back(VERSION.replace(version));
    work()
}

/// Writes a record in the lowest format version that can hold it.
///
/// Calls `write` with a version, and calls it again if the record needs another one. The first output is then
/// void. Returns any other error of `write`.
pub fn write_format<R, E>(mut write: impl FnMut(u8) -> Result<R, E>) -> Result<R, E> {
    let mut version = LAST.get();
    loop {
        let around = NEEDED.replace(FIRST_FORMAT);
        let written = in_version(version, || write(version));
        let needed = NEEDED.replace(around);
        // After any other error, the record is incomplete and does not show which version it needs.
        if needed == version || needed < version && written.is_err() {
            LAST.set(version);
            return written;
        }
        version = needed;
    }
}

impl<const SINCE: u8, T: Serialize + Default + PartialEq> Serialize for SinceFormat<SINCE, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        const { assert!(FIRST_FORMAT < SINCE && SINCE <= FORMAT, "no such format version") };
        if serializer.is_human_readable() {
            return self.0.serialize(serializer);
        }
        let is_used = self.0 != T::default();
        if is_used {
            NEEDED.set(NEEDED.get().max(SINCE));
        }
        if VERSION.get() >= SINCE {
            return self.0.serialize(serializer);
        }
        if !is_used {
            // Write nothing: in binary formats, a unit takes no bytes.
            return serializer.serialize_unit();
        }
        Err(serde::ser::Error::custom("it needs a later version of the format"))
    }
}

impl<'de, const SINCE: u8, T: Deserialize<'de> + Default> Deserialize<'de> for SinceFormat<SINCE, T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() || VERSION.get() >= SINCE {
            return T::deserialize(deserializer).map(Self);
        }
        Ok(Self::default())
    }
}
