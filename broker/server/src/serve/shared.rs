//! The secrets that all nodes share, from which those of access keys follow.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use millrace_service::Service;

use crate::config::Config;
use crate::secret;

/// Shortest secret, in bytes: 16 random letters and digits cannot be guessed.
const SECRET_BYTES_MIN: usize = 16;

/// The file of the shared secrets: the configured one or, for a node alone, one in the data
/// directory. A node alone creates the file if it is missing.
///
/// # Errors
/// When the file cannot be written.
pub(super) fn file(config: &Config) -> anyhow::Result<Option<PathBuf>> {
    let is_alone = config.cluster.is_empty();
    let own = || is_alone.then(|| config.data.join("shared-secrets"));
    let file = config.shared_secrets.clone().or_else(own);
    if let Some(file) = file.as_ref().filter(|_| is_alone) {
        secret::create_token(file)?;
    }
    Ok(file)
}

/// Gives the service the secrets of a file, one a line.
///
/// # Errors
/// What is wrong with the file.
pub(super) fn share(file: &Path, service: &Service) -> anyhow::Result<()> {
    let name = file.display();
    let text = fs::read_to_string(file).with_context(|| format!("shared_secrets: {name}"))?;
    let lines = text.lines().map(str::trim);
    let secrets: Vec<_> = lines
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect();
    let is_good = !secrets.is_empty() && secrets.iter().all(|it| it.len() >= SECRET_BYTES_MIN);
    ensure!(
        is_good,
        "shared_secrets: {name}: each line must have {SECRET_BYTES_MIN} characters or more, and one \
         line is needed: `openssl rand -hex 32` makes one"
    );
    service.share_secrets(secrets);
    Ok(())
}

/// Reads the file again whenever it changes. Never ends.
pub(super) async fn follow(file: PathBuf, service: Service) {
    let read = || match share(&file, &service) {
        Ok(()) => tracing::info!("other shared secrets are good from now on"),
        Err(why) => tracing::warn!(%why, "the shared secrets stay as they were"),
    };
    millrace_trust::follow(&[&file], read).await;
}
