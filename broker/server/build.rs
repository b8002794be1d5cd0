//! Lets the linker merge identical functions in optimized builds, if it can.

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};

/// Crates compile their own copies of generic functions, and many of those are identical.
const FOLD_IDENTICAL_CODE: &str = "-Wl,--icf=all";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is_optimized = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    if is_optimized && links_with(FOLD_IDENTICAL_CODE) == Some(true) {
        println!("cargo::rustc-link-arg-bins={FOLD_IDENTICAL_CODE}");
    }
}

/// Returns whether an empty program links with this argument. LLD, gold and mold know it, but GNU
/// ld does not.
fn links_with(argument: &str) -> Option<bool> {
    let folder = env::var_os("OUT_DIR")?;
    let source = Path::new(&folder).join("empty.rs");
    std::fs::write(&source, "fn main() {}").ok()?;

    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(&source).arg("--out-dir").arg(&folder);
    rustc.arg("--target").arg(env::var_os("TARGET")?);
    rustc.arg(format!("-Clink-arg={argument}"));
    if let Ok(linker) = env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }

    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    Some(rustc.stderr(Stdio::null()).status().ok()?.success())
}
