//! The directory of a plugin: the tools of its language build it, and run its tests.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use clap::Args;

use super::cargo;
use crate::output;

/// Where the tools of all languages but Rust put the component.
const COMPONENT: &str = "plugin.wasm";

/// The tools of a plugin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tools {
    Cargo,
    Make,
    Npm,
    Python,
}

/// The files by which the tools of a directory are recognized.
const MARKS: [(&str, Tools); 4] = [
    ("Cargo.toml", Tools::Cargo),
    ("Makefile", Tools::Make),
    ("package.json", Tools::Npm),
    ("plugin.py", Tools::Python),
];

#[derive(Debug, Args)]
pub(crate) struct BuildArgs {
    /// Directory of the plugin
    #[arg(default_value = ".")]
    dir: PathBuf,
}

/// Compiles the plugin, and prints where the component is.
pub(crate) fn build(args: &BuildArgs) -> Result<()> {
    let component = built(&args.dir)?;
    output::write(format!("{}\n", component.display()).as_bytes())
}

/// Compiles the plugin in this directory, and gives the path of its component.
///
/// # Errors
/// When the directory has no plugin, a tool is missing, or the plugin does not compile.
pub(crate) fn built(dir: &Path) -> Result<PathBuf> {
    let line: &[&str] = match tools(dir)? {
        Tools::Cargo => return cargo::built(dir),
        Tools::Make => &["make", "--silent"],
        Tools::Npm => &["npm", "run", "--silent", "build"],
        Tools::Python => &["python3", "-m", "millrace_plugin"],
    };
    run(dir, line, &[])?;
    let component = dir.join(COMPONENT);
    if !component.is_file() {
        let line = line.join(" ");
        bail!("`{line}` did not produce {COMPONENT} in {}", dir.display());
    }
    Ok(component)
}

/// Runs the tests that the plugin has in its own language. In C, it has none.
///
/// # Errors
/// When the directory has no plugin, a tool is missing, or a test fails.
pub(crate) fn test(dir: &Path, arguments: &[String]) -> Result<()> {
    let line: &[&str] = match tools(dir)? {
        Tools::Cargo => &["cargo", "test"],
        Tools::Make => return Ok(()),
        Tools::Npm => &["npm", "test", "--silent", "--"],
        Tools::Python => &["python3", "-m", "unittest"],
    };
    run(dir, line, arguments)
}

fn tools(dir: &Path) -> Result<Tools> {
    let found = MARKS.iter().find(|(mark, _)| dir.join(mark).is_file());
    let Some((_, tools)) = found else {
        let marks = MARKS.map(|(mark, _)| mark).join(", ");
        bail!(
            "{} has none of {marks}; create a plugin with `millrace plugin new NAME`",
            dir.display()
        );
    };
    if *tools == Tools::Npm && !dir.join("node_modules").is_dir() {
        let dir = dir.display();
        bail!("the plugin's dependencies in {dir} are not installed\n  npm install");
    }
    Ok(*tools)
}

/// Runs a tool in this directory. What the tool prints is no output of this program.
fn run(dir: &Path, line: &[&str], arguments: &[String]) -> Result<()> {
    let (tool, options) = line.split_first().context("a tool")?;
    let mut command = Command::new(tool);
    command.args(options).args(arguments).current_dir(dir);
    let status = command.stdout(io::stderr()).status();
    let status = status.with_context(|| format!("cannot run {tool}; is it installed?"))?;
    if !status.success() {
        bail!("`{}` failed in {}", line.join(" "), dir.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn what_a_directory_lacks_is_told() {
        let folder = tempfile::tempdir().expect("a directory");
        let error = built(folder.path()).expect_err("nothing is there");
        let error = error.to_string();
        assert!(
            error.contains("has none of Cargo.toml, Makefile"),
            "{error}"
        );
        assert!(error.contains("millrace plugin new"), "{error}");
        fs::write(folder.path().join("package.json"), "{}").expect("written");
        let error = built(folder.path()).expect_err("no packages").to_string();
        assert!(error.ends_with("npm install"), "{error}");
    }

    #[test]
    fn the_component_is_what_the_tool_makes() {
        let folder = tempfile::tempdir().expect("a directory");
        let makefile = folder.path().join("Makefile");
        fs::write(&makefile, "all:\n\t@echo component > plugin.wasm\n").expect("written");
        let component = built(folder.path()).expect("made");
        assert_eq!(component, folder.path().join(COMPONENT));
        fs::write(&makefile, "all:\n\t@false\n").expect("written");
        let error = built(folder.path()).expect_err("it fails").to_string();
        assert!(error.starts_with("`make --silent` failed in "), "{error}");
    }
}
