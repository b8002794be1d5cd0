//! The parameters of a request, in whatever form they come: texts by their names.

use std::collections::BTreeMap;
use std::ops::Bound;

use millrace_model::document;
use percent_encoding::percent_decode;
use serde_json::Value;

use super::fault::{Fault, Kind};

/// Most parameters of a request: a batch has 16 messages and a few tags.
const PARAMETERS_MAX: usize = 200;

/// Longest name of a parameter, in bytes, with those of the lists and objects around it.
const NAME_BYTES_MAX: usize = 256;

/// Texts by their names. Those of a list are `name.0`, `name.1` and so on, and often begin with 1.
#[derive(Debug, Default)]
pub(super) struct Parameters {
    texts: BTreeMap<String, String>,
    /// Whether the client writes the names with a capital letter.
    is_capital: bool,
}

impl Parameters {
    /// Reads a query, or a form.
    ///
    /// # Errors
    /// When there are too many, one comes twice, or one is not UTF-8.
    pub(super) fn of_form(text: &[u8]) -> Result<Self, Fault> {
        let mut all = Self::default();
        let pairs = text.split(|it| *it == b'&').filter(|pair| !pair.is_empty());
        for pair in pairs {
            let mut parts = pair.splitn(2, |it| *it == b'=');
            let mut part = || decode(parts.next().unwrap_or_default());
            let name = part().ok_or_else(|| not_text("a name"))?;
            check_name(&name)?;
            let value = part().ok_or_else(|| not_text(&name))?;
            if all.texts.contains_key(&name) {
                let advice = "send it once, or number the values: name.1, name.2";
                return Err(Fault::of(&name, &Kind::REPEATED, advice));
            }
            all.add(name, value)?;
        }
        Ok(all)
    }

    /// Reads a JSON object, whose lists become those of a form.
    ///
    /// # Errors
    /// When it is none, or has too many members.
    pub(super) fn of_json(text: &[u8]) -> Result<Self, Fault> {
        let mut all = Self::default();
        let value = document::parameter(text).map_err(|error| {
            let advice = format!("invalid JSON: {error}");
            Fault::of("the body", &Kind::MALFORMED, advice)
        })?;
        if !value.is_object() {
            let advice = "it must be a JSON object with the parameters";
            return Err(Fault::of("the body", &Kind::MALFORMED, advice));
        }
        all.flatten(String::new(), value)?;
        Ok(all)
    }

    fn flatten(&mut self, name: String, value: Value) -> Result<(), Fault> {
        check_name(&name)?;
        let below = |part: &str| match name.as_str() {
            "" => part.to_owned(),
            name => format!("{name}.{part}"),
        };
        match value {
            Value::Null => Ok(()),
            Value::String(text) => self.add(name, text),
            Value::Bool(_) | Value::Number(_) => self.add(name, value.to_string()),
            Value::Array(items) => {
                let mut items = items.into_iter().enumerate();
                items.try_for_each(|(at, item)| self.flatten(below(&at.to_string()), item))
            }
            Value::Object(members) => {
                let mut members = members.into_iter();
                members.try_for_each(|(part, value)| self.flatten(below(&part), value))
            }
        }
    }

    fn add(&mut self, name: String, value: String) -> Result<(), Fault> {
        if self.texts.len() >= PARAMETERS_MAX {
            let advice = format!("a request may have at most {PARAMETERS_MAX} parameters");
            return Err(Fault::new(&Kind::REQUEST, advice));
        }
        self.texts.insert(name, value);
        Ok(())
    }

    /// The parameters as they were sent: a signature covers them.
    pub(super) fn sent(&self) -> &BTreeMap<String, String> {
        &self.texts
    }

    /// The same under the names of the older API, which begin with small letters.
    pub(super) fn small(self) -> Self {
        let small = |(mut name, value): (String, String)| {
            if let Some(first) = name.get_mut(..1) {
                first.make_ascii_lowercase();
            }
            (name, value)
        };
        Self {
            texts: self.texts.into_iter().map(small).collect(),
            is_capital: true,
        }
    }

