//! Decodes the parameters of a CMQ request, from a form or from JSON, into one flat map.

use std::collections::BTreeMap;
use std::ops::Bound;

use millrace_model::document;
use percent_encoding::percent_decode;
use serde_json::Value;

use super::fault::{Fault, Kind};

/// The maximum number of parameters of a request: a batch has 16 messages and a few tags.
const PARAMETERS_MAX: usize = 200;

/// The maximum length of a flattened parameter name.
const NAME_BYTES_MAX: usize = 256;

/// Parameter values by name. List items are named `name.0`, `name.1` and so on, and some SDKs count
/// from 1.
#[derive(Debug, Default)]
pub(super) struct Parameters {
    values: BTreeMap<String, String>,
    /// Whether the client capitalizes names, so that errors should do so too.
    is_capitalized: bool,
}

impl Parameters {
    /// Parses a query string or a form. Fails if there are too many parameters, or one is repeated
    /// or not UTF-8.
    pub(super) fn from_form(text: &[u8]) -> Result<Self, Fault> {
        let mut parameters = Self::default();
        let pairs = text
            .split(|byte| *byte == b'&')
            .filter(|pair| !pair.is_empty());
        for pair in pairs {
            let mut parts = pair.splitn(2, |byte| *byte == b'=');
            let mut part = || decode(parts.next().unwrap_or_default());
            let name = part().ok_or_else(|| invalid_utf8("a name"))?;
            check_name(&name)?;
            let value = part().ok_or_else(|| invalid_utf8(&name))?;

            if parameters.values.contains_key(&name) {
                let advice = "send it once, or number the values: name.1, name.2";
                return Err(Fault::parameter(&name, &Kind::REPEATED, advice));
            }
            parameters.add(name, value)?;
        }
        Ok(parameters)
    }

    /// Parses a JSON object, and flattens nested values to dotted names. Fails if the text is not a
    /// JSON object, or has too many members.
    pub(super) fn from_json(text: &[u8]) -> Result<Self, Fault> {
        let mut parameters = Self::default();
        let value = document::parameter(text).map_err(|error| {
            let advice = format!("invalid JSON: {error}");
            Fault::parameter("the body", &Kind::MALFORMED, advice)
        })?;
        if !value.is_object() {
            let advice = "it must be a JSON object with the parameters";
            return Err(Fault::parameter("the body", &Kind::MALFORMED, advice));
        }
        parameters.flatten(String::new(), value)?;
        Ok(parameters)
    }

    fn flatten(&mut self, name: String, value: Value) -> Result<(), Fault> {
        check_name(&name)?;
        let child_name = |part: &str| match name.as_str() {
            "" => part.to_owned(),
            name => format!("{name}.{part}"),
        };
        match value {
            Value::Null => Ok(()),
            Value::String(text) => self.add(name, text),
            Value::Bool(_) | Value::Number(_) => self.add(name, value.to_string()),
            Value::Array(items) => {
                let mut items = items.into_iter().enumerate();
                items.try_for_each(|(at, item)| self.flatten(child_name(&at.to_string()), item))
            }
            Value::Object(members) => {
                let mut members = members.into_iter();
                members.try_for_each(|(part, value)| self.flatten(child_name(&part), value))
            }
        }
    }

    fn add(&mut self, name: String, value: String) -> Result<(), Fault> {
        if self.values.len() >= PARAMETERS_MAX {
            let advice = format!("a request may have at most {PARAMETERS_MAX} parameters");
            return Err(Fault::new(&Kind::REQUEST, advice));
        }
        self.values.insert(name, value);
        Ok(())
    }

    /// Returns the parameters as they were sent, for verifying a signature.
    pub(super) fn raw(&self) -> &BTreeMap<String, String> {
        &self.values
    }

    /// Converts the names to those of API version 2, which start in lower case.
    pub(super) fn uncapitalized(self) -> Self {
        let uncapitalized = |(mut name, value): (String, String)| {
            if let Some(first) = name.get_mut(..1) {
                first.make_ascii_lowercase();
            }
            (name, value)
        };
        Self {
            values: self.values.into_iter().map(uncapitalized).collect(),
            is_capitalized: true,
        }
    }

    /// Returns a parameter. An empty one counts as missing.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        let text = self.values.get(name).map(String::as_str);
        text.filter(|text| !text.is_empty())
    }

    pub(super) fn required(&self, name: &str) -> Result<&str, Fault> {
        self.text(name)
            .ok_or_else(|| self.fault(name, &Kind::REQUIRED, "add it"))
    }

    /// Parses an optional integer in the range `min..=max`.
    pub(super) fn number<N: TryFrom<u64>>(
        &self,
        name: &str,
        min: u64,
        max: u64,
    ) -> Result<Option<N>, Fault> {
        let Some(text) = self.text(name) else {
            return Ok(None);
        };
        let number = text.parse::<i64>().map_err(|_| {
            let advice = format!("must be a whole number, got {text:?}");
            self.fault(name, &Kind::TYPE, advice)
        })?;
        if let Ok(number) = u64::try_from(number)
            && (min..=max).contains(&number)
            && let Ok(number) = N::try_from(number)
        {
            return Ok(Some(number));
        }
        let advice = format!("must be {min} to {max}, got {text}");
        Err(self.fault(name, &Kind::RANGE, advice))
    }

    /// Returns the items of a list, which must be numbered from 0 or 1 without gaps.
    pub(super) fn list(&self, name: &str) -> Result<Vec<&str>, Fault> {
        let prefix = format!("{name}.");
        let from = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let mut items = Vec::new();
        for (key, value) in self.values.range::<str, _>(from) {
            let Some(number) = key.strip_prefix(&prefix) else {
                break;
            };
            let number = number.parse::<usize>().map_err(|_| {
                let advice = format!("number the items: {}1, {0}2", self.client_spelling(&prefix));
                self.fault(key, &Kind::KEY_FORMAT, advice)
            })?;
            items.push((number, value.as_str()));
        }

        items.sort_unstable();
        let first = items.first().map_or(0, |(first, _)| *first);
        let numbers = items.iter().map(|(number, _)| *number);
        if first > 1 || !numbers.eq(first..first + items.len()) {
            let advice = "number the items from 0 or 1, without gaps";
            return Err(self.fault(name, &Kind::GAPS, advice));
        }
        Ok(items.into_iter().map(|(_, value)| value).collect())
    }

    /// Creates a fault for a parameter, with the name spelled as the client spells it.
    pub(super) fn fault(
        &self,
        name: &str,
        kind: &'static Kind,
        advice: impl Into<String>,
    ) -> Fault {
        Fault::parameter(&self.client_spelling(name), kind, advice)
    }

    fn client_spelling(&self, name: &str) -> String {
        let mut name = name.to_owned();
        if self.is_capitalized
            && let Some(first) = name.get_mut(..1)
        {
            first.make_ascii_uppercase();
        }
        name
    }
}

