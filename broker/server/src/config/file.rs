//! The TOML file of settings, and the spellings that it accepts beside the canonical ones.

use std::path::{Path, PathBuf};

use figment::providers::{Format as _, Toml};
use figment::value::{Dict, Map, Value};
use figment::{Metadata, Profile, Provider};
use millrace_cli::failure::Usage;
use millrace_trust::text;

/// Units of sizes, in lower case, with their bytes.
const UNITS: [(&str, usize); 8] = [
    ("", 1),
    ("b", 1),
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
];

pub(super) struct SettingsFile {
    path: PathBuf,
    settings: Dict,
}

impl SettingsFile {
    /// Reads and parses the file.
    pub(super) fn read(path: &Path) -> Result<Self, Usage> {
        let name = path.display();
        let text = text::read(path).map_err(Usage::new)?;
        let mut settings: Dict = Toml::from_str(&text)
            .map_err(|error| Usage::new(format!("{name}: {}", error.to_string().trim_end())))?;
        for (key, value) in &mut settings {
            normalize(key, value).map_err(|why| Usage::new(format!("{name}: {key}: {why}")))?;
        }
        let path = path.to_owned();
        Ok(Self { path, settings })
    }
}

impl Provider for SettingsFile {
    fn metadata(&self) -> Metadata {
        Metadata::from("TOML file", self.path.as_path())
    }

    fn data(&self) -> Result<Map<Profile, Dict>, figment::Error> {
        Ok(Profile::Default.collect(self.settings.clone()))
    }
}

/// Rewrites a value in the type that its setting has.
fn normalize(key: &str, value: &mut Value) -> Result<(), String> {
    *value = match (key, &*value) {
        ("aws_account", Value::Num(..)) => match value.to_i128() {
            Some(account) => account.to_string().into(),
            None => return Ok(()),
        },
        ("cluster", Value::Array(_, members)) => {
            let members: Option<Vec<_>> = members.iter().map(Value::as_str).collect();
            let members = members.ok_or("each member must be a string, such as \"1=HOST:PORT\"")?;
            members.join(",").into()
        }
        ("cors_origins" | "push_allow" | "reply_allow" | "no_proxy", Value::String(_, list)) => {
            let items = list
                .split(',')
                .map(str::trim)
                .filter(|item| !item.is_empty());
            items.collect::<Vec<_>>().into()
        }
        (_, Value::String(_, size)) if key.contains("_bytes") => parse_bytes(size)?.into(),
        _ => return Ok(()),
    };
    Ok(())
}

/// Parses a size such as `134217728` or `128MiB`.
pub(super) fn parse_bytes(size: &str) -> Result<usize, String> {
    let number = size.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let unit = size[number.len()..].to_ascii_lowercase();
    let factor = UNITS.iter().find(|(name, _)| *name == unit);
    let number = number.trim().parse::<usize>().ok();
    let bytes = number.zip(factor);
    let bytes = bytes.and_then(|(number, (_, factor))| number.checked_mul(*factor));
    bytes.ok_or_else(|| {
        format!("{size:?} is not a size: expected an integer with an optional unit, such as 128MiB")
    })
}
