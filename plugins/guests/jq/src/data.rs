//! Converts an event's data to the input of an expression, and outputs back to data.

use millrace_plugin::{AttributeEdit, Event, Failure, Output, Payload};

use crate::value::{LEVELS_MAX, Overflow, Text, Value};

/// The attribute that holds the media type.
pub(crate) const MEDIA_TYPE: &str = "datacontenttype";

/// Most data that the broker accepts in an event, in bytes.
pub(crate) const DATA_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq)]
enum Form {
    None,
    Json,
    /// A JSON object, of which the value has only some members.
    Partial,
    Text,
    /// Not UTF-8, so the value is only an approximation.
    Binary,
}

/// How much of an input object an expression needs as values.
pub(crate) enum Needs {
    Everything,
    /// Only these members, since it does not change the input.
    Members(Vec<Text>),
    /// These members, and the text of the others to write them back.
    MembersToEdit(Vec<Text>),
}

/// An event's data as a value.
pub(crate) struct Input<'a> {
    pub(crate) value: Value,
    form: Form,
    media_type: Option<&'a str>,
}

impl<'a> Input<'a> {
    /// Reads the data. Without a media type, it is JSON if it parses.
    pub(crate) fn read(event: &Event<'a>, needs: &Needs) -> Result<Self, Failure> {
        // It is the first of the wishes.
        let media_type = event.attribute_at(0);
        let declares_json = media_type.map(is_json);
        let body = event.body();
        let json = body.filter(|_| declares_json != Some(false));
        let (value, form) = match (json.and_then(|json| parse(json, needs)), body) {
            (Some(parsed), _) => parsed,
            (_, None) => (Value::Null, Form::None),
            _ if declares_json == Some(true) => {
                let detail = "the data has a JSON media type, but is not valid JSON";
                return Err(Failure::reject("invalid_data", detail));
            }
            (_, Some(body)) => match str::from_utf8(body) {
                Ok(text) => (text.into(), Form::Text),
                Err(_) => (
                    String::from_utf8_lossy(body).into_owned().into(),
                    Form::Binary,
                ),
            },
        };
        Ok(Self {
            value,
            form,
            media_type,
        })
    }

    /// The approximation of the data, if that is binary.
    pub(crate) fn binary_text(&self) -> Option<&Text> {
        match &self.value {
            Value::String(text) if self.form == Form::Binary => Some(text),
            _ => None,
        }
    }

    /// Gives `output` the data `value`, in the form that its media type requires. Binary data can
    /// be replaced only by an expression that `has_read_bytes`, since `.` has lost some of them.
    pub(crate) fn write(
        &self,
        value: &Value,
        mut output: Output,
        has_read_bytes: bool,
    ) -> Result<Output, Failure> {
        if matches!(output.payload, Payload::Replaced(_)) {
            return finish_binary(output);
        }

        let edit = media_type_edit(&output);
        let media_type = edit.map_or(self.media_type, |edit| edit.value.as_deref());
        let declares_json = media_type.map(is_json);
        let raw = match value {
            Value::String(text) if declares_json == Some(false) => Some(text),
            _ => None,
        };
        let keeps_form = match self.form {
            Form::None => true,
            Form::Partial => value.is_same_object(&self.value),
            Form::Json => raw.is_none(),
            Form::Text | Form::Binary => declares_json != Some(true),
        };
        if keeps_form && value.is_identical(&self.value) {
            return Ok(output);
        }
        if self.form == Form::Binary && !has_read_bytes {
            let detail = "the data is binary: to change it, read it with data_bytes, or decode it";
            return Err(Failure::reject("invalid_data", detail));
        }

        let data = match raw {
            Some(text) if text.as_bytes().len() > DATA_BYTES_MAX => Err(Overflow::Bytes),
            Some(text) => Ok(text.as_str().to_owned()),
            None => value.to_data(DATA_BYTES_MAX),
        };
        if declares_json == Some(false) && edit.is_none() {
            if raw.is_none() {
                output = output.set(MEDIA_TYPE, "application/json");
            } else if self.form == Form::Binary {
                output = output.set(MEDIA_TYPE, "text/plain");
            }
        }
        output.payload = Payload::Replaced(data.map_err(overflow)?.into_bytes());
        Ok(output)
    }
}

fn parse(json: &[u8], needs: &Needs) -> Option<(Value, Form)> {
    let json = json.trim_ascii();
    let is_object = json.starts_with(b"{");
    if is_object && let Needs::Members(keys) = needs {
        let (object, has_others) = Value::parse_members(json, keys)?;
        return Some((
            object,
            if has_others {
                Form::Partial
            } else {
                Form::Json
            },
        ));
    }

    let json = Text::from(str::from_utf8(json).ok()?);
    let value = match needs {
        Needs::MembersToEdit(keys) if is_object => Value::parse_with_runs(&json, keys),
        _ => Value::parse_trimmed(json),
    };
    Some((value?, Form::Json))
}

fn media_type_edit(output: &Output) -> Option<&AttributeEdit> {
    output
        .attributes
        .iter()
        .find(|edit| edit.name == MEDIA_TYPE)
}

/// Checks an output of `set_bytes`, and gives it a media type unless the expression chose one.
fn finish_binary(output: Output) -> Result<Output, Failure> {
    if matches!(&output.payload, Payload::Replaced(bytes) if bytes.len() > DATA_BYTES_MAX) {
        return Err(overflow(Overflow::Bytes));
    }
    if media_type_edit(&output).is_some() {
        return Ok(output);
    }
    Ok(output.set(MEDIA_TYPE, "application/octet-stream"))
}

fn overflow(limit: Overflow) -> Failure {
    let detail = match limit {
        Overflow::Bytes => format!("an output exceeds {DATA_BYTES_MAX} bytes"),
        Overflow::Levels => format!("an output is nested more than {LEVELS_MAX} levels deep"),
    };
    Failure::reject("output_too_large", &detail)
}

/// Whether the subtype is `json` or ends in `+json`, as the broker decides it.
fn is_json(media_type: &str) -> bool {
    if media_type == "application/json" {
        return true;
    }
    let essence = media_type.split(';').next().unwrap_or_default();
    let essence = essence.trim().to_ascii_lowercase();
    essence.ends_with("/json") || essence.ends_with("+json")
}
