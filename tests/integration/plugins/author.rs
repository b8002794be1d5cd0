//! Creates, tests, builds and runs a plugin in a directory outside Millrace's source.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use millrace_tests::{Broker, Cli, Finished, assert_contains_all, millrace, repository};
use serde_json::json;

use crate::scene::{queue, receive, subscribe, topic};

/// Stands in for cargo: where plugins are compiled by a compiler that builds the standard library,
/// native tests still run with the toolchain's own.
const CARGO: &str = "#!/bin/sh
[ \"$1\" = test ] && unset RUSTC RUSTC_BOOTSTRAP CARGO_UNSTABLE_BUILD_STD && CARGO_TARGET_DIR=$NATIVE
exec \"$REAL_CARGO\" \"$@\"
";

const WORLDS: [&str; 4] = ["router", "filter", "transform", "admission"];

/// Selects the compiler that `plugins/build` uses, and installs it if necessary.
const COMPILER: &str = "variables=$(\"$0\" --environment) && eval \"$variables\" || exit";

/// Runs a command line in this directory, with `millrace` on the `PATH` and `plugins/build` as `$0`.
fn shell(dir: &Path, line: &str) -> Finished {
    let binary = millrace();
    let folder = binary.parent().expect("a folder").display();
    let bash = Cli::program("bash").args(["-c", &format!("PATH={folder}:$PATH; {line}")]);
    let bash = bash.arg(repository().join("plugins/build")).dir(dir);
    bash.with_toolchains().run()
}

fn typed(dir: &Path, line: &str) -> Finished {
    shell(dir, &format!("{COMPILER}; {line}"))
}

fn ok(dir: &Path, line: &str) -> String {
    typed(dir, line).ok()
}

#[test]
#[ignore = "needs a compiler for WebAssembly and crates.io; run by tests/run --long tutorials"]
fn a_plugin_is_written_tested_built_and_run_without_the_source_of_millrace() {
    let folder = tempfile::tempdir().expect("a folder");
    let broker = Broker::start();
    for world in WORLDS {
        let told = ok(
            folder.path(),
            &format!("millrace plugin new my-{world} --kind {world}"),
        );
        assert_contains_all(&told, &["millrace plugin test", "`millrace apply`"]);
        let manifest = fs::read_to_string(folder.path().join(format!("my-{world}/Cargo.toml")));
        let root = repository().display().to_string();
        assert!(
            !manifest.expect("a manifest").contains(&root),
            "the SDK came along"
        );
    }
    let router = folder.path().join("my-router");
    let cargo = folder.path().join("cargo");
    fs::write(&cargo, CARGO).expect("written");
    fs::set_permissions(&cargo, fs::Permissions::from_mode(0o755)).expect("its own file");
    let native = repository().join(".cache/guests-native");
    let test = format!(
        "export REAL_CARGO=$(command -v cargo) NATIVE={}; PATH=$PWD/..:$PATH millrace plugin test",
        native.display()
    );
    let tested = ok(&router, &test);
    assert!(tested.contains("my_router.wasm: "), "{tested}");
    assert!(tested.contains("2 cases, at most "), "{tested}");
    let cases = fs::read_to_string(router.join("tests/cases.json")).expect("readable");
    fs::write(
        router.join("wrong.json"),
        cases.replace("[\"us\"] }", "[\"eu\"] }"),
    )
    .expect("written");
    let wrong = typed(
        &router,
        "millrace plugin test $(millrace plugin build) --cases wrong.json",
    );
    let said = &wrong.stderr;
    assert!(
        said.contains("1 of 2 results differ from the expected ones"),
        "{wrong:?}"
    );
    push_and_run(&broker, &router);
}

/// Stores the router in this directory, lets an event through it, and stores it as another version.
fn push_and_run(broker: &Broker, router: &Path) {
    let push = |version: &str| {
        let server = broker.url();
        let line = format!("millrace plugin push my-router@{version} --server {server}");
        ok(router, &line)
    };
    let told = push("0.1.0");
    assert_contains_all(
        &told,
        &[
            "my-router@0.1.0 is stored\n",
            "│ kind            ┆ router ",
            "│ reads           ┆ as configured ",
            "memory 64 MiB; per call 100 ms, 1,000,000,000 instructions",
        ],
    );

    let client = broker.client();
    topic(&client, "t");
    queue(&client, "q");
    let config = json!({
        "plugin": {"name": "my-router", "version": "0.1.0", "config": {"types": {"order.created": "new"}}},
        "to": {"destinations": {"new": {"queue": "q"}}},
    });
    subscribe(&client, "t", "s", &config);
    let publish = "millrace publish t '{\"a\": 1}' --type order.created";
    ok(router, &format!("{publish} --server {}", broker.url()));
    let received = receive(&client, "q", 10);
    let data = &received[0]["event"]["data"];
    assert_eq!(data, &json!({"a": 1}), "{received:?}");

    let told = push("0.1.1");
    assert_contains_all(
        &told,
        &[
            "│ reads           ┆ type ",
            "│ replaces        ┆ version 0.1.0 in t/s ",
            "│ new permissions ┆ – ",
        ],
    );
}

#[test]
fn a_toolchain_without_the_target_is_found_out_at_once() {
    let folder = tempfile::tempdir().expect("a folder");
    let compiler = folder.path().join("rustc");
    let script = format!("#!/bin/sh\necho {}/nowhere\n", folder.path().display());
    fs::write(&compiler, script).expect("written");
    fs::set_permissions(&compiler, fs::Permissions::from_mode(0o755)).expect("executable");
    let bare = format!(
        "unset CARGO_UNSTABLE_BUILD_STD; export RUSTC={}",
        compiler.display()
    );
    let told = shell(folder.path(), &format!("{bare}; millrace plugin new p")).ok();
    let remedy = "rustup target add wasm32-wasip2";
    assert!(told.contains(remedy), "{told}");

    let output = shell(
        &folder.path().join("p"),
        &format!("{bare}; millrace plugin build"),
    );

    let errors = output.failed();
    assert!(errors.contains(remedy), "{errors}");
    assert!(!errors.contains("Compiling"), "{errors}");
}
