//! Hashes table records through a buffer. Records consist of many small fields, and SipHash is faster on one
//! large write.

use std::hash::{Hash, Hasher};

use siphasher::sip::SipHasher13;

pub fn record_hash<K: Hash, V: Hash>(key: &K, value: &V) -> u64 {
    let mut hasher = BufferedHasher::new();
    (key, value).hash(&mut hasher);
    hasher.finish()
}

struct BufferedHasher {
    inner: SipHasher13,
    bytes: [u8; 256],
    used: usize,
}

impl BufferedHasher {
    #[cfg_attr(not(debug_assertions), inline)]
    fn new() -> Self {
        Self { inner: SipHasher13::new(), bytes: [0; 256], used: 0 }
    }

    #[cold]
    fn write_through(&mut self, bytes: &[u8]) {
        self.inner.write(&self.bytes[..std::mem::take(&mut self.used)]);
        self.inner.write(bytes);
    }
}

impl Hasher for BufferedHasher {
    // A development build optimizes this crate, but not the crates that would inline the method.
    #[cfg_attr(not(debug_assertions), inline)]
    fn write(&mut self, bytes: &[u8]) {
        let Some(room) = self.bytes.get_mut(self.used..self.used + bytes.len()) else {
            return self.write_through(bytes);
        };
        room.copy_from_slice(bytes);
        self.used += bytes.len();
    }

    fn finish(&self) -> u64 {
        let mut inner = self.inner;
        inner.write(&self.bytes[..self.used]);
        inner.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of the first release hash without a buffer, and compare hashes with this one.
    #[test]
    fn the_buffer_does_not_change_the_hash() {
        for length in 0..600 {
            let key = (1_u128, 2_u16, true);
            let value = ("x".repeat(length), Some(-3_i8), 4_u32, vec![5_u64; 3]);
            let mut plain = SipHasher13::new();
            key.hash(&mut plain);
            value.hash(&mut plain);
            assert_eq!(record_hash(&key, &value), plain.finish());
        }
    }
}
