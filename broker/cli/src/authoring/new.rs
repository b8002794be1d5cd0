//! `millrace plugin new`: creates a plugin project that compiles and has tests.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use clap::Args;

use super::template::{Language, SDK, World, name_of};
use super::{cargo, go, sdk};
use crate::failure::Usage;
use crate::output;

#[derive(Debug, Args)]
pub(crate) struct NewArgs {
    /// Name of the plugin and of its new directory
    name: String,
    /// Kind of plugin
    #[arg(
        long = "kind",
        alias = "world",
        value_name = "KIND",
        value_enum,
        default_value = "router"
    )]
    world: World,
    /// Programming language
    #[arg(
        long = "lang",
        value_name = "LANGUAGE",
        value_enum,
        default_value = "rust"
    )]
    language: Language,
    /// Deprecated: use the Rust SDK in this directory instead of a copy
    #[arg(long, value_name = "DIR", hide = true)]
    sdk: Option<PathBuf>,
}

/// The command that installs the C toolchain on Debian.
const C_TOOLS: &str = "sudo apt install clang make dpkg-dev wasi-libc libclang-rt-dev-wasm32";

/// Uses a virtual environment, because Debian's Python installs no packages outside of one.
const PYTHON_TOOLS: &str =
    "python3 -m venv .venv && . .venv/bin/activate && pip install -r requirements.txt";

/// Creates the project below the current directory, and prints the next steps.
///
/// # Errors
/// When the directory exists, the name is invalid, or a file cannot be written.
pub(crate) fn run(args: &NewArgs) -> Result<()> {
    write(Path::new("."), args)?;

    let name = &args.name;
    let source = args.language.source();
    let mut text = format!("Created {name}/. The plugin is {name}/{source}");
    if args.sdk.is_none() {
        text.push_str(&format!(", and the guide is {name}/{SDK}/README.md"));
    }
    text.push_str(".\n\nNext:\n");
    text.push_str(&format!("  cd {name}\n"));
    if let Some(tools) = missing_tools(args.language) {
        text.push_str(&format!("  {tools}\n"));
    }
    text.push_str("  millrace plugin test\n  millrace plugin build\n\n");
    text.push_str("Give the built file as `wasm:` in millrace.yaml, and run `millrace apply`.\n");
    output::write(text.as_bytes())
}

/// Returns the command that installs what the language needs.
fn missing_tools(language: Language) -> Option<&'static str> {
    match language {
        Language::Rust => {
            let target = cargo::find_target(Path::new("."), cargo::WASI);
            target.err().map(|missing| missing.remedy())
        }
        Language::C => Some(C_TOOLS),
        Language::Javascript => Some("npm install"),
        Language::Python => Some(PYTHON_TOOLS),
        Language::Go => go::check_version(Path::new(".")).err().map(|_| go::REMEDY),
    }
}

fn write(parent: &Path, args: &NewArgs) -> Result<()> {
    check_name(&args.name)?;
    let root = parent.join(&args.name);
    if root.exists() {
        bail!("{} already exists", root.display());
    }
    let external_sdk = args
        .sdk
        .as_deref()
        .map(|dir| sdk_path(dir, args.language))
        .transpose()?;
    for (file, template) in args.language.files(args.world) {
        let mut text = fill_in(template, &args.name, args.world);
        if let Some(path) = &external_sdk {
            text = text.replace(&format!("\"{SDK}/rust\""), path);
        }
        sdk::write_file(&root.join(file), text.as_bytes())?;
    }
    if external_sdk.is_some() {
        return Ok(());
    }
    if args.language == Language::Python {
        // Python looks for packages beside the plugin.
        let package = Path::new(SDK).join("python/millrace_plugin");
        symlink(package, root.join("millrace_plugin"))?;
    }
    sdk::write(&root.join(SDK), args.language)
}

/// Returns the directory of `--sdk` as a quoted string for `Cargo.toml`.
fn sdk_path(dir: &Path, language: Language) -> Result<String> {
    if language != Language::Rust || !dir.join("Cargo.toml").is_file() {
        let why = "must be the directory of the Rust SDK, for a plugin in Rust";
        return Err(Usage::new(format!("--sdk {}: {why}", dir.display())).into());
    }
    // TOML reads the escapes of JSON.
    Ok(serde_json::to_string(&dir.canonicalize()?)?)
}

/// Checks that `name` is valid for both a crate and a plugin.
fn check_name(name: &str) -> Result<(), Usage> {
    let is_valid = name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.len() <= 64
        && name.chars().all(|character| {
            character.is_ascii_alphanumeric() || character == '-' || character == '_'
        });
    if is_valid {
        return Ok(());
    }
    Err(Usage::new(format!(
        "`{name}` is not a valid plugin name: use up to 64 letters, digits, `-` and `_`, starting \
         with a letter"
    )))
}

fn fill_in(template: &str, name: &str, world: World) -> String {
    let words = name.split(['-', '_']).filter(|word| !word.is_empty());
    let type_name: String = words
        .map(|word| word[..1].to_uppercase() + &word[1..])
        .collect();
    template
        .replace("@name@", name)
        .replace("@crate@", &name.replace('-', "_"))
        .replace("@type@", &type_name)
        .replace("@kind@", &name_of(&world))
        .replace("@sdk@", SDK)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::ValueEnum as _;

    use super::*;

    #[test]
    fn every_template_is_filled_in_completely() {
        for (language, world) in Language::value_variants()
            .iter()
            .flat_map(|language| World::value_variants().iter().map(move |it| (language, it)))
        {
            let dir = tempfile::tempdir().expect("a directory");
            let args = NewArgs {
                name: "order-router2".to_owned(),
                world: *world,
                language: *language,
                sdk: None,
            };
            write(dir.path(), &args).expect("written");
            let root = dir.path().join("order-router2");
            for (file, _) in language.files(*world) {
                let text = fs::read_to_string(root.join(file)).expect("readable");
                assert!(!text.contains('@'), "{file}: {text}");
            }
            let source = fs::read_to_string(root.join(language.source())).expect("readable");
            assert!(source.contains("order-router2"), "{source}");
            let guide = root.join(SDK).join(name_of(language)).join("README.md");
            assert!(guide.is_file(), "{}", guide.display());
            assert!(write(dir.path(), &args).is_err(), "nothing is overwritten");
        }
    }

    #[test]
    fn names_that_cargo_or_the_broker_would_refuse_are_refused() {
        for name in ["", "1a", "a b", "../a", "ü", "a.b"] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
