//! A component that records the digest of its sources has the same version after a rebuild.

use millrace_tests::Broker;
use millrace_tests::scene::shipped;

use super::{Checkout, routed};

fn custom_section(name: &str, content: &str) -> Vec<u8> {
    let size = u8::try_from(1 + name.len() + content.len()).unwrap();
    let head = [0, size, u8::try_from(name.len()).unwrap()];
    [&head, name.as_bytes(), content.as_bytes()].concat()
}

/// Returns a component whose bytes depend on the build's number.
fn build(number: u8, source_digit: Option<&str>) -> Vec<u8> {
    let mut component = shipped("field-redactor");
    component.extend(custom_section("build", &number.to_string()));
    if let Some(digit) = source_digit {
        component.extend(custom_section("millrace-source-digest", &digit.repeat(64)));
    }
    component
}

#[test]
fn only_new_sources_are_a_change_unless_the_component_names_none() {
    let broker = Broker::start();
    let file = routed(&["orders/s: {wasm: own.wasm, config: {rules: []}, to: {queue: a}}"]);
    let project = Checkout::new(broker.url(), &file);

    project.write("own.wasm", build(1, Some("a")));
    project.run("apply").ok();
    project.write("own.wasm", build(2, Some("a")));
    project.assert_in_sync();
    project.write("own.wasm", build(2, Some("b")));
    project.run("plan --check").exits(5);

    project.write("own.wasm", build(1, None));
    project.run("apply").ok();
    project.write("own.wasm", build(2, None));
    project.run("plan --check").exits(5);
}
