//! What differs between Unix and Windows. Both modules offer the same names.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// Yields once each time that something happens, and never ends.
pub type Signals = futures::stream::BoxStream<'static, ()>;
