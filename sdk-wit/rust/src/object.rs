//! [`Object`]: edits the fields of a JSON object without parsing their values.

// The JavaScript and Python SDKs compile this file, too, and export a part of it.
#[allow(unreachable_pub)]
mod syntax;

use std::borrow::Cow;

use serde::Serialize;
use serde::de::IgnoredAny;

use crate::Failure;
use syntax::{is_valid, skip_space, string_end, value_end};

/// A JSON object whose fields keep their order and their text, so no number loses a digit.
///
/// Of fields with the same name, the last one counts. Setting or removing a name drops the others,
/// so that no old value survives in them. A lookup takes time in proportion to the field count.
///
/// ```
/// use millrace_plugin::Object;
///
/// let mut order = Object::parse(br#"{"total":1.50,"secret":"x"}"#)?.expect("an object");
/// order.remove("secret");
/// order.set("paid", &true)?;
/// assert_eq!(order.raw("total"), Some("1.50"));
/// assert_eq!(order.to_vec(), br#"{"total":1.50,"paid":true}"#);
/// # Ok::<(), millrace_plugin::Failure>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Object<'a> {
    fields: Vec<Field<'a>>,
}

#[derive(Clone, Debug)]
struct Field<'a> {
    /// The name without its quotes and escapes.
    name: Cow<'a, str>,
    quoted_name: Cow<'a, str>,
    value: Cow<'a, str>,
}

impl<'a> Object<'a> {
    /// Checks JSON text and finds its fields, in one pass. Returns `None` for JSON of another type.
    ///
    /// # Errors
    /// A [`Failure::Reject`] with the code `invalid_data` if the text is not valid JSON, or if the
    /// name of a field has a lone surrogate.
    pub fn parse(json: &'a [u8]) -> Result<Option<Self>, Failure> {
        let text = str::from_utf8(json).map_err(|error| invalid_data(&error))?;
        let start = skip_space(json, 0);
        if json.get(start) != Some(&b'{') && is_valid(json) {
            return Ok(None);
        }

        let fields = read_fields(text, start).ok_or_else(|| syntax_failure(text))?;
        Ok(Some(Self { fields }))
    }

    /// Returns the JSON text of a field's value, which `serde_json::from_str` can parse.
    #[must_use]
    pub fn raw(&self, name: &str) -> Option<&str> {
        let field = self.fields.iter().rfind(|field| field.name == name)?;
        Some(&field.value)
    }

    /// Replaces a field, or adds it at the end.
    ///
    /// # Errors
    /// A [`Failure::Reject`] with the code `invalid_data` if the value has no JSON form.
    pub fn set(&mut self, name: &str, value: &(impl Serialize + ?Sized)) -> Result<(), Failure> {
        let field = Field {
            name: name.to_owned().into(),
            quoted_name: encode(name)?.into(),
            value: encode(value)?.into(),
        };

        let position = self.fields.iter().position(|field| field.name == name);
        let position = position.unwrap_or(self.fields.len());
        self.remove(name);
        self.fields.insert(position, field);
        Ok(())
    }

    /// Removes a field, and returns whether the object had it.
    pub fn remove(&mut self, name: &str) -> bool {
        let count_before = self.fields.len();
        self.fields.retain(|field| field.name != name);
        self.fields.len() < count_before
    }

    /// Returns the object as JSON text, without white space between its fields.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u8> {
        let size = |field: &Field<'_>| field.quoted_name.len() + field.value.len() + ":,".len();
        let field_bytes: usize = self.fields.iter().map(size).sum();
        let mut json = Vec::with_capacity(field_bytes + "{}".len());

        json.push(b'{');
        for (index, field) in self.fields.iter().enumerate() {
            if index > 0 {
                json.push(b',');
            }
            json.extend_from_slice(field.quoted_name.as_bytes());
            json.push(b':');
            json.extend_from_slice(field.value.as_bytes());
        }
        json.push(b'}');
        json
    }
}

/// Returns `None` unless a valid object begins at `start`, and only white space follows it.
fn read_fields(text: &str, start: usize) -> Option<Vec<Field<'_>>> {
    let json = text.as_bytes();
    let mut fields = Vec::new();

    let mut at = after_token(json, start, b'{')?;
    while json.get(at) != Some(&b'}') {
        if !fields.is_empty() {
            at = after_token(json, at, b',')?;
        }
        let (field, end) = read_field(text, at)?;
        fields.push(field);
        at = skip_space(json, end);
    }

    (skip_space(json, at + 1) == json.len()).then_some(fields)
}

/// Returns the field at `start`, and the position after it.
fn read_field(text: &str, start: usize) -> Option<(Field<'_>, usize)> {
    let json = text.as_bytes();
    if json.get(start) != Some(&b'"') {
        return None;
    }

    let name_end = string_end(json, start)?;
    let quoted_name = &text[start..name_end];
    let name = if quoted_name.contains('\\') {
        Cow::Owned(serde_json::from_str(quoted_name).ok()?)
    } else {
        Cow::Borrowed(&text[start + 1..name_end - 1])
    };

    let value_start = after_token(json, skip_space(json, name_end), b':')?;
    let end = value_end(json, value_start)?;
    let field = Field {
        name,
        quoted_name: quoted_name.into(),
        value: text[value_start..end].into(),
    };
    Some((field, end))
}

/// Skips `token` and the white space after it. Returns `None` if another byte is at that position.
fn after_token(json: &[u8], at: usize, token: u8) -> Option<usize> {
    (json.get(at) == Some(&token)).then(|| skip_space(json, at + 1))
}

/// Lets `serde_json` describe the mistake, since the faster scanner only detects it.
fn syntax_failure(text: &str) -> Failure {
    match serde_json::from_str::<IgnoredAny>(text) {
        Err(error) => invalid_data(&error),
        Ok(_) => invalid_data(&"the name of a field has a lone surrogate"),
    }
}

fn encode(value: &(impl Serialize + ?Sized)) -> Result<String, Failure> {
    serde_json::to_string(value).map_err(|error| invalid_data(&error))
}

fn invalid_data(cause: &dyn ToString) -> Failure {
    Failure::reject("invalid_data", &cause.to_string())
}
