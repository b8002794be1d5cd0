//! Reads and writes the profiles that `millrace login` saves.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow};
use serde::{Deserialize, Serialize};

use super::Client;
use crate::failure::Usage;

/// The name of the profile that is used without `--profile`.
pub(crate) const DEFAULT: &str = "default";

/// A broker and its credentials. It has no `Debug`, so that the token cannot reach a log.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    /// The URL of the broker. The other fields apply only to this broker.
    pub(crate) server: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ca: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cert: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) account: Option<String>,
}

impl Profile {
    /// Creates a client for the broker, without connecting.
    pub(crate) fn client(&self) -> Result<Client, Usage> {
        let client = Client::trusting(&self.server, self.ca.as_deref())?;
        let mut client = client.with_configured_proxy()?;
        if let Some(file) = &self.cert {
            client = client.with_certificate(file)?;
        }
        let client = client.with_token(self.token.as_deref());
        Ok(client.with_account(self.account.as_deref()))
    }
}

/// The current user's profiles, by name.
pub(crate) struct Profiles(pub(crate) BTreeMap<String, Profile>);

impl Profiles {
    /// Reads the profiles. A missing file counts as empty.
    pub(crate) fn read() -> Result<Self> {
        // A service may have no home, or one that it cannot enter.
        let Some(file) = profiles_path().filter(|file| file.exists()) else {
            return Ok(Self(BTreeMap::new()));
        };
        let text = millrace_trust::text::read(&file)?;
        // The error of the parser may quote a token.
        let profiles = serde_json::from_str(&text).map_err(|error| {
            let file = file.display();
            let line = error.line();
            anyhow!("{file}, line {line}: invalid profile; fix or delete the file")
        })?;
        Ok(Self(profiles))
    }

    /// Replaces the file atomically, and returns its path. Only its owner can read it.
    pub(crate) fn write(&self) -> Result<PathBuf> {
        let file = profiles_path()
            .context("profiles require a home directory: set HOME or XDG_CONFIG_HOME")?;
        let write = || {
            let folder = file.parent().ok_or(ErrorKind::InvalidInput)?;
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(folder)?;
            let mut new = tempfile::NamedTempFile::new_in(folder)?;
            writeln!(new, "{}", serde_json::to_string_pretty(&self.0)?)?;
            new.as_file().sync_all()?;
            new.persist(&file).map_err(|failed| failed.error)
        };
        write().with_context(|| format!("cannot write {}", file.display()))?;
        Ok(file)
    }

    /// Builds the error for a profile that does not exist.
    pub(crate) fn unknown(&self, name: &str) -> Usage {
        let names: Vec<&str> = self.0.keys().map(String::as_str).collect();
        Usage::new(if names.is_empty() {
            format!("profile {name} not found: create it with `millrace login`")
        } else {
            format!(
                "profile {name} not found; available profiles: {}",
                names.join(", ")
            )
        })
    }
}

/// Returns the path of the profiles, following the XDG Base Directory Specification.
fn profiles_path() -> Option<PathBuf> {
    let folder = |name| std::env::var_os(name).map(PathBuf::from);
    let config = folder("XDG_CONFIG_HOME").filter(|path| path.is_absolute());
    let config = config.or_else(|| Some(std::env::home_dir()?.join(".config")))?;
    Some(config.join("millrace/profiles.json"))
}
