//! All typed ids of Troupe. No bare integer or string crosses a module boundary as an id.
//!
//! The proposer of a command generates its ids (128 bits, ordered by time, shown as ULIDs). `apply` never
//! generates a random id, so it stays deterministic, and ids stay unique across Raft groups.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// An id or a name that could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a valid {kind}: {found:?} (expected {expected})")]
pub struct ParseIdError {
    /// The kind of id, as named in the glossary.
    pub kind: &'static str,
    /// The input, cut to 80 characters.
    pub found: String,
    /// The accepted format.
    pub expected: &'static str,
}

impl ParseIdError {
    pub(crate) fn new(kind: &'static str, found: &str, expected: &'static str) -> Self {
        Self { kind, found: found.chars().take(80).collect(), expected }
    }
}

macro_rules! ulid_id {
    ($(#[$doc:meta])* $name:ident, $kind:literal) => {
        $(#[$doc])*
        // Millions of records contain ids. With the alignment of `u128`, almost half of each job id would be
        // padding.
        #[repr(Rust, packed(2))]
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub u128);

        impl $name {
            /// Combines a time (ms since 1970, 48 bits) with 80 random bits, so that ids sort by time.
            #[must_use]
            pub fn from_parts(at: Timestamp, random: u128) -> Self {
                Self(ulid::Ulid::from_parts(at.0, random).0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", ulid::Ulid(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{self}")
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;
            fn from_str(s: &str) -> Result<Self, Self::Err> {
                ulid::Ulid::from_string(s)
                    .map(|u| Self(u.0))
                    .map_err(|_| ParseIdError::new($kind, s, "26 characters of Crockford base 32"))
            }
        }
    };
}

ulid_id!(
    /// One execution of one workflow for one event, or an ad hoc job.
    RunId, "run id"
);
ulid_id!(
    /// Identifies an accepted webhook, dispatch or schedule tick.
    DeliveryId, "delivery id"
);
ulid_id!(
    /// Identifies a registered repository.
    RepoId, "repository id"
);
ulid_id!(
    /// The public id of an API token. The secret is never stored, only its hash.
    TokenId, "token id"
);
ulid_id!(
    /// Identifies a person. A hash of the provider and its id for them, so every sign-in finds the same record.
    PersonId, "person id"
);
ulid_id!(
    /// Identifies a shell in a job.
    ShellId, "shell id"
);
ulid_id!(
    /// Identifies the cluster. Every message between nodes carries this id.
    ClusterId, "cluster id"
);

/// The number of low bits that are dropped from a run id to get its numeric form.
const NON_NUMERIC_BITS: u32 = 72;

/// The number of low bits that a person's tokens share with the person's id.
const PERSON_BITS: u32 = 48;

impl TokenId {
    /// Returns this id with its end replaced by that of the person's id. Runs remember the token that started
    /// them, so the person is then known even after the token is gone.
    #[must_use]
    pub fn for_person(self, person: PersonId) -> Self {
        Self((self.0 >> PERSON_BITS << PERSON_BITS) | (person.0 % (1 << PERSON_BITS)))
    }
}

impl RepoId {
    /// Returns the id's last 52 bits, which are random. A number of this size is exact in JavaScript.
    #[must_use]
    pub fn numeric(self) -> u64 {
        (self.0 % (1 << 52)) as u64
    }
}

impl DeliveryId {
    /// Returns when the id was made, by the clock of the node that made it.
    #[must_use]
    pub fn timestamp(self) -> Timestamp {
        Timestamp(ulid::Ulid(self.0).timestamp_ms())
    }
}

impl RunId {
    /// Returns the value of `github.run_id`: the id's timestamp and the next 8 bits. It has 15 digits until
    /// the year 2093, so it is exact in JavaScript and in expressions. Returns None for an id without a
    /// timestamp.
    #[must_use]
    pub fn numeric(self) -> Option<u64> {
        Some((self.0 >> NON_NUMERIC_BITS) as u64).filter(|number| *number > 0)
    }

    /// Returns when the id was made, by the clock of the node that made it.
    #[must_use]
    pub fn timestamp(self) -> Timestamp {
        Timestamp(ulid::Ulid(self.0).timestamp_ms())
    }

    /// Returns this id, raised if necessary so that its numeric form is greater than that of `earlier`.
    #[must_use]
    pub fn after(self, earlier: Self) -> Self {
        let rest = self.0 & ((1 << NON_NUMERIC_BITS) - 1);
        self.max(Self(Self::lowest_with_number(earlier.numeric().unwrap_or(0) + 1).0 | rest))
    }

    /// Returns the lowest id with this numeric form.
    pub fn lowest_with_number(number: u64) -> Self {
        Self(u128::from(number) << NON_NUMERIC_BITS)
    }
}

/// Names a run in a request: by its id, or by its `github.run_id` number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunKey {
    Id(RunId),
    Number(u64),
}

impl FromStr for RunKey {
    type Err = ParseIdError;
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let is_numeric = s.len() == 15 && s.bytes().all(|b| b.is_ascii_digit());
        match s.parse() {
            Ok(number) if is_numeric => Ok(Self::Number(number)),
            _ => s.parse().map(Self::Id),
        }
    }
}

