//! Reads a JSON array of valid events in one pass.

use bytes::Bytes;

use super::Event;

const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

impl Event {
    /// Reads an array of 1 to `most` events, each as [`Event::from_json`] does. Returns `None` if
    /// anything is wrong: the caller then splits the array to find out what.
    #[must_use]
    pub fn from_valid_batch(text: &Bytes, most: usize) -> Option<Vec<Self>> {
        let mut json = str::from_utf8(text)
            .ok()?
            .trim_matches(SPACE)
            .strip_prefix('[')?;
        let mut events = Vec::new();
        while events.len() < most {
            let (event, rest) = Self::read_first(text, json)?;
            if events.is_empty() {
                events.reserve_exact(most.min(1 + text.len() / (json.len() - rest.len())));
            }
            events.push(event);
            match rest.trim_start_matches(SPACE) {
                "]" => return Some(events),
                rest => json = rest.strip_prefix(',')?,
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::value::RawValue;

    use super::*;

    proptest! {
        #[test]
        fn one_pass_agrees_with_reading_each_event(
            shape in r"[ \f]?\[[ ,]?([AB1][ \n\f]?,? ?){0,3}\][ \]]?| \[ A ,\nB \]|\[A,A,B\]",
        ) {
            let head = r#"{"specversion":"1.0","id":"x","source":"/","type":"t","#;
            let text = shape
                .replace('A', &format!("{head}\"data\"\t: [1] }}"))
                .replace('B', &format!(r#"{head}"data_base64":"eA=="}}"#));
            let parts = serde_json::from_str::<Vec<&RawValue>>(&text).ok();
            let read = |it: &RawValue| Event::from_json(it.get().to_owned().into()).ok();
            let expected: Option<Vec<_>> = parts
                .filter(|it| (1..=2).contains(&it.len()))
                .and_then(|it| it.into_iter().map(read).collect());
            let found = Event::from_valid_batch(&text.into(), 2);
            prop_assert_eq!(format!("{found:?}"), format!("{expected:?}"));
        }

        #[test]
        fn one_pass_takes_the_same_base64(
            value in r#""(eA|==|A|\\/|\\u0041|\\ud800|\n|ä){0,4}"|null|1|\[(101,65,61,61)?\]"#,
        ) {
            let head = r#"{"specversion":"1.0","id":"x","source":"/","type":"t""#;
            let event = format!(r#"{head},"data_base64":{value}}}"#);
            let found = Event::from_valid_batch(&format!("[{event}]").into(), 1);
            let expected = Event::from_json(event.into()).ok().map(|it| [it]);
            prop_assert_eq!(format!("{found:?}"), format!("{expected:?}"));
        }
    }
}
