//! The file in which the init notes what its container has used, with one line for each reading.

/// In the control directory.
pub const FILE: &str = "usage";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Reading {
    /// Since the job began.
    pub millis: u64,
    /// Since the job began.
    pub processor_millis: u64,
    /// The peak since the last reading.
    pub memory_bytes: u64,
}

impl Reading {
    #[must_use]
    pub fn encode(&self) -> String {
        format!("{} {} {}\n", self.millis, self.processor_millis, self.memory_bytes)
    }

    #[must_use]
    pub fn decode(line: &str) -> Option<Self> {
        let mut numbers = line.split(' ').map(|number| number.parse().ok());
        Some(Self {
            millis: numbers.next()??,
            processor_millis: numbers.next()??,
            memory_bytes: numbers.next()??,
        })
    }
}
