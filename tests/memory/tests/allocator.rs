//! Counts the bytes that each thread has allocated.

#![allow(unsafe_code)] // An allocator cannot be written without it.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// A thread gets no more, so that a reader without a budget ends its test and not the machine.
const MAX_BYTES: isize = 1 << 30;

thread_local! {
    /// Negative if the thread has freed what others allocated.
    static USED: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Returns false if the thread may not have that much more.
fn count(change: isize) -> bool {
    let used = USED.get().saturating_add(change);
    if used > MAX_BYTES {
        return false;
    }
    USED.set(used);
    PEAK.set(PEAK.get().max(used));
    true
}

// SAFETY: every call is passed on unchanged to the system's allocator, or fails with a null pointer.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if count(layout.size() as isize) { unsafe { System.alloc(layout) } } else { std::ptr::null_mut() }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        unsafe { System.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        match count(size as isize - layout.size() as isize) {
            true => unsafe { System.realloc(block, layout, size) },
            false => std::ptr::null_mut(),
        }
    }
}

/// Returns the result of `work`, and the most bytes that it had allocated at one time.
pub fn peak_of<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = USED.get();
    PEAK.set(before);
    let result = work();
    (result, (PEAK.get() - before) as usize)
}

#[test]
fn peak_counts_what_was_held_together() {
    let ((), peak) = peak_of(|| {
        drop(vec![0_u8; 3000]);
        let mut grown = vec![0_u8; 1000];
        grown.reserve_exact(1000);
        drop((grown, vec![0_u8; 2000]));
    });
    assert_eq!(peak, 4000);
}
