//! One failing receiver or notification holds up no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use millrace_tests::{Broker, Client, Endpoint, MailServer, eventually};
use serde_json::json;

use super::{TIMEOUT, idle_broker};
use crate::scene::{queue, send};

fn mailing_broker(server: &MailServer) -> Broker {
    let mut broker = idle_broker();
    broker.set("MILLRACE_SMTP_URL", &format!("smtp://{}", server.listen()));
    broker.set("MILLRACE_SMTP_FROM", "millrace@example.org");
    broker.restart();
    broker
}

/// Creates an alarm that fires at the end of its first period.
fn fire(client: &Client, name: &str, notifiers: &[&str]) {
    queue(client, name);
    send(client, name, &json!(1));
    let alarm = json!({"metric": "queue.ready", "match": name, "threshold": 0,
        "period_seconds": 10, "notify": notifiers});
    client.create(&format!("/v1/alarms/{name}"), &alarm);
}

#[test]
fn a_failing_mailbox_or_notification_delays_and_repeats_no_other() {
    let deferrals = Arc::new(AtomicU32::new(0));
    let counted = Arc::clone(&deferrals);
    let server = MailServer::new(move |command| {
        (command == "RCPT TO:<full@example.org>").then(|| {
            counted.fetch_add(1, Ordering::SeqCst);
            "452 mailbox full".to_owned()
        })
    });
    // Whichever notification comes first is never accepted.
    let first = std::sync::OnceLock::new();
    let endpoint = Endpoint::start(move |posted| {
        let is_first = *first.get_or_init(|| posted.body.clone()) == posted.body;
        (if is_first { 502 } else { 200 }, String::new())
    });
    let broker = mailing_broker(&server);
    let client = broker.client();
    let people = json!({"email": {"to": ["full@example.org", "ann@example.org"]}});
    client.create("/v1/notifiers/people", &people);
    let hook = json!({"webhook": {"url": endpoint.url()}});
    client.create("/v1/notifiers/hook", &hook);
    for name in ["one", "two"] {
        fire(&client, name, &["people", "hook"]);
    }
    eventually("both alarms are mailed, and retried", TIMEOUT, || {
        server.mails().len() >= 2 && deferrals.load(Ordering::SeqCst) >= 3
    });
    eventually("the second notification is posted", TIMEOUT, || {
        let posted = endpoint.posted();
        posted.iter().any(|it| it.body != posted[0].body)
    });
    let mut copies = BTreeMap::<_, u32>::new();
    for mail in server.mails() {
        assert_eq!(mail.to, ["ann@example.org"]);
        *copies
            .entry(mail.field("Message-ID").to_owned())
            .or_default() += 1;
    }
    assert_eq!(copies.into_values().collect::<Vec<_>>(), [1, 1]);
}

#[test]
fn the_addresses_of_a_notifier_are_mailed_one_after_the_other() {
    let active = AtomicU32::new(0);
    let server = MailServer::new(move |command| {
        if !command.starts_with("MAIL") {
            return None;
        }
        let others = active.fetch_add(1, Ordering::SeqCst);
        thread::sleep(Duration::from_millis(50));
        active.fetch_sub(1, Ordering::SeqCst);
        (others > 0).then(|| "432 too many connections".to_owned())
    });
    let broker = mailing_broker(&server);
    let client = broker.client();
    let to: Vec<_> = (0..6)
        .map(|number| format!("p{number}@example.org"))
        .collect();
    client.create("/v1/notifiers/people", &json!({"email": {"to": to}}));
    let tried = client.post("/v1/notifiers/people/test", &json!({}));
    assert_eq!(tried.with(200).json()["told"], true);
    assert_eq!(server.mails().len(), 6);
}
