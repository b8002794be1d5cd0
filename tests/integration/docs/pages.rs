//! Runs the commands in the README and the manual.
//!
//! The `sh` blocks of a page run in one shell, and each must print the output that follows it on the
//! page. With `UPDATE=1`, `each_page_runs_on_an_empty_broker` rewrites output that has changed or
//! contains a `…`.

use std::env;
use std::fmt::Write as _;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;

use millrace_tests::{Broker, Cli, millrace, repository};
use tempfile::TempDir;

use crate::docs::shown::is_shown;

/// Where the pages say that the broker listens.
const SERVERS: [&str; 2] = ["http://127.0.0.1:7440", "http://localhost:7440"];

/// Printed behind each command, so that their outputs can be told apart.
const END: &str = "--- end of block";

/// Pages that are tried at one time: most of their time is waiting.
const PAGES_MAX: usize = 4;

/// Commands that report on the whole broker, so that their output depends on earlier pages.
const GLOBAL_COMMANDS: [&str; 4] = [
    "millrace backup",
    "millrace doctor",
    "millrace restore",
    "millrace top --",
];

/// Stops the nodes that a page started, and ends a loop that waits in vain.
const PRELUDE: &str = r#"set -euo pipefail
trap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT
sleep() { [ $SECONDS -lt 600 ] && command sleep "$@"; }
"#;

/// A block of commands, and the output that the page shows behind it.
struct Block {
    commands: String,
    output: Option<String>,
}

#[test]
#[ignore = "needs curl and jq; run by tests/run integration"]
fn each_page_runs_on_an_empty_broker() {
    let is_update = env::var_os("UPDATE").is_some();
    let pages = pages();
    let remaining = Mutex::new(pages.iter());
    let next = || remaining.lock().expect("not poisoned").next();
    thread::scope(|scope| {
        for _ in 0..PAGES_MAX {
            scope.spawn(|| {
                while let Some(page) = next() {
                    Reader::new().follow(page, &blocks(&read(page)), is_update);
                }
            });
        }
    });
}

/// Fails if two tutorials use the same name, or one depends on the broker being empty.
#[test]
#[ignore = "needs curl and jq; run by tests/run --long tutorials"]
fn the_pages_run_in_order_on_one_broker() {
    let reader = Reader::new();
    for page in pages() {
        let mut blocks = blocks(&read(&page));
        // These pages start nodes of their own.
        if blocks.iter().any(|it| it.commands.contains("--cluster ")) {
            continue;
        }
        for block in &mut blocks {
            let is_global = |command| block.commands.contains(command);
            if GLOBAL_COMMANDS.into_iter().any(is_global) {
                block.output = None;
            }
        }
        reader.follow(&page, &blocks, false);
    }
}

/// The README and the pages of the manual that have commands, in the order of the contents.
fn pages() -> Vec<PathBuf> {
    let docs = repository().join("broker/docs");
    let contents = read(&docs.join("README.md"));
    let items = contents.lines().filter(|line| line.starts_with("- ["));
    let links = items.filter_map(|item| item.split_once("](")?.1.split(')').next());
    let manual = links.filter(|link| !link.starts_with("../"));
    let mut pages = vec![repository().join("README.md")];
    pages.extend(manual.map(|link| docs.join(link)));
    pages.retain(|page| read(page).contains("\n```sh\n"));
    assert!(pages.len() > 15, "{pages:?}");
    pages
}

fn read(page: &Path) -> String {
    fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()))
}

/// What a reader starts with: an empty broker, and an empty directory.
pub(crate) struct Reader {
    pub(crate) broker: Broker,
    folder: TempDir,
}

impl Reader {
    pub(crate) fn new() -> Self {
        let broker = Broker::start_with_env(&[
            ("MILLRACE_PUSH_ALLOW", "127.0.0.1/32"),
            ("MILLRACE_REPLY_ALLOW", "127.0.0.1/32"),
        ]);
        let folder = tempfile::tempdir().expect("a folder");
        Self { broker, folder }
    }

