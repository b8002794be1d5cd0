//! Expands `~` in settings: no shell does it in a TOML file, a unit file or `--data=~/x`.

use std::path::Path;

use figment::Figment;
use figment::providers::Serialized;
use figment::value::Dict;
use millrace_cli::failure::{self, Usage};

/// Replaces a leading `~` by the home directory, in every setting that is a string.
pub(super) fn expand(mut layers: Figment) -> Result<Figment, Usage> {
    // A layer that cannot be read is reported when the settings are extracted.
    let settings: Dict = layers.extract().unwrap_or_default();
    for (key, value) in &settings {
        if let Some(path) = expanded(key, value.as_str().unwrap_or_default())? {
            layers = layers.merge(Serialized::default(key, path));
        }
    }
    Ok(layers)
}

fn expanded(key: &str, path: &str) -> Result<Option<String>, Usage> {
    let is_home = path == "~" || path.starts_with("~/");
    let is_other_home = path.starts_with('~') && path.contains('/');
    if !is_home && !is_other_home {
        return Ok(None);
    }
    // Release 0.1.0 took `~` literally, and may have stored data there.
    if Path::new(path).exists() {
        failure::note(&format!(
            "{key}: using ./{path}, which exists, and not the home directory"
        ));
        return Ok(None);
    }
    match std::env::var("HOME") {
        Ok(home) if is_home && !home.is_empty() => Ok(Some(home + &path[1..])),
        _ => Err(Usage::new(format!(
            "{key}: cannot resolve the home directory in {path:?}: use the full path"
        ))),
    }
}
