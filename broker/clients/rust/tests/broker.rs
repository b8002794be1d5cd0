//! What the conformance suite cannot see: panics, dropped futures, runtimes and `Debug`.
//!
//! `MILLRACE_SERVER` must name a broker in which these tests may create queues.

mod handlers {
    mod batches;
    mod sends;
}

use std::collections::BTreeMap;
use std::future::{Ready, pending};
use std::time::Duration;

use millrace_client::{Client, Data, ErrorKind, Event, Failure, Message, Method, Queue};
use serde_json::{Value, json};
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::time::timeout;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(20);

fn connect() -> Outcome<Client> {
    let builder = Client::builder().urls([std::env::var("MILLRACE_SERVER")?]);
    Ok(builder
        .timeout(12 * PATIENCE)
        .request_timeout(4 * PATIENCE)
        .build()?)
}

async fn create(client: &Client, config: Value) -> Outcome<(Queue, String)> {
    let name = format!("rust-{}", uuid::Uuid::new_v4());
    let request = client.request(Method::PUT, &format!("/v1/queues/{name}"));
    request.json(&config).send().await?;
    Ok((client.queue(&name), name))
}

async fn next(queue: &Queue) -> Outcome<Message> {
    let mut messages = queue.receive(1, PATIENCE, Some(30 * PATIENCE)).await?;
    Ok(messages.pop().ok_or("no message")?)
}

#[tokio::test]
async fn a_panic_is_a_nack_with_its_text() -> Outcome {
    let client = connect()?;
    let (dead, name) = create(&client, json!({})).await?;
    let config = json!({"dead_letter": {"queue": name, "max_receives": 1}});
    let (queue, _) = create(&client, config).await?;
    queue.send(Event::default()).await?;
    let handler = |_| -> Ready<Result<(), Failure>> { panic!("before the future") };
    let worker = tokio::spawn(queue.worker().run(handler));
    let detail = next(&dead).await?.dead_letter.and_then(|it| it.detail);
    assert_eq!(
        detail.as_deref(),
        Some("the handler panicked: before the future")
    );
    client.close().await?;
    Ok(worker.await??)
}

#[tokio::test]
async fn events_outlive_their_futures_and_their_client() -> Outcome {
    let (queue, name) = create(&connect()?, json!({})).await?;
    for number in 0..3 {
        let client = connect()?;
        drop(client.queue(&name).enqueue(Event::json(&number)?).await?);
        drop(client);
        assert_eq!(next(&queue).await?.json::<i32>()?, number);
    }
    Ok(())
}

#[tokio::test]
async fn dropping_a_worker_cancels_its_handler_and_releases_the_message() -> Outcome {
    let client = connect()?;
    let (queue, _) = create(&client, json!({})).await?;
    queue.send(Event::default()).await?;
    let (started, mut starts) = mpsc::unbounded_channel();
    let worker = queue.worker().lease(30 * PATIENCE).grace(Duration::MAX);
    let run = worker.handler_timeout(Duration::MAX).run(move |message| {
        let started = started.clone();
        async move {
            started.send(())?;
            message.cancellation.cancelled().await;
            Ok(())
        }
    });
    tokio::select! {
        ended = run => panic!("the worker has ended: {ended:?}"),
        _ = starts.recv() => {}
    }
    assert_eq!(next(&queue).await?.receive_count, 1);
    Ok(())
}

#[tokio::test]
async fn a_call_that_waits_for_room_blocks_no_other_queue_and_fails_with_its_key() -> Outcome {
    let builder = Client::builder().urls([std::env::var("MILLRACE_SERVER")?]);
    let client = builder.timeout(6 * PATIENCE).buffer_bytes(10_000).build()?;
    let (queue, name) = create(&client, json!({"max_entries": 1})).await?;
    let (other, _) = create(&client, json!({})).await?;
    queue.send(Event::default()).await?;
    let first = queue
        .enqueue(Event::text("x".repeat(7000)).key("k"))
        .await?;
    let mut second = Box::pin(queue.enqueue(Event::default().key("k")));
    assert!(timeout(Duration::ZERO, &mut second).await.is_err());
    other.send(Event::default()).await?;
    let request = client.request(Method::PUT, &format!("/v1/queues/{name}"));
    request
        .json(&json!({"max_message_bytes": 2048}))
        .send()
        .await?;
    assert_eq!(first.await.unwrap_err().kind(), ErrorKind::TooLarge);
    assert_eq!(
        second.await.unwrap_err().kind(),
        ErrorKind::EarlierEventFailed
    );
    Ok(())
}

#[test]
fn a_client_outlives_a_runtime() -> Outcome {
    let runtime = || Builder::new_current_thread().enable_all().build();
    let client = connect()?;
    let (queue, _) = runtime()?.block_on(create(&client, json!({})))?;
    let orphan = runtime()?.block_on(queue.enqueue(Event::default()))?;
    runtime()?.block_on(async {
        assert_eq!(orphan.await?.sequence, 1);
        queue.send(Event::default()).await?;
        client.close().await?;
        Ok(())
    })
}

