//! Embeds the plugin SDKs, so that `plugin new` can copy one into the new project.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use clap::ValueEnum as _;

use super::template::{Language, name_of};

/// Embeds files of `sdk-wit`, each with its path there.
macro_rules! packed {
    ($($path:literal),* $(,)?) => {
        &[$(($path, include_bytes!(concat!("../../../../sdk-wit/", $path)).as_slice())),*]
    };
}

/// The contract between the broker and plugins.
pub(crate) const WIT: &str = include_str!("../../../../sdk-wit/wit/plugin.wit");

/// The WIT contract, and the SDK of each language. An SDK finds the contract beside its own folder.
const FILES: &[(&str, &[u8])] = packed![
    "README.md",
    "libraries.md",
    "wit/plugin.wit",
    "c/README.md",
    "c/fetch-cjson",
    "c/plugin.mk",
    "c/src/admission/plugin.c",
    "c/src/admission/plugin.h",
    "c/src/admission/plugin_component_type.o",
    "c/src/filter/plugin.c",
    "c/src/filter/plugin.h",
    "c/src/filter/plugin_component_type.o",
    "c/src/json.c",
    "c/src/lookups.c",
    "c/src/migrating/plugin.c",
    "c/src/migrating/plugin.h",
    "c/src/migrating/plugin_component_type.o",
    "c/src/millrace.c",
    "c/src/millrace.h",
    "c/src/millrace_rows.h",
    "c/src/router/plugin.c",
    "c/src/router/plugin.h",
    "c/src/router/plugin_component_type.o",
    "c/src/stateful/plugin.c",
    "c/src/stateful/plugin.h",
    "c/src/stateful/plugin_component_type.o",
    "c/src/stateful/state.c",
    "c/src/transform/plugin.c",
    "c/src/transform/plugin.h",
    "c/src/transform/plugin_component_type.o",
    "go/README.md",
    "go/admission/admission.go",
    "go/admission/export_wasip1.go",
    "go/filter/export_wasip1.go",
    "go/filter/filter.go",
    "go/go.mod",
    "go/internal/abi/memory_wasip1.go",
    "go/internal/abi/values_wasip1.go",
    "go/internal/export/events_wasip1.go",
    "go/internal/export/random_wasip1.go",
    "go/internal/export/results_wasip1.go",
    "go/internal/export/setup_wasip1.go",
    "go/internal/host/calls_wasip1.go",
    "go/internal/host/host.go",
    "go/internal/host/imports_wasip1.go",
    "go/internal/host/native.go",
    "go/internal/instance/call.go",
    "go/internal/instance/instance.go",
    "go/internal/instance/results.go",
    "go/log/log.go",
    "go/lookups/lookups.go",
    "go/migrating/export_wasip1.go",
    "go/migrating/migrating.go",
    "go/plugin/event.go",
    "go/plugin/failure.go",
    "go/plugin/object.go",
    "go/plugin/output.go",
    "go/plugin/plugin.go",
    "go/plugin/problem.go",
    "go/plugintest/event.go",
    "go/plugintest/harness.go",
    "go/plugintest/lookups.go",
    "go/plugintest/stateful.go",
    "go/plugintest/stateless.go",
    "go/plugintest/store.go",
    "go/router/export_wasip1.go",
    "go/router/router.go",
    "go/state/state.go",
    "go/stateful/export_wasip1.go",
    "go/stateful/stateful.go",
    "go/timers/timers.go",
    "go/transform/export_wasip1.go",
    "go/transform/transform.go",
    "javascript/README.md",
    "javascript/package.json",
    "javascript/src/async/harness.js",
    "javascript/src/async/install.js",
    "javascript/src/async/loop.js",
    "javascript/src/async/lower.js",
    "javascript/src/async/promise.js",
    "javascript/src/async/queue.js",
    "javascript/src/async/stuck.js",
    "javascript/src/build.js",
    "javascript/src/bundle.js",
    "javascript/src/collation.js",
    "javascript/src/component.js",
    "javascript/src/crypto/hashes.js",
    "javascript/src/crypto/public.js",
    "javascript/src/crypto/subtle.js",
    "javascript/src/dates.js",
    "javascript/src/digest.js",
    "javascript/src/digits.js",
    "javascript/src/document.js",
    "javascript/src/event.js",
    "javascript/src/files.js",
    "javascript/src/globals.js",
    "javascript/src/index.d.ts",
    "javascript/src/index.js",
    "javascript/src/indian.js",
    "javascript/src/intl.js",
    "javascript/src/json.js",
    "javascript/src/link.js",
    "javascript/src/locale.js",
    "javascript/src/lookups.js",
    "javascript/src/modules.js",
    "javascript/src/native-in-node.js",
    "javascript/src/native.wasm",
    "javascript/src/native.wit",
    "javascript/src/needs.js",
    "javascript/src/node/buffer.cjs",
    "javascript/src/node/crypto.cjs",
    "javascript/src/node/globals.js",
    "javascript/src/node/net.cjs",
    "javascript/src/node/os.cjs",
    "javascript/src/node/performance.js",
    "javascript/src/node/process.cjs",
    "javascript/src/node/stream.cjs",
    "javascript/src/node/strict.cjs",
    "javascript/src/node/timers.cjs",
    "javascript/src/node/tty.cjs",
    "javascript/src/node/unavailable.cjs",
    "javascript/src/node/url.cjs",
    "javascript/src/node/util.cjs",
    "javascript/src/node/waiting.js",
    "javascript/src/numbers.js",
    "javascript/src/options.js",
    "javascript/src/output.js",
    "javascript/src/plurals.js",
    "javascript/src/quickjs.js",
    "javascript/src/random.js",
    "javascript/src/register.js",
    "javascript/src/sourcemap.js",
    "javascript/src/stack.js",
    "javascript/src/state.js",
    "javascript/src/store.js",
    "javascript/src/tables.js",
    "javascript/src/testing.d.ts",
    "javascript/src/testing.js",
    "javascript/src/text.js",
    "javascript/src/utf8.js",
    "javascript/src/visible-intl.js",
    "javascript/src/zones.js",
    "python/README.md",
    "python/millrace_plugin/__init__.py",
    "python/millrace_plugin/__main__.py",
    "python/millrace_plugin/answer.py",
    "python/millrace_plugin/causes.py",
    "python/millrace_plugin/component.py",
    "python/millrace_plugin/dependencies.py",
    "python/millrace_plugin/digest.py",
    "python/millrace_plugin/document.py",
    "python/millrace_plugin/entropy.py",
    "python/millrace_plugin/event.py",
    "python/millrace_plugin/exchange.py",
    "python/millrace_plugin/failure.py",
    "python/millrace_plugin/files.py",
    "python/millrace_plugin/folders.py",
    "python/millrace_plugin/guards.py",
    "python/millrace_plugin/inline_lookups.py",
    "python/millrace_plugin/inputs.py",
    "python/millrace_plugin/instance.py",
    "python/millrace_plugin/jsontext.py",
    "python/millrace_plugin/lookups.py",
    "python/millrace_plugin/native.py",
    "python/millrace_plugin/plugin.py",
    "python/millrace_plugin/preload.py",
    "python/millrace_plugin/py.typed",
    "python/millrace_plugin/snapshot.py",
    "python/millrace_plugin/splice.py",
    "python/millrace_plugin/splice.wasm",
    "python/millrace_plugin/standins.py",
    "python/millrace_plugin/state.py",
    "python/millrace_plugin/store.py",
    "python/millrace_plugin/testing.py",
    "rust/Cargo.toml",
    "rust/README.md",
    "rust/src/admission.rs",
    "rust/src/allocator.rs",
    "rust/src/bindings.rs",
    "rust/src/change.rs",
    "rust/src/description.rs",
    "rust/src/event.rs",
    "rust/src/export.rs",
    "rust/src/failure.rs",
    "rust/src/filter.rs",
    "rust/src/lib.rs",
    "rust/src/log.rs",
    "rust/src/lookups.rs",
    "rust/src/migrating.rs",
    "rust/src/object.rs",
    "rust/src/object/syntax.rs",
    "rust/src/output.rs",
    "rust/src/problem.rs",
    "rust/src/refusal.rs",
    "rust/src/router.rs",
    "rust/src/state.rs",
    "rust/src/stateful.rs",
    "rust/src/testing.rs",
    "rust/src/testing/event.rs",
    "rust/src/testing/harness.rs",
    "rust/src/testing/lookups.rs",
    "rust/src/testing/stateful.rs",
    "rust/src/testing/store.rs",
    "rust/src/timers.rs",
    "rust/src/transform.rs",
    "rust/src/wishes.rs",
];

