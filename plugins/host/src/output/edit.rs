//! Applies a transform's output to an event.

use bytes::Bytes;
use millrace_model::depth;
use millrace_model::event::{Attribute, Data, Event, media_type};
use millrace_model::limit::{
    DATA_LEVELS_MAX, EVENT_BYTES_MAX, EVENT_EDITS_BYTES_MAX, EXTENSIONS_MAX, STORED_EVENT_BYTES_MAX,
};

use crate::runtime::contract::{AttributeEdit, Output, Payload};
use crate::runtime::failure::Failure;

/// Whether `output` leaves the event as it is.
pub(crate) fn is_untouched(output: &Output) -> bool {
    output.attributes.is_empty() && matches!(output.payload, Payload::Same)
}

/// Returns `event` with `output` applied, and with the new `id` if there is one.
///
/// # Errors
/// A [`Failure`] when the result is not a valid CloudEvent, or is too large.
pub(crate) fn edited(event: &Event, output: Output, id: Option<String>) -> Result<Event, Failure> {
    let mut edited = Event {
        text: None,
        ..event.clone()
    };
    if let Some(id) = id {
        edited.id = id;
    }
    for edit in output.attributes {
        set(&mut edited, edit)?;
    }
    if let Payload::Replaced(data) = output.payload {
        edited.data = data_of(&edited, data.into())?;
    } else if edited.content_type != event.content_type && !matches!(event.data, Data::None) {
        // The stored form follows the media type, so the old form would be read as other bytes.
        edited.data = data_of(&edited, event.data.bytes())?;
    }
    check(&edited)?;
    Ok(edited)
}

fn set(event: &mut Event, AttributeEdit { name, value }: AttributeEdit) -> Result<(), Failure> {
    let required = |value: Option<String>| {
        value.ok_or_else(|| {
            Failure::contract(format!("the plugin removed the required attribute {name}"))
        })
    };
    match name.as_str() {
        "id" | "specversion" => {
            return Err(Failure::contract(format!(
                "the plugin set the read-only attribute {name}"
            )));
        }
        "source" => event.source = required(value)?,
        "type" => event.kind = required(value)?,
        "subject" => event.subject = value,
        "time" => event.time = value,
        "datacontenttype" => event.content_type = value,
        "dataschema" => event.schema = value,
        _ => return set_extension(event, name, value),
    }
    Ok(())
}

fn set_extension(event: &mut Event, name: String, value: Option<String>) -> Result<(), Failure> {
    let at = event
        .extensions
        .iter()
        .position(|(extension, _)| *extension == name);
    match (at, value.map(Attribute::Text)) {
        (Some(at), Some(value)) => event.extensions[at].1 = value,
        (Some(at), None) => drop(event.extensions.remove(at)),
        // Checked here and not only at the end: a plugin can return a hundred thousand names, and
        // each one costs a linear search.
        (None, Some(_)) if event.extension_count() >= EXTENSIONS_MAX => {
            let detail = format!("the plugin's event has more than {EXTENSIONS_MAX} extensions");
            return Err(Failure::contract(detail));
        }
        (None, Some(value)) => event.extensions.push((name, value)),
        (None, None) => {}
    }
    Ok(())
}

/// Chooses the form of new data by its media type. Without one, JSON is tried first, as in the JSON
/// event format.
fn data_of(event: &Event, data: Bytes) -> Result<Data, Failure> {
    if data.len() > EVENT_BYTES_MAX {
        return Err(too_large(data.len()));
    }
    let is_deep = depth::is_deeper(&data, DATA_LEVELS_MAX);
    // The parser does not check the UTF-8 of strings that it skips.
    let text = std::str::from_utf8(&data).ok();
    let is_parsed = |text: &str| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    let is_json = || !is_deep && text.is_some_and(is_parsed);
    match event.content_type.as_deref() {
        Some(media_type) if media_type::is_json(media_type) => {
            if is_json() {
                return Ok(Data::Json(data));
            }
            Err(Failure::contract(format!(
                "the plugin's data has the media type {media_type}, but is not valid JSON with \
                 at most {DATA_LEVELS_MAX} levels of nesting"
            )))
        }
        None if is_json() => Ok(Data::Json(data)),
        Some(media_type) if text.is_some() && media_type::is_utf8_text(media_type) => {
            Ok(Data::Text(data))
        }
        _ => Ok(Data::Binary(data)),
    }
}