#[test]
fn an_idle_runtime_holds_up_no_other() -> Outcome {
    let runtime = || Builder::new_current_thread().enable_all().build();
    let (client, idle) = (connect()?, runtime()?);
    let (queue, _) = idle.block_on(create(&client, json!({})))?;
    drop(idle.block_on(queue.enqueue(Event::default()))?);
    runtime()?.block_on(async {
        assert_eq!(queue.send(Event::default()).await?.sequence, 2);
        assert_eq!(next(&queue).await?.sequence, 1);
        Ok(())
    })
}

#[cfg(feature = "opentelemetry")]
#[tokio::test]
async fn a_handler_runs_in_the_trace_of_its_producer() -> Outcome {
    use opentelemetry::Context;
    use opentelemetry::trace::{FutureExt, SpanContext, TraceContextExt, TraceFlags};

    let (queue, _) = create(&connect()?, json!({})).await?;
    let span = SpanContext::new(
        7.into(),
        9.into(),
        TraceFlags::SAMPLED,
        true,
        "a=b".parse()?,
    );
    let context = Context::new().with_remote_span_context(span.clone());
    queue.send(Event::default()).with_context(context).await?;
    let (seen, mut spans) = mpsc::unbounded_channel();
    let handler = move |_| {
        let sent = seen.send(Context::current().span().span_context().clone());
        async { Ok(sent?) }
    };
    let mut got = None;
    queue
        .worker()
        .run_until(handler, async { got = spans.recv().await })
        .await?;
    assert_eq!(got, Some(span));
    Ok(())
}

#[tokio::test]
async fn a_token_is_in_no_debug_output_or_error() -> Outcome {
    // The port is reserved, and the token function fails before anything is sent.
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    let builder = Client::builder().urls([format!("http://{}", listener.local_addr()?)]);
    let builder = builder.token("secret").timeout(Duration::from_millis(300));
    let client = builder.clone().build()?;
    let request = client
        .request(Method::GET, "/")
        .header("authorization", "secret");
    let failing = builder
        .clone()
        .token_fn(|| async { Err("secret") })
        .build()?;
    let error = failing
        .topic("any")
        .publish(Event::default())
        .await
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Auth);
    let (topic, worker) = (client.topic("any"), client.queue("any").worker());
    let shown = format!("{:?}", (builder, client, topic, worker, request, error));
    assert!(!shown.contains("secret"), "{shown}");
    Ok(())
}

#[tokio::test]
async fn a_handler_cannot_close_its_client() -> Outcome {
    let client = connect()?;
    let (queue, _) = create(&client, json!({})).await?;
    queue.send(Event::default()).await?;
    let (seen, mut results) = mpsc::unbounded_channel();
    let handler = move |_| {
        let (client, seen) = (client.clone(), seen.clone());
        async move { Ok(seen.send(client.close().await.map_err(|it| it.kind()))?) }
    };
    let mut got = None;
    let shutdown = async { got = results.recv().await };
    queue.worker().run_until(handler, shutdown).await?;
    assert_eq!(got, Some(Err(ErrorKind::InvalidArgument)));
    Ok(())
}

async fn leased(client: &Client, name: &str) -> Outcome<u64> {
    let request = client.request(Method::GET, &format!("/v1/queues/{name}"));
    let queue: Value = request.send().await?.json()?;
    Ok(queue["counters"]["leased"].as_u64().ok_or("no counter")?)
}

/// Polls a call once.
async fn start(call: impl Future) {
    tokio::select! {
        biased;
        _ = call => {}
        () = async {} => {}
    }
}

#[tokio::test]
async fn a_receive_that_is_dropped_every_millisecond_loses_nothing() -> Outcome {
    let (queue, _) = create(&connect()?, json!({"visibility_seconds": 600})).await?;
    let sender = queue.clone();
    tokio::spawn(async move {
        for _ in 0..30 {
            sender.send(Event::default()).await?;
        }
        millrace_client::Result::<()>::Ok(())
    });
    let (mut ticks, mut counts) = (tokio::time::interval(Duration::from_millis(1)), Vec::new());
    let receiving = async {
        while counts.len() < 30 {
            tokio::select! {
                got = queue.receive(3, PATIENCE, None) => {
                    counts.extend(got?.iter().map(|it| it.receive_count));
                }
                _ = ticks.tick() => {}
            }
        }
        Outcome::Ok(())
    };
    timeout(3 * PATIENCE, receiving).await??;
    assert_eq!(counts, [1; 30]);
    Ok(())
}

#[tokio::test]
async fn the_messages_of_a_dropped_receive_are_released() -> Outcome {
    for (wait, closes) in [(Duration::ZERO, false), (PATIENCE, false), (PATIENCE, true)] {
        let (client, other) = (connect()?, connect()?);
        let (queue, name) = create(&other, json!({"visibility_seconds": 600})).await?;
        queue.send(Event::default()).await?;
        let dropping = client.queue(&name);
        let mut receive = Box::pin(dropping.receive(1, wait, None));
        start(&mut receive).await;
        while leased(&other, &name).await? == 0 {}
        drop(receive);
        if closes {
            client.close().await?;
            assert_eq!(leased(&other, &name).await?, 0);
        }
        assert_eq!(next(&queue).await?.receive_count, 1);
    }
    Ok(())
}

