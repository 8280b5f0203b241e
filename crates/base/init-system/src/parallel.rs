//! Spreads work on files over the job's processors.

use std::io;
use std::sync::{Mutex, PoisonError};
use std::thread::{self, ScopedJoinHandle};

/// Each thread counts towards the job's limit of processes, and a disk gains little from more.
const MAX_THREADS: usize = 8;

pub fn for_each<T: Send>(items: Vec<T>, work: impl Fn(T) -> io::Result<()> + Sync) -> io::Result<()> {
    let threads = thread::available_parallelism().map_or(1, usize::from).min(MAX_THREADS);
    let left = Mutex::new(items);
    let next = || left.lock().unwrap_or_else(PoisonError::into_inner).pop();
    let work_through = || std::iter::from_fn(next).try_for_each(&work);

    thread::scope(|scope| {
        // If a thread cannot start, the others do its share.
        let others =
            (1..threads).filter_map(|_| thread::Builder::new().spawn_scoped(scope, work_through).ok());
        let others = Vec::from_iter(others);

        let mut result = work_through();
        for other in others {
            result = result.and(joined(other));
        }
        result
    })
}

pub fn joined(thread: ScopedJoinHandle<'_, io::Result<()>>) -> io::Result<()> {
    thread.join().unwrap_or_else(|_| Err(io::Error::other("a thread has panicked")))
}
