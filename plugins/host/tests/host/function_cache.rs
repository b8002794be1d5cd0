//! The cache of compiled functions: reused within an account, and never across accounts.

use std::fs;
use std::path::PathBuf;

use millrace_model::{Account, Router};
use millrace_plugin_host::Limits;

use crate::support::{World, fixture};

const FIRST: &str = "000000000001";
const SECOND: &str = "000000000002";
const THIRD: &str = "000000000003";

fn world() -> World {
    World::alone(Limits {
        instances_max: 32,
        function_cache_component_bytes_min: 0,
        ..Limits::default()
    })
}

/// Uploads a fixture with a numbered custom section, which changes its digest but no function.
async fn upload(world: &World, account: &str, fixture_name: &str, edit: u8) {
    let mut component = fixture(fixture_name);
    component.extend_from_slice(&[0, 3, 1, b'v', edit]);
    let account: Account = account.parse().unwrap();
    world.host.inspect(account, component.into()).await.unwrap();
}

/// Returns the cached files whose names have this prefix and belong to the account.
fn files(world: &World, prefix: &str, account: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(&world.compilation.folder).unwrap().flatten();
    let matching = entries.filter(|entry| {
        let name = entry.file_name().into_string().unwrap();
        name.starts_with(prefix) && name.contains(&format!("-{account}-"))
    });
    matching.map(|entry| entry.path()).collect()
}

fn function_file(world: &World, account: &str) -> PathBuf {
    files(world, "functions", account).pop().unwrap()
}

fn private_components(world: &World, account: &str) -> usize {
    files(world, "sha256", account).len()
}

#[tokio::test]
async fn an_edit_finds_its_unchanged_functions_also_after_a_restart() {
    // With several threads, some unchanged functions occasionally miss the cache.
    let mut world = world();
    world.compilation.cores = 1;
    world.restart();

    upload(&world, FIRST, "moody", 1).await;
    let path = function_file(&world, FIRST);
    let first = fs::read(&path).unwrap();

    // The file is rewritten only if a function was missing.
    let original = world.compilation.folder.with_file_name("original");
    fs::hard_link(&path, &original).unwrap();
    let is_original = || std::os::unix::fs::MetadataExt::nlink(&original.metadata().unwrap()) == 2;

    world.restart();
    upload(&world, FIRST, "moody", 2).await;
    assert!(is_original());

    upload(&world, FIRST, "lazy", 1).await;
    assert!(!is_original());
    assert!(fs::read(&path).unwrap().len() > first.len());
}

#[tokio::test]
async fn code_from_the_cache_of_one_account_is_never_given_to_another() {
    let world = world();
    let compilations = || world.compiled_and_loaded().0;

    // An account's first compilation reuses nothing, so it serves everybody.
    upload(&world, FIRST, "moody", 1).await;
    upload(&world, SECOND, "moody", 1).await;
    assert_eq!((compilations(), private_components(&world, FIRST)), (1, 0));

    upload(&world, SECOND, "lazy", 1).await;
    upload(&world, FIRST, "moody", 2).await;
    assert_eq!((compilations(), private_components(&world, FIRST)), (3, 1));

    // The second account has a cache too, but compiles without it, for itself and the third.
    upload(&world, SECOND, "moody", 2).await;
    upload(&world, THIRD, "moody", 2).await;
    assert_eq!((compilations(), private_components(&world, SECOND)), (4, 0));
}

#[tokio::test]
async fn the_file_of_another_account_is_replaced_instead_of_read() {
    let world = world();
    upload(&world, FIRST, "moody", 1).await;
    upload(&world, SECOND, "lazy", 1).await;

    let planted = fs::read(function_file(&world, FIRST)).unwrap();
    fs::write(function_file(&world, SECOND), &planted).unwrap();
    upload(&world, SECOND, "moody", 2).await;
    assert_ne!(fs::read(function_file(&world, SECOND)).unwrap(), planted);
}

#[tokio::test]
async fn the_cache_is_deleted_with_the_last_plugin_of_its_account() {
    let mut world = world();
    world.push("p", fixture("moody")).await;
    world.host.prepare(&world.catalog, true).await;
    let path = function_file(&world, &Account::DEFAULT.to_string());

    world.catalog.plugins.clear();
    world.host.prepare(&world.catalog, true).await;
    assert!(!path.exists());
}
