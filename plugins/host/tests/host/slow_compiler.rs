//! A compiler that gets little processor time, as on a busy machine.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use millrace_plugin_host::Limits;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::support::{World, fixture};

fn limits() -> Limits {
    Limits {
        instances_max: 32,
        ..Limits::default()
    }
}

#[tokio::test]
async fn time_without_the_processor_does_not_count_against_a_compilation() {
    let limits = Limits {
        small_compile_time_max: Duration::from_secs(3),
        ..limits()
    };
    let starts = NamedTempFile::new().unwrap();
    let command = format!("echo >>'{}'; sleep 3.5", starts.path().display());
    let mut world = World::compiling_after(limits, &command);
    world.push("p", fixture("moody")).await;
    let starts = fs::read_to_string(&starts).unwrap().lines().count();
    assert_eq!(starts, 1, "it was stopped and started again");
}

#[tokio::test]
async fn a_configuration_waits_longer_for_the_compiler_than_events_do() {
    let limits = Limits {
        load_wait_max: Duration::from_millis(1),
        ..limits()
    };
    let mut world = World::compiling_after(limits, "sleep 0.1");
    world.push("p", fixture("moody")).await;
    fs::remove_dir_all(&world.compilation.folder).unwrap();
    world.restart();
    let version = Arc::clone(world.catalog.plugins.values().next().unwrap());
    let binding = serde_json::from_value(json!({"name": "p", "version": "1"})).unwrap();
    let configured = world.host.try_configuration(version, binding, Vec::new());
    configured.await.unwrap();
    assert_eq!(world.compiled_and_loaded(), (1, 1));
}
