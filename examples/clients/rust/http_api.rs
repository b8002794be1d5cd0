//! Publishes, sends and receives orders with the HTTP API.

use std::env;

use serde_json::{Value, json};

/// Asks the broker, and gives what it answers.
fn call(method: &str, path: &str, body: &Value) -> Result<Value, Box<dyn std::error::Error>> {
    let server = env::var("MILLRACE_SERVER").unwrap_or("http://127.0.0.1:7440".into());
    let mut request = ureq::http::Request::builder()
        .method(method)
        .uri(format!("{server}{path}"))
        .header("content-type", "application/json");
    if let Ok(token) = env::var("MILLRACE_TOKEN") {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    let mut answer = ureq::run(request.body(body.to_string())?)?;
    Ok(answer.body_mut().read_json()?)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The queue gets all events of the topic.
    call("PUT", "/v1/queues/orders-rs", &json!({"visibility_seconds": 30}))?;
    call("PUT", "/v1/topics/shop-rs", &json!({}))?;
    let to = json!({"to": {"queue": "orders-rs"}});
    call("PUT", "/v1/topics/shop-rs/subscriptions/orders", &to)?;

    let order = json!({"sku": "a-1", "count": 3});
    call("POST", "/v1/topics/shop-rs/messages", &order)?;
    let order = json!({"sku": "b-2", "count": 1});
    call("POST", "/v1/queues/orders-rs/messages", &order)?;

    // Each receive acknowledges the previous messages, and waits up to a second for more.
    let mut receipts = Vec::new();
    loop {
        let wanted = json!({"ack": receipts, "max": 10, "wait_seconds": 1});
        let received = call("POST", "/v1/queues/orders-rs/receive", &wanted)?;
        receipts.clear();
        for message in received["messages"].as_array().into_iter().flatten() {
            println!("received {}", message["event"]["data"]);
            receipts.push(message["receipt"].clone());
        }
        if receipts.is_empty() {
            return Ok(());
        }
    }
}
