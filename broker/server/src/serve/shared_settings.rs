//! The settings that must be equal on all nodes, as a join compares them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ipnet::IpNet;
use millrace_cluster::SharedSettings;
use millrace_trust::text;

use crate::config::Config;

/// Files are read for each join, since they can change while a node runs.
#[derive(Debug)]
struct Settings {
    shared_secrets: Option<PathBuf>,
    identity_providers: Option<PathBuf>,
    plugin_keys: Option<PathBuf>,
    push_allow: Vec<IpNet>,
    reply_allow: Vec<IpNet>,
}

pub(super) fn of(config: &Config) -> Arc<dyn SharedSettings> {
    Arc::new(Settings {
        shared_secrets: config.shared_secrets.clone(),
        identity_providers: config.identity_providers.clone(),
        plugin_keys: config.plugin_keys.clone(),
        push_allow: config.push_allow.clone(),
        reply_allow: config.reply_allow.clone(),
    })
}

impl SharedSettings for Settings {
    fn values(&self) -> Vec<(&'static str, Vec<String>)> {
        vec![
            ("--shared-secrets", lines(self.shared_secrets.as_deref())),
            (
                "--identity-providers",
                content(self.identity_providers.as_deref()),
            ),
            ("--plugin-keys", content(self.plugin_keys.as_deref())),
            ("--push-allow", networks(&self.push_allow)),
            ("--reply-allow", networks(&self.reply_allow)),
        ]
    }
}

/// Returns networks as a single value, whatever their order.
fn networks(list: &[IpNet]) -> Vec<String> {
    let mut texts = Vec::from_iter(list.iter().map(ToString::to_string));
    texts.sort();
    texts.dedup();
    joined(&texts)
}

/// Joins the parts to a single value. Without parts, there is no value.
fn joined(parts: &[String]) -> Vec<String> {
    if parts.is_empty() {
        return Vec::new();
    }
    vec![parts.join(" ")]
}

/// Returns a file as a single value without comments and white space, unless nothing is left.
fn content(file: Option<&Path>) -> Vec<String> {
    let values = joined(&lines(file));
    values
        .iter()
        .map(|value| value.split_whitespace().collect())
        .collect()
}

/// The lines of a file that are neither empty nor comments, however it was saved.
fn lines(file: Option<&Path>) -> Vec<String> {
    let read = |file: &Path| {
        let bytes = text::read_bytes(file).ok()?;
        let decoded = text::decode(&file.display(), &bytes).ok();
        decoded.or_else(|| String::from_utf8(bytes).ok())
    };
    let content = file.and_then(read).unwrap_or_default();
    let lines = content
        .lines()
        .map(|line| line.trim_start_matches(text::BOM).trim());
    lines
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(str::to_owned)
        .collect()
}
