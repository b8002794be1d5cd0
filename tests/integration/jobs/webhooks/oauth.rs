//! OAuth tokens are renewed rarely, and work with the servers that differ from RFC 6749.

use std::io::Write as _;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, RwLock};
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, Endpoint, eventually};
use serde_json::{Value, json};

use super::{TIMEOUT, events, put_hook, send_all};
use crate::jobs::push;
use crate::scene::{cli_stdout, get};

/// A token endpoint. `respond` gets the number of the request, from 1, and returns the status with
/// further header lines, and the body.
fn issuer(respond: impl Fn(u32) -> (&'static str, Value) + Send + Sync + 'static) -> Endpoint {
    let requests = AtomicU32::new(0);
    Endpoint::writing(move |_, mut stream| {
        let (head, body) = respond(requests.fetch_add(1, Ordering::SeqCst) + 1);
        let body = body.to_string();
        write!(
            stream,
            "HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
    })
}

/// Starts a broker whose queues stay in place. A move discards a queue's token and its backoff.
fn broker() -> Broker {
    let mut broker = push::broker();
    broker.stop_shuffling();
    broker
}

fn token(number: u32, seconds: u32) -> (&'static str, Value) {
    let token = format!("token-{number}");
    (
        "200 OK",
        json!({"access_token": token, "token_type": "BearerToken", "expires_in": seconds}),
    )
}

fn put_oauth_hook(client: &Client, endpoint: &Endpoint, issuer: &Endpoint, mut oauth: Value) {
    oauth["token_url"] = json!(issuer.url());
    oauth["client_id"] = json!("client");
    oauth["client_secret"] = json!("long_secret");
    let config = json!({"push": {"oauth": oauth}, "retry_seconds": [0]});
    put_hook(client, "hook", endpoint, config);
}

fn last_error(client: &Client) -> String {
    let mut error = Value::Null;
    eventually("a failed attempt", TIMEOUT, || {
        error = get(client, "queues/hook/attempts")["items"][0]["error"].clone();
        error.is_string()
    });
    error.as_str().unwrap().to_owned()
}

#[test]
fn further_form_fields_are_sent_and_a_stale_token_is_replaced_after_403() {
    let endpoint = Endpoint::start(|posted| {
        let is_fresh = posted.headers["authorization"] == "Bearer token-2";
        (if is_fresh { 200 } else { 403 }, String::new())
    });
    let (broker, issuer) = (broker(), issuer(|number| token(number, 3_600)));
    let client = broker.client();
    let oauth = json!({"resource": "urn:orders", "form": {"tenant id": "a&b"}});
    put_oauth_hook(&client, &endpoint, &issuer, oauth);

    send_all(&client, "hook", &events("a", 1));
    eventually("the second request", TIMEOUT, || {
        endpoint.posted().len() == 2
    });
    assert_eq!(endpoint.posted()[1].headers["millrace-attempt"], "1");
    let form = "grant_type=client_credentials&resource=urn%3Aorders&tenant%20id=a%26b";
    assert_eq!(issuer.posted()[0].body, form);

    let mut config = get(&client, "queues/hook");
    config["push"]["oauth"]["form"] = json!({"client_secret": "shown"});
    client
        .put("/v1/queues/hook", &config)
        .refused(400, "invalid_value");
}

#[test]
fn refused_fresh_tokens_are_renewed_ever_more_rarely() {
    let (broker, endpoint) = (broker(), Endpoint::answering(401));
    let issuer = issuer(|number| token(number, 86_400));
    let client = broker.client();
    put_oauth_hook(&client, &endpoint, &issuer, json!({}));

    send_all(&client, "hook", &events("a", 1));
    eventually("five attempts", TIMEOUT, || endpoint.posted().len() >= 6);
    let requests = issuer.posted();
    for pair in requests[1..].windows(2) {
        assert!(pair[1].at - pair[0].at >= Duration::from_secs(5));
    }
    let advice = cli_stdout(&broker, &["queue", "diagnose", "hook"]);
    assert!(advice.contains("`audience`"), "{advice}");
}

#[test]
fn the_token_endpoint_is_left_alone_for_its_retry_after() {
    let issuer = issuer(|number| match number {
        1 => (
            "429 x\r\nretry-after: 3",
            json!({"error": "too_many_requests"}),
        ),
        _ => token(number, 3_600),
    });
    let (broker, endpoint) = (broker(), Endpoint::answering(200));
    let client = broker.client();
    put_oauth_hook(&client, &endpoint, &issuer, json!({}));

    assert!(last_error(&client).contains("(too_many_requests)"));
    send_all(&client, "hook", &events("a", 1));
    eventually("the push", TIMEOUT, || endpoint.posted().len() == 1);
    let requests = issuer.posted();
    assert!(requests[1].at - requests[0].at >= Duration::from_secs(3));
}

#[test]
fn a_valid_token_is_used_while_its_renewal_hangs() {
    let gate = Arc::new(RwLock::new(()));
    let closed = gate.write().unwrap();
    let issuer = issuer({
        let gate = Arc::clone(&gate);
        move |number| {
            let _open = (number > 1).then(|| gate.read());
            // Renewal starts 5 s before this token expires. A push must happen in that time.
            token(number, 30)
        }
    });
    let (broker, endpoint) = (broker(), Endpoint::answering(200));
    let client = broker.client();
    put_oauth_hook(&client, &endpoint, &issuer, json!({}));

    eventually("a push during the renewal", TIMEOUT, || {
        send_all(&client, "hook", &events("a", 1));
        thread::sleep(Duration::from_millis(100));
        let renewal = issuer.posted().get(1).map(|request| request.at);
        let last_push = endpoint.posted().last().map(|request| request.at);
        renewal.is_some() && last_push > renewal
    });
    drop(closed);
}

#[test]
fn an_error_names_a_refused_type_but_never_the_secret() {
    for (head, body, expected) in [
        (
            "200 OK",
            json!({"access_token": "t", "token_type": "DPoP"}),
            "its type is DPoP",
        ),
        (
            "400 x",
            json!({"error": "bad_long_secret"}),
            "400 Bad Request",
        ),
    ] {
        let (broker, endpoint) = (broker(), Endpoint::answering(200));
        let issuer = issuer(move |_| (head, body.clone()));
        let client = broker.client();
        put_oauth_hook(&client, &endpoint, &issuer, json!({}));

        let error = last_error(&client);
        assert!(error.ends_with(expected), "{error}");
    }
}
