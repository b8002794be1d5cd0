//! Resolves the references of a project file: `{$var: NAME}`, `{$file: PATH}` and `{$env: NAME}`.

use std::path::{Path, PathBuf};

use millrace_trust::text;
use serde_json::Value;

use super::FILE_BYTES_MAX;
use crate::config::document;
use crate::config::project::yaml::{self, Content, Copies, Invalid, Node};

pub(super) const VAR: &str = "$var";
pub(super) const FILE: &str = "$file";
pub(super) const ENV: &str = "$env";

/// Returns the argument of `node`, if that is a reference of this kind.
pub(super) fn argument<'n>(node: &'n Node, kind: &str) -> Option<&'n Node> {
    match &node.content {
        Content::Map(entries) if entries.len() == 1 => node.get(kind),
        _ => None,
    }
}

/// The values of the chosen environment.
pub(super) struct Variables<'f> {
    /// The names of all environments.
    names: Vec<String>,
    /// The name and the values of the chosen environment.
    chosen: Option<(&'f str, &'f Node)>,
    copies: Copies,
}

impl<'f> Variables<'f> {
    /// Selects the environment `chosen`. `environments` is empty if the file lacks that member.
    pub(super) fn new(environments: &'f Node, chosen: Option<&'f str>) -> Result<Self, Invalid> {
        let mut names = Vec::new();
        for entry in environments.entries("`environments`")? {
            entry.value.entries("an environment")?;
            names.push(entry.key.clone());
        }

        let chosen = match chosen {
            None => None,
            Some(name) if let Some(values) = environments.get(name) => Some((name, values)),
            Some(name) => {
                let choices = if names.is_empty() {
                    "none".to_owned()
                } else {
                    names.join(", ")
                };
                let message = format!("there is no environment {name:?}; the file has {choices}");
                return Err(environments.at.error(message));
            }
        };

        Ok(Self {
            chosen,
            names,
            copies: Copies::default(),
        })
    }

    /// Replaces each `$var` in `node` with its value.
    pub(super) fn substitute(&mut self, node: &mut Node) -> Result<(), Invalid> {
        if let Some(name) = argument(node, VAR) {
            let value = self.value(name)?;
            *node = self.copies.copy(value, node.at)?;
            return Ok(());
        }

        match &mut node.content {
            Content::Scalar { .. } => Ok(()),
            Content::List(items) => items.iter_mut().try_for_each(|item| self.substitute(item)),
            Content::Map(entries) => entries
                .iter_mut()
                .try_for_each(|entry| self.substitute(&mut entry.value)),
        }
    }

    fn value(&self, reference: &Node) -> Result<&'f Node, Invalid> {
        let name = reference.text("the name of a variable")?;
        let why = match self.chosen {
            Some((_, values)) if let Some(value) = values.get(name) => return Ok(value),
            Some((environment, _)) => format!("the environment {environment:?} does not set it"),
            None if self.names.is_empty() => "the file has no `environments`".to_owned(),
            None => format!(
                "choose an environment with --env: {}",
                self.names.join(", ")
            ),
        };
        Err(reference.error(format!("the variable {name:?} has no value: {why}")))
    }
}

/// The directory of a project file, to which its paths are relative.
pub(super) struct Directory(pub(super) PathBuf);

impl Directory {
    /// Resolves the path in `node`, which must be inside the directory even after following links.
    /// Otherwise a pull request could make a plan print the files of its CI runner.
    pub(super) fn inside(&self, node: &Node) -> Result<PathBuf, Invalid> {
        let name = node.text("a path")?;
        let unreadable = |error| node.at.error(format!("cannot read {name:?}: {error}"));
        let path = self.0.join(name).canonicalize().map_err(unreadable)?;
        if !path.starts_with(self.0.canonicalize().map_err(unreadable)?) {
            let message =
                format!("{name:?} is outside the project's directory: only secrets may be");
            return Err(node.at.error(message));
        }
        Ok(path)
    }

    /// Converts `node` to JSON, and replaces each `$file` with its content. `key` is the name of
    /// the member that holds `node`.
    pub(super) fn value(&self, key: &str, node: &Node) -> Result<Value, Invalid> {
        if let Some(path) = argument(node, FILE) {
            let content = load(&self.inside(path)?, key == "schema");
            return content.map_err(|why| path.at.error(why));
        }
        if argument(node, ENV).is_some() {
            let message = "`$env` is only for secrets, and whoever may read this resource can read \
                           this field: use `$var`, or `$file`, whose text in a plugin's \
                           configuration stays out of plans; a plugin's key belongs in a secret \
                           lookup: `lookups: {keys: {version: '1', secrets: {KEY: {$env: NAME}}}}`";
            return Err(node.at.error(message));
        }
        if argument(node, VAR).is_some() {
            return Err(node.at.error("a variable cannot refer to another one"));
        }

        match &node.content {
            Content::Scalar { value, .. } => Ok(value.clone()),
            Content::List(items) => items.iter().map(|item| self.value("", item)).collect(),
            Content::Map(entries) => {
                let members = entries
                    .iter()
                    .map(|entry| Ok((&entry.key, self.value(&entry.key, &entry.value)?)));
                members.collect()
            }
        }
    }
}

/// Loads a JSON or YAML file as its value, and any other file as text. With `is_schema`, a file
/// that is not YAML is JSON, whatever its extension.
fn load(path: &Path, is_schema: bool) -> Result<Value, String> {
    let text = text::read_at_most(path, FILE_BYTES_MAX)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("yaml" | "yml") => match yaml::parse(&text) {
            Ok(root) => Ok(root.value()),
            Err(error) => Err(error.describe(&name)),
        },
        extension if is_schema || extension == Some("json") => {
            document::parse_exact_json(&text).map_err(|why| format!("{name}: {why}"))
        }
        // Line endings differ between checkouts, and must not make a new version.
        _ => Ok(text.replace("\r\n", "\n").trim_end().into()),
    }
}
