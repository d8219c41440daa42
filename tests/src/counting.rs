//! A global allocator that counts allocated bytes.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "only the benchmark reads the clock, not the core"
)]

use std::{
    alloc::{GlobalAlloc, Layout, System},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// A program that measures must install this as its `#[global_allocator]`.
pub struct Counting;

static LIVE: AtomicUsize = AtomicUsize::new(0);
static TOTAL: AtomicUsize = AtomicUsize::new(0);

/// Returns the size that glibc actually allocates: the requested size plus one word, rounded up to
/// 16 bytes.
fn allocated_size(layout: Layout) -> usize {
    (layout.size() + 8).next_multiple_of(16).max(32)
}

// SAFETY: forwards every call unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LIVE.fetch_add(allocated_size(layout), Relaxed);
        TOTAL.fetch_add(layout.size(), Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        LIVE.fetch_sub(allocated_size(layout), Relaxed);
        unsafe { System.dealloc(ptr, layout) }
    }
}

/// Returns the number of bytes currently allocated, including allocator overhead.
pub fn live() -> usize {
    LIVE.load(Relaxed)
}

/// Runs `work` and returns its result, the elapsed time and the number of bytes requested.
pub fn cost<T>(work: impl FnOnce() -> T) -> (T, Duration, usize) {
    let (bytes, start) = (TOTAL.load(Relaxed), Instant::now());
    let out = work();
    (out, start.elapsed(), TOTAL.load(Relaxed) - bytes)
}
