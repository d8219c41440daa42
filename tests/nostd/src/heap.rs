//! A bump allocator over a fixed array, as might be used on a bare-metal target.

use core::{
    alloc::{GlobalAlloc, Layout},
    cell::UnsafeCell,
    sync::atomic::{AtomicUsize, Ordering},
};

/// Heap size. Memory is never freed, but a single-member cluster needs far less than this.
const SIZE: usize = 4 << 20;

struct Bump {
    bytes: UnsafeCell<[u8; SIZE]>,
    used: AtomicUsize,
}

// SAFETY: `used` ensures that each byte is handed out at most once.
unsafe impl Sync for Bump {}

// SAFETY: regions are disjoint, within `bytes`, and aligned as requested. Null means that the heap
// is full.
unsafe impl GlobalAlloc for Bump {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let base = self.bytes.get() as usize;
        let mut start = 0;
        let taken = self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, |used| {
            start = (base + used).next_multiple_of(layout.align()) - base;
            start.checked_add(layout.size()).filter(|end| *end <= SIZE)
        });
        if taken.is_err() {
            return core::ptr::null_mut();
        }
        (base + start) as *mut u8
    }

    unsafe fn dealloc(&self, _: *mut u8, _: Layout) {}
}

#[global_allocator]
static HEAP: Bump = Bump { bytes: UnsafeCell::new([0; SIZE]), used: AtomicUsize::new(0) };