fn check(event: &Event) -> Result<(), Failure> {
    match event.problems().first() {
        Some(problem) => Err(Failure::contract(format!(
            "the plugin's event is invalid: {}: {}",
            problem.pointer, problem.detail
        ))),
        None => Ok(()),
    }
}

/// The stored form of an edited event.
///
/// # Errors
/// A [`Failure`] when it is larger than an event may be.
pub(crate) fn stored(event: &Event) -> Result<Bytes, Failure> {
    let stored = event.stored();
    if stored.len() > STORED_EVENT_BYTES_MAX {
        Err(too_large(stored.len()))
    } else {
        Ok(stored)
    }
}

/// The failure of valid outputs that are too large together.
pub(crate) fn forms_too_large() -> Failure {
    let detail = format!(
        "the plugin outputs and notifications for the event exceed {EVENT_EDITS_BYTES_MAX} bytes \
         in total"
    );
    Failure::new("plugin_output_too_large", detail)
}

fn too_large(bytes: usize) -> Failure {
    Failure::new(
        "plugin_output_too_large",
        format!("the plugin produced an event of {bytes} bytes, which is too large"),
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn event() -> Event {
        let text = r#"{"specversion":"1.0","id":"7","source":"/s","type":"t","subject":"x",
            "tags":"a,b","datacontenttype":"application/json","data":{"n":1}}"#;
        Event::from_json(text.into()).unwrap()
    }

    fn output(payload: Payload, edits: &[(&str, Option<&str>)]) -> Output {
        let edit = |(name, value): &(&str, Option<&str>)| AttributeEdit {
            name: (*name).to_owned(),
            value: value.map(str::to_owned),
        };
        Output {
            to: Vec::new(),
            payload,
            attributes: edits.iter().map(edit).collect(),
            delay_ms: None,
        }
    }

    fn json(event: &Event) -> serde_json::Value {
        serde_json::from_slice(&stored(event).unwrap()).unwrap()
    }

    #[test]
    fn the_untouched_event_is_no_change() {
        assert!(is_untouched(&output(Payload::Same, &[])));
        assert!(!is_untouched(&output(Payload::Same, &[("subject", None)])));
        let same_bytes = Payload::Replaced(b"{\"n\":1}".to_vec());
        assert!(!is_untouched(&output(same_bytes, &[])));
    }

    #[test]
    fn attributes_are_set_and_removed_and_the_rest_stays() {
        let edits = [
            ("subject", None),
            ("tags", Some("c")),
            ("region", Some("eu")),
            ("absent", None),
            ("type", Some("u")),
        ];
        let edited = json(&edited(&event(), output(Payload::Same, &edits), None).unwrap());
        let expected = serde_json::json!({"specversion": "1.0", "id": "7", "source": "/s",
            "type": "u", "tags": "c", "region": "eu", "datacontenttype": "application/json",
            "data": {"n": 1}});
        assert_eq!(edited, expected);
    }

    #[test]
    fn an_output_that_is_no_cloudevent_breaks_the_contract() {
        for edits in [
            [("id", Some("8"))],
            [("specversion", None)],
            [("type", None)],
            [("source", Some(""))],
            [("time", Some("yesterday"))],
            [("Upper", Some("x"))],
            [("data", Some("x"))],
            [("tags", Some("line\nbreak"))],
        ] {
            let failure = edited(&event(), output(Payload::Same, &edits), None).unwrap_err();
            assert_eq!(failure.code, "plugin_contract", "{edits:?}");
        }
    }

    #[test]
    fn a_hundred_thousand_attributes_are_refused_at_once() {
        let names: Vec<String> = (0..100_000).map(|at| format!("x{at}")).collect();
        let mut edits: Vec<_> = names.iter().map(|name| (&**name, Some("1"))).collect();
        // This edit would fail for another reason, if it were reached.
        edits.push(("id", None));
        let failure = edited(&event(), output(Payload::Same, &edits), None).unwrap_err();
        assert_eq!(failure.code, "plugin_contract");
        assert!(failure.detail.contains("extensions"), "{}", failure.detail);
    }

    #[test]
    fn new_data_takes_the_form_of_its_media_type() {
        let form = |media_type: Option<&str>, data: &[u8]| {
            let edits = [("datacontenttype", media_type)];
            edited(
                &event(),
                output(Payload::Replaced(data.to_vec()), &edits),
                None,
            )
            .map(|event| event.data)
        };
        assert!(matches!(
            form(Some("application/json"), b"[1]"),
            Ok(Data::Json(_))
        ));
        let invalid = form(Some("application/json"), b"[1");
        assert_eq!(invalid.unwrap_err().code, "plugin_contract");
        assert!(matches!(
            form(Some("text/plain"), b"[1]"),
            Ok(Data::Text(_))
        ));
        assert!(matches!(
            form(Some("text/plain"), b"\xff"),
            Ok(Data::Binary(_))
        ));
        for binary in ["application/octet-stream", "text/csv; charset=utf-16"] {
            assert!(matches!(form(Some(binary), b"a,b"), Ok(Data::Binary(_))));
        }
        let deep = "[".repeat(200) + &"]".repeat(200);
        let too_deep = form(Some("application/json"), deep.as_bytes());
        assert_eq!(too_deep.unwrap_err().code, "plugin_contract");
        assert!(matches!(form(None, deep.as_bytes()), Ok(Data::Binary(_))));
        assert!(matches!(form(None, b"[1]"), Ok(Data::Json(_))));
        assert!(matches!(form(None, b"[1"), Ok(Data::Binary(_))));
    }

    #[test]
    fn data_that_is_not_utf8_is_not_json() {
        let latin = || Payload::Replaced(b"{\"a\":\"\xff\"}".to_vec());
        let failure = edited(&event(), output(latin(), &[]), None).unwrap_err();
        assert_eq!(failure.code, "plugin_contract");
        let untyped = output(latin(), &[("datacontenttype", None)]);
        let untyped = edited(&event(), untyped, None).unwrap();
        assert!(matches!(untyped.data, Data::Binary(_)));
    }

    #[test]
    fn the_same_data_takes_the_form_of_a_new_media_type() {
        let retyped = |event: &Event, media_type: &str| {
            let edits = [("datacontenttype", Some(media_type))];
            edited(event, output(Payload::Same, &edits), None)
        };
        let text = retyped(&event(), "text/plain").unwrap();
        assert_eq!(json(&text)["data"], r#"{"n":1}"#);
        let back = retyped(&text, "application/json").unwrap();
        assert_eq!(json(&back)["data"], serde_json::json!({"n": 1}));
        let with = |data| Event {
            data,
            ..text.clone()
        };
        let words = retyped(&with(Data::Text("words".into())), "application/json");
        assert_eq!(words.unwrap_err().code, "plugin_contract");
        let empty = retyped(&with(Data::None), "application/json").unwrap();
        assert!(matches!(empty.data, Data::None));
    }

    #[test]
    fn an_event_that_grows_too_large_fails() {
        let large = Payload::Replaced(vec![b' '; EVENT_BYTES_MAX + 1]);
        assert_eq!(
            edited(&event(), output(large, &[]), None).unwrap_err().code,
            "plugin_output_too_large"
        );
    }
}
