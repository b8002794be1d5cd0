//! Checks the structural rules of `CONTRIBUTING.md` that no lint covers.

mod cycles;
mod environment;
mod references;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use millrace_tests::repository;

/// Slow to build or to replace: each one is named in one manifest only.
const HEAVY: [(&str, &str); 5] = [
    ("fjall", "broker/store/Cargo.toml"),
    ("jsonschema", "broker/service/Cargo.toml"),
    ("openraft", "broker/cluster/Cargo.toml"),
    ("rustls", "broker/trust/Cargo.toml"),
    ("wasmtime", "plugins/host/Cargo.toml"),
];

/// Folders that hold what is built, fetched or stored, not what is written.
const NOT_SOURCES: [&str; 7] = [
    ".git",
    ".cache",
    "target",
    "node_modules",
    "dist",
    "__pycache__",
    "millrace-data",
];

/// Everything that may lie at the top, apart from dot-files.
const TOP_LEVEL: [&str; 13] = [
    "Cargo.toml",
    "Cargo.lock",
    "clippy.toml",
    "deny.toml",
    "README.md",
    "CONTRIBUTING.md",
    "CHANGELOG.md",
    "LICENSE",
    "broker",
    "plugins",
    "sdk-wit",
    "tests",
    "examples",
];

const FILE_LINES_MAX: usize = 500;

#[test]
fn each_heavy_dependency_is_named_in_one_manifest() {
    let mut named: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for manifest in sources("Cargo.toml") {
        let text = fs::read_to_string(&manifest).expect("a manifest");
        // Dev-dependencies do not slow down the build of the product.
        let text = text.split("[dev-dependencies]").next().unwrap_or(&text);
        for (dependency, _) in HEAVY {
            if dependencies(text).any(|(name, _)| name == dependency) {
                named
                    .entry(dependency)
                    .or_default()
                    .push(relative(&manifest));
            }
        }
    }
    let allowed = HEAVY.map(|(dependency, path)| (dependency, vec![path.to_owned()]));
    assert_eq!(named, BTreeMap::from(allowed));
}

#[test]
fn numbers_of_the_rules_never_wrap_in_a_release() {
    let text = fs::read_to_string(repository().join("Cargo.toml")).expect("there");
    for prefix in [
        "millrace-event = ",
        "millrace-machine = ",
        "millrace-model = ",
    ] {
        let profile = |line: &&str| line.starts_with(prefix) && line.contains("opt-level = 3");
        let line = text.lines().find(profile).expect("a profile of its own");
        assert!(line.contains("overflow-checks = true"), "{line}");
    }
}

#[test]
fn the_machine_links_the_model_and_nothing_that_acts() {
    let text = fs::read_to_string(repository().join("broker/machine/Cargo.toml")).expect("there");
    let acting = [
        "axum", "futures", "hyper", "rand", "rustix", "tempfile", "tokio", "tracing", "uuid",
    ];
    for (name, table) in dependencies(&text) {
        if table != "dependencies" {
            continue;
        }
        let foreign = name.starts_with("millrace-") && name != "millrace-model";
        assert!(!foreign, "the machine depends on {name}");
        assert!(!acting.contains(&name), "the machine depends on {name}");
    }
}

#[test]
fn the_command_line_and_the_load_generator_know_the_broker_by_http_alone() {
    // `trust` and `platform` know nothing of the broker: they wrap TLS and system calls.
    for (folder, linked) in [
        ("cli", &["millrace-trust"][..]),
        (
            "bench",
            &["millrace-platform", "millrace-cli", "millrace-trust"],
        ),
    ] {
        let manifest = repository().join(format!("broker/{folder}/Cargo.toml"));
        let text = fs::read_to_string(manifest).expect("there");
        let names = dependencies(&text).map(|(name, _)| name);
        let crates: Vec<&str> = names.filter(|it| it.starts_with("millrace")).collect();
        assert_eq!(crates, linked, "{folder}");
    }
}

/// Blank lines and comments do not count, so that nobody saves on them.
fn code_lines(source: &str) -> usize {
    let lines = source.lines().map(str::trim);
    lines
        .filter(|line| !line.is_empty() && !line.starts_with("//"))
        .count()
}

#[test]
fn only_code_counts_towards_the_length_of_a_file() {
    assert_eq!(code_lines("//! A\n\nfn a() { // B\n    // C\n    \n}\n"), 2);
}

#[test]
fn no_source_file_is_too_long() {
    let long: Vec<String> = sources(".rs")
        .filter_map(|file| {
            let lines = code_lines(&fs::read_to_string(&file).expect("text"));
            (lines > FILE_LINES_MAX).then(|| format!("{}: {lines} lines", relative(&file)))
        })
        .collect();
    assert!(long.is_empty(), "over {FILE_LINES_MAX}: {long:#?}");
}

