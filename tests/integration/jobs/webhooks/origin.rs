//! The broker names itself in the handshake and in each delivery.

use millrace_tests::{Endpoint, eventually};
use serde_json::json;

use super::{TIMEOUT, idle_broker, put_hook};
use crate::scene::send;

#[test]
fn deliveries_name_the_origin_that_the_endpoint_agreed_to() {
    let mut broker = idle_broker();
    // Only a name: nothing connects to it.
    broker.set("MILLRACE_PUBLIC_URL", "https://events.example:8443");
    broker.restart();
    let client = broker.client();
    let cases = [
        (None, "events.example"),
        (Some("*"), "events.example"),
        (Some("Events.Example"), "events.example"),
        (Some("millrace"), "millrace"),
    ];
    for (at, (allowed, expected)) in cases.into_iter().enumerate() {
        let endpoint = Endpoint::start(move |_| {
            let header = allowed.map(|it| format!("webhook-allowed-origin: {it}\r\n"));
            (200, header.unwrap_or_default())
        });
        let handshake = allowed.map(|_| "cloudevents");
        let config = json!({"push": {"handshake": handshake, "headers": {"x-key": "1"}}});
        let name = format!("hook-{at}");
        put_hook(&client, &name, &endpoint, config);
        send(&client, &name, &json!(1));
        let delivery = || endpoint.posted().into_iter().find(|it| it.body == "1");
        eventually("it is posted", TIMEOUT, || delivery().is_some());
        let headers = delivery().expect("it was posted").headers;
        assert_eq!(headers["webhook-request-origin"], expected, "{allowed:?}");
        let all = endpoint.posted();
        assert!(all.iter().all(|it| it.headers["x-key"] == "1"));
    }
}
