//! The forms of notifications: `CloudEvent`, Slack message and e-mail.

use std::time::{Duration, SystemTime};

use lettre::Message;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use millrace_model::Account;
use millrace_model::observe::alarm::{AlarmLogEntry, Email, NewsKind, ObjectValue};
use millrace_model::observe::metric::Object;
use serde_json::{Value, json};

use super::origin::Origin;

/// Most objects that a text names.
const LINES: usize = 20;

/// Most objects that the subject of an e-mail names.
const SUBJECT_OBJECTS: usize = 3;

/// The `CloudEvent` of a record.
pub(super) fn event(record: &AlarmLogEntry, origin: &Origin) -> Value {
    let AlarmLogEntry {
        rule, transition, ..
    } = record;
    let alarm = name(record);
    let objects = transition.objects.iter().map(|observed| {
        let since = observed.since.to_string();
        let mut object = json!({"name": observed.name, "value": observed.value, "since": since});
        if let Some(diagnosis) = &observed.diagnosis {
            object["diagnosis"] = json!(diagnosis);
        }
        object
    });

    let kind = match transition.kind {
        NewsKind::Test | NewsKind::Heartbeat => "notifiers",
        NewsKind::Firing | NewsKind::Cleared => "alarms",
    };
    let note = match transition.kind {
        NewsKind::Heartbeat => "Alarms are being evaluated.".to_owned(),
        _ => rule.note.text(),
    };

    json!({
        "specversion": "1.0",
        "id": origin.notification_id(record),
        "source": format!("/{kind}/{alarm}"),
        "type": format!("millrace.alarm.{}", transition.kind.word()),
        "time": record.at.to_string(),
        "severity": rule.severity,
        "data": {
            "alarm": alarm,
            "severity": rule.severity,
            "metric": rule.metric,
            "statistic": rule.statistic(),
            "comparison": rule.comparison,
            "threshold": rule.threshold,
            "objects": objects.collect::<Vec<_>>(),
            "more": transition.more,
            "note": note,
            "cluster": {"id": origin.id, "name": origin.name, "on_hold": origin.is_held},
        },
    })
}

/// The message of a record for Slack, and for what takes the same form.
pub(super) fn slack(record: &AlarmLogEntry, origin: &Origin) -> Value {
    let sign = match record.transition.kind {
        NewsKind::Firing => ":red_circle:",
        NewsKind::Cleared => ":large_green_circle:",
        NewsKind::Test => ":wave:",
        NewsKind::Heartbeat => ":green_heart:",
    };
    let prefix = escaped(&origin.prefix());
    let head = format!("{sign} {prefix}*{}* {}", name(record), said(record));
    let mut lines = vec![head];
    lines.extend(lines_of(record).iter().map(|line| escaped(line)));
    lines.extend(origin.footer());
    json!({"text": lines.join("\n")})
}

/// The e-mail of a record, the same each time.
///
/// # Errors
/// A message that says why it cannot be built.
pub(super) fn mail(
    record: &AlarmLogEntry,
    origin: &Origin,
    from: &Mailbox,
    to: &Email,
) -> Result<Message, String> {
    let head = format!("{}{} {}", origin.prefix(), name(record), said(record));
    let objects = record.transition.objects.iter().take(SUBJECT_OBJECTS);
    let objects: Vec<_> = objects.map(|object| called(record, object)).collect();
    let subject = match &*objects {
        [] => head.clone(),
        _ => format!("{head}: {}", objects.join(", ")),
    };
    // A control character in a name could end the header line.
    let subject = subject.replace(char::is_control, " ");

    let mut text = vec![head];
    text.extend(lines_of(record));
    text.extend(origin.footer());

    let automatic = HeaderName::new_from_ascii_str("Auto-Submitted");
    let mut mail = Message::builder()
        .from(from.clone())
        .date(SystemTime::UNIX_EPOCH + Duration::from_millis(record.at.0))
        .message_id(Some(format!(
            "<{}@{}>",
            origin.notification_id(record),
            from.email.domain()
        )))
        .subject(subject)
        .raw_header(HeaderValue::new(automatic, "auto-generated".to_owned()))
        .header(ContentType::TEXT_PLAIN);
    for address in &to.to {
        let wrong = |error| format!("{address}: {error}");
        mail = mail.to(Mailbox::new(None, address.as_str().parse().map_err(wrong)?));
    }
    mail.body(text.join("\n"))
        .map_err(|error| error.to_string())
}

/// The alarm, or the notifier, as its own account calls it.
fn name(record: &AlarmLogEntry) -> &str {
    Account::split(record.alarm.as_str()).1
}

/// The words that follow the name of the alarm or notifier in the headline.
fn said(record: &AlarmLogEntry) -> String {
    match record.transition.kind {
        NewsKind::Firing => format!("is firing ({})", record.rule.severity.word()),
        NewsKind::Cleared => "has cleared".to_owned(),
        NewsKind::Test => "test notification".to_owned(),
        NewsKind::Heartbeat => "heartbeat: alarms are being evaluated".to_owned(),
    }
}