    /// Runs the example of the README, which needs nothing but the binary.
    pub(crate) fn follow_readme(&self) {
        let page = repository().join("README.md");
        let blocks = blocks(&read(&page));
        assert!(blocks.iter().any(|block| block.output.is_some()));
        self.follow(&page, &blocks, false);
    }

    /// Runs the blocks of a page and compares their output with what the page shows.
    fn follow(&self, page: &Path, blocks: &[Block], is_update: bool) {
        let printed = run(page, &self.broker, blocks, self.folder.path());
        for (block, printed) in blocks.iter().zip(&printed) {
            let Some(shown) = &block.output else { continue };
            // The doctor adds a finding if the temporary directory is on tmpfs or overlayfs.
            if printed.contains("stores its data on ") {
                continue;
            }
            let (printed, shown) = (printed.trim(), shown.trim());
            if is_update {
                update(page, shown, &printed.replace(self.broker.url(), SERVERS[0]));
            } else {
                let (name, commands) = (page.display(), &block.commands);
                assert!(
                    is_shown(printed, shown),
                    "{name}: {commands}printed\n{printed}\nbut the page shows\n{shown}"
                );
            }
        }
    }
}

/// Writes what was printed into the page, in place of what the page shows.
fn update(page: &Path, shown: &str, printed: &str) {
    if shown.contains('…') || !is_shown(printed, shown) {
        let text = fs::read_to_string(page).expect("text");
        let text = text.replacen(&format!("\n{shown}\n```"), &format!("\n{printed}\n```"), 1);
        fs::write(page, text).expect("a file that can be written");
    }
}

/// The blocks marked `sh`, each with the block that shows its output: the next one, unless that has
/// commands, too.
fn blocks(text: &str) -> Vec<Block> {
    let mut found: Vec<Block> = Vec::new();
    let mut is_next = false;
    for block in text.split("\n```").skip(1).step_by(2) {
        let (mark, text) = block.split_once('\n').expect("a mark and lines");
        match mark {
            "sh" => found.push(Block {
                commands: text.to_owned() + "\n",
                output: None,
            }),
            "text" | "json" if is_next => {
                let commands = found.last_mut().expect("commands came before");
                commands.output = Some(text.to_owned());
            }
            _ => {}
        }
        is_next = mark == "sh";
    }
    found
}

/// Runs all blocks in one shell; gives the output of each.
fn run(page: &Path, broker: &Broker, blocks: &[Block], folder: &Path) -> Vec<String> {
    let mut script = String::new();
    for block in blocks {
        let _ = writeln!(script, "{}echo '{END}'", block.commands);
    }
    for server in SERVERS {
        script = script.replace(server, broker.url());
    }
    // The ports of a cluster on one machine: 7441 to 7449 for clients, 7451 to 7459 for nodes.
    if script.contains(":744") {
        let (clients, nodes) = (free_ports(), free_ports());
        script = script.replace(":744", &format!(":{clients}"));
        script = script.replace(":745", &format!(":{nodes}"));
    }
    let output = shell(&script, folder)
        .env("MILLRACE_SERVER", broker.url())
        .run();
    let advice = "mark commands `console` that a test cannot type";
    assert!(
        output.is_ok(),
        "{} ({advice}): {}",
        page.display(),
        output.text()
    );
    output.stdout.split(END).map(str::to_owned).collect()
}

/// A shell that has `millrace` on its path and no profiles, and stops at the first failure.
pub(super) fn shell(script: &str, folder: &Path) -> Cli {
    let binary = millrace();
    let programs = binary.parent().expect("a folder").display();
    let path = env::var("PATH").unwrap_or_default();
    Cli::program("bash")
        .args(["-c", &format!("{PRELUDE}{script}")])
        .dir(folder)
        .env("PATH", format!("{programs}:{path}"))
        .env("XDG_CONFIG_HOME", folder)
}

/// All but the last digit of ten ports that nobody uses.
pub(crate) fn free_ports() -> u16 {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut tens = std::iter::repeat_with(|| fastrand::u16(1_100..3_200));
    let found = tens.find(|ten| (0..10).all(|last| is_free(ten * 10 + last)));
    found.expect("the search does not end without")
}
