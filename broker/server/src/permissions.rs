//! Keeps data directories and backups private: they contain events in plain text.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use rustix::fs::Mode;
use rustix::process::umask;

/// The mode bit that lets other users enter a directory.
const OTHERS_MAY_ENTER: u32 = 0o001;

/// Makes everything that this process creates from now on accessible to its owner only. The umask
/// also covers the files that libraries create.
pub(crate) fn restrict_new_files() {
    umask(Mode::RWXG | Mode::RWXO);
}

/// Warns if other users can reach the log of an existing data directory. The permissions are left
/// alone, because the operator may have chosen them.
pub(crate) fn warn_if_public(data: &Path) {
    let is_public = |directory: &Path| {
        fs::metadata(directory)
            .is_ok_and(|metadata| metadata.permissions().mode() & OTHERS_MAY_ENTER != 0)
    };
    let log = fs::canonicalize(data.join("log"));
    if log.is_ok_and(|log| log.ancestors().all(is_public)) {
        tracing::warn!(
            data = %data.display(),
            "other users of this machine can read the data directory; restrict it with `chmod 700`"
        );
    }
}