impl fmt::Display for RunKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Number(number) => number.fmt(f),
        }
    }
}

/// Milliseconds since 1970-01-01 UTC.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Returns milliseconds from `earlier` to `self`, or 0 if `earlier` is later.
    #[must_use]
    pub fn millis_since(self, earlier: Timestamp) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    #[must_use]
    pub fn plus_millis(self, millis: u64) -> Timestamp {
        Timestamp(self.0.saturating_add(millis))
    }
}

/// A node's random 63-bit id. Generated for an empty data directory, and never reused. Shown as 16 hex
/// digits.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl FromStr for NodeId {
    type Err = ParseIdError;
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let parsed = (s.len() == 16).then(|| u64::from_str_radix(s, 16).ok()).flatten();
        parsed.map(Self).ok_or_else(|| ParseIdError::new("node id", s, "16 hexadecimal digits"))
    }
}

/// Identifies one start of a node's process, so that restarts and copies can be detected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BootId(pub u64);

impl BootId {
    /// `home` stands for the machine and the data directory of the process. `start` is random.
    #[must_use]
    pub fn new(home: u32, start: u32) -> Self {
        Self(u64::from(home) << 32 | u64::from(start))
    }

    /// Returns whether both processes use one data directory, whose lock lets only one of them run. Before release
    /// 0.4, the whole id was random.
    #[must_use]
    pub fn has_home_of(self, other: Self) -> bool {
        self.0 >> 32 == other.0 >> 32
    }
}

/// Identifies a key that encrypts secrets. The id reveals nothing about the key. Shown as 8 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyId(pub [u8; 4]);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", u32::from_be_bytes(self.0))
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// A job: its run and its index in the run's job list. Shown as `RUN.INDEX`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobId {
    pub run: RunId,
    /// Position among the jobs of the run, from 0 ([`crate::RunKind::jobs`]).
    pub index: u16,
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.run, self.index)
    }
}

impl fmt::Debug for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl FromStr for JobId {
    type Err = ParseIdError;
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let bad = || ParseIdError::new("job id", s, "RUN.INDEX, as in 01J9ZC3V5W6X7Y8Z9A0B1C2D3E.0");
        let (run, index) = s.split_once('.').ok_or_else(bad)?;
        Ok(Self { run: run.parse().map_err(|_| bad())?, index: index.parse().map_err(|_| bad())? })
    }
}

/// The log index of the entry that placed an attempt, or that gave a delivery to a node. Orders all attempts:
/// a report with a lower fence than the job's current one is stale and is refused.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fence(pub u64);

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// One try of a job on one node. `number` counts from 1 within the job. Shown as `RUN.INDEX/NUMBER`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AttemptId {
    pub job: JobId,
    pub number: u16,
}

impl FromStr for AttemptId {
    type Err = ParseIdError;
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let bad = || ParseIdError::new("attempt id", s, "RUN.INDEX/NUMBER");
        let (job, number) = s.split_once('/').ok_or_else(bad)?;
        Ok(Self { job: job.parse().map_err(|_| bad())?, number: number.parse().map_err(|_| bad())? })
    }
}

impl fmt::Display for AttemptId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.job, self.number)
    }
}

impl fmt::Debug for AttemptId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// A node's name: 1 to 63 characters of `[a-z0-9-]`, with no `-` at either end. The node's certificate
/// contains it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeName(Arc<str>);

impl NodeName {
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for NodeName {
    type Err = ParseIdError;
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let ok = (1..=63).contains(&s.len())
            && s.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
            && !s.starts_with('-')
            && !s.ends_with('-');
        if ok {
            Ok(Self(s.into()))
        } else {
            Err(ParseIdError::new("node name", s, "1 to 63 characters of a-z, 0-9 and -, no - at either end"))
        }
    }
}

/// A repository's name within the cluster: 1 to 200 characters of `[A-Za-z0-9._-]`, in one to four parts
/// separated by `/`. No part is `.` or `..`, and none begins with `-`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RepoName(Arc<str>);

impl RepoName {
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RepoName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for RepoName {
    type Err = ParseIdError;
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let part_ok = |p: &str| {
            !p.is_empty()
                && p != "."
                && p != ".."
                && !p.starts_with('-')
                && p.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
        };
        if s.len() <= 200 && s.split('/').count() <= 4 && s.split('/').all(part_ok) {
            Ok(Self(s.into()))
        } else {
            Err(ParseIdError::new(
                "repository name",
                s,
                "1 to 200 characters of A-Z a-z 0-9 . _ - in up to four parts divided by /",
            ))
        }
    }
}
