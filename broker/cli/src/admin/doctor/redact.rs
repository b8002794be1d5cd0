//! Removes secrets and event data from the contents of a diagnostic bundle.

use serde_json::{Map, Value};

/// The text in place of a secret.
const MASK: &str = "***";

/// The prefix of user tokens.
const TOKEN: &str = "mrt_";

pub(super) fn without_tokens(text: &str) -> String {
    let mut parts = text.split(TOKEN);
    let mut clean = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_token = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        clean.push_str(MASK);
        clean.push_str(part.trim_start_matches(is_token));
    }
    clean
}

/// Masks the parts of a configuration that may be secret, such as plugin configurations and the
/// paths of endpoints, and removes the event data of a schedule.
pub(super) fn mask(config: &mut Value) {
    // Each of these objects can have a single `plugin`, and a list of stages.
    for parent in ["", "/canary", "/admission", "/admission_canary"] {
        if let Some(plugin) = config.pointer_mut(&format!("{parent}/plugin/config")) {
            mask_values(plugin);
        }
        let stages_field = if parent == "/admission" {
            "then"
        } else {
            "plugins"
        };
        let stages = config.pointer_mut(&format!("{parent}/{stages_field}"));
        let configs = stages.and_then(Value::as_array_mut).into_iter().flatten();
        configs
            .filter_map(|stage| stage.get_mut("config"))
            .for_each(mask_values);
    }

    // The causes of a link can quote events.
    for path in ["/counters/error/detail", "/counters/incidents"] {
        config.pointer_mut(path).into_iter().for_each(mask_values);
    }

    if let Some(event) = config.get_mut("event").and_then(Value::as_object_mut) {
        event.retain(|name, _| !name.starts_with("data"));
    }

    for path in ["push", "notification", "labels", "webhook"] {
        let texts = config.get_mut(path).and_then(Value::as_object_mut);
        texts
            .into_iter()
            .flat_map(Map::values_mut)
            .for_each(mask_url);
    }
}

/// Masks the findings that can quote an event.
pub(super) fn mask_diagnosis(diagnosis: &mut Value) {
    let findings = diagnosis["findings"].as_array_mut().into_iter().flatten();
    let quoting_codes = [
        "feed_stalled",
        "subscription_blocked",
        "subscription_slowed",
    ];
    for finding in
        findings.filter(|finding| quoting_codes.iter().any(|code| finding["code"] == *code))
    {
        mask_values(&mut finding["text"]);
        if let Some(cause) = finding["evidence"].get_mut("cause") {
            mask_values(cause);
        }
    }
}

/// Masks the path and query of a URL, because many webhooks have their key in the path.
fn mask_url(value: &mut Value) {
    if let Value::String(url) = value
        && let Some((scheme @ ("http" | "https"), rest)) = url.split_once("://")
        && let Some(end) = rest.find(['/', '?'])
    {
        *url = format!("{scheme}://{}/{MASK}", &rest[..end]);
    }
}

/// Masks texts and numbers, and leaves names and structure.
fn mask_values(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(mask_values),
        Value::Array(items) => items.iter_mut().for_each(mask_values),
        Value::String(_) | Value::Number(_) => *value = MASK.into(),
        Value::Null | Value::Bool(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_and_event_data_are_removed() {
        let mut config = json!({
            "admission": {"plugin": {"config": {"key": "secret"}}, "then": [{"config": "secret"}]},
            "plugin": {"name": "p", "config": {"rules": [{"key": "secret", "strict": true}]}},
            "plugins": [{"name": "p", "config": {"key": "secret"}}],
            "canary": {"plugin": {"config": {"key": "secret"}}, "share_percent": 5},
            "push": {"url": "https://x.example/hook/secret?key=secret", "paused": true},
            "notification": {"unsubscribe_url": "http://x.example:1/?Token=secret"},
            "labels": {"aws:sns:Endpoint": "https://x.example/secret", "team": "a/b"},
            "webhook": {"url": "https://x.example?key=secret"},
            "event": {"type": "t", "data": {"a": "secret"}},
        });
        mask(&mut config);
        let text = config.to_string();
        assert!(!text.contains("secret"), "{text}");
        let masked = json!({
            "admission": {"plugin": {"config": {"key": MASK}}, "then": [{"config": MASK}]},
            "plugin": {"name": "p", "config": {"rules": [{"key": MASK, "strict": true}]}},
            "plugins": [{"name": "p", "config": {"key": MASK}}],
            "canary": {"plugin": {"config": {"key": MASK}}, "share_percent": 5},
            "push": {"url": "https://x.example/***", "paused": true},
            "notification": {"unsubscribe_url": "http://x.example:1/***"},
            "labels": {"aws:sns:Endpoint": "https://x.example/***", "team": "a/b"},
            "webhook": {"url": "https://x.example/***"},
            "event": {"type": "t"},
        });
        assert_eq!(config, masked);
        let log = without_tokens("a mrt_7_Abc9 b mrt_8_x");
        assert_eq!(log, "a *** b ***");
    }
}