/// Writes the WIT contract and the SDK of `language` into `dir`.
///
/// # Errors
/// When a file cannot be written.
pub(crate) fn write(dir: &Path, language: Language) -> Result<()> {
    let languages = Language::value_variants().iter();
    let others: Vec<_> = languages.filter(|other| **other != language).collect();
    for (path, content) in FILES {
        let path = Path::new(path);
        if !others.iter().any(|other| path.starts_with(name_of(*other))) {
            write_file(&dir.join(path), content)?;
        }
    }
    Ok(())
}

/// Writes a file, and creates its parent directories.
pub(crate) fn write_file(path: &Path, content: &[u8]) -> Result<()> {
    let dir = path.parent().unwrap_or(path);
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::PathBuf;

    use super::*;

    /// The directories that must be embedded completely. Examples and tests are outside of them.
    const SDK_DIRECTORIES: &[&str] = &[
        "c/src",
        "go/admission",
        "go/filter",
        "go/internal",
        "go/log",
        "go/lookups",
        "go/migrating",
        "go/plugin",
        "go/plugintest",
        "go/router",
        "go/state",
        "go/stateful",
        "go/timers",
        "go/transform",
        "javascript/src",
        "python/millrace_plugin",
        "rust/src",
        "wit",
    ];

    /// Lists all files below a directory of `sdk-wit`, recursively.
    fn files_below(dir: &str) -> Vec<String> {
        let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../sdk-wit");
        let mut found = Vec::new();
        for entry in fs::read_dir(root.join(dir)).expect("the SDK") {
            let entry = entry.expect("an entry");
            let path = format!("{dir}/{}", entry.file_name().display());
            if path.ends_with("/__pycache__") || path.ends_with("_test.go") {
                continue;
            }
            if entry.path().is_dir() {
                found.extend(files_below(&path));
            } else {
                found.push(path);
            }
        }
        found
    }

    #[test]
    fn each_sdk_is_packed_whole() {
        let packed = FILES.iter().map(|(path, _)| (*path).to_owned());
        let is_below = |path: &String| {
            SDK_DIRECTORIES
                .iter()
                .any(|dir| Path::new(path).starts_with(dir))
        };
        let packed: BTreeSet<_> = packed.filter(is_below).collect();
        let on_disk: BTreeSet<_> = SDK_DIRECTORIES
            .iter()
            .flat_map(|dir| files_below(dir))
            .collect();
        assert_eq!(packed, on_disk);
    }
}
