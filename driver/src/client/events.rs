//! Subscriptions to events and broadcasts.

use crate::driver::events::Subscription;
use futures_util::stream::Stream;
use ifrit_node::{Broadcast, Event};
use std::{
    pin::Pin,
    task::{Context, Poll},
};

/// A subscription to a member's events, created by [`Client::events`](super::Client::events).
///
/// The subscription buffers at most 4096 events, unless [`Limits`](crate::Limits) says otherwise.
/// It implements [`Stream`](futures_util::stream::Stream), and does not keep the member running.
#[derive(Debug)]
pub struct Events(pub(super) Subscription<Event>);

/// A subscription to the broadcasts received after the call to
/// [`Client::broadcasts`](super::Client::broadcasts).
///
/// The subscription buffers at most 64 MiB, unless [`Limits`](crate::Limits) says otherwise. It
/// yields the buffered broadcasts of different authors in round-robin order. When the buffer is
/// full, it drops the oldest broadcast of the author with the most buffered data.
///
/// The subscription implements [`Stream`](futures_util::stream::Stream), and does not keep the
/// member running.
#[derive(Debug)]
pub struct Broadcasts(pub(super) Subscription<Broadcast>);

impl Events {
    /// Waits for the next event. Returns `None` once the member has stopped and all events have
    /// been read.
    pub async fn next(&mut self) -> Option<Event> {
        self.0.next().await
    }

    /// Returns the next buffered event, if any, without waiting.
    pub fn try_next(&mut self) -> Option<Event> {
        self.0.try_next()
    }
}

impl Broadcasts {
    /// Waits for the next broadcast. Returns `None` once the member has stopped and all broadcasts
    /// have been read.
    pub async fn next(&mut self) -> Option<Broadcast> {
        self.0.next().await
    }

    /// Returns the next buffered broadcast, if any, without waiting.
    pub fn try_next(&mut self) -> Option<Broadcast> {
        self.0.try_next()
    }
}

impl Stream for Events {
    type Item = Event;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        self.0.poll(cx)
    }
}

impl Stream for Broadcasts {
    type Item = Broadcast;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Broadcast>> {
        self.0.poll(cx)
    }
}
