//! Expands the short forms of a project file: `jq`, `wasm` and `destinations`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use millrace_trust::text;
use serde_json::{Value, json};

use super::references::Directory;
use crate::config::difference::jq_stage;
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::record::digest_of_bytes;
use crate::config::project::yaml::{Content, Invalid, Node};
use crate::input::stages;

/// A plugin that the project builds.
#[derive(Clone, Debug)]
pub(in crate::config::project) struct Component {
    /// See [`plugin_name`].
    pub(in crate::config::project) name: String,
    /// The digest of its bytes.
    pub(in crate::config::project) version: String,
    pub(in crate::config::project) bytes: Bytes,
}

/// Turns resources into the bodies of their `PUT`.
pub(super) struct Expander<'d> {
    pub(super) directory: &'d Directory,
    /// The components that have been read, by their paths.
    pub(super) read: BTreeMap<PathBuf, Component>,
    /// The components that the current resource uses.
    pub(super) used: Vec<Component>,
}

impl Expander<'_> {
    pub(super) fn body(&mut self, kind: &str, mut resource: Node) -> Result<Value, Invalid> {
        let mut expanded = Vec::new();
        if kind == SUBSCRIPTIONS {
            check_exclusive(&resource, &["jq", "wasm", "plugin", "plugins"])?;
            check_exclusive(&resource, &["to", "destinations"])?;
            expanded.extend(
                self.take_short_stage(&mut resource)?
                    .map(|it| ("plugin", it)),
            );
            if let Some(stage) = resource.remove("plugin") {
                expanded.push(("plugin", self.stage(stage)?));
            }
            if let Some(all) = resource.remove("destinations") {
                expanded.push(("to", self.destinations(&all)?));
            }
        }
        if [SUBSCRIPTIONS, "links"].contains(&kind)
            && let Some(all) = resource.remove("plugins")
        {
            expanded.push(("plugins", self.stages(&all, "`plugins`")?.into()));
        }
        if kind == TOPICS
            && let Some(admission) = resource.remove("admission")
        {
            expanded.push(("admission", self.admission(admission)?));
        }
        let mut body = self.directory.value("", &resource)?;
        if !body.is_object() {
            return Err(resource
                .at
                .error("a resource must be a mapping, such as {}"));
        }
        for (field, value) in expanded {
            body[field] = value;
        }
        Ok(body)
    }

    /// Expands an admission, which may be one stage, a list of stages, or the API's form.
    fn admission(&mut self, mut node: Node) -> Result<Value, Invalid> {
        if matches!(node.content, Content::List(_)) {
            let all = self.stages(&node, "`admission`")?;
            return Ok(stages::admission(&all, &Value::Null));
        }
        let Some(first) = node.remove("plugin") else {
            return Ok(match self.stage(node)? {
                Value::Null => Value::Null,
                stage => json!({ "plugin": stage }),
            });
        };
        let mut all = vec![self.stage(first)?];
        if let Some(later) = node.remove("then") {
            all.extend(self.stages(&later, "`then`")?);
        }
        Ok(stages::admission(&all, &self.directory.value("", &node)?))
    }

    fn stages(&mut self, list: &Node, description: &str) -> Result<Vec<Value>, Invalid> {
        list.items(description)?
            .iter()
            .map(|it| self.stage(it.clone()))
            .collect()
    }

    fn stage(&mut self, mut node: Node) -> Result<Value, Invalid> {
        check_exclusive(&node, &["jq", "wasm", "name"])?;
        let Some(stage) = self.take_short_stage(&mut node)? else {
            let expression = node.get("config").and_then(|it| it.get("expression"));
            if node.get("name").is_some_and(|it| it.value() == stages::JQ) {
                expression.map_or(Ok(()), check_quoted)?;
            }
            return self.directory.value("", &node);
        };
        match node.entries("a stage")? {
            [] => Ok(stage),
            [other, ..] => Err(other
                .at
                .error(format!("this stage cannot have `{}`", other.key))),
        }
    }

    /// Removes `jq`, or `wasm` and `config`, from a mapping.
    fn take_short_stage(&mut self, node: &mut Node) -> Result<Option<Value>, Invalid> {
        if let Some(expression) = node.remove("jq") {
            check_quoted(&expression)?;
            let not_text = || expression.at.error("an expression must be quoted text");
            let text = self.directory.value("", &expression)?;
            return Ok(Some(jq_stage(text.as_str().ok_or_else(not_text)?)));
        }
        let Some(path) = node.remove("wasm") else {
            return Ok(None);
        };
        let config = node
            .remove("config")
            .map(|it| self.directory.value("", &it));
        let config = config.transpose()?.unwrap_or_else(|| json!({}));
        let component = self.component(&path)?;
        let stage = json!({"name": component.name, "version": component.version, "config": config});
        self.used.push(component);
        Ok(Some(stage))
    }

    fn component(&mut self, node: &Node) -> Result<Component, Invalid> {
        let path = self.directory.inside(node).map_err(|mut error| {
            if error.message.starts_with("cannot read") {
                error.message += "; build it first, with `millrace plugin build`";
            }
            error
        })?;
        if let Some(known) = self.read.get(&path) {
            return Ok(known.clone());
        }
        let bytes = text::read_bytes(&path).map_err(|error| node.at.error(error))?;
        if !bytes.starts_with(b"\0asm") {
            return Err(node
                .at
                .error("this is not a WebAssembly file: build the plugin first"));
        }
        let component = Component {
            name: plugin_name(Path::new(node.text("a path")?)),
            version: digest_of_bytes(&bytes),
            bytes: bytes.into(),
        };
        self.read.insert(path, component.clone());
        Ok(component)
    }

    fn destinations(&self, node: &Node) -> Result<Value, Invalid> {
        let mut all = serde_json::Map::new();
        for entry in node.entries("`destinations`")? {
            let to = match self.directory.value("", &entry.value)? {
                Value::String(queue) => json!({ "queue": queue }),
                other => other,
            };
            all.insert(entry.key.clone(), to);
        }
        Ok(json!({ "destinations": all }))
    }
}

/// Derives a plugin's name from its file name. `plugin build` names every file `plugin.wasm`, so
/// for those the directory's name is used.
fn plugin_name(path: &Path) -> String {
    let stem = path.file_stem().unwrap_or_default();
    let folder = path.parent().and_then(Path::file_name);
    let name = folder.filter(|_| stem == "plugin").unwrap_or(stem);
    name.to_string_lossy().into_owned()
}

/// Fails if `node` has more than one of `keys`.
fn check_exclusive(node: &Node, keys: &[&str]) -> Result<(), Invalid> {
    let current = Vec::from_iter(keys.iter().filter_map(|it| node.entry(it)));
    let [first, second, ..] = current[..] else {
        return Ok(());
    };
    let message = format!("`{}` cannot be combined with `{}`", second.key, first.key);
    Err(second.at.error(message))
}

fn check_quoted(expression: &Node) -> Result<(), Invalid> {
    match expression.content {
        Content::Scalar { is_quoted: false, .. } => Err(expression.at.error(
            "put the expression in single quotes, or in a block after `|`: YAML would cut it at ` #`",
        )),
        _ => Ok(()),
    }
}
