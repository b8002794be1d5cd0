//! Compiling: once a node, whoever asks and leaves, within limits, and never trusting what lies on
//! disk.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_model::Account;
use millrace_model::Router;
use millrace_model::router::{InvalidComponent, PlanError};
use millrace_plugin_host::Limits;
use serde_json::json;
use tempfile::TempDir;

use crate::support::{World, events, fixture};

fn limits() -> Limits {
    Limits {
        instances_max: 32,
        ..Limits::default()
    }
}

/// Holds up compilations while it is closed.
struct Gate(TempDir);

impl Gate {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    /// A shell command that waits at the gate.
    fn command(&self) -> String {
        let closed = self.0.path().join("closed");
        format!("while [ -e '{}' ]; do sleep 0.02; done", closed.display())
    }

    fn close(&self) {
        fs::write(self.0.path().join("closed"), "").unwrap();
    }

    fn open(&self) {
        fs::remove_file(self.0.path().join("closed")).unwrap();
    }
}

async fn eventually(what: &str, holds: impl AsyncFn() -> bool) {
    let began = Instant::now();
    while !holds().await {
        assert!(began.elapsed() < Duration::from_secs(60), "never: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The component `moody`, made another one by a custom section with this number.
fn variant(number: u8) -> Vec<u8> {
    let mut component = fixture("moody");
    component.extend_from_slice(&[0, 3, 1, b'v', number]);
    component
}

/// Stores so many versions, one subscription of the topic `orders` for each.
async fn versions(world: &mut World, count: u8) {
    world.queue("q");
    for number in 0..count {
        let name = format!("p{number}");
        world.push(&name, variant(number)).await;
        bind(world, &name);
    }
}

fn bind(world: &mut World, plugin: &str) {
    let config = json!({
        "plugin": {"name": plugin, "version": "1"},
        "to": {"destinations": {"good": {"queue": "q"}}},
    });
    world.subscribe("orders", plugin, config);
}

/// The files with compiled components.
fn files(world: &World) -> Vec<PathBuf> {
    let folder = fs::read_dir(&world.compilation.folder).unwrap();
    let mut files: Vec<PathBuf> = folder.map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| path.extension().is_some_and(|end| end == "cwasm"));
    files.sort();
    files
}

fn forget_compiled(world: &World) {
    for file in files(world) {
        fs::remove_file(file).unwrap();
    }
}

async fn delivered(world: &World) -> usize {
    world.plan("orders", events(&["ok"])).await[0]
        .deliveries
        .len()
}

#[tokio::test]
async fn a_restart_does_not_compile_again() {
    let mut world = World::alone(limits());
    versions(&mut world, 2).await;
    assert_eq!(world.compiled_and_loaded(), (2, 2));
    world.restart();
    assert_eq!(delivered(&world).await, 2);
    assert_eq!(delivered(&world).await, 2);
    assert_eq!(world.compiled_and_loaded(), (0, 2));
}

#[tokio::test]
async fn more_stored_versions_than_may_wait_run_after_a_restart() {
    let mut world = World::alone(Limits {
        compile_waiting_max: 1,
        ..limits()
    });
    versions(&mut world, 12).await;
    forget_compiled(&world);
    world.restart();
    assert_eq!(delivered(&world).await, 12);
    assert_eq!(world.compiled_and_loaded(), (12, 12));
}

#[tokio::test]
async fn a_flipped_byte_in_the_cache_is_compiled_anew() {
    let mut world = World::alone(limits());
    versions(&mut world, 1).await;
    let file = files(&world).remove(0);
    let whole = fs::read(&file).unwrap();
    let length = whole.len();
    for at in [0, 100, length / 2, length - 33, length - 32, length - 1] {
        let mut damaged = whole.clone();
        damaged[at] ^= 1;
        for damaged in [damaged, whole[..at].to_vec()] {
            fs::write(&file, damaged).unwrap();
            world.restart();
            assert_eq!(delivered(&world).await, 1, "byte {at}");
            assert_eq!(world.compiled_and_loaded(), (1, 1), "byte {at}");
        }
    }
    world.restart();
    assert_eq!(delivered(&world).await, 1);
    assert_eq!(
        world.compiled_and_loaded(),
        (0, 1),
        "what was compiled anew is good"
    );
}

#[tokio::test]
async fn a_file_in_the_place_of_another_is_compiled_anew() {
    let mut world = World::alone(limits());
    versions(&mut world, 2).await;
    let files = files(&world);
    fs::copy(&files[0], &files[1]).unwrap();
    world.restart();
    assert_eq!(delivered(&world).await, 2);
    assert_eq!(world.compiled_and_loaded(), (1, 2));
}

#[tokio::test]
async fn files_of_another_node_are_compiled_anew() {
    let mut world = World::alone(limits());
    versions(&mut world, 1).await;
    fs::write(world.compilation.folder.join("secret"), [7; 32]).unwrap();
    world.restart();
    assert_eq!(delivered(&world).await, 1);
    assert_eq!(world.compiled_and_loaded(), (1, 1));
}

#[tokio::test]
async fn compiled_components_belong_to_the_broker_alone() {
    let mut world = World::alone(limits());
    versions(&mut world, 1).await;
    let mode = |path: &std::path::Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let folder = world.compilation.folder.clone();
    assert_eq!(mode(&folder), 0o700);
    assert_eq!(mode(&folder.join("secret")), 0o600);
    assert_eq!(mode(&files(&world)[0]), 0o600);
}

#[tokio::test]
async fn a_cancelled_load_is_there_the_next_time() {
    let gate = Gate::new();
    let mut world = World::compiling_after(limits(), &gate.command());
    versions(&mut world, 2).await;
    gate.close();
    forget_compiled(&world);
    world.restart();
    for _ in 0..3 {
        let plan = world.try_plan("orders", events(&["ok"]));
        let given_up = tokio::time::timeout(Duration::from_millis(100), plan).await;
        assert!(given_up.is_err(), "the gate is closed");
    }
    gate.open();
    let is_compiled = async || world.compiled_and_loaded().0 >= 2;
    eventually("what was given up is compiled", is_compiled).await;
    assert_eq!(delivered(&world).await, 2);
    assert_eq!(world.compiled_and_loaded().0, 2);
}

#[tokio::test]
async fn a_plugin_that_compiles_for_longer_than_a_plan_waits_is_there_later() {
    let gate = Gate::new();
    let mut world = World::compiling_after(
        Limits {
            load_wait_max: Duration::from_millis(200),
            ..limits()
        },
        &gate.command(),
    );
    versions(&mut world, 1).await;
    gate.close();
    forget_compiled(&world);
    world.restart();
    let refused = world.try_plan("orders", events(&["ok"])).await;
    let Err(PlanError::Unavailable(why)) = refused else {
        panic!("it cannot be compiled yet: {refused:?}");
    };
    assert!(why.contains("p0@1: it is still being compiled"), "{why}");
    gate.open();
    let is_ready = async || world.try_plan("orders", events(&["ok"])).await.is_ok();
    eventually("it gets ready", is_ready).await;
    assert_eq!(world.compiled_and_loaded(), (1, 1));
}

#[tokio::test]
async fn a_bound_plugin_is_loading_until_it_is_prepared() {
    let mut world = World::alone(limits());
    versions(&mut world, 2).await;
    world.push("loose", variant(9)).await;
    forget_compiled(&world);
    world.restart();
    let mut loading = world.host.loading(&world.catalog);
    loading.sort();
    assert_eq!(
        loading,
        [
            "the plugin p0@1 is being loaded",
            "the plugin p1@1 is being loaded"
        ]
    );
    while world.host.prepare(&world.catalog, true).await {}
    assert!(world.host.loading(&world.catalog).is_empty());
    assert_eq!(
        files(&world).len(),
        3,
        "what is not bound is compiled as well"
    );
    assert_eq!(world.compiled_and_loaded(), (3, 2), "and not loaded");
    assert_eq!(delivered(&world).await, 2);
    assert_eq!(world.compiled_and_loaded(), (3, 2), "nothing was left");
}

#[tokio::test]
async fn a_version_that_no_longer_compiles_keeps_no_node_from_being_ready() {
    let mut world = World::alone(limits());
    versions(&mut world, 2).await;
    forget_compiled(&world);
    world.compilation.program = "/bin/sh".into();
    world.compilation.arguments = vec!["-c".into(), "echo no >&2; exit 1".into()];
    world.restart();
    assert!(
        !world.host.prepare(&world.catalog, true).await,
        "nothing to try again"
    );
    assert!(world.host.loading(&world.catalog).is_empty());
    let refused = world.try_plan("orders", events(&["ok"])).await;
    assert!(
        matches!(refused, Err(PlanError::Unavailable(_))),
        "{refused:?}"
    );
}

/// Deletes all versions of a plugin.
fn forget(world: &mut World, plugin: &str) {
    let plugins = std::mem::take(&mut world.catalog.plugins).into_iter();
    let kept = plugins.filter(|((name, _), _)| name.as_str() != plugin);
    world.catalog.plugins = kept.collect();
}

#[tokio::test]
async fn files_of_deleted_versions_go() {
    let mut world = World::alone(limits());
    versions(&mut world, 2).await;
    world.push("loose", variant(9)).await;
    assert!(!world.host.prepare(&world.catalog, true).await);
    assert_eq!(files(&world).len(), 3);
    forget(&mut world, "loose");
    world.host.prepare(&world.catalog, true).await;
    assert_eq!(files(&world).len(), 2);
    // What was deleted while the node was away goes, too, but not before the catalog is whole.
    forget(&mut world, "p1");
    world.catalog.topics.clear();
    world.restart();
    world.host.prepare(&world.catalog, false).await;
    assert_eq!(files(&world).len(), 2);
    world.host.prepare(&world.catalog, true).await;
    assert_eq!(files(&world).len(), 1);
}

#[tokio::test]
async fn the_folder_is_bounded_and_bound_versions_stay() {
    let mut world = World::alone(limits());
    versions(&mut world, 1).await;
    world.host.prepare(&world.catalog, true).await;
    let bound = files(&world).remove(0);
    world.limits.cache_bytes_max = fs::metadata(&bound).unwrap().len() * 7 / 2;
    world.restart();
    world.host.prepare(&world.catalog, true).await;
    for number in 1..6 {
        world
            .host
            .inspect(Account::DEFAULT, variant(number).into())
            .await
            .unwrap();
    }
    assert_eq!(files(&world).len(), 3);
    assert!(bound.exists());
}

#[tokio::test]
async fn compiling_ahead_ends_although_the_folder_cannot_hold_all_versions() {
    let mut world = World::alone(limits());
    for number in 0..3 {
        world.push(&format!("p{number}"), variant(number)).await;
    }
    world.limits.cache_bytes_max = fs::metadata(&files(&world)[0]).unwrap().len() * 5 / 2;
    fs::remove_file(&files(&world)[0]).unwrap();
    world.restart();
    assert!(world.host.prepare(&world.catalog, true).await);
    assert!(!world.host.prepare(&world.catalog, true).await);
    assert_eq!(files(&world).len(), 2);
    assert_eq!(world.compiled_and_loaded().0, 1);
}

#[tokio::test]
async fn an_upload_that_is_no_plugin_leaves_no_file() {
    let world = World::alone(limits());
    let refused = world
        .host
        .inspect(Account::DEFAULT, fixture("trap_in_describe").into())
        .await;
    assert!(
        matches!(refused, Err(InvalidComponent::Invalid(_))),
        "{refused:?}"
    );
    assert!(files(&world).is_empty());
}

/// Nothing is compiled: there is no compiler.
#[tokio::test]
async fn imports_are_refused_before_compiling_all_of_them_with_the_remedy() {
    let world = World::compiling_after(limits(), "exit 2");
    let component = wat::parse_str(
        r#"(component
            (import "wasi:cli/environment@0.3.0" (instance))
            (import "millrace:plugin/log@0.1.0" (instance))
            (import "wasi:sockets/tcp@0.2.3" (instance))
            (import "wasi:nn/graph@0.2.0" (instance))
            (import "millrace:plugin/types@0.9.0" (instance)))"#,
    );
    let refused = world
        .host
        .inspect(Account::DEFAULT, component.unwrap().into())
        .await;
    let Err(InvalidComponent::Invalid(why)) = refused else {
        panic!("must be refused as invalid: {refused:?}");
    };
    let refused = "wasi:cli/environment@0.3.0, wasi:nn/graph@0.2.0, millrace:plugin/types@0.9.0";
    assert!(
        why.starts_with(&format!("imports {refused}, which")),
        "{why}"
    );
    assert!(why.ends_with("random and sockets of WASI 0.2"), "{why}");
    assert!(!why.contains("millrace:plugin/log@"), "{why}");
    let unavailable = world
        .host
        .inspect(Account::DEFAULT, fixture("moody").into())
        .await;
    assert!(
        matches!(unavailable, Err(InvalidComponent::Unavailable(_))),
        "{unavailable:?}"
    );
}

/// One function with many locals and branches, each of which changes a local; as large as what
/// counts as large.
fn tangled(locals: usize, branches: usize) -> Vec<u8> {
    let names = vec!["i32"; locals].join(" ");
    let mut body = String::new();
    for at in 0..branches {
        let (to, from) = (at % locals, (at * 7 + 1) % locals);
        body += &format!("(br_if 0 (local.tee {to} (local.get {from})))");
    }
    let text = format!(
        r#"(component
            (core module $m (func (export "f")) (func (local {names}) (loop {body})))
            (core instance $i (instantiate $m))
            (func (export "describe") (canon lift (core func $i "f")))
            (func (export "configure") (canon lift (core func $i "f")))
            (func (export "route") (canon lift (core func $i "f"))))"#
    );
    let mut component = wat::parse_str(text).unwrap();
    // A custom section of 2 MiB: its length as LEB128, its name, its bytes.
    component.extend_from_slice(&[0, 0x80, 0x80, 0x80, 0x01, 1, b'p']);
    component.resize(component.len() + (2 << 20) - 2, 0);
    component
}

