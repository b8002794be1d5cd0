//! Builds a Rust plugin into a component with cargo.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, anyhow, bail};
use serde::Deserialize;
use serde_json::Value;

use crate::failure;

/// The target of new plugins. Its standard library has a clock, random numbers and output.
pub(crate) const WASI: &str = "wasm32-wasip2";

/// The target of crates that name none. It has no system interface.
const BARE: &str = "wasm32-unknown-unknown";

/// The linker that turns a module into a component. rustup's toolchains include it.
const LINKER: &str = "wasm-component-ld";
const LINKER_VARIABLE: &str = "CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER";

/// Compiles the crate in `dir`, and returns the path of its component.
pub(crate) fn compile(dir: &Path) -> Result<PathBuf> {
    let (target, tools) = usable_target(dir)?;
    let mut cargo = cargo_build(dir, target, &tools)?;
    let mut child = cargo.spawn().context(NO_RUST)?;
    let messages = child.stdout.take().context("cargo's output is piped")?;
    let component = last_component(BufReader::new(messages))?;
    if !child.wait()?.success() {
        bail!("cargo build failed in {}", dir.display());
    }
    component.context("cargo built no .wasm file; a plugin crate needs `crate-type = [\"cdylib\"]`")
}

/// Returns the target to build for, and the directory of the toolchain's tools. Falls back from
/// [`WASI`] to [`BARE`], which is enough for most plugins.
fn usable_target(dir: &Path) -> Result<(&'static str, PathBuf)> {
    let wanted = wanted_target(dir)?;
    let missing = match find_target(dir, wanted) {
        Ok(tools) => return Ok((wanted, tools)),
        Err(missing) => missing,
    };
    let remedy = missing.remedy();
    let tools = find_target(dir, BARE).map_err(|_| anyhow!("{missing}\n  {remedy}"))?;
    failure::note(&format!(
        "{wanted} is not installed, so the plugin is built for {BARE}, without a clock, random \
         numbers or printing\n{remedy}"
    ));
    Ok((BARE, tools))
}

/// Reads the `target` in the crate's `[package.metadata.millrace]`.
fn wanted_target(dir: &Path) -> Result<&'static str> {
    let mut cargo = Command::new("cargo");
    cargo.args(["metadata", "--no-deps", "--format-version", "1"]);
    let output = cargo.current_dir(dir).output();
    let output = output.map_err(|_| anyhow!("{NO_RUST}\n  {}", Missing::Rust.remedy()))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        bail!("cargo cannot read {}: {}", dir.display(), why.trim_end());
    }
    let workspace: Workspace = serde_json::from_slice(&output.stdout).context("cargo's output")?;
    let manifest = dir.canonicalize()?.join("Cargo.toml");
    let mut packages = workspace.packages.iter();
    let plugin = packages.find(|package| package.manifest_path == manifest);
    named_target(plugin.map_or(&Value::Null, |package| &package.metadata))
}

fn named_target(metadata: &Value) -> Result<&'static str> {
    let Some(name) = metadata.pointer("/millrace/target") else {
        return Ok(BARE);
    };
    let target = [WASI, BARE].into_iter().find(|target| name == target);
    target.with_context(|| {
        format!("package.metadata.millrace.target is {name}; use \"{WASI}\" or \"{BARE}\"")
    })
}

/// The output of `cargo metadata`.
#[derive(Debug, Deserialize)]
struct Workspace {
    packages: Vec<Package>,
}

#[derive(Debug, Deserialize)]
struct Package {
    manifest_path: PathBuf,
    metadata: Value,
}

/// A missing part of the Rust toolchain.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Missing {
    #[error("{}", NO_RUST)]
    Rust,
    #[error("{0} lacks the target {1}, which the plugin requires")]
    Target(String, &'static str),
    #[error("{linker} was not found in {0} or in PATH", linker = LINKER)]
    Linker(String),
}

const NO_RUST: &str = "cannot run rustc and cargo";