    /// A parameter. An empty one is none.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        let text = self.texts.get(name).map(String::as_str);
        text.filter(|text| !text.is_empty())
    }

    /// A parameter that must be there.
    ///
    /// # Errors
    /// 10390.
    pub(super) fn required(&self, name: &str) -> Result<&str, Fault> {
        self.text(name)
            .ok_or_else(|| self.fault(name, &Kind::LACKED, "add it"))
    }

    /// A whole number in a range.
    ///
    /// # Errors
    /// 10360, or 10350.
    pub(super) fn number<N: TryFrom<u64>>(
        &self,
        name: &str,
        least: u64,
        most: u64,
    ) -> Result<Option<N>, Fault> {
        let Some(text) = self.text(name) else {
            return Ok(None);
        };
        let number = text.parse::<i64>().map_err(|_| {
            let advice = format!("must be a whole number, got {text:?}");
            self.fault(name, &Kind::TYPE, advice)
        })?;
        let in_range = u64::try_from(number).ok();
        let in_range = in_range.filter(|it| (least..=most).contains(it));
        let number = in_range
            .and_then(|it| N::try_from(it).ok())
            .ok_or_else(|| {
                let advice = format!("must be {least} to {most}, got {text}");
                self.fault(name, &Kind::RANGE, advice)
            })?;
        Ok(Some(number))
    }

    /// The items of a list: numbered from 0 or 1, without gaps.
    ///
    /// # Errors
    /// 10310, or 10380.
    pub(super) fn list(&self, name: &str) -> Result<Vec<&str>, Fault> {
        let beginning = format!("{name}.");
        let from = (Bound::Included(beginning.as_str()), Bound::Unbounded);
        let mut items = Vec::new();
        for (key, value) in self.texts.range::<str, _>(from) {
            let Some(number) = key.strip_prefix(&beginning) else {
                break;
            };
            let number = number.parse::<usize>().map_err(|_| {
                let advice = format!("number the items: {}1, {0}2", self.shown(&beginning));
                self.fault(key, &Kind::KEY_FORMAT, advice)
            })?;
            items.push((number, value.as_str()));
        }
        items.sort_unstable();
        let first = items.first().map_or(0, |(first, _)| *first);
        let mut numbers = items.iter().map(|(number, _)| *number);
        if first > 1 || !numbers.by_ref().eq(first..first + items.len()) {
            let advice = "number the items from 0 or 1, without gaps";
            return Err(self.fault(name, &Kind::GAPS, advice));
        }
        Ok(items.into_iter().map(|(_, value)| value).collect())
    }

    /// What is wrong with a parameter, under the name that the client knows.
    pub(super) fn fault(
        &self,
        name: &str,
        kind: &'static Kind,
        advice: impl Into<String>,
    ) -> Fault {
        Fault::of(&self.shown(name), kind, advice)
    }

    fn shown(&self, name: &str) -> String {
        let mut name = name.to_owned();
        if let Some(first) = name.get_mut(..1).filter(|_| self.is_capital) {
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

fn decode(text: &[u8]) -> Option<String> {
    let spaced: Vec<_> = text
        .iter()
        .map(|it| if *it == b'+' { b' ' } else { *it })
        .collect();
    let text = percent_decode(&spaced).decode_utf8().ok()?;
    Some(text.into_owned())
}

fn not_text(name: &str) -> Fault {
    let advice = "text must be valid UTF-8: encode binary data as base64";
    Fault::of(name, &Kind::MALFORMED, advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(text: &str) -> Parameters {
        Parameters::of_form(text.as_bytes()).expect("a form")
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
        assert_eq!(form.sent().get("routingKey").map(String::as_str), Some(""));
        assert_eq!(code(Parameters::of_form(b"a=1&a=2")), "(10330)");
        assert_eq!(code(Parameters::of_form(b"a=%ff")), "(10420)");
        let many = (0..=PARAMETERS_MAX).map(|at| format!("p{at}=1&"));
        let many = many.collect::<String>();
        assert_eq!(code(Parameters::of_form(many.as_bytes())), "(10000)");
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
        let json = Parameters::of_json(text).expect("JSON").small();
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
        assert_eq!(code(Parameters::of_json(b"[]")), "(10420)");
        let long = "x".repeat(NAME_BYTES_MAX);
        let text = format!(r#"{{"{long}": {{"{long}": 1}}}}"#);
        assert_eq!(code(Parameters::of_json(text.as_bytes())), "(10000)");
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
