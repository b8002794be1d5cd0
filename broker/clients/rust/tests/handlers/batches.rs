//! Batch handlers that fail, and own their messages.

use std::future::ready;
use std::sync::mpsc::channel;

use millrace_client::{Data, Event, Message, Queue};
use serde_json::json;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::timeout;

use crate::{Outcome, PATIENCE, connect, create, leased};

#[tokio::test]
async fn a_verdict_from_another_task_stands_and_the_hook_gets_the_other_messages() -> Outcome {
    let (queue, _) = create(&connect()?, json!({"retry_seconds": [600]})).await?;
    fill(&queue, &["a1", "a2", "a3"]).await?;

    let (failed, failed_ids) = channel();
    let worker = queue.worker().narrow(false).until_empty(true);
    let worker = worker.on_error(move |_, message| failed.send(message.id.clone()).unwrap());
    let health = worker.health();
    let handler = move |messages: Vec<Message>| {
        let queue = queue.clone();
        async move {
            tokio::spawn(async move { queue.ack(&[&messages[1].receipt]).await }).await??;
            Err("no disk".into())
        }
    };

    worker.run_batches(handler).await?;
    assert_eq!(failed_ids.try_iter().collect::<Vec<_>>(), ["a1", "a3"]);
    assert_eq!((health.counts().acks, health.counts().nacks), (1, 2));
    Ok(())
}

#[tokio::test]
async fn a_handler_that_consumes_its_messages_and_panics_gets_them_again_unchanged() -> Outcome {
    let client = connect()?;
    let (queue, name) = create(&client, json!({"retry_seconds": [600]})).await?;
    let worker = queue.worker().batch_max(3).batch_wait(30 * PATIENCE);
    let health = worker.health();

    let (called, mut calls) = unbounded_channel();
    let handler = move |messages: Vec<Message>| {
        let texts: Vec<_> = messages.into_iter().map(into_text).collect();
        called.send(texts.join(" ")).unwrap();
        assert!(!texts.contains(&"bad".into()), "a bad row");
        ready(Ok(()))
    };
    let running = tokio::spawn(worker.run_batches(handler));

    // The batch comes from more than one response.
    fill(&queue, &["first"]).await?;
    while leased(&client, &name).await? == 0 {}
    fill(&queue, &["bad", "last"]).await?;

    for expected in ["first bad last", "first bad", "first", "bad", "last"] {
        let call = timeout(PATIENCE, calls.recv()).await?;
        assert_eq!(call.as_deref(), Some(expected));
    }
    client.close().await?;
    running.await??;
    assert_eq!((health.counts().acks, health.counts().nacks), (2, 1));
    Ok(())
}

/// Sends one message per name, using the name as both id and body.
async fn fill(queue: &Queue, names: &[&str]) -> Outcome {
    for name in names {
        queue.send(Event::text(*name).id(*name)).await?;
    }
    Ok(())
}

fn into_text(message: Message) -> String {
    match message.data {
        Data::Text(text) => text,
        other => format!("{other:?}"),
    }
}
