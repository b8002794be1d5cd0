//! The commands on our pages, typed as a reader types them.
//!
//! Blocks marked `sh` are run one after the other in one shell, beside a broker of their own. What
//! the page shows behind a block must be what the block prints. With `UPDATE=1` the test writes the
//! output that changed, or that has a `…`, into the page.

use std::env;
use std::fmt::Write as _;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use millrace_tests::{Broker, millrace, repository};

use crate::shown::is_shown;

/// Where the pages say that the broker listens.
const SERVERS: [&str; 2] = ["http://127.0.0.1:7440", "http://localhost:7440"];

/// Printed behind each command, so that their outputs can be told apart.
const END: &str = "--- end of block";

/// Pages that are tried at one time: most of their time is waiting.
const PAGES_MAX: usize = 4;

/// A block of commands, and the output that the page shows behind it.
struct Block {
    commands: String,
    output: Option<String>,
}

#[test]
#[ignore = "needs curl and jq; run by tests/run integration"]
fn the_commands_of_the_documentation_do_what_it_says() {
    let docs = repository().join("broker/docs");
    let folders = fs::read_dir(docs).expect("the documentation");
    let folders = folders.filter_map(|entry| fs::read_dir(entry.expect("an entry").path()).ok());
    let files = folders.flatten();
    let files = files.map(|entry| entry.expect("an entry").path());
    let mut pages: Vec<PathBuf> = files.filter(|path| has_commands(path)).collect();
    pages.sort();
    assert!(pages.len() > 8, "{pages:?}");
    let share = pages.len().div_ceil(PAGES_MAX);
    thread::scope(|scope| {
        for pages in pages.chunks(share) {
            scope.spawn(move || pages.iter().for_each(|page| try_page(page)));
        }
    });
}

fn has_commands(page: &Path) -> bool {
    let is_page = page.extension().is_some_and(|end| end == "md");
    is_page
        && fs::read_to_string(page)
            .expect("text")
            .contains("\n```sh\n")
}

/// Runs the commands of a page in a folder that has nothing but the plugins that ship.
fn try_page(page: &Path) {
    let text = fs::read_to_string(page).expect("text");
    let folder = tempfile::tempdir().expect("a folder");
    symlink(repository().join("plugins"), folder.path().join("plugins")).expect("a link");
    check(page, &text, folder.path());
}

/// Types the commands of a page, or of a part of it, in this folder, and compares what they print.
pub(crate) fn check(page: &Path, text: &str, folder: &Path) {
    let mut broker = Broker::idle(&["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]);
    broker.set("MILLRACE_PUSH_ALLOW", "127.0.0.1/32");
    broker.restart();
    let blocks = blocks(text);
    let name = page.display();
    assert!(!blocks.is_empty(), "{name} has commands");
    let printed = run(page, &broker, &blocks, folder);
    for (block, printed) in blocks.iter().zip(&printed) {
        let Some(shown) = &block.output else { continue };
        // The doctor adds a finding if the temporary directory is on tmpfs or overlayfs.
        if printed.contains("stores its data on ") {
            continue;
        }
        let (printed, shown) = (printed.trim(), shown.trim());
        if env::var_os("UPDATE").is_some() {
            update(page, shown, &printed.replace(broker.url(), SERVERS[0]));
        } else {
            let commands = &block.commands;
            let context = format!("{name}: {commands}printed\n{printed}\nand it shows\n{shown}");
            assert!(is_shown(printed, shown), "{context}");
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
    let mut script = "set -euo pipefail\n".to_owned();
    for block in blocks {
        let _ = writeln!(script, "{}echo '{END}'", block.commands);
    }
    let binary = millrace();
    let programs = binary.parent().expect("a folder").display().to_string();
    for server in SERVERS {
        script = script.replace(server, broker.url());
    }
    script = script.replace("$PWD/target/release", &programs);
    // The ports of a cluster on one machine: 7441 to 7449 for clients, 7451 to 7459 for nodes.
    if script.contains(":744") {
        let (clients, nodes) = (free_ports(), free_ports());
        script = script.replace(":744", &format!(":{clients}"));
        script = script.replace(":745", &format!(":{nodes}"));
    }
    let path = env::var("PATH").unwrap_or_default();
    let output = Command::new("bash")
        .args(["-c", &script])
        .current_dir(folder)
        .env("PATH", format!("{programs}:{path}"))
        .env("MILLRACE_SERVER", broker.url())
        .output()
        .expect("bash is there");
    let printed = String::from_utf8(output.stdout).expect("text");
    let errors = String::from_utf8_lossy(&output.stderr);
    let advice = "mark commands `console` that a test cannot type";
    let is_done = output.status.success();
    assert!(is_done, "{} ({advice}): {printed}{errors}", page.display());
    printed.split(END).map(str::to_owned).collect()
}

/// All but the last digit of ten ports that nobody uses.
fn free_ports() -> u16 {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut tens = std::iter::repeat_with(|| fastrand::u16(1_100..3_200));
    let found = tens.find(|ten| (0..10).all(|last| is_free(ten * 10 + last)));
    found.expect("the search does not end without")
}
