//! Builds a Go plugin. Go compiles to a core module for WASI 0.1, which is made a component here.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use wasi_preview1_component_adapter_provider::{
    WASI_SNAPSHOT_PREVIEW1_ADAPTER_NAME, WASI_SNAPSHOT_PREVIEW1_REACTOR_ADAPTER,
};
use wasmparser::{Parser, Payload};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::Resolve;

use super::sdk::WIT;
use super::tool;

/// The first version of Go that can export functions from WebAssembly.
const MINOR_VERSION_MIN: u32 = 24;

/// The hint shown when Go is missing or too old.
pub(crate) const REMEDY: &str = "install Go 1.24 or newer from https://go.dev/dl/";

/// The same sources give the same bytes in any folder and commit, so a rebuild is no change.
const BUILD: &[&str] = &[
    "build",
    "-buildmode=c-shared",
    "-trimpath",
    "-buildvcs=false",
    "-ldflags=-checklinkname=0",
];

/// The function that marks each world.
const WORLDS: [(&str, &str); 5] = [
    ("matches", "filter"),
    ("route", "router"),
    ("transform", "transform"),
    ("admit", "admission"),
    ("handle", "stateful"),
];

/// Compiles the package in `dir`, and writes its component to the file `component`.
pub(crate) fn compile(dir: &Path, component: &Path) -> Result<()> {
    let scratch = tempfile::tempdir().context("cannot create a temporary directory")?;
    let module_path = scratch.path().join("module.wasm");

    let mut go = Command::new("go");
    go.args(BUILD).arg("-o").arg(&module_path);
    go.envs([("GOOS", "wasip1"), ("GOARCH", "wasm")]);
    tool::run(&mut go, "go build", dir)?;

    let module = fs::read(&module_path).context("cannot read the output of go build")?;
    let bytes = component_of(module)?;
    fs::write(component, bytes).with_context(|| format!("cannot write {}", component.display()))
}

/// Checks that the Go which builds in `dir` is new enough. An old one gives obscure errors.
pub(crate) fn check_version(dir: &Path) -> Result<()> {
    let mut go = Command::new("go");
    let Ok(output) = go.args(["env", "GOVERSION"]).current_dir(dir).output() else {
        bail!("cannot run go\n  {REMEDY}");
    };

    let version = String::from_utf8_lossy(&output.stdout);
    if is_too_old(&version) {
        bail!("{} cannot build plugins\n  {REMEDY}", version.trim());
    }
    Ok(())
}

/// Whether a version such as `go1.19.8` is known to be too old.
fn is_too_old(version: &str) -> bool {
    let Some(rest) = version.strip_prefix("go1.") else {
        return false;
    };
    let digits = rest.split(|next: char| !next.is_ascii_digit()).next();
    let minor = digits.and_then(|digits| digits.parse::<u32>().ok());
    minor.is_some_and(|minor| minor < MINOR_VERSION_MIN)
}

fn component_of(mut module: Vec<u8>) -> Result<Vec<u8>> {
    let world_name = world_of(&exports(&module)?)?;
    let mut resolve = Resolve::default();
    let package = resolve.push_str("plugin.wit", WIT)?;
    let world = resolve.select_world(&[package], Some(world_name))?;
    let has_canonical_names = false;
    embed_component_metadata(
        &mut module,
        &resolve,
        world,
        StringEncoding::UTF8,
        has_canonical_names,
    )?;

    let failed = || format!("cannot make a {world_name} plugin of the module that Go built");
    ComponentEncoder::default()
        .module(&module)
        .with_context(failed)?
        .adapter(
            WASI_SNAPSHOT_PREVIEW1_ADAPTER_NAME,
            WASI_SNAPSHOT_PREVIEW1_REACTOR_ADAPTER,
        )?
        .encode()
        .with_context(failed)
}

/// The names that a core module exports.
fn exports(module: &[u8]) -> Result<Vec<&str>> {
    for payload in Parser::new(0).parse_all(module) {
        let payload = payload.context("Go built no WebAssembly module; is this `package main`?")?;
        if let Payload::ExportSection(section) = payload {
            return section.into_iter().map(|it| Ok(it?.name)).collect();
        }
    }
    Ok(Vec::new())
}

/// The world of a module with these exports.
fn world_of(exports: &[&str]) -> Result<&'static str> {
    let worlds: Vec<_> = WORLDS
        .iter()
        .filter(|(function, _)| exports.contains(function))
        .map(|(_, world)| *world)
        .collect();

    match worlds[..] {
        ["stateful"] if exports.contains(&"migrate") => Ok("migrating"),
        [world] => Ok(world),
        [] => bail!("the program is no plugin: import the SDK's package for one kind of plugin"),
        _ => bail!(
            "the program is several kinds of plugin ({}): import the SDK's package for one kind",
            worlds.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exports_of_a_go_module_choose_its_world() {
        let world = |exports: &[&str]| world_of(exports).map_err(|error| error.to_string());

        assert_eq!(world(&["describe", "route"]), Ok("router"));
        assert_eq!(world(&["handle"]), Ok("stateful"));
        assert_eq!(world(&["handle", "migrate"]), Ok("migrating"));
        assert!(world(&["_initialize"]).is_err_and(|why| why.contains("is no plugin")));
        assert!(world(&["route", "admit"]).is_err_and(|why| why.contains("(router, admission)")));
    }

    #[test]
    fn only_a_go_that_is_known_to_be_old_is_refused() {
        for version in ["go1.19.8\n", "go1.23rc1"] {
            assert!(is_too_old(version), "{version}");
        }
        for version in ["go1.24", "go1.26.3\n", "devel go1.27-abc", "go2.0", ""] {
            assert!(!is_too_old(version), "{version}");
        }
    }
}
