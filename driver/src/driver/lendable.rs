//! Lets the simulator inspect the node of an idle event loop.

use crate::internals::NodeSlot;
use ifrit_node::Node;
use std::{
    ops::{Deref, DerefMut},
    sync::PoisonError,
};

/// An event loop's node. Without a slot, as on every real runtime, it is never lent.
pub(crate) struct Lendable {
    node: Option<Box<Node>>,
    slot: Option<NodeSlot>,
}

impl Lendable {
    pub(crate) fn new(node: Node, slot: Option<NodeSlot>) -> Self {
        Self { node: Some(Box::new(node)), slot }
    }

    /// Moves the node into the slot.
    pub(super) fn lend(&mut self) {
        if let Some(slot) = &self.slot {
            *slot.lock().unwrap_or_else(PoisonError::into_inner) = self.node.take();
        }
    }

    /// Takes the node back.
    pub(super) fn reclaim(&mut self) {
        if let Some(slot) = &self.slot {
            self.node = slot.lock().unwrap_or_else(PoisonError::into_inner).take();
        }
    }

    pub(super) fn is_lent(&self) -> bool {
        self.node.is_none()
    }
}

impl Deref for Lendable {
    type Target = Node;

    fn deref(&self) -> &Node {
        self.node.as_ref().expect("the node is lent only while the loop waits")
    }
}

impl DerefMut for Lendable {
    fn deref_mut(&mut self) -> &mut Node {
        self.node.as_mut().expect("the node is lent only while the loop waits")
    }
}