impl Missing {
    /// Returns the command that installs the missing part.
    pub(crate) fn remedy(&self) -> &'static str {
        match self {
            Self::Rust => "curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh",
            Self::Target(_, WASI) => "rustup target add wasm32-wasip2",
            Self::Target(..) => "rustup target add wasm32-unknown-unknown",
            Self::Linker(_) => "cargo install wasm-component-ld",
        }
    }
}

/// Checks that the toolchain can compile for `target`, and returns the directory of its tools. A
/// build would fail too, but only after compiling the dependencies.
pub(crate) fn find_target(dir: &Path, target: &'static str) -> Result<PathBuf, Missing> {
    let sysroot = rustc(dir, &["--print", "sysroot"])?;
    let host = rustc(dir, &["--print", "host-tuple"])?;
    let libraries = Path::new(&sysroot).join("lib/rustlib");
    // With `build-std`, the target's standard library need not be installed.
    let builds_std = target == BARE && std::env::var_os("CARGO_UNSTABLE_BUILD_STD").is_some();
    if !builds_std && !libraries.join(target).join("lib").is_dir() {
        return Err(Missing::Target(sysroot, target));
    }
    let tools = libraries.join(host).join("bin");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut folders = std::env::split_paths(&path).chain([tools.clone()]);
    let has_linker = |folder: PathBuf| folder.join(LINKER).is_file();
    if std::env::var_os(LINKER_VARIABLE).is_none() && !folders.any(has_linker) {
        return Err(Missing::Linker(tools.display().to_string()));
    }
    Ok(tools)
}

fn cargo_build(dir: &Path, target: &str, tools: &Path) -> Result<Command> {
    let mut cargo = Command::new("cargo");
    cargo.args([
        "build",
        "--release",
        "--target",
        target,
        "--message-format",
        "json-render-diagnostics",
    ]);
    cargo.current_dir(dir).stdout(Stdio::piped());
    if target == BARE && std::env::var_os(LINKER_VARIABLE).is_none() {
        // The component linker calls `wasm-ld`.
        let path = std::env::var_os("PATH").unwrap_or_default();
        let tool_folders = [tools.to_owned(), tools.join("gcc-ld")];
        let path = std::env::join_paths(std::env::split_paths(&path).chain(tool_folders));
        let path = path.context("PATH cannot be extended")?;
        cargo.env(LINKER_VARIABLE, LINKER).env("PATH", path);
    }
    Ok(cargo)
}

/// Runs the compiler that cargo uses in `dir`, and returns its output.
fn rustc(dir: &Path, args: &[&str]) -> Result<String, Missing> {
    let compiler = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(compiler).args(args).current_dir(dir).output();
    let output = output.map_err(|_| Missing::Rust)?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// A JSON message of `cargo build`.
#[derive(Debug, Deserialize)]
struct Message {
    reason: String,
    #[serde(default)]
    filenames: Vec<PathBuf>,
}

/// Returns the last `.wasm` artifact. cargo reports the dependencies before the plugin itself.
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
    fn a_missing_tool_comes_with_its_install_command() {
        let missing = Missing::Target("/toolchain".to_owned(), BARE);
        let expected = "/toolchain lacks the target wasm32-unknown-unknown";
        assert!(missing.to_string().contains(expected));
        assert!(missing.remedy().ends_with(BARE));
        let missing = Missing::Target(String::new(), WASI);
        assert!(missing.remedy().ends_with(WASI));
        let missing = Missing::Linker("/bin".to_owned());
        assert!(missing.remedy().ends_with(LINKER));
    }

    #[test]
    fn a_crate_names_its_target_or_has_the_bare_one() {
        let named = |target| named_target(&serde_json::json!({"millrace": {"target": target}}));
        assert_eq!(named_target(&Value::Null).expect("a default"), BARE);
        assert_eq!(named(WASI).expect("known"), WASI);
        let error = named("wasm32-wasip1").expect_err("unknown").to_string();
        assert!(error.contains("use \"wasm32-wasip2\""), "{error}");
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