#[test]
fn the_top_level_has_no_stray_entries() {
    let entries = fs::read_dir(repository()).expect("the repository");
    let names = entries.map(|entry| entry.expect("an entry").file_name());
    let stray: Vec<String> = names
        .map(|name| name.to_string_lossy().into_owned())
        .filter(|name| !name.starts_with('.') && !NOT_SOURCES.contains(&name.as_str()))
        .filter(|name| !TOP_LEVEL.contains(&name.as_str()))
        .collect();
    assert!(stray.is_empty(), "not at the top level: {stray:?}");
}

#[test]
fn no_crate_or_module_has_a_catch_all_name() {
    let catch_alls = ["util", "utils", "common", "helpers", "misc"];
    let found: Vec<String> = sources("")
        .filter(|path| {
            let stem = path.file_stem().unwrap_or_default().to_string_lossy();
            let parents = path.ancestors().skip(1).filter_map(Path::file_name);
            let rust = path.extension().is_some_and(|end| end == "rs");
            rust && (catch_alls.contains(&stem.as_ref())
                || parents
                    .into_iter()
                    .any(|name| catch_alls.contains(&&*name.to_string_lossy())))
        })
        .map(|path| relative(&path))
        .collect();
    assert!(found.is_empty(), "name what it does: {found:?}");
}

#[test]
fn no_crate_has_an_import_cycle() {
    let read = |file: PathBuf| (relative(&file), fs::read_to_string(&file).expect("text"));
    let all: Vec<(String, String)> = sources(".rs").map(read).collect();
    let mut found = Vec::new();
    let folders = all.iter().filter_map(|(path, _)| path.split_once("/src/"));
    for folder in folders.map(|(folder, _)| folder).collect::<BTreeSet<_>>() {
        let src = format!("{folder}/src/");
        let files: Vec<(&str, &str)> = all
            .iter()
            .filter_map(|(path, text)| Some((path.strip_prefix(&src)?, text.as_str())))
            .collect();
        for cycle in cycles::find(&files) {
            found.push(format!("{src}: {}", cycle.join(", ")));
        }
    }
    assert!(
        found.is_empty(),
        "move the shared items into a module that imports neither side: {found:#?}"
    );
}

#[test]
fn every_rule_of_queues_names_a_test_that_exists() {
    let rules = repository().join("broker/docs/reference/queue-rules.md");
    let rules = fs::read_to_string(rules).expect("the rules");
    let rows = rules.lines().filter_map(|line| line.strip_suffix(" |"));
    let named = rows.filter_map(|row| row.rsplit_once(" | "));
    let named = named.flat_map(|(_, tests)| tests.split('`').skip(1).step_by(2));
    let named: BTreeSet<&str> = named.collect();
    assert!(named.len() > 40, "{named:?}");
    let mut code = String::new();
    for path in sources(".rs") {
        code += &fs::read_to_string(path).expect("a source");
    }
    let scripts = repository().join("broker/machine/tests/scripts");
    let is_there = |name: &&&str| {
        scripts.join(format!("{name}.txt")).is_file() || code.contains(&format!("fn {name}("))
    };
    let missing: Vec<_> = named.iter().filter(|name| !is_there(name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

/// Every file of ours below the root whose name ends with `end`.
fn sources(end: &str) -> impl Iterator<Item = PathBuf> {
    let mut files = Vec::new();
    let mut folders = vec![repository().to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder") {
            let path = entry.expect("an entry").path();
            let name = path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();
            if path.is_dir() && !NOT_SOURCES.contains(&name.as_str()) {
                folders.push(path);
            } else if name.ends_with(end) && path.is_file() {
                files.push(path);
            }
        }
    }
    files.into_iter()
}

fn relative(path: &Path) -> String {
    let path = path.strip_prefix(repository()).expect("below the root");
    path.display().to_string()
}

/// Name and table of every dependency in a manifest, also as `[dependencies.NAME]`.
fn dependencies(manifest: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut table = "";
    manifest.lines().filter_map(move |line| {
        if let Some(header) = line.strip_prefix('[') {
            table = header.trim_end_matches(']');
            let (kind, name) = table.rsplit_once('.')?;
            return kind.ends_with("dependencies").then_some((name, kind));
        }
        let end = line.find(|c: char| !(c.is_ascii_alphanumeric() || c == '-' || c == '_'))?;
        (end > 0 && table.ends_with("dependencies")).then_some((&line[..end], table))
    })
}
