//! Runs a language's tool in a plugin's directory.

use std::io;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};

/// Runs `command`, which errors call `name`. Its output goes to standard error, which keeps
/// standard output for results.
pub(crate) fn run(command: &mut Command, name: &str, dir: &Path) -> Result<()> {
    let status = command.current_dir(dir).stdout(io::stderr()).status();
    let tool = command.get_program().display();
    let status = status.with_context(|| format!("cannot run {tool}; is it installed?"))?;
    if !status.success() {
        bail!("`{name}` failed in {}", dir.display());
    }
    Ok(())
}
