//! Subscriptions to events and broadcasts.

use crate::{driver::events::Subscription, proto::Broadcast, types::event::Event};
use futures_util::stream::Stream;
use std::{
    pin::Pin,
    task::{Context, Poll},
};

/// A subscription to a member's events, made by [`Client::events`](super::Client::events).
///
/// It buffers at most [`EVENTS_MAX`](crate::limits::EVENTS_MAX) events, or as many as
/// [`Limits`](crate::limits::Limits) allow. It does not keep the member running. It is also a
/// [`Stream`](futures_util::stream::Stream).
#[derive(Debug)]
pub struct Events(pub(super) Subscription<Event>);

/// A subscription to broadcasts, starting with the call of [`Client::broadcasts`](super::Client::broadcasts).
///
/// It buffers at most [`EVENTS_MAX`](crate::limits::EVENTS_MAX) broadcasts and
/// [`EVENT_BYTES_MAX`](crate::limits::EVENT_BYTES_MAX) bytes, or as many as [`Limits`](crate::limits::Limits)
/// allow. It does not keep the member running. It is also a [`Stream`](futures_util::stream::Stream).
#[derive(Debug)]
pub struct Broadcasts(pub(super) Subscription<Broadcast>);

impl Events {
    /// Waits for the next event. `None` once the member has stopped and every event was read. Cancel-safe.
    pub async fn next(&mut self) -> Option<Event> {
        self.0.next().await
    }

    /// The next event if one is buffered.
    pub fn try_next(&mut self) -> Option<Event> {
        self.0.try_next()
    }
}

impl Broadcasts {
    /// Waits for the next broadcast. `None` once the member has stopped and every broadcast was read.
    /// Cancel-safe.
    pub async fn next(&mut self) -> Option<Broadcast> {
        self.0.next().await
    }

    /// The next broadcast if one is buffered.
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
