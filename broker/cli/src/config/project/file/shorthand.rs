//! Expands the short forms of a project file (`jq`, `wasm` and `destinations`) to the API's form.
//! A *stage* is one plugin of a pipeline.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use millrace_trust::text;
use serde_json::{Value, json};

use super::references::Directory;
use super::source_digest;
use crate::client::shipped::{self, JQ_WITH_LOOKUPS};
use crate::config::difference::{JQ_DEFAULT, jq_stage};
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::config::project::pins::LOOKUPS;
use crate::config::project::record::digest_of_bytes;
use crate::config::project::yaml::{Content, Invalid, Node};
use crate::input::stages;

/// The key that chooses the version of `jq:`, for a file or for one stage.
pub(super) const JQ_VERSION_KEY: &str = "jq_version";

/// A plugin that the project builds.
#[derive(Clone, Debug)]
pub(in crate::config::project) struct Component {
    /// See [`plugin_name`].
    pub(in crate::config::project) name: String,
    /// The digest of its sources if it records one, and otherwise of its bytes.
    pub(in crate::config::project) version: String,
    /// Whether builds with other bytes can have the same version.
    pub(in crate::config::project) is_named_by_sources: bool,
    pub(in crate::config::project) bytes: Bytes,
}

/// Turns resources into the bodies of their `PUT`.
pub(super) struct Expander<'d> {
    pub(super) directory: &'d Directory,
    /// The file's version of `jq:`.
    jq_version: String,
    /// The components that have been read, by their paths.
    cache: BTreeMap<PathBuf, Component>,
    /// The components that the current resource uses.
    pub(super) used_components: Vec<Component>,
}

impl<'d> Expander<'d> {
    pub(super) fn new(
        directory: &'d Directory,
        jq_version: Option<&Node>,
    ) -> Result<Self, Invalid> {
        Ok(Self {
            directory,
            jq_version: jq_version
                .map_or(Ok(JQ_DEFAULT), read_jq_version)?
                .to_owned(),
            cache: BTreeMap::new(),
            used_components: Vec::new(),
        })
    }

    pub(super) fn body(&mut self, kind: &str, mut resource: Node) -> Result<Value, Invalid> {
        // Each short form is taken out of the YAML, and its long form put into the body at the end.
        let mut expanded = Vec::new();
        if kind == SUBSCRIPTIONS {
            check_exclusive(&resource, &["jq", "wasm", "plugin", "plugins"])?;
            check_exclusive(&resource, &["to", "destinations"])?;
            if let Some(stage) = self.take_short_stage(&mut resource)? {
                expanded.push(("plugin", stage));
            }
            if let Some(stage) = resource.remove("plugin") {
                expanded.push(("plugin", self.stage(stage)?));
            }
            if let Some(node) = resource.remove("destinations") {
                expanded.push(("to", self.destinations(&node)?));
            }
        }

        if [SUBSCRIPTIONS, TOPICS, "links"].contains(&kind) {
            check_no_stage_keys(&resource)?;
        }
        if [SUBSCRIPTIONS, "links"].contains(&kind)
            && let Some(node) = resource.remove("plugins")
        {
            expanded.push(("plugins", self.stages(&node, "`plugins`")?.into()));
        }
        if kind == TOPICS
            && let Some(admission) = resource.remove("admission")
        {
            expanded.push(("admission", self.admission(admission)?));
        }

        let mut body = self.directory.value("", &resource)?;
        if !body.is_object() {
            return Err(resource.error("a resource must be a mapping, such as {}"));
        }
        if kind == "alarms" && body.get("metric").is_none() {
            return Err(resource.error(
                "missing field `metric`: an alarm needs its whole rule, even if it replaces a \
                 built-in one; `millrace alarm show NAME` shows that rule",
            ));
        }

        for (field, value) in expanded {
            body[field] = value;
        }
        Ok(body)
    }

