//! Cargo builds a binary only for the integration tests of its own package. So this test also makes
//! `cargo test` build the broker that the tests in `tests/integration` start.

#[test]
fn the_binary_prints_the_version_of_its_package() {
    let mut command = millrace_tests::command(env!("CARGO_BIN_EXE_millrace"));
    let output = command.arg("--version").output().expect("the binary runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    let words: Vec<&str> = printed.split_whitespace().take(2).collect();
    assert_eq!(words, ["millrace", env!("CARGO_PKG_VERSION")]);
}
