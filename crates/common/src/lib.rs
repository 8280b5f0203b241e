//! Small, side-effect-free helpers that any crate may use.

pub mod ansi;
mod backoff;
pub mod disk;
pub mod duration;
pub mod error;
pub mod path;
pub mod pattern;
pub mod retry_after;
pub mod size;
pub mod system;
pub mod tasks;
pub mod text;

pub use backoff::Backoff;

/// Locks a mutex, also after a thread has panicked with it. Every user keeps its data valid at all times.
pub fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
