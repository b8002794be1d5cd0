//! Hides what `$file` puts into a plugin's configuration. It may be a key, and plans are posted in
//! pull requests.
//!
//! The broker's side of a difference can hold an earlier key, which no file has any more. It is
//! recognized by its *place*: the name of its member, which the project's record remembers.

use serde_json::Value;

use super::references::{self, Directory, FILE};
use crate::config::fields::{Fields, VERSION};
use crate::config::project::record::Places;
use crate::config::project::yaml::{Content, Invalid, Node};
use crate::input::stages;

/// The fields of a resource, in a file or in a broker, that can hold a plugin's configuration.
const HOLDERS: [&str; 5] = ["plugin", "plugins", "admission", "config", VERSION];

/// A message quotes a text if it has this many of its first characters.
const QUOTE_CHARS: usize = 8;

/// The content of a file, with the path by which the project names it.
type File = (String, Value);

/// A value in a configuration.
#[derive(Clone, Debug)]
struct Setting {
    place: String,
    value: Value,
    /// `None` if the project file spells the value out.
    file: Option<String>,
}

/// The origins of the values in a resource's plugin configurations.
#[derive(Clone, Debug, Default)]
pub(in crate::config::project) struct Included {
    settings: Vec<Setting>,
    /// The places that have, or once had, the content of a file.
    pub(in crate::config::project) places: Places,
}

impl Included {
    /// Finds the files of the resource `source` in its expanded `body`.
    pub(super) fn new(source: &Node, body: &Value, directory: &Directory) -> Result<Self, Invalid> {
        let mut files = Vec::new();
        if references::argument(source, FILE).is_some() {
            read_files(source, directory, &mut files)?;
        }
        for holder in HOLDERS.iter().filter_map(|name| source.get(name)) {
            read_files(holder, directory, &mut files)?;
        }

        // A file can also hold whole stages.
        for (name, mut content) in files.clone() {
            for (_, config) in configurations(&mut content) {
                files.push((name.clone(), config.clone()));
            }
        }

        let mut included = Self::default();
        for mut holder in HOLDERS.map(|name| body[name].clone()) {
            for (place, config) in configurations(&mut holder) {
                included.add(place, config, &files);
            }
        }
        Ok(included)
    }

    fn add(&mut self, place: String, value: &mut Value, files: &[File]) {
        let file = files.iter().find(|(_, content)| content == value);
        if file.is_some() {
            self.places.0 |= Places::of(&place).0;
        } else {
            for (inner_place, member) in members(&place, value) {
                self.add(inner_place, member, files);
            }
        }
        self.settings.push(Setting {
            place,
            value: value.clone(),
            file: file.map(|(name, _)| name.clone()),
        });
    }

    /// Returns the fields as a plan may show them.
    pub(in crate::config::project) fn mask_fields(&self, fields: &Fields) -> Fields {
        let mut masked = fields.clone();
        for value in masked.values.values_mut().chain(&mut masked.trial) {
            *value = self.mask(value);
        }
        masked
    }

    /// Returns `holder` with names in place of the files' contents in its stages.
    pub(in crate::config::project) fn mask(&self, holder: &Value) -> Value {
        let mut masked = holder.clone();
        if self.places != Places::default() {
            for (place, config) in configurations(&mut masked) {
                self.mask_setting(&place, config);
            }
        }
        masked
    }

    fn mask_setting(&self, place: &str, value: &mut Value) {
        let settings = || self.settings.iter();
        let declared = settings().find(|setting| setting.value == *value);
        if let Some(file) = declared.and_then(|setting| setting.file.as_ref()) {
            *value = format!("<{file}>").into();
        } else if declared.is_none() && self.places.contains(Places::of(place)) {
            let mut at_place = settings().filter(|setting| setting.place == place);
            *value = match at_place.find_map(|setting| setting.file.as_deref()) {
                Some(file) => format!("<hidden, not {file}>").into(),
                None => "<hidden>".into(),
            };
        } else {
            for (inner_place, member) in members(place, value) {
                self.mask_setting(&inner_place, member);
            }
        }
    }

    /// Returns the name of a file whose content `message` quotes.
    pub(in crate::config::project) fn quoted_in(&self, message: &str) -> Option<&str> {
        let mut from_files = self
            .settings
            .iter()
            .filter(|setting| setting.file.is_some());
        let quoted = from_files.find(|setting| quotes(message, &setting.value))?;
        quoted.file.as_deref()
    }
}

/// Adds each `$file` in `node` to `files`.
fn read_files(node: &Node, directory: &Directory, files: &mut Vec<File>) -> Result<(), Invalid> {
    if let Some(path) = references::argument(node, FILE) {
        let name = path.text("a path")?;
        files.push((name.to_owned(), directory.value("", node)?));
        // Under this key, a text file is parsed.
        files.extend(
            directory
                .value("schema", node)
                .map(|schema| (name.to_owned(), schema)),
        );
        return Ok(());
    }
    match &node.content {
        Content::Scalar { .. } => Ok(()),
        Content::List(items) => items
            .iter()
            .try_for_each(|item| read_files(item, directory, files)),
        Content::Map(entries) => entries
            .iter()
            .try_for_each(|entry| read_files(&entry.value, directory, files)),
    }
}

/// Returns the configurations of all stages in `holder`, with their places. That of jq is only its
/// expression, which reviewers must see.
fn configurations(holder: &mut Value) -> Vec<(String, &mut Value)> {
    match holder["name"].as_str() {
        Some(stages::JQ) => Vec::new(),
        Some(plugin) if holder.get("config").is_some() => {
            let place = format!("config of {plugin}");
            vec![(place, &mut holder["config"])]
        }
        _ => {
            let parts = members("", holder).into_iter();
            parts.flat_map(|(_, part)| configurations(part)).collect()
        }
    }
}

/// Returns the members or items of the value at `place`, with their own places. Those do not depend
/// on positions, which change when a rule or stage is inserted.
fn members<'v>(place: &str, value: &'v mut Value) -> Vec<(String, &'v mut Value)> {
    match value {
        Value::Object(members) => {
            let members = members.iter_mut();
            members
                .map(|(name, member)| (name.clone(), member))
                .collect()
        }
        Value::Array(items) => {
            let items = items.iter_mut();
            items.map(|item| (format!("{place}[]"), item)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns whether `message` has the start of a text or number in `content`.
fn quotes(message: &str, content: &Value) -> bool {
    match content {
        Value::Object(members) => members.values().any(|member| quotes(message, member)),
        Value::Array(items) => items.iter().any(|item| quotes(message, item)),
        Value::Number(number) => message.contains(&number.to_string()),
        Value::String(text) if !text.is_empty() => {
            let start = String::from_iter(text.chars().take(QUOTE_CHARS));
            let as_json = Value::from(start.as_str()).to_string();
            message.contains(&start) || message.contains(as_json.trim_matches('"'))
        }
        _ => false,
    }
}
