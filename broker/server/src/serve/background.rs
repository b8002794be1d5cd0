//! [`Background`]: the tasks that run for as long as the broker serves.

use std::time::Duration;

use tokio::task::JoinSet;

/// The pause before a task starts again, so that a task which always panics takes no core.
const RESTART_AFTER: Duration = Duration::from_secs(1);

/// Tasks that start again after a panic. Otherwise a node would seem healthy while it fires no
/// schedule, or keeps accepting a token that was taken out of its file. Dropping stops the tasks.
#[derive(Default)]
pub(super) struct Background(JoinSet<()>);

impl Background {
    /// Runs `task` with a clone of `input`, until it returns. `name` is for the log.
    pub(super) fn keep<I, T>(&mut self, name: &'static str, input: I, task: fn(I) -> T)
    where
        I: Clone + Send + 'static,
        T: Future<Output = ()> + Send + 'static,
    {
        self.0.spawn(async move {
            // A set, since dropping a single handle would leave its task running.
            let mut running = JoinSet::new();
            loop {
                running.spawn(task(input.clone()));
                let Some(Err(panic)) = running.join_next().await else {
                    return;
                };
                tracing::error!(task = name, %panic, "a background task has failed, and restarts");
                tokio::time::sleep(RESTART_AFTER).await;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    #[tokio::test]
    async fn a_task_that_panics_starts_again() {
        let (started, mut starts) = unbounded_channel();
        let mut background = Background::default();
        background.keep("panics", started, |started| async move {
            started.send(()).expect("the test listens");
            panic!("planted");
        });
        assert_eq!(starts.recv().await, Some(()));
        assert_eq!(starts.recv().await, Some(()));
    }

    #[tokio::test]
    async fn a_task_that_returns_has_ended() {
        let (started, mut starts) = unbounded_channel();
        let mut background = Background::default();
        background.keep("returns", started, |started| async move {
            started.send(()).expect("the test listens");
        });
        assert_eq!(starts.recv().await, Some(()));
        assert_eq!(starts.recv().await, None);
    }

    #[tokio::test]
    async fn dropping_stops_the_tasks() {
        let (started, mut starts) = unbounded_channel();
        let mut background = Background::default();
        background.keep("waits", started, |started| async move {
            started.send(()).expect("the test listens");
            std::future::pending::<()>().await;
        });
        assert_eq!(starts.recv().await, Some(()));
        drop(background);
        assert_eq!(starts.recv().await, None);
    }
}
