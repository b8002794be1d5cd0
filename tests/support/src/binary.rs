//! Where the program under test is.

use std::path::{Path, PathBuf};

/// The `millrace` binary: `MILLRACE_BIN`, or the one built in the same profile as the running test.
///
/// # Panics
/// When it is not there; `cargo build` makes it.
#[must_use]
pub fn millrace() -> PathBuf {
    if let Some(named) = std::env::var_os("MILLRACE_BIN") {
        return PathBuf::from(named);
    }
    let binary = profile_folder().join("millrace");
    assert!(
        binary.is_file(),
        "no {}: run `cargo build` first, or set MILLRACE_BIN",
        binary.display()
    );
    binary
}

/// The folder `target/PROFILE`, for the test binary in `target/PROFILE/build/PACKAGE/HASH/out`.
pub(crate) fn profile_folder() -> PathBuf {
    let test = std::env::current_exe().expect("a process knows its own binary");
    let profile = test.ancestors().nth(5).expect("five folders above a test");
    profile.to_owned()
}

/// The root of the repository.
#[must_use]
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("tests/support lies in the repository")
}