#[tokio::test]
async fn dropping_a_worker_drops_a_handler_that_ignores_its_token() -> Outcome {
    let (queue, _) = create(&connect()?, json!({})).await?;
    queue.send(Event::default()).await?;
    let (alive, mut signs) = mpsc::unbounded_channel();
    let run = queue.worker().run(move |_| {
        let (held, dropped) = tokio::sync::oneshot::channel::<()>();
        let sent = alive.send(dropped);
        async move {
            let _held = held;
            sent?;
            pending().await
        }
    });
    let dropped = tokio::select! {
        ended = run => panic!("the worker has ended: {ended:?}"),
        sign = signs.recv() => sign.ok_or("no call")?,
    };
    assert!(timeout(3 * PATIENCE, dropped).await?.is_err());
    assert_eq!(next(&queue).await?.receive_count, 1);
    Ok(())
}

#[test]
fn a_worker_whose_handlers_block_their_threads_ends_with_an_error() -> Outcome {
    let runtime = Builder::new_multi_thread().enable_all().build()?;
    let (_unblock, blocked) = std::sync::mpsc::channel::<()>();
    let blocked = std::sync::Arc::new(std::sync::Mutex::new(blocked));
    let handler = move |_| {
        let blocked = blocked.clone();
        async move {
            Ok(tokio::task::block_in_place(|| {
                blocked.lock().unwrap().recv()
            })?)
        }
    };
    runtime.block_on(async {
        let (queue, _) = create(&connect()?, json!({})).await?;
        queue.send(Event::default()).await?;
        let worker = queue.worker().handler_timeout(Duration::from_secs(1));
        let ended = worker.grace(Duration::ZERO).run(handler).await;
        assert_eq!(ended.unwrap_err().kind(), ErrorKind::HandlersStuck);
        Ok(())
    })
}

#[tokio::test]
async fn a_hook_gets_the_error_itself_and_its_panic_changes_no_verdict() -> Outcome {
    let client = connect()?;
    let (dead, name) = create(&client, json!({})).await?;
    let config = json!({"dead_letter": {"queue": name, "max_receives": 1}});
    let (queue, _) = create(&client, config).await?;
    queue.send(Event::default().id("a1")).await?;
    let (seen, mut errors) = mpsc::unbounded_channel();
    let worker = queue.worker().on_error(move |error, message| {
        let kind = error.downcast_ref().map(std::io::Error::kind);
        seen.send((kind, message.id.clone())).unwrap();
        panic!("in the hook");
    });
    let handler = |_| async { Err(std::io::Error::other("no disk").into()) };
    worker.until_empty(true).run(handler).await?;
    let expected = (Some(std::io::ErrorKind::Other), "a1".to_owned());
    assert_eq!(errors.try_recv()?, expected);
    let detail = next(&dead).await?.dead_letter.and_then(|it| it.detail);
    assert_eq!(detail.as_deref(), Some("no disk"));
    Ok(())
}

#[test]
fn numbers_that_json_lacks_are_refused_at_any_depth() -> Outcome {
    #[derive(serde::Serialize)]
    enum Reading {
        Bare(f64),
        Pair(u8, f32),
        Named { values: Vec<Option<f64>> },
    }
    let readings = |it: f64| {
        let values = vec![None, Some(it)];
        [
            Reading::Bare(it),
            Reading::Pair(1, it as f32),
            Reading::Named { values },
        ]
    };
    for reading in [f64::NAN, f64::INFINITY].into_iter().flat_map(readings) {
        let error = Event::json(&BTreeMap::from([("a", reading)])).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
    }
    let data = (readings(0.5), u128::MAX, json!({"a": null}));
    let Data::Json(json) = Message::of(Event::json(&data)?)?.data else {
        panic!("the data is not JSON");
    };
    assert_eq!(json.get(), serde_json::to_string(&data)?);
    Ok(())
}

#[test]
fn floats_are_read_as_they_were_written() -> Outcome {
    let floats: Vec<f64> = (1..1000).map(|it| f64::from(it).sqrt() / 7.0).collect();
    let read: Vec<f64> = Message::of(Event::json(&floats)?)?.json()?;
    assert_eq!(read, floats);
    Ok(())
}

#[tokio::test]
async fn a_made_message_is_like_a_received_one_with_all_attributes_as_text() -> Outcome {
    let (queue, _) = create(&connect()?, json!({})).await?;
    let event = Event::text("[1]").content_type("application/json").key("k");
    let event = event.extension("n", -7).extension("rush", true);
    queue.send(event.clone()).await?;
    for message in [Message::of(event)?, next(&queue).await?] {
        let attributes = ["n", "rush", "absent"].map(|it| message.attribute(it));
        assert_eq!(attributes, [Some("-7"), Some("true"), None]);
        assert_eq!(
            (message.key.as_deref(), message.receive_count),
            (Some("k"), 1)
        );
        assert!(matches!(message.data, Data::Json(it) if it.get() == "[1]"));
    }
    Ok(())
}
