//! Turns a stream of bytes into valid UTF-8.

#[derive(Default)]
pub struct Repair {
    /// The start of a character whose rest has not arrived.
    pending: Vec<u8>,
}

impl Repair {
    pub fn push(&mut self, bytes: &[u8]) -> String {
        self.pending.extend_from_slice(bytes);
        let tail = self.pending.utf8_chunks().last().map(|chunk| chunk.invalid()).unwrap_or_default();
        let is_unfinished = std::str::from_utf8(tail).is_err_and(|error| error.error_len().is_none());
        let end = self.pending.len() - if is_unfinished { tail.len() } else { 0 };
        String::from_utf8_lossy(self.pending.drain(..end).as_slice()).into_owned()
    }
}
