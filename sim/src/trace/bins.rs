//! A time series with a bounded number of bins. Adjacent bins are merged when the limit is
//! exceeded.

/// A value that can be merged with others in the same bin.
pub(super) trait Merge {
    /// Merges a later value into `self`. The two values cover `own_s` and `later_s` seconds
    /// respectively.
    fn merge(&mut self, later: &Self, own_s: u64, later_s: u64);
}

#[derive(Debug)]
pub(super) struct Bins<T> {
    capacity: usize,
    bins: Vec<T>,
    /// Width of a bin in seconds.
    width_s: u64,
    /// Number of seconds that the last bin covers so far.
    filled: u64,
}

impl<T: Merge> Bins<T> {
    /// Creates a series with at most `capacity` bins. `capacity` must be even.
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, bins: Vec::new(), width_s: 1, filled: 0 }
    }

    /// Adds the value for one second.
    pub(super) fn push(&mut self, value: T) {
        match self.bins.last_mut() {
            Some(last) if self.filled < self.width_s => {
                last.merge(&value, self.filled, 1);
                self.filled += 1;
            }
            _ => {
                self.bins.push(value);
                self.filled = 1;
            }
        }

        if self.bins.len() > self.capacity {
            self.halve();
        }
    }

    /// Merges adjacent bins in pairs. The bin count is odd, so the last, partially filled bin is
    /// left unmerged.
    fn halve(&mut self) {
        let mut bins = core::mem::take(&mut self.bins).into_iter();
        while let Some(mut bin) = bins.next() {
            if let Some(later) = bins.next() {
                bin.merge(&later, self.width_s, self.width_s);
            }
            self.bins.push(bin);
        }
        self.width_s *= 2;
    }

    /// Returns the bins and their width in seconds.
    pub(super) fn finish(self) -> (Vec<T>, u64) {
        (self.bins, self.width_s)
    }
}
