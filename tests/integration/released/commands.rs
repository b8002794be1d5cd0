//! `plan`, `apply` and `test` keep the exit codes and the JSON of each release.

use std::path::Path;

use millrace_tests::{Broker, Session};

use super::fixture::Fixture;
use super::{PROJECTS, fixtures, read};

pub(super) const SCRIPT: &str = "commands.txt";

#[test]
#[ignore = "needs xz; run by tests/run released"]
fn plan_apply_and_test_keep_the_exit_codes_and_the_json_of_each_release() {
    let mut folders = fixtures();
    folders.retain(|folder| folder.ends_with(PROJECTS));
    assert!(!folders.is_empty(), "no release has project files");

    for folder in folders {
        println!("{folder:?}");
        run(&folder, &read(&folder, SCRIPT));
    }
}

/// Runs a script on an empty broker, with the project files of the fixture in `folder`.
pub(super) fn run(folder: &Path, script: &str) -> String {
    let fixture = Fixture::unpack(folder);
    let broker = Broker::start();

    Session::new(broker.url(), &fixture.path("components")).run(script)
}