    /// Expands an admission, which may be one stage, a list of stages, or the API's form.
    fn admission(&mut self, mut node: Node) -> Result<Value, Invalid> {
        if matches!(node.content, Content::List(_)) {
            let pipeline = self.stages(&node, "`admission`")?;
            return Ok(stages::admission(&pipeline, &Value::Null));
        }
        let Some(first) = node.remove("plugin") else {
            return Ok(match self.stage(node)? {
                Value::Null => Value::Null,
                stage => json!({ "plugin": stage }),
            });
        };
        let mut pipeline = vec![self.stage(first)?];
        if let Some(later) = node.remove("then") {
            pipeline.extend(self.stages(&later, "`then`")?);
        }
        Ok(stages::admission(
            &pipeline,
            &self.directory.value("", &node)?,
        ))
    }

    fn stages(&mut self, list: &Node, description: &str) -> Result<Vec<Value>, Invalid> {
        let nodes = list.items(description)?;
        nodes.iter().map(|node| self.stage(node.clone())).collect()
    }

    fn stage(&mut self, mut node: Node) -> Result<Value, Invalid> {
        check_exclusive(&node, &["jq", "wasm", "name"])?;
        let Some(stage) = self.take_short_stage(&mut node)? else {
            let is_jq = node
                .get("name")
                .is_some_and(|name| name.value() == stages::JQ);
            let expression = node
                .get("config")
                .and_then(|config| config.get("expression"));
            if is_jq && let Some(expression) = expression {
                check_quoted(expression)?;
            }
            check_version(&node)?;
            return self.directory.value("", &node);
        };

        if let [other, ..] = node.entries("a stage")? {
            let message = format!("this stage cannot have `{}`", other.key);
            return Err(other.at.error(message));
        }
        Ok(stage)
    }

    /// Removes `jq` or `wasm` from a mapping, with the keys that belong to them.
    fn take_short_stage(&mut self, node: &mut Node) -> Result<Option<Value>, Invalid> {
        let mut stage = if let Some(expression) = node.remove("jq") {
            self.jq_stage(&expression, node)?
        } else if let Some(path) = node.remove("wasm") {
            self.wasm_stage(&path, node)?
        } else {
            return Ok(None);
        };

        if let Some(names) = node.remove(LOOKUPS) {
            stage[LOOKUPS] = self.directory.value("", &names)?;
        }
        Ok(Some(stage))
    }

    fn jq_stage(&self, expression: &Node, holder: &mut Node) -> Result<Value, Invalid> {
        check_quoted(expression)?;
        let not_text = || expression.at.error("an expression must be quoted text");
        let text = self.directory.value("", expression)?;
        let mut stage = jq_stage(text.as_str().ok_or_else(not_text)?);

        let lacks_lookups = self.jq_version != JQ_DEFAULT
            && version_parts(&self.jq_version) < version_parts(JQ_WITH_LOOKUPS);
        stage["version"] = match holder.remove(JQ_VERSION_KEY) {
            Some(own) => read_jq_version(&own)?.into(),
            None if lacks_lookups && holder.get(LOOKUPS).is_some() => JQ_WITH_LOOKUPS.into(),
            None => self.jq_version.as_str().into(),
        };
        Ok(stage)
    }

    fn wasm_stage(&mut self, path: &Node, holder: &mut Node) -> Result<Value, Invalid> {
        let config = match holder.remove("config") {
            Some(config) => self.directory.value("", &config)?,
            None => json!({}),
        };
        let component = self.component(path)?;
        let stage = json!({"name": component.name, "version": component.version, "config": config});
        self.used_components.push(component);
        Ok(stage)
    }

