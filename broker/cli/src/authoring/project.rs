//! Builds and tests a plugin project with the tools of its language.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use clap::Args;

use super::{cargo, go, tool};
use crate::output;

/// The file to which all languages except Rust write the component.
const COMPONENT: &str = "plugin.wasm";

/// The build system of a project.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BuildSystem {
    Cargo,
    Make,
    Npm,
    Python,
    Go,
}

/// The file that identifies each build system. The first match counts, so a Go module can have a
/// build of its own in a `Makefile`.
const MARKERS: [(&str, BuildSystem); 5] = [
    ("Cargo.toml", BuildSystem::Cargo),
    ("Makefile", BuildSystem::Make),
    ("package.json", BuildSystem::Npm),
    ("plugin.py", BuildSystem::Python),
    ("go.mod", BuildSystem::Go),
];

#[derive(Debug, Args)]
pub(crate) struct BuildArgs {
    /// Directory of the plugin
    #[arg(default_value = ".")]
    dir: PathBuf,
}

/// Compiles the plugin, and prints the path of its component.
pub(crate) fn build(args: &BuildArgs) -> Result<()> {
    let component = compile(&args.dir)?;
    output::write(format!("{}\n", component.display()).as_bytes())
}

/// Compiles the plugin in `dir`, and returns the path of its component.
///
/// # Errors
/// When the directory has no plugin, a tool is missing, or the plugin does not compile.
pub(crate) fn compile(dir: &Path) -> Result<PathBuf> {
    let component = dir.join(COMPONENT);
    let command_line: &[&str] = match build_system(dir)? {
        BuildSystem::Cargo => return cargo::compile(dir),
        BuildSystem::Go => return go::compile(dir, &component).map(|()| component),
        BuildSystem::Make => &["make", "--silent"],
        BuildSystem::Npm => &["npm", "run", "--silent", "build"],
        BuildSystem::Python => &["python3", "-m", "millrace_plugin"],
    };
    run(dir, command_line, &[])?;
    if !component.is_file() {
        let command_line = command_line.join(" ");
        bail!(
            "`{command_line}` did not produce {COMPONENT} in {}",
            dir.display()
        );
    }
    Ok(component)
}

/// Runs the plugin's native tests.
///
/// # Errors
/// When the directory has no plugin, a tool is missing, or a test fails.
pub(crate) fn test(dir: &Path, extra_arguments: &[String]) -> Result<()> {
    let command_line: &[&str] = match build_system(dir)? {
        BuildSystem::Cargo => &["cargo", "test"],
        // Make builds the plugins in C, which have no native tests.
        BuildSystem::Make => return Ok(()),
        BuildSystem::Npm => &["npm", "test", "--silent", "--"],
        BuildSystem::Python => &["python3", "-m", "unittest"],
        BuildSystem::Go => &["go", "test", "./..."],
    };
    run(dir, command_line, extra_arguments)
}

fn build_system(dir: &Path) -> Result<BuildSystem> {
    let Some((_, build_system)) = MARKERS
        .iter()
        .find(|(marker, _)| dir.join(marker).is_file())
    else {
        let markers = MARKERS.map(|(marker, _)| marker).join(", ");
        bail!(
            "{} has none of {markers}; create a plugin with `millrace plugin new NAME`",
            dir.display()
        );
    };
    if *build_system == BuildSystem::Npm && !dir.join("node_modules").is_dir() {
        let dir = dir.display();
        bail!("the plugin's dependencies in {dir} are not installed\n  npm install");
    }
    if *build_system == BuildSystem::Go {
        go::check_version(dir)?;
    }
    Ok(*build_system)
}

fn run(dir: &Path, command_line: &[&str], extra_arguments: &[String]) -> Result<()> {
    let (program, fixed_arguments) = command_line
        .split_first()
        .context("the command line is empty")?;
    let mut command = Command::new(program);
    command.args(fixed_arguments).args(extra_arguments);
    tool::run(&mut command, &command_line.join(" "), dir)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn errors_name_what_a_directory_lacks() {
        let folder = tempfile::tempdir().expect("a directory");
        let error = compile(folder.path()).expect_err("nothing is there");
        let error = error.to_string();
        assert!(
            error.contains("has none of Cargo.toml, Makefile"),
            "{error}"
        );
        assert!(error.contains("millrace plugin new"), "{error}");
        fs::write(folder.path().join("package.json"), "{}").expect("written");
        let error = compile(folder.path()).expect_err("no packages").to_string();
        assert!(error.ends_with("npm install"), "{error}");
    }

    #[test]
    fn compile_returns_the_component_or_reports_the_failed_command() {
        let folder = tempfile::tempdir().expect("a directory");
        let makefile = folder.path().join("Makefile");
        fs::write(&makefile, "all:\n\t@echo component > plugin.wasm\n").expect("written");
        let component = compile(folder.path()).expect("made");
        assert_eq!(component, folder.path().join(COMPONENT));
        fs::write(&makefile, "all:\n\t@false\n").expect("written");
        let error = compile(folder.path()).expect_err("it fails").to_string();
        assert!(error.starts_with("`make --silent` failed in "), "{error}");
    }
}
