//! `millrace cert user` and `millrace cert revoke`: certificates of users.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, anyhow};
use millrace_cli::output::Output;
use millrace_model::Name;
use millrace_trust::{certificates, new_key, pem};
use serde_json::json;

use super::{authority, is_valid_until, time, write};
use crate::secret;

/// The prefix of a user's URI in a certificate. The name follows.
const URI: &str = "millrace:user/";

/// The file name of the revocation list.
const REVOKED: &str = "revoked.pem";

/// The first line of the key, which follows the certificate in a user's file.
const KEY_BEGIN: &str = "-----BEGIN PRIVATE KEY-----";

/// Makes a certificate and its key, in one file. An existing certificate is kept if it is still
/// valid after a tenth of `days`.
pub(super) fn make(dir: &Path, user: &Name, days: u32, output: Output) -> Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let authority = authority(dir)?;
    let file = file_of(dir, user);

    // The command below names the revocation list, so it must exist even while it is empty.
    let list = dir.join(REVOKED);
    if !list.exists() {
        let empty_list = authority.revoke(&list, &[]).map_err(|why| anyhow!(why))?;
        write(&list, &empty_list)?;
    }

    let lifetime = Duration::from_secs(u64::from(days) * 24 * 3_600);
    let is_new = !is_valid_until(dir, &file, SystemTime::now() + lifetime / 10);
    if is_new {
        if is_valid_until(dir, &file, SystemTime::now()) {
            keep(&file, &renewed_of(dir, user))?;
        }
        let key = key_of(&file)?;
        let until = SystemTime::now() + lifetime;
        let certificate =
            authority.certify_client(&format!("{URI}{user}"), user.as_str(), &key, until);
        replace(&file, &(certificate.map_err(|why| anyhow!(why))? + &key))?;
    }

    let stored = certificates(&file).map_err(|why| anyhow!(why))?;
    let until = stored
        .first()
        .and_then(|certificate| time(certificate.expires));
    let shown = file.display();
    let ca = dir.join("ca.pem");
    let text = format!(
        "{} {shown}, the certificate and key of user {user}, valid until {}.\n\
         Start the brokers with --client-ca {} --client-crl {}.\n\
         Pass it to millrace or curl with --cert {shown}.",
        if is_new { "Created" } else { "Kept" },
        until.as_deref().unwrap_or("it expires"),
        ca.display(),
        list.display(),
    );
    let result = json!({
        "user": user,
        "certificate": file,
        "authority": ca,
        "revoked": list,
        "valid_until": until,
        "new": is_new,
    });
    output.done(&text, &result)
}

/// Revokes the certificate of a user and those from before renewals, and removes their files.
pub(super) fn revoke(dir: &Path, user: &Name, output: Output) -> Result<()> {
    let file = file_of(dir, user);
    let shown = file.display();
    if !file.exists() {
        return Err(anyhow!("cannot revoke {shown}: the file does not exist"));
    }

    let list = dir.join(REVOKED);
    let renewed = renewed_of(dir, user);
    let earlier_files = kept_in(&renewed)?;
    let files: Vec<_> = earlier_files
        .iter()
        .chain([&file])
        .map(PathBuf::as_path)
        .collect();
    let revoked = authority(dir)?.revoke(&list, &files);
    write(&list, &revoked.map_err(|why| anyhow!(why))?)?;

    fs::remove_file(&file).with_context(|| format!("cannot remove {shown}"))?;
    // A leftover folder is harmless: its certificates would only be revoked again.
    let _ = fs::remove_dir_all(&renewed);

    let list_shown = list.display();
    let text = format!(
        "Revoked the certificate of user {user}, and removed {shown}.\n\
         Copy {list_shown} to all nodes that were started with --client-crl."
    );
    output.done(&text, &json!({ "user": user, "revoked": list }))
}

/// The file with the certificate and the key of a user.
fn file_of(dir: &Path, user: &Name) -> PathBuf {
    dir.join(format!("user-{user}.pem"))
}

/// The folder with the certificates that a user had before renewals.
fn renewed_of(dir: &Path, user: &Name) -> PathBuf {
    dir.join(format!("renewed-{user}"))
}

/// Copies the certificate in `file` to `folder`, without its key. The certificate stays valid after
/// a renewal, so a revocation must include it.
fn keep(file: &Path, folder: &Path) -> Result<()> {
    let text = pem::read(file).map_err(|why| anyhow!(why))?;
    let certificate = text.split(KEY_BEGIN).next().unwrap_or_default();
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    let mut names = (1..u32::MAX).map(|number| folder.join(format!("{number}.pem")));
    let free = names.find(|name| !name.exists());
    replace(&free.context("too many renewals")?, certificate)
}

/// The files that [`keep`] has put into a folder.
fn kept_in(folder: &Path) -> Result<Vec<PathBuf>> {
    if !folder.exists() {
        return Ok(Vec::new());
    }
    let unreadable = || format!("cannot read {}", folder.display());
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(unreadable)? {
        files.push(entry.with_context(unreadable)?.path());
    }
    files.retain(|file| file.extension().is_some_and(|extension| extension == "pem"));
    Ok(files)
}

/// The key in the file of a certificate, or a new one.
fn key_of(file: &Path) -> Result<String> {
    let text = match file.exists() {
        true => pem::read(file).map_err(|why| anyhow!(why))?,
        false => String::new(),
    };
    match text.find(KEY_BEGIN) {
        Some(at) => Ok(text[at..].to_owned()),
        None => new_key().map_err(|why| anyhow!(why)),
    }
}

/// Replaces a secret file atomically.
fn replace(file: &Path, text: &str) -> Result<()> {
    let new = PathBuf::from(format!("{}.new", file.display()));
    // Left over by a command that was interrupted.
    let _ = fs::remove_file(&new);
    let written = secret::create(&new, text).and_then(|()| fs::rename(&new, file));
    written.with_context(|| format!("cannot write {}", file.display()))
}
