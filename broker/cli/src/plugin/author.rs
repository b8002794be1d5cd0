//! From a crate to a component. cargo does the work.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, anyhow, bail};
use serde::Deserialize;

/// The target of plugins: no system interface, so a plugin can only compute.
const TARGET: &str = "wasm32-unknown-unknown";

/// The linker that turns a module for that target into a component. rustup's toolchains bring it
/// along.
const LINKER: &str = "wasm-component-ld";
const LINKER_VARIABLE: &str = "CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER";

/// Compiles the crate in this directory, and gives the path of its component.
pub(super) fn built(dir: &Path) -> Result<PathBuf> {
    let tools = find_target(dir).map_err(|missing| anyhow!("{missing}\n  {}", missing.remedy()))?;
    let mut cargo = cargo_build(dir, &tools)?;
    let mut child = cargo.spawn().context(NO_RUST)?;
    let messages = child.stdout.take().context("cargo's output is piped")?;
    let component = last_component(BufReader::new(messages))?;
    if !child.wait()?.success() {
        bail!("cargo build failed in {}", dir.display());
    }
    component.context("cargo built no .wasm file; a plugin crate needs `crate-type = [\"cdylib\"]`")
}

/// What keeps a plugin from being compiled.
#[derive(Debug, thiserror::Error)]
pub(super) enum Missing {
    #[error("{}", NO_RUST)]
    Rust,
    #[error("{0} lacks the target {target}, which plugins require", target = TARGET)]
    Target(String),
    #[error("{linker} was not found in {0} or in PATH", linker = LINKER)]
    Linker(String),
}

const NO_RUST: &str = "cannot run rustc and cargo";

impl Missing {
    /// The one command that mends it.
    pub(super) fn remedy(&self) -> &'static str {
        match self {
            Self::Rust => "curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh",
            Self::Target(_) => "rustup target add wasm32-unknown-unknown",
            Self::Linker(_) => "cargo install wasm-component-ld",
        }
    }
}

/// The folder of the toolchain's own tools, once it is sure that the toolchain can compile plugins.
/// Compiling would find out as well, but only after the dependencies.
///
/// # Errors
/// What is missing.
pub(super) fn find_target(dir: &Path) -> Result<PathBuf, Missing> {
    let sysroot = rustc(dir, &["--print", "sysroot"])?;
    let host = rustc(dir, &["--print", "host-tuple"])?;
    let libraries = Path::new(&sysroot).join("lib/rustlib");
    // Authors who build the standard library with the plugin need no installed one.
    let builds_std = std::env::var_os("CARGO_UNSTABLE_BUILD_STD").is_some();
    if !builds_std && !libraries.join(TARGET).join("lib").is_dir() {
        return Err(Missing::Target(sysroot));
    }
    let tools = libraries.join(host).join("bin");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut folders = std::env::split_paths(&path).chain([tools.clone()]);
    let is_there = |folder: PathBuf| folder.join(LINKER).is_file();
    if std::env::var_os(LINKER_VARIABLE).is_none() && !folders.any(is_there) {
        return Err(Missing::Linker(tools.display().to_string()));
    }
    Ok(tools)
}

fn cargo_build(dir: &Path, tools: &Path) -> Result<Command> {
    let mut cargo = Command::new("cargo");
    cargo.args([
        "build",
        "--release",
        "--target",
        TARGET,
        "--message-format",
        "json-render-diagnostics",
    ]);
    cargo.current_dir(dir).stdout(Stdio::piped());
    if std::env::var_os(LINKER_VARIABLE).is_none() {
        // The component linker calls `wasm-ld`.
        let path = std::env::var_os("PATH").unwrap_or_default();
        let more = [tools.to_owned(), tools.join("gcc-ld")];
        let path = std::env::join_paths(std::env::split_paths(&path).chain(more));
        let path = path.context("PATH cannot be extended")?;
        cargo.env(LINKER_VARIABLE, LINKER).env("PATH", path);
    }
    Ok(cargo)
}

/// The answer of the compiler that cargo uses in this directory.
fn rustc(dir: &Path, args: &[&str]) -> Result<String, Missing> {
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(compiler).args(args).current_dir(dir).output();
    let output = output.map_err(|_| Missing::Rust)?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// One of cargo's messages, as far as it matters here.
#[derive(Debug, Deserialize)]
struct Message {
    reason: String,
    #[serde(default)]
    filenames: Vec<PathBuf>,
}

/// The `.wasm` that cargo named last: dependencies come before what depends on them.
fn last_component(messages: impl BufRead) -> Result<Option<PathBuf>> {
    let mut component = None;
    for line in messages.lines() {
        let Ok(message) = serde_json::from_str::<Message>(&line.context("cargo's output")?) else {
            continue;
        };
        if message.reason == "compiler-artifact" {
            let wasm = message
                .filenames
                .into_iter()
                .find(|file| file.extension().is_some_and(|ending| ending == "wasm"));
            component = wasm.or(component);
        }
    }
    Ok(component)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_is_said_with_the_command_that_mends_it() {
        let missing = Missing::Target("/toolchain".to_owned());
        assert!(
            missing
                .to_string()
                .contains("/toolchain lacks the target wasm32-unknown-unknown")
        );
        assert!(missing.remedy().ends_with(TARGET));
        let missing = Missing::Linker("/bin".to_owned());
        assert!(missing.remedy().ends_with(LINKER));
    }

    #[test]
    fn the_component_is_found_among_cargos_messages() {
        let messages = r#"{"reason":"compiler-artifact","filenames":["/t/libserde.rlib"]}
            not json
            {"reason":"compiler-artifact","filenames":["/t/router.wasm"]}
            {"reason":"build-finished","success":true}"#;
        let found = last_component(messages.as_bytes()).expect("readable");
        assert_eq!(found, Some(PathBuf::from("/t/router.wasm")));
    }
}