#[tokio::test]
async fn a_function_of_many_locals_and_branches_is_refused_at_once() {
    let world = World::compiling_after(limits(), "exit 2");
    let hostile = tangled(2_000, 100_000);
    let refused = world.host.inspect(Account::DEFAULT, hostile.into()).await;
    let Err(InvalidComponent::Invalid(why)) = refused else {
        panic!("must be refused as invalid: {refused:?}");
    };
    assert!(why.contains("2000 locals and 100001 branches"), "{why}");
}

/// The most memory that this process has had so far.
fn peak_mib() -> u64 {
    let text = fs::read_to_string("/proc/self/status").unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.unwrap().trim().trim_end_matches(" kB");
    kib.parse::<u64>().unwrap() >> 10
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_component_that_takes_all_memory_is_refused_and_holds_up_no_small_one() {
    let limits = Limits {
        function_flow_max: u64::MAX,
        compile_memory_bytes_max: 512 << 20,
        ..limits()
    };
    // Only the first compilation waits at the gate.
    let gate = Gate::new();
    let first = gate.0.path().join("first");
    let command = format!("mkdir '{}' 2>&- && {}", first.display(), gate.command());
    let world = World::compiling_after(limits, &command);
    gate.close();
    let (host, hostile) = (Arc::clone(&world.host), tangled(2_000, 100_000));
    let before = peak_mib();
    let hostile = tokio::spawn(async move { host.inspect(Account::DEFAULT, hostile.into()).await });
    eventually("the hostile one has begun", async || first.exists()).await;
    let small = world
        .host
        .inspect(Account::DEFAULT, fixture("moody").into());
    let small = tokio::time::timeout(Duration::from_secs(60), small).await;
    small
        .expect("it must not wait for the hostile one")
        .unwrap();
    gate.open();
    let refused = hostile.await.unwrap();
    let Err(InvalidComponent::Invalid(why)) = refused else {
        panic!("must be refused as invalid: {refused:?}");
    };
    assert!(why.contains("more than 512 MiB of memory"), "{why}");

    let grown = peak_mib() - before;
    assert!(grown < 200, "the host itself grew by {grown} MiB");
}

#[tokio::test]
async fn a_parallel_compilation_that_lacks_memory_is_repeated_with_one_thread() {
    // Each process records the start of its request, and aborts like a failed allocation.
    let requests = tempfile::NamedTempFile::new().unwrap();
    let command = format!(
        "head -c 500 >>'{}'; echo memory allocation of 1 bytes failed >&2; kill -s USR1 $$",
        requests.path().display()
    );
    let world = World::compiling_after(limits(), &command);

    let refused = world
        .host
        .inspect(Account::DEFAULT, fixture("moody").into())
        .await;
    assert!(matches!(refused, Err(InvalidComponent::Invalid(_))));

    let requests = fs::read(&requests).unwrap();
    let requests = String::from_utf8_lossy(&requests);
    let threads = requests
        .split("\"threads\":")
        .skip(1)
        .map(|rest| &rest[..1]);
    assert_eq!(Vec::from_iter(threads), ["2", "1"]);
}

#[tokio::test]
async fn a_compilation_that_does_not_end_is_killed() {
    let limits = Limits {
        small_compile_time_max: Duration::from_millis(200),
        compile_time_max: Duration::from_millis(500),
        ..limits()
    };
    let world = World::compiling_after(limits, "while :; do :; done");
    // The limits count processor time, so on a busy machine the compiler outlasts a request.
    let refused = loop {
        match world
            .host
            .inspect(Account::DEFAULT, fixture("moody").into())
            .await
        {
            Err(InvalidComponent::Unavailable(why)) if why.contains("still being compiled") => {}
            result => break result,
        }
    };
    let Err(InvalidComponent::Invalid(why)) = refused else {
        panic!("must be refused as invalid: {refused:?}");
    };
    assert!(why.contains("takes longer than"), "{why}");
    let children = fs::read_to_string("/proc/thread-self/children").unwrap();
    assert_eq!(children.trim(), "", "no process is left");
}
