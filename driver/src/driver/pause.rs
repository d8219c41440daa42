//! Timer and yield helpers for the event loop.

use super::runtime::Runtime;
use futures_util::{FutureExt, future::BoxFuture, pin_mut};
use std::{
    future::{Future, pending, poll_fn},
    task::Poll,
    time::{Duration, Instant},
};

/// Minimum interval between postponements of the timer. Resetting it costs as much as a
/// short turn of the loop, so under load the timer may fire spuriously up to once per interval
/// instead.
const POSTPONE_INTERVAL: Duration = Duration::from_millis(1);

/// The event loop's timer. Firing early would wake an idle process needlessly, so it tracks
/// the deadline whether it moves earlier or later.
#[derive(Default)]
pub(crate) struct LoopTimer {
    sleep: Option<(Instant, BoxFuture<'static, ()>)>,
    /// Time at which the timer was last postponed.
    postponed_at: Option<Instant>,
}

impl LoopTimer {
    /// Sets the timer to fire at `at`. It may fire earlier if it was postponed very recently.
    pub(crate) fn set<R: Runtime>(&mut self, runtime: &R, now: Instant, at: Instant) {
        match &self.sleep {
            Some((current, _)) if *current == at => return,
            Some((current, _)) if *current < at => {
                let was_just_postponed =
                    self.postponed_at.is_some_and(|last| now < last + POSTPONE_INTERVAL);
                if was_just_postponed {
                    return;
                }
                self.postponed_at = Some(now);
            }
            _ => {}
        }

        let runtime = runtime.clone();
        self.sleep = Some((at, async move { runtime.sleep_until(at).await }.boxed()));
    }

    pub(crate) async fn wait(&mut self) {
        match &mut self.sleep {
            Some((_, sleep)) => sleep.await,
            None => pending().await,
        }
        self.sleep = None;
    }
}

/// Awaits `future` if `enabled` is `true`, and never completes otherwise.
pub(crate) async fn when<T>(enabled: bool, future: impl Future<Output = T>) -> T {
    if enabled { future.await } else { pending().await }
}

/// Awaits `future`, yielding to the runtime at least once so that a flood of packets cannot
/// starve other tasks. Most runtimes run the most recently woken task next; `always_yield` lets the
/// other ready tasks run first.
pub(crate) async fn cooperative<T>(future: impl Future<Output = T>, always_yield: bool) -> T {
    pin_mut!(future);
    let mut waited = false;
    let output = poll_fn(|cx| {
        let polled = future.as_mut().poll(cx);
        waited |= polled.is_pending();
        polled
    })
    .await;

    if always_yield || !waited {
        yield_now().await;
    }
    output
}

/// Yields to the runtime so that other tasks can run.
pub(crate) async fn yield_now() {
    let mut yielded = false;
    poll_fn(|cx| {
        if yielded {
            return Poll::Ready(());
        }

        yielded = true;
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::testing::ImmediateRuntime;

    #[test]
    fn timer_is_postponed_at_most_once_per_millisecond() {
        let (mut timer, origin) = (LoopTimer::default(), ImmediateRuntime.now());
        let ms = |ms| origin + Duration::from_millis(ms);
        let mut set = |now, at| {
            timer.set(&ImmediateRuntime, ms(now), ms(at));
            timer.sleep.as_ref().map(|(at, _)| *at)
        };
        assert_eq!(set(10, 100), Some(ms(100)));
        assert_eq!(set(10, 50), Some(ms(50)));
        assert_eq!(set(10, 200), Some(ms(200)), "a stale deadline should not wake an idle process");
        assert_eq!(set(10, 300), Some(ms(200)), "postponing should be rate-limited");
        assert_eq!(set(10, 150), Some(ms(150)), "the timer must never fire late");
        assert_eq!(set(11, 300), Some(ms(300)));
    }
}
