//! The classes of traffic that share a link fairly.

use super::topic::Topic;
use crate::limits::SMALL_MAX;
use std::ops::{Index, IndexMut};

/// All traffic of one kind and topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Flow {
    /// The first byte of the flow's streams, without flags.
    pub(crate) stream_type: u8,
    pub(crate) topic: Topic,
}

impl Flow {
    /// Returns the flow of a stream type that has no topics.
    pub(crate) fn of_type(stream_type: u8) -> Self {
        Self { stream_type, topic: Topic::default() }
    }
}

/// The size class of a body. Each class has its own queues and budgets, so small bodies never wait
/// behind large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Size {
    Small,
    Large,
}

impl Size {
    pub(crate) const ALL: [Self; 2] = [Self::Small, Self::Large];

    pub(crate) fn of(len: usize) -> Self {
        if len <= SMALL_MAX { Self::Small } else { Self::Large }
    }
}

/// One value for each [`Size`].
#[derive(Debug, Default)]
pub(crate) struct BySize<T>([T; 2]);

impl<T> BySize<T> {
    pub(crate) fn new(value: impl FnMut(Size) -> T) -> Self {
        Self(Size::ALL.map(value))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }
}

impl<T> Index<Size> for BySize<T> {
    type Output = T;

    fn index(&self, size: Size) -> &T {
        &self.0[size as usize]
    }
}

impl<T> IndexMut<Size> for BySize<T> {
    fn index_mut(&mut self, size: Size) -> &mut T {
        &mut self.0[size as usize]
    }
}
