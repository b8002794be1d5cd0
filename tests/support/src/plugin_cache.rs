//! Shares the compiled plugins of `plugins/guests` between the brokers of tests, because
//! compiling one costs more than most tests do.
//!
//! A broker accepts compiled files that are sealed with the secret in its `compiled` folder, and
//! deletes the unused ones at its start. So it gets the secret before its start, and the files
//! afterwards.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use sha2::{Digest as _, Sha256};

use crate::binary::repository;

const SECRET: [u8; 32] = *b"the secret of all test brokers..";

/// File name prefixes that identify the shipped plugins by their digests.
static PREFIXES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let prefix = |path: PathBuf| {
        let digest = Sha256::digest(fs::read(path).expect("a component"));
        let hex: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("sha256-{hex}-")
    };
    ["dist", "released"]
        .into_iter()
        .flat_map(|folder| files(&repository().join("plugins/guests").join(folder)))
        .filter(|path| path.extension().is_some_and(|it| it == "wasm"))
        .map(prefix)
        .collect()
});

/// `target/PROFILE/compiled-plugins`. A file's name has the digest of the engine that compiled it.
static SHARED: LazyLock<PathBuf> = LazyLock::new(|| {
    let test = std::env::current_exe().expect("a process knows its own binary");
    let profile = test.ancestors().nth(2).expect("two folders above a test");
    let folder = profile.join("compiled-plugins");
    fs::create_dir_all(&folder).expect("the build folder is writable");
    folder
});

/// Gives a new data directory the shared secret.
pub(crate) fn prepare(data: &Path) {
    let folder = data.join("compiled");
    let mut private = fs::DirBuilder::new();
    let created = private.recursive(true).mode(0o700).create(&folder);
    created.expect("the data directory is writable");
    fs::write(folder.join("secret"), SECRET).expect("the folder is writable");
}

/// Gives a running broker the shared files.
pub(crate) fn supply(data: &Path) {
    if let Some(own) = own_folder(data) {
        copy_missing(&SHARED, &own);
    }
}

/// Shares what a broker has compiled.
pub(crate) fn collect(data: &Path) {
    if let Some(own) = own_folder(data) {
        copy_missing(&own, &SHARED);
    }
}

/// The broker's `compiled` folder, if it has the shared secret.
fn own_folder(data: &Path) -> Option<PathBuf> {
    let folder = data.join("compiled");
    (fs::read(folder.join("secret")).ok()? == SECRET).then_some(folder)
}

fn copy_missing(from: &Path, to: &Path) {
    for path in files(from) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if PREFIXES.iter().any(|it| name.starts_with(it)) && !to.join(&*name).exists() {
            // The broker may delete a file meanwhile. Without it, a test only takes longer.
            let _ = copy_atomically(&path, to, &name);
        }
    }
}

fn copy_atomically(file: &Path, folder: &Path, name: &str) -> io::Result<()> {
    let partial = tempfile::NamedTempFile::new_in(folder)?;
    fs::copy(file, partial.path())?;
    partial.persist(folder.join(name))?;
    Ok(())
}

fn files(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}
