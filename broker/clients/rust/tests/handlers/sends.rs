//! Which of a handler's sends its ack depends on.

use std::time::Duration;

use millrace_client::{Event, Failure, Message, Queue};
use serde_json::json;
use tokio::time::timeout;

use crate::{Outcome, connect, create, start};

/// Runs the handler for one message, and returns the numbers of acks and nacks.
async fn handle_one<F>(
    handler: impl Fn(Queue, Message) -> F + Send + Sync + 'static,
) -> Outcome<(u64, u64)>
where
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let (queue, _) = create(&connect()?, json!({"retry_seconds": [600]})).await?;
    queue.send(Event::default()).await?;

    let worker = queue.worker().until_empty(true);
    let health = worker.health();
    let handler = move |message| handler(queue.clone(), message);
    worker.run(handler).await?;
    Ok((health.counts().acks, health.counts().nacks))
}

#[tokio::test]
async fn an_ignored_send_through_another_client_fails_its_handler() -> Outcome {
    let missing = connect()?.topic("missing");
    let handler = move |_, _| {
        let missing = missing.clone();
        async move {
            drop(missing.enqueue(Event::default()).await?);
            Ok(())
        }
    };
    assert_eq!(handle_one(handler).await?, (0, 1));
    Ok(())
}

#[tokio::test]
async fn no_ack_waits_for_a_send_whose_wait_has_timed_out() -> Outcome {
    let client = connect()?;
    let (full, _) = create(&client, json!({"max_entries": 1})).await?;
    full.send(Event::default()).await?;

    for acks_itself in [false, true] {
        let full = full.clone();
        let handler = move |queue: Queue, message: Message| {
            let full = full.clone();
            async move {
                let wait = timeout(Duration::from_millis(100), full.send(Event::default()));
                assert!(wait.await.is_err());
                if acks_itself {
                    queue.ack(&[message.receipt]).await?;
                }
                Ok(())
            }
        };
        assert_eq!(handle_one(handler).await?, (1, 0));
    }

    let report = client.flush_within(Duration::ZERO).await;
    assert_eq!((report.pending, report.failed), (2, 0));
    Ok(())
}

#[tokio::test]
async fn a_send_that_fails_after_its_wait_was_dropped_fails_no_handler() -> Outcome {
    let client = connect()?;
    let own_client = client.clone();
    let handler = move |_, _| {
        let client = own_client.clone();
        async move {
            start(client.topic("missing").publish(Event::default())).await;
            client.flush().await;
            Ok(())
        }
    };

    assert_eq!(handle_one(handler).await?, (1, 0));
    assert_eq!(client.flush_within(Duration::ZERO).await.failed, 1);
    Ok(())
}