fn check_name(name: &str) -> Result<(), Fault> {
    if name.len() > NAME_BYTES_MAX {
        let advice = format!("parameter names may have at most {NAME_BYTES_MAX} bytes");
        return Err(Fault::new(&Kind::REQUEST, advice));
    }
    Ok(())
}

/// Decodes a name or value of a form. Returns `None` if it is not UTF-8.
fn decode(text: &[u8]) -> Option<String> {
    let bytes = text
        .iter()
        .map(|&byte| if byte == b'+' { b' ' } else { byte });
    let bytes: Vec<_> = bytes.collect();
    let text = percent_decode(&bytes).decode_utf8().ok()?;
    Some(text.into_owned())
}

fn invalid_utf8(name: &str) -> Fault {
    let advice = "text must be valid UTF-8: encode binary data as base64";
    Fault::parameter(name, &Kind::MALFORMED, advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(text: &str) -> Parameters {
        Parameters::from_form(text.as_bytes()).expect("a form")
    }

    fn code<T: std::fmt::Debug>(result: Result<T, Fault>) -> String {
        let message = result.expect_err("a fault").message();
        message.chars().take(7).collect()
    }

    #[test]
    fn forms_are_read_as_sdks_write_them() {
        let form =
            form("msgBody=hello+%E4%B8%96%E7%95%8C+%26+%3D+%25%2B&routingKey=&delaySeconds=0");
        assert_eq!(form.text("msgBody"), Some("hello 世界 & = %+"));
        assert_eq!((form.text("routingKey"), form.text("no")), (None, None));
        assert_eq!(form.raw().get("routingKey").map(String::as_str), Some(""));
        assert_eq!(code(Parameters::from_form(b"a=1&a=2")), "(10330)");
        assert_eq!(code(Parameters::from_form(b"a=%ff")), "(10420)");
        let many = (0..=PARAMETERS_MAX).map(|at| format!("p{at}=1&"));
        let many = many.collect::<String>();
        assert_eq!(code(Parameters::from_form(many.as_bytes())), "(10000)");
    }

    #[test]
    fn lists_begin_with_0_or_1_and_have_no_gaps() {
        for text in ["t.0=a&t.1=b", "t.2=b&t.1=a", "t.1=a&t.2=b&tag=c"] {
            assert_eq!(form(text).list("t").expect("a list"), ["a", "b"], "{text}");
        }
        let eleven = (1..12).map(|at| format!("t.{at}={at}&"));
        let eleven = form(&eleven.collect::<String>());
        assert_eq!(eleven.list("t").expect("a list").last(), Some(&"11"));
        assert!(form("x=1").list("t").expect("a list").is_empty());
        for text in ["t.2=a", "t.0=a&t.2=b"] {
            assert_eq!(code(form(text).list("t")), "(10380)", "{text}");
        }
        assert_eq!(code(form("t.x=a").list("t")), "(10310)");
    }

    #[test]
    fn json_has_the_same_shape_under_capital_names() {
        let text = br#"{"TopicName": "t", "MsgTag": ["a", "b"], "Trace": true, "Limit": null,
                        "Filters": [{"Name": "QueueName", "Values": ["x"]}]}"#;
        let json = Parameters::from_json(text).expect("JSON").uncapitalized();
        assert_eq!(json.text("topicName"), Some("t"));
        assert_eq!(json.list("msgTag").expect("a list"), ["a", "b"]);
        assert_eq!(json.text("filters.0.Values.0"), Some("x"));
        assert_eq!(
            (json.text("trace"), json.text("limit")),
            (Some("true"), None)
        );
        let missing = json.required("queueName").expect_err("missing");
        assert_eq!(
            missing.text(),
            "lacked of required parameter QueueName: add it"
        );
        assert_eq!(code(Parameters::from_json(b"[]")), "(10420)");
        let long = "x".repeat(NAME_BYTES_MAX);
        let text = format!(r#"{{"{long}": {{"{long}": 1}}}}"#);
        assert_eq!(code(Parameters::from_json(text.as_bytes())), "(10000)");
    }

    #[test]
    fn numbers_have_a_range() {
        let form = form("a=7&b=x&c=-1&d=300");
        assert_eq!(form.number::<u32>("a", 0, 9).expect("a number"), Some(7));
        assert_eq!(form.number::<u32>("z", 0, 9).expect("none"), None);
        assert_eq!(code(form.number::<u32>("b", 0, 9)), "(10360)");
        assert_eq!(code(form.number::<u32>("c", 0, 9)), "(10350)");
        assert_eq!(code(form.number::<u8>("d", 0, 999)), "(10350)");
    }
}
