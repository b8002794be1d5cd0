//! The return type of the async methods of trait objects, and a wrapper for tasks.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::AcqRel;
use std::task::{Context, Wake, Waker};

/// A boxed future that can move between threads.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

const POLLING: u8 = 1;
const WOKEN: u8 = 2;

/// Passes wake-ups on to a task, except those that come during a poll.
struct Relay {
    state: AtomicU8,
    task: Waker,
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, AcqRel) & POLLING == 0 {
            self.task.wake_by_ref();
        }
    }
}

/// Polls a task a second time at once if it has woken itself. Tokio takes such a wake-up for a
/// yield, and wakes another thread to take the task over. A request causes two: hyper and openraft
/// each use a channel within one task.
///
/// The result must be spawned as it is, because it keeps the waker of its first poll.
pub fn repolling<F: Future>(task: F) -> impl Future<Output = F::Output> {
    let mut task = Box::pin(task);
    let mut relay = None;
    poll_fn(move |context| {
        let (relay, waker) = relay.get_or_insert_with(|| {
            let relay = Arc::new(Relay {
                state: AtomicU8::new(0),
                task: context.waker().clone(),
            });
            (Arc::clone(&relay), Waker::from(relay))
        });

        let mut context = Context::from_waker(waker);
        relay.state.swap(POLLING, AcqRel);
        let polled = task.as_mut().poll(&mut context);
        let was_woken = relay.state.swap(0, AcqRel) & WOKEN != 0;
        if polled.is_pending() && was_woken {
            // Wake-ups now reach the task, so one that always wakes itself still yields.
            return task.as_mut().poll(&mut context);
        }
        polled
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::Ordering::Relaxed;
    use std::task::Poll;

    use super::*;

    struct Count(AtomicU8);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    #[test]
    fn only_the_first_wake_up_of_a_poll_is_absorbed() {
        // The wake-ups of the future itself, and then its polls and the wake-ups of the task.
        for (own_wakes, expected) in [(0, (1, 0)), (1, (2, 0)), (9, (2, 1))] {
            let count = Arc::new(Count(AtomicU8::new(0)));
            let (mut polls, mut waker) = (0, None);
            let task = repolling(poll_fn(|context| {
                polls += 1;
                if polls <= own_wakes {
                    context.waker().wake_by_ref();
                }
                waker = Some(context.waker().clone());
                Poll::<()>::Pending
            }));
            let task_waker = Waker::from(Arc::clone(&count));
            let polled = pin!(task).poll(&mut Context::from_waker(&task_waker));
            assert!(polled.is_pending());
            assert_eq!((polls, count.0.load(Relaxed)), expected);
            waker.unwrap().wake();
            assert_eq!(count.0.load(Relaxed), expected.1 + 1);
        }
    }
}