    fn component(&mut self, node: &Node) -> Result<Component, Invalid> {
        let name = node.text("a path")?;
        let path = self.directory.inside(node).map_err(|mut error| {
            if !self.directory.0.join(name).exists() {
                error.message += "; build it first, with `millrace plugin build`";
            }
            error
        })?;
        if let Some(component) = self.cache.get(&path) {
            return Ok(component.clone());
        }
        let bytes = text::read_bytes(&path).map_err(|error| node.at.error(error))?;
        if !bytes.starts_with(b"\0asm") {
            return Err(node.error("this is not a WebAssembly file: build the plugin first"));
        }
        let sources = source_digest::find(&bytes);
        let component = Component {
            name: plugin_name(Path::new(name)),
            version: digest_of_bytes(sources.map_or(&bytes, str::as_bytes)),
            is_named_by_sources: sources.is_some(),
            bytes: bytes.into(),
        };
        self.cache.insert(path, component.clone());
        Ok(component)
    }

    fn destinations(&self, node: &Node) -> Result<Value, Invalid> {
        let mut destinations = serde_json::Map::new();
        for entry in node.entries("`destinations`")? {
            let to = match self.directory.value("", &entry.value)? {
                Value::String(queue) => json!({ "queue": queue }),
                other => other,
            };
            destinations.insert(entry.key.clone(), to);
        }
        Ok(json!({ "destinations": destinations }))
    }
}

/// Derives a plugin's name from its file name. `plugin build` names every file `plugin.wasm`, so
/// for those the directory's name is used.
fn plugin_name(path: &Path) -> String {
    let stem = path.file_stem().unwrap_or_default();
    let name = match path.parent().and_then(Path::file_name) {
        Some(folder) if stem == "plugin" => folder,
        _ => stem,
    };
    name.to_string_lossy().into_owned()
}

fn version_parts(version: &str) -> Option<Vec<u32>> {
    version.split('.').map(|part| part.parse().ok()).collect()
}

fn read_jq_version(node: &Node) -> Result<&str, Invalid> {
    match node.text("") {
        Ok(version) if version_parts(version).is_some_and(|parts| parts.len() == 3) => Ok(version),
        _ => Err(node.error(format!(
            "`{JQ_VERSION_KEY}` must be a version such as {JQ_WITH_LOOKUPS}"
        ))),
    }
}

/// Fails if a resource has a key that belongs to a stage.
fn check_no_stage_keys(resource: &Node) -> Result<(), Invalid> {
    if let Some(entry) = resource.entry(LOOKUPS) {
        let message =
            "`lookups` belongs to a stage: put it beside `jq`, `wasm` or a plugin's `name`";
        return Err(entry.at.error(message));
    }
    match resource.entry(JQ_VERSION_KEY) {
        Some(entry) => Err(entry
            .at
            .error("`jq_version` belongs at the top level, or beside `jq`")),
        None => Ok(()),
    }
}

/// Fails if `node` has more than one of `keys`.
fn check_exclusive(node: &Node, keys: &[&str]) -> Result<(), Invalid> {
    let entries = Vec::from_iter(keys.iter().filter_map(|key| node.entry(key)));
    let [first, second, ..] = entries[..] else {
        return Ok(());
    };
    let message = format!("`{}` cannot be combined with `{}`", second.key, first.key);
    Err(second.at.error(message))
}

/// Names the versions of a shipped plugin if the stage has none.
fn check_version(stage: &Node) -> Result<(), Invalid> {
    let Some(Ok(name)) = stage.get("name").map(|name| name.text("a name")) else {
        return Ok(());
    };
    if stage.get("version").is_some() {
        return Ok(());
    }

    match shipped::versions(name).last() {
        Some(newest) => Err(stage.error(format!(
            "missing field `version`, which keeps an upgrade from changing the plugin: add \
             `version: {newest}` for the shipped {name}"
        ))),
        None => Ok(()),
    }
}

fn check_quoted(expression: &Node) -> Result<(), Invalid> {
    let message =
        "put the expression in single quotes, or in a block after `|`: YAML would cut it at ` #`";
    match expression.content {
        Content::Scalar { is_quoted, .. } if !is_quoted => Err(expression.error(message)),
        _ => Ok(()),
    }
}
