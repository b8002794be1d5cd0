//! Follows the checklist *Going live* on three local nodes, including its `console` blocks and its
//! checks, as an unprivileged user. The step `deploy` tests the package and the systemd unit.

use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;

use millrace_tests::{Cli, Endpoint, millrace, repository};

use crate::docs::markdown::quoted;
use crate::docs::pages::{free_ports, shell};

/// The reader's project file, and a `sudo` that runs the nodes as jobs of the shell.
const SETUP: &str = r#"
[ "$(id -u)" != 0 ]
cat >millrace.yaml <<'END'
project: shop
environments: {prod: {}}
topics: {orders: {}}
queues: {shipping: {}}
END
export MILLRACE_PUSH_ALLOW=127.0.0.1/32
start() {
    millrace serve --config "node-$1.toml" >>"node-$1.log" 2>&1 &
    nodes[$1]=$!
}
await() {
    until curl -fs --cacert live/ca.pem "https://${addresses[$1 - 1]}/readyz" >/dev/null; do
        kill -0 "${nodes[$1]}" || { cat "node-$1.log" >&2 && return 1; }
        sleep 0.2
    done
}
sudo() {
    case $* in
    'apt install '*) ;;
    'systemctl enable '*)
        for node in 1 2 3; do start $node; done
        for node in 1 2 3; do await $node; done
        ;;
    'systemctl restart millrace')
        for node in 1 2 3; do
            kill "${nodes[$node]}"
            wait "${nodes[$node]}"
            start $node
            await $node
        done
        ;;
    *) echo "the test cannot run 'sudo $*'" >&2 && return 1 ;;
    esac
}
"#;

/// The doctor's view of a restarted node is some seconds old.
const DOCTOR: &str = "SECONDS=0; until millrace doctor; do [ $SECONDS -lt 60 ]; sleep 1; done";

/// The user and group id of `nobody`.
const NOBODY: u32 = 65_534;

/// The machines of the page, and their zones.
const MACHINES: [(&str, &str); 3] = [("one", "a"), ("two", "b"), ("three", "c")];

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn the_checklist_leads_to_a_working_cluster() {
    let page = fs::read_to_string(repository().join("broker/docs/operate/going-live.md")).unwrap();
    assert!(
        !commands(&page).contains("/etc/millrace"),
        "only the service can read those files"
    );
    let (folder, pager) = (tempfile::tempdir().unwrap(), Endpoint::answering(200));
    let tens = free_ports();
    let clients = |node: usize| format!("127.0.0.1:{tens}{node}");
    let peers = |node: usize| format!("127.0.0.1:{tens}{}", node + 3);
    let mut page = page
        .replace("/etc/millrace", "live")
        .replace("127.0.0.1:7447", &clients(7))
        .replace("https://example.com/alarms", pager.url());
    for (node, (machine, _)) in (1..).zip(MACHINES) {
        page = page
            .replace(&format!("{machine}:7440"), &clients(node))
            .replace(&format!("{machine}:7441"), &peers(node))
            .replace(&format!("={machine}"), "=127.0.0.1");
    }
    assert!(!page.contains("example."), "the test must stay on loopback");

    let settings = page.split_once("```toml\n").unwrap().1;
    let settings = settings.split_once("```").unwrap().0;
    for (node, (_, zone)) in (1..).zip(MACHINES) {
        let own = settings
            .replace("/var/lib/millrace", &format!("data-{node}"))
            .replace("node = 1", &format!("node = {node}"))
            .replace("node-1", &format!("node-{node}"))
            .replace("zone = \"a\"", &format!("zone = \"{zone}\""))
            .replace("\":7440", &format!("\"{}", clients(node)))
            .replace("\":7441", &format!("\"{}", peers(node)));
        fs::write(folder.path().join(format!("node-{node}.toml")), own).unwrap();
    }

    let addresses = [1, 2, 3].map(clients).join(" ");
    let script = format!("addresses=({addresses}){SETUP}{}", commands(&page));
    let output = unprivileged_shell(&script, folder.path())
        .run()
        .exits(0)
        .text();
    assert!(output.contains("order-api"), "{output}");
    assert!(output.contains("--no-notifications: this node"), "{output}");
    let bodies = Vec::from_iter(pager.posted().into_iter().map(|it| it.body));
    assert!(
        bodies.iter().any(|it| it.contains("millrace.alarm.test")),
        "{bodies:?}"
    );
}

/// Runs the script as the current user, or as `nobody` in place of root.
fn unprivileged_shell(script: &str, folder: &Path) -> Cli {
    if folder.metadata().unwrap().uid() != 0 {
        return shell(script, folder);
    }

    // The build may be in a directory that only root can enter.
    fs::create_dir(folder.join("bin")).unwrap();
    let binary = folder.join("bin/millrace");
    if fs::hard_link(millrace(), &binary).is_err() {
        fs::copy(millrace(), &binary).unwrap();
    }
    chown(folder, Some(NOBODY), Some(NOBODY)).unwrap();
    shell(&format!("PATH=$PWD/bin:$PATH\n{script}"), folder)
        .env_remove("MILLRACE_COMPILED_PLUGINS")
        .env("XDG_CACHE_HOME", folder)
        .env("TMPDIR", folder)
        .user(NOBODY)
}

/// The commands of the page's blocks and checks, in their order.
fn commands(page: &str) -> String {
    let mut script = String::new();
    for (index, part) in page.split("\n```").enumerate() {
        if index % 2 == 0 {
            let checks = part.split("\n\n").filter(|it| it.starts_with("**Check:**"));
            let checks = checks.flat_map(quoted);
            for check in checks.filter(|check| check.starts_with("millrace ")) {
                let _ = writeln!(script, "{}", check.replace("millrace doctor", DOCTOR));
            }
        } else if let Some(("sh" | "console", block)) = part.split_once('\n') {
            for line in block.lines() {
                let _ = writeln!(script, "{}", line.strip_prefix("$ ").unwrap_or(line));
            }
        }
    }
    script
}
