//! Profiles: the address of a broker with the credentials for it, as `millrace login` saves them.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow};
use serde::{Deserialize, Serialize};

use super::Client;
use crate::failure::Usage;

/// The profile that counts when none is named.
pub(crate) const DEFAULT: &str = "default";

/// A broker, and the credentials for it. No `Debug`: the token must reach no log.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    /// URL of the broker. The other fields count for this broker alone.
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
    /// A client of the broker; nothing is connected yet.
    pub(crate) fn client(&self) -> Result<Client, Usage> {
        let client = Client::trusting(&self.server, self.ca.as_deref())?;
        let mut client = client.with_configured_proxy()?;
        if let Some(file) = &self.cert {
            client = client.with_certificate(file)?;
        }
        let client = client.with_token(self.token.as_deref());
        Ok(client.within(self.account.as_deref()))
    }
}

/// The profiles of whoever runs the command, by name.
pub(crate) struct Profiles(pub(crate) BTreeMap<String, Profile>);

impl Profiles {
    /// Reads the file of the profiles. Without a file there are none.
    pub(crate) fn read() -> Result<Self> {
        // A service may have no home, or one that it cannot enter.
        let Some(file) = file().filter(|file| file.exists()) else {
            return Ok(Self(BTreeMap::new()));
        };
        let text = millrace_trust::text::read(&file)?;
        // The error of the parser may quote a token.
        let profiles = serde_json::from_str(&text).map_err(|error| {
            let (file, line) = (file.display(), error.line());
            anyhow!("{file}, line {line}: invalid profile; fix or delete the file")
        })?;
        Ok(Self(profiles))
    }

    /// Replaces the file in one step. Only its owner can read the new file.
    pub(crate) fn write(&self) -> Result<PathBuf> {
        let file =
            file().context("profiles require a home directory: set HOME or XDG_CONFIG_HOME")?;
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

    /// The refusal of a name that no profile has.
    pub(crate) fn unknown(&self, name: &str) -> Usage {
        let names: Vec<&str> = self.0.keys().map(String::as_str).collect();
        Usage::new(match names.is_empty() {
            true => format!("profile {name} not found: create it with `millrace login`"),
            false => format!(
                "profile {name} not found; available profiles: {}",
                names.join(", ")
            ),
        })
    }
}

/// Where the profiles are, by the XDG Base Directory Specification.
fn file() -> Option<PathBuf> {
    let folder = |name| std::env::var_os(name).map(PathBuf::from);
    let config = folder("XDG_CONFIG_HOME").filter(|it| it.is_absolute());
    let config = config.or_else(|| Some(std::env::home_dir()?.join(".config")))?;
    Some(config.join("millrace/profiles.json"))
}