/// The rule, the objects, and what to do.
fn lines_of(record: &AlarmLogEntry) -> Vec<String> {
    let AlarmLogEntry {
        rule, transition, ..
    } = record;
    let metric = &rule.metric;
    let sign = rule.comparison.sign();
    let threshold = &rule.threshold;

    let mut lines = Vec::new();
    let is_empty = matches!(transition.kind, NewsKind::Test | NewsKind::Heartbeat);
    if !is_empty {
        lines.push(format!("{metric} {sign} {threshold}"));
    }

    let shown = transition.objects.iter().take(LINES);
    lines.extend(shown.map(|object| line(record, object)));
    let others = transition.objects.len().saturating_sub(LINES) as u64 + transition.more;
    if others > 0 {
        lines.push(format!("… and {others} more"));
    }

    let has_note = !matches!(transition.kind, NewsKind::Cleared | NewsKind::Heartbeat);
    if !rule.note.is_empty() && has_note {
        lines.push(rule.note.text());
    }
    lines
}

/// The name of an object. Groups and nodes have only a number, so their kind is put in front.
fn called(record: &AlarmLogEntry, seen: &ObjectValue) -> String {
    match record.rule.object() {
        Some(kind @ (Object::Group | Object::Node)) => format!("{} {}", kind.name(), seen.name),
        _ => seen.name.clone(),
    }
}

fn line(record: &AlarmLogEntry, object: &ObjectValue) -> String {
    let name = called(record, object);
    let ObjectValue { value, since, .. } = object;
    match record.transition.kind {
        NewsKind::Cleared => format!("• {name}: {value} now; was firing since {since}"),
        _ => {
            let why = object.diagnosis.as_ref().map(|why| format!(". {why}"));
            format!("• {name}: {value} since {since}{}", why.unwrap_or_default())
        }
    }
}

/// Text without marks that Slack reads as a link or a mention.
fn escaped(text: &str) -> String {
    let text = text.replace('&', "&amp;");
    text.replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use millrace_model::Event;

    use super::*;

    fn record(kind: &str) -> AlarmLogEntry {
        let record = json!({
            "number": 7, "at": 60_000, "alarm": "backlog",
            "telling": [{"notifier": "ops", "ended_at": null, "failure": null}],
            "rule": {"metric": "queue.ready", "threshold": 10, "note": "Ask <!here> & there."},
            "news": {"kind": kind, "silenced": false, "more": 3,
                     "objects": [{"name": "orders", "value": 12, "since": 60_000}]},
        });
        serde_json::from_value(record).expect("a record")
    }

    #[test]
    fn a_notification_is_an_event_with_the_same_id_each_time() {
        let event = event(&record("firing"), &Origin::default());
        assert_eq!(event["id"], "alarm_7_60000");
        assert_eq!(event["data"]["objects"][0]["name"], "orders");
        assert_eq!(event["data"]["comparison"], ">");
        let event = Event::from_json(event.to_string().into()).expect("an event");
        assert_eq!(event.attribute("severity").as_deref(), Some("warning"));
    }

    #[test]
    fn a_notification_has_the_current_wording_of_a_built_in_note() {
        let mut record = record("test");
        record.rule = millrace_model::observe::alarm::AlarmConfig::example();
        let note = "This is a test notification.";
        assert_eq!(event(&record, &Origin::default())["data"]["note"], note);
        assert!(
            slack(&record, &Origin::default())
                .to_string()
                .contains(note)
        );
    }

    #[test]
    fn a_notification_text_mentions_no_chat_user() {
        let text = slack(&record("firing"), &Origin::default())["text"].to_string();
        assert!(text.contains("Ask &lt;!here&gt; &amp; there."), "{text}");
        assert!(
            text.contains("orders: 12") && text.contains("and 3 more"),
            "{text}"
        );
    }

    #[test]
    fn no_name_or_note_adds_a_field_to_a_mail() {
        let mut record = record("firing");
        record.transition.objects[0].name = "a\r\nBcc: b@example.org".to_owned();
        record.rule.note = "now\r\n.\r\nMAIL FROM:<x@example.org>".to_owned().into();
        let from = "Millrace <m@example.org>".parse().expect("an address");
        let to = json!({"to": ["ops@example.org", "a@example.org"]});
        let to = serde_json::from_value(to).expect("addresses");
        let mail = mail(&record, &Origin::default(), &from, &to)
            .expect("a mail")
            .formatted();
        let mail = String::from_utf8(mail).expect("text");
        let (head, body) = mail.split_once("\r\n\r\n").expect("a head and a body");
        assert!(
            head.contains("\r\nMessage-ID: <alarm_7_60000@example.org>\r\n"),
            "{head}"
        );
        assert!(
            head.contains("\r\nTo: ops@example.org, a@example.org\r\n"),
            "{head}"
        );
        assert!(
            head.contains("Subject: backlog is firing (warning): a  Bcc"),
            "{head}"
        );
        assert!(!head.contains("\nBcc"), "{head}");
        assert!(!body.is_empty());
    }
}
