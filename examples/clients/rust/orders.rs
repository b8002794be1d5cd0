//! Publishes, sends and handles orders with the Rust library.

use std::sync::atomic::{AtomicUsize, Ordering};

use millrace_client::{Client, Event, Failure, Message, Method};
use serde_json::{Value, json};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::from_env()?;

    // The queue gets all events of the topic.
    let to = json!({"to": {"queue": "orders-rs"}});
    for (path, body) in [
        ("/v1/queues/orders-rs", json!({})),
        ("/v1/topics/shop-rs", json!({})),
        ("/v1/topics/shop-rs/subscriptions/orders", to),
    ] {
        client.request(Method::PUT, path).json(&body).send().await?;
    }

    let queue = client.queue("orders-rs");
    let first = Event::json(&json!({"sku": "a-1", "count": 3}))?;
    client.topic("shop-rs").publish(first).await?;
    let second = Event::json(&json!({"sku": "b-2", "count": 1}))?;
    queue.send(second).await?;

    // A real worker runs until a signal stops it. This one stops after both orders.
    let worker = queue.worker();
    let (stop, handled) = (worker.stop_handle(), AtomicUsize::new(0));
    let handler = move |message| {
        if handled.fetch_add(1, Ordering::Relaxed) == 1 {
            stop.stop();
        }
        handle(message)
    };
    Ok(worker.run(handler).await?)
}

async fn handle(message: Message) -> Result<(), Failure> {
    println!("received {}", message.json::<Value>()?);
    Ok(())
}
