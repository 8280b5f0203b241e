//! Versions of the stored format, and fields that exist only from a certain version on.
//!
//! An encoded record carries its format version, and contains exactly the fields that exist in that version.
//! When an older record is read, the later fields get their defaults. A record is written in the lowest
//! version that can hold its values, so older releases can read it as long as no later field is set.

use std::cell::Cell;
use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The highest format version that this build reads and writes. Each release raises
/// it by one. docs/operations/upgrade.md lists the versions and the commits that released them.
pub const FORMAT: u8 = 7;
/// The format version of release 0.1.
pub const FIRST_FORMAT: u8 = 1;

/// A field that was added in format version `SINCE`.
///
/// Records of an older version decode to the default value. A default value does not enter the record's hash,
/// so nodes with and without the field compute the same hash.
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
    /// The format version being read or written. A thread-local, because serde cannot pass context down.
    static VERSION: Cell<u8> = const { Cell::new(FORMAT) };
    /// The highest version that any field of the current record has needed so far.
    static NEEDED: Cell<u8> = const { Cell::new(FIRST_FORMAT) };
    /// The version of the last record that was written. The next record usually needs the same one.
    static LAST_WRITTEN: Cell<u8> = const { Cell::new(FIRST_FORMAT) };
    /// The highest version that the reader of the current record knows.
    static KNOWN: Cell<u8> = const { Cell::new(FORMAT) };
}

/// Runs `work`, in which [`write_in_lowest_format`] leaves out the fields that are later than `version`. That loses their
/// values, so it is only for messages to an older worker, never for stored data.
pub fn without_fields_after<R>(version: u8, work: impl FnOnce() -> R) -> R {
    struct RestoreKnown(u8);
    impl Drop for RestoreKnown {
        fn drop(&mut self) {
            KNOWN.set(self.0);
        }
    }
    let _back = RestoreKnown(KNOWN.replace(version));
    work()
}

/// Runs `work`, which reads or writes records, with the thread's format version set to `version`.
pub fn with_format_version<R>(version: u8, work: impl FnOnce() -> R) -> R {
    struct RestoreVersion(u8);
    impl Drop for RestoreVersion {
        fn drop(&mut self) {
            VERSION.set(self.0);
        }
    }
    let _back = RestoreVersion(VERSION.replace(version));
    work()
}

/// Writes a record in the lowest format version that can hold it.
///
/// Calls `write` with a guessed version, and again if the record turns out to need a different version. The
/// output of the earlier call must then be discarded. Other errors from `write` are returned.
pub fn write_in_lowest_format<R, E>(mut write: impl FnMut(u8) -> Result<R, E>) -> Result<R, E> {
    let mut version = LAST_WRITTEN.get();
    loop {
        let around = NEEDED.replace(FIRST_FORMAT);
        let written = with_format_version(version, || write(version));
        let needed = NEEDED.replace(around);
        // An unrelated error stops the write early, so `needed` may be too low. Do not retry then.
        if needed == version || needed < version && written.is_err() {
            LAST_WRITTEN.set(version);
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
        let is_used = self.0 != T::default() && SINCE <= KNOWN.get();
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
