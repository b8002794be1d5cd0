//! Makes a CloudEvent of each line of a pipe, with the attributes of the options.

use anyhow::{Result, bail};
use jiff::Timestamp;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::EventArgs;
use super::data::Data;
use crate::failure::Usage;

/// Attributes that differ from line to line.
const OWN: [&str; 6] = [
    "id",
    "deduplicationid",
    "specversion",
    "datacontenttype",
    "data",
    "data_base64",
];

/// The attributes that all events of a pipe share.
pub(in crate::messaging) struct Template {
    attributes: Map<String, Value>,
    content_type: Option<String>,
}

impl EventArgs {
    /// `default_source` is the path of the topic or queue.
    pub(in crate::messaging) fn template(&self, default_source: &str) -> Result<Template, Usage> {
        let mut attributes = Map::new();
        let options = [
            ("type", &self.kind),
            ("source", &self.source),
            ("subject", &self.subject),
            ("deliverat", &self.deliver_at),
        ];
        let given = options
            .into_iter()
            .filter_map(|(name, value)| Some((name, value.as_ref()?)));

        for (name, value) in
            given.chain(self.attribute.iter().map(|pair| (&*pair.name, &pair.value)))
        {
            let name = name.to_ascii_lowercase();
            if OWN.contains(&name.as_str()) {
                return Err(Usage::new(format!(
                    "with --follow, each event has its own `{name}`"
                )));
            }
            if attributes.insert(name.clone(), json!(value)).is_some() {
                return Err(Usage::new(format!("the attribute `{name}` is given twice")));
            }
        }

        attributes.entry("source").or_insert(default_source.into());
        attributes
            .entry("type")
            .or_insert("millrace.message".into());
        attributes.insert("specversion".to_owned(), "1.0".into());
        Ok(Template {
            attributes,
            content_type: self.content_type.clone(),
        })
    }
}

impl Template {
    /// Returns the event in JSON. Its data is the line exactly, with all its digits.
    ///
    /// # Errors
    /// When the line is broken JSON. Filters would silently miss it.
    pub(in crate::messaging) fn event(&self, line: &str) -> Result<String> {
        let is_json = serde_json::from_str::<IgnoredAny>(line).is_ok();
        let content_type = match &self.content_type {
            Some(given) => given.as_str(),
            None if is_json || Data::line(line).begins_like_json() => "application/json",
            None => "text/plain; charset=utf-8",
        };

        let essence = content_type
            .split(';')
            .next()
            .unwrap_or_default()
            .trim()
            .to_ascii_lowercase();
        let needs_json = essence.ends_with("/json") || essence.ends_with("+json");
        if needs_json && !is_json {
            bail!("it is not valid JSON; to send all lines as text, add --content-type text/plain");
        }
        let data = if needs_json {
            line.to_owned()
        } else {
            json!(line).to_string()
        };

        let mut attributes = self.attributes.clone();
        attributes.insert("id".to_owned(), Uuid::now_v7().to_string().into());
        attributes.insert("datacontenttype".to_owned(), content_type.into());
        attributes
            .entry("time")
            .or_insert_with(|| format!("{:.3}", Timestamp::now()).into());

        // The data is appended as text, since a `Value` could change its numbers.
        let members = Value::Object(attributes).to_string();
        Ok(format!(
            "{},\"data\":{data}}}",
            &members[..members.len() - 1]
        ))
    }
}
