//! The syntax of scripts.

use serde_json::{Value, json};

/// A request and its expected response, as written.
#[derive(Debug)]
pub(super) struct Step {
    /// The comments and empty lines before the request.
    pub(super) comments: String,
    pub(super) request: String,
    pub(super) response: Option<String>,
}

pub(super) fn parse(script: &str) -> Vec<Step> {
    let (mut steps, mut comments) = (Vec::<Step>::new(), String::new());
    for line in script.lines() {
        if line.is_empty() || line.starts_with('#') {
            comments.extend([line, "\n"]);
        } else if let Some(response) = line.strip_prefix("< ") {
            steps.last_mut().expect("a request").response = Some(response.to_owned());
        } else if line.starts_with(' ') {
            let last = steps.last_mut().expect("a line to continue");
            let text = last.response.as_mut().unwrap_or(&mut last.request);
            text.extend(["\n", line]);
        } else {
            steps.push(Step {
                comments: std::mem::take(&mut comments),
                request: line.to_owned(),
                response: None,
            });
        }
    }
    steps
}

/// The status and the pattern of a `<` line.
pub(super) fn parse_response(text: &str) -> (u16, Value) {
    let (status, pattern) = text.split_once(' ').unwrap_or((text, "\"?\""));
    (status.parse().expect("a status"), parse_json(pattern))
}

fn parse_json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// A request whose variables are replaced.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) options: Vec<String>,
    pub(super) body: String,
}

impl Request {
    pub(super) fn parse(text: &str) -> Self {
        let (head, body) = text.split_at(text.find(['{', '[']).unwrap_or(text.len()));
        let mut words = head.split_whitespace().map(str::to_owned);
        Self {
            method: words.next().expect("a method"),
            path: words.next().expect("a path"),
            options: words.collect(),
            body: body.to_owned(),
        }
    }

    pub(super) fn option(&self, name: &str) -> Option<&str> {
        let mut options = self.options.iter();
        options.find_map(|option| option.strip_prefix(name)?.strip_prefix('='))
    }

    /// The value of a numeric option, 1 by default.
    pub(super) fn count(&self, name: &str) -> usize {
        let parse = |text: &str| text.parse().expect("a number");
        self.option(name).map_or(1, parse)
    }

    pub(super) fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        let pairs = self.options.iter().filter_map(|it| it.split_once(':'));
        pairs.filter(|(name, _)| !name.contains('='))
    }

    /// The media type and the bytes of the body.
    pub(super) fn content(&self) -> Option<(&'static str, Vec<u8>)> {
        if self.path.contains("split=true") {
            let records = format!("{}\n", self.body).repeat(self.count("copies"));
            return Some(("application/x-ndjson", records.into_bytes()));
        }
        if !(self.path.ends_with("/messages") && self.body.starts_with('[')) {
            let has_body = matches!(self.method.as_str(), "PUT" | "POST");
            return has_body.then(|| ("application/json", self.body.clone().into_bytes()));
        }
        let mut batch = parse_json(&self.body);
        for event in batch.as_array_mut().expect("an array") {
            let event = event.as_object_mut().expect("an event");
            for (name, value) in [
                ("specversion", "1.0"),
                ("source", "/shop"),
                ("type", "order"),
            ] {
                event.entry(name).or_insert(json!(value));
            }
        }
        let events = batch.as_array().expect("an array");
        let copies = std::iter::repeat_n(events, self.count("copies")).flatten();
        let batch = Value::from_iter(copies.cloned()).to_string().into_bytes();
        Some(("application/cloudevents-batch+json", batch))
    }
}
