//! The environment of the processes that tests start. `tests/support/variables` defines it.

use std::env;
use std::ffi::{OsStr, OsString};
use std::process::Command;

const VARIABLES: &str = include_str!("../variables");

/// Makes a broker report an empty, fast and persistent disk. [`command`] sets it.
pub const IDEAL_DISK: &str = "MILLRACE_TEST_IDEAL_DISK";

/// Names the folder in which brokers share compiled plugins. [`command`] sets it.
pub(crate) const COMPILED_PLUGINS: &str = "MILLRACE_COMPILED_PLUGINS";

/// A command that sees neither the settings nor the saved profiles of the host. Tests start every
/// process with this, or with [`Cli`](crate::Cli).
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear();

    let target = target_folder();
    for line in VARIABLES.lines().filter(|it| !it.starts_with('#')) {
        match line.split_once('=') {
            Some((name, value)) => command.env(name, value.replace("{target}", &target)),
            None => command.envs(env::var_os(line).map(|value| (line, value))),
        };
    }
    command
}

/// The folder `target`.
fn target_folder() -> String {
    let profile = crate::binary::profile_folder();
    let target = profile.parent().expect("a folder above the profile's");
    target.display().to_string()
}

/// The host's variables without the settings of Millrace, for compilers and package managers.
pub(crate) fn of_toolchains() -> impl Iterator<Item = (OsString, OsString)> {
    let is_setting = |name: &str| name.starts_with("MILLRACE_") || name.starts_with("OTEL_");
    let inherited = env::vars_os().filter(move |(name, _)| !is_setting(&name.to_string_lossy()));
    // The real home directory has the toolchains, but also the saved profiles.
    inherited.chain([("XDG_CONFIG_HOME".into(), "/proc/no-home".into())])
}
