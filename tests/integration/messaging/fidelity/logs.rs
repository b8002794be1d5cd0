//! Users' text stays within its log record.

use std::time::Duration;

use millrace_tests::{Broker, eventually};
use serde_json::json;

#[test]
fn a_record_is_one_line_without_control_characters_in_every_log_format() {
    for format in ["text", "json"] {
        let broker = Broker::start_with_flags(&["--log-format", format]);
        let client = broker.client();
        let schema = json!({"schema": {"pattern": "^z\nFORGED\r\u{1b}\u{9b}\u{202e}\u{2028}"}});
        client.create("/v1/topics/t", &schema);
        let event = json!({"type": "t", "datacontenttype": "application/json", "data": "a"});
        let schedule = json!({"every_seconds": 1, "to": {"topic": "t"}, "event": event});
        client.create("/v1/schedules/s", &schedule);
        eventually("the refusal is logged", Duration::from_secs(60), || {
            broker.log().contains("FORGED")
        });
        let log = broker.log();
        assert!(log.contains(r"^z\nFORGED\r\u"), "{log}");
        let raw = ['\r', '\u{1b}', '\u{9b}', '\u{202e}', '\u{2028}'];
        assert!(!log.contains(raw) && !log.contains("\nFORGED"), "{log}");
    }
}
