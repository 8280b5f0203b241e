//! The permit: a file in the control directory that says until when a job may run, and how long it was
//! paused.
//!
//! The node overwrites the file in place while the init may be reading it. A checksum lets the init detect
//! and ignore a partial write.

/// File name in the control directory.
pub const FILE: &str = "permit";
pub const BYTES: usize = 24;
/// Exit code of the init when the permit expired: the node is gone or has lost its lease.
pub const EXPIRED_EXIT_CODE: i32 = 75;
/// Exit code of the init when the permit had expired before the first step, so that nothing of the job has
/// run.
pub const EXPIRED_BEFORE_START_EXIT_CODE: i32 = 76;

const CHECKSUM_SEED: u64 = 0x7472_6f75_7065_0001;

/// All times in milliseconds. `until_ms` is measured since the machine's boot, including time in suspend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Permit {
    /// The job must end at this time, unless the permit is renewed before.
    pub until_ms: u64,
    /// Total time for which the job was paused. Time limits do not count it.
    pub paused_ms: u64,
}

impl Permit {
    #[must_use]
    pub fn encode(&self) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        let words =
            [self.until_ms, self.paused_ms, self.until_ms ^ self.paused_ms.rotate_left(32) ^ CHECKSUM_SEED];
        for (place, word) in bytes.chunks_exact_mut(8).zip(words) {
            place.copy_from_slice(&word.to_le_bytes());
        }
        bytes
    }

    /// Decodes a permit. None if the checksum is wrong.
    #[must_use]
    pub fn decode(bytes: &[u8; BYTES]) -> Option<Self> {
        let mut words =
            bytes.chunks_exact(8).map(|word| word.iter().rev().fold(0, |n, b| n << 8 | u64::from(*b)));
        let permit = Self { until_ms: words.next()?, paused_ms: words.next()? };
        (permit.encode() == *bytes).then_some(permit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partially_written_permit_is_ignored() {
        let old = Permit { until_ms: 1 << 40, paused_ms: 7 };
        let new = Permit { until_ms: 9, paused_ms: u64::MAX };
        assert_eq!(Permit::decode(&new.encode()), Some(new));
        for written in 1..BYTES {
            let mut half = old.encode();
            half[..written].copy_from_slice(&new.encode()[..written]);
            let read = Permit::decode(&half);
            assert!(read.is_none() || read == Some(new), "{written}");
        }
        assert_eq!(Permit::decode(&[0; BYTES]), None);
    }
}
