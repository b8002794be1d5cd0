//! The secrets that all nodes share, from which the secrets of access keys are derived.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use millrace_service::Service;
use millrace_trust::text::{self, BOM};

use crate::config::Config;
use crate::secret;

/// Shortest secret, in bytes: 16 random letters and digits cannot be guessed.
const SECRET_BYTES_MIN: usize = 16;

/// How many comments are tried as the secret of existing keys.
const COMMENTS_MAX: usize = 16;

/// Returns the file of the shared secrets: the configured one or, for a single node, one in the
/// data directory. A single node creates the file if it is missing.
///
/// # Errors
/// When the file cannot be written.
pub(super) fn file(config: &Config) -> anyhow::Result<Option<PathBuf>> {
    if !config.cluster.is_empty() {
        return Ok(config.shared_secrets.clone());
    }

    let file = config.shared_secrets.clone();
    let file = file.unwrap_or_else(|| config.data.join("shared-secrets"));
    secret::create_token(&file)?;
    Ok(Some(file))
}

/// Gives the service the secrets of a file, one per line.
///
/// Release 0.1.0 treats a byte order mark (BOM) as part of its line, and keys that it created
/// depend on that. So each line counts both with and without a BOM, however the file is saved. New
/// keys use the line as it is written, so that nodes of that release accept them.
///
/// # Errors
/// When the file is unreadable or invalid.
pub(super) fn share(file: &Path, service: &Service) -> anyhow::Result<()> {
    let name = file.display();
    let text = read_with_boms(file).context("shared_secrets")?;
    let lines = text.lines().filter(|line| !unmarked(line).is_empty());
    let (comments, mut secrets): (Vec<_>, Vec<_>) =
        lines.partition(|line| unmarked(line).starts_with('#'));

    // That release treated a comment after a BOM as a secret. It may be the only one.
    if secrets.is_empty() {
        secrets.extend(
            comments
                .iter()
                .copied()
                .filter(|line| line.starts_with(BOM)),
        );
        if !secrets.is_empty() {
            tracing::warn!(file = %name, "a comment is used as the shared secret: add a real one");
        }
    }

    let is_long = |line: &&str| line.trim().len() >= SECRET_BYTES_MIN;
    ensure!(
        !secrets.is_empty() && secrets.iter().all(is_long),
        "shared_secrets: {name}: at least one line is required, and each line must have \
         {SECRET_BYTES_MIN} characters or more: generate one with `openssl rand -hex 32`"
    );

    let mut spellings = Vec::new();
    for line in secrets {
        let written = line.trim();
        spellings.push(written.to_owned());
        for spelling in [unmarked(line).to_owned(), marked(line)] {
            if spelling != written {
                spellings.push(spelling);
            }
        }
    }

    // Existing keys may also be derived from a comment that once followed a BOM.
    let fallbacks = comments.into_iter().take(COMMENTS_MAX).map(marked);
    let fallbacks: Vec<_> = fallbacks.collect();
    service
        .auth()
        .share_secrets(spellings.iter().map(String::as_str), &fallbacks);
    Ok(())
}

/// The text of the file. Valid UTF-8 stays as it is, so that every secret in use keeps its value.
fn read_with_boms(file: &Path) -> Result<String, text::ReadError> {
    let bytes = text::read_bytes(file)?;
    let decoded = text::decode(&file.display(), &bytes);
    let Ok(text) = String::from_utf8(bytes) else {
        return decoded;
    };
    if let Err(why) = decoded {
        tracing::warn!(%why, "the shared secrets are used byte for byte");
    }
    Ok(text)
}

/// Returns a line without a BOM.
fn unmarked(line: &str) -> &str {
    line.trim_start_matches(BOM).trim()
}

/// Returns a line with exactly one BOM in front.
fn marked(line: &str) -> String {
    format!("{BOM}{}", line.trim_start_matches(BOM).trim_end())
}

/// Reloads the file whenever it changes. Never returns.
pub(super) async fn follow(file: PathBuf, service: Service) {
    let reload = || share(&file, &service).map_err(|error| error.to_string());
    let report = |result: Result<(), String>| match result {
        Ok(()) => tracing::info!("reloaded the shared secrets"),
        Err(why) => tracing::warn!(%why, "cannot reload the shared secrets; keeping the old ones"),
    };
    millrace_trust::follow(&[&file], reload, report).await;
}
