//! Attributes, destinations and delays.

use millrace_plugin::Output;

use super::{configure, event, replaced, run};

#[track_caller]
fn outputs(expression: &str, json: &str) -> Vec<Output> {
    run(expression, event(json)).expect(expression)
}

#[test]
fn only_the_attributes_that_are_named_are_requested() {
    let expression = r#"def kind: attr("type"); {kind: kind, region: "\(attr("region"))"}"#;
    let plugin = configure(expression).expect("valid");
    assert_eq!(
        plugin.wishes().attributes,
        ["datacontenttype", "type", "region"]
    );
    assert_eq!(
        outputs(expression, "0"),
        [replaced(r#"{"kind":"order","region":"null"}"#)]
    );
}

#[test]
fn directives_apply_before_and_after_reshaping() {
    let expected = [replaced("2")
        .to("b")
        .set("n", "1")
        .remove("subject")
        .delay_ms(1500)];
    let directives = r#"to("a") | set_attr("n"; 1) | del_attr("subject") | delay(1.5) | to("b")"#;
    assert_eq!(
        outputs(&format!(".x | {directives}"), r#"{"x":2}"#),
        expected
    );
    assert_eq!(
        outputs(&format!("{directives} | .x"), r#"{"x":2}"#),
        expected
    );
}

#[test]
fn a_directive_ends_with_its_branch() {
    let expected = [replaced("1").to("a"), replaced("2")];
    for expression in [
        r#"(1 | to("a")), 2"#,
        r#"1, 2 | if . == 1 then to("a") end"#,
        r#"(1 | to("a")), ((null | to("b")) // 2)"#,
        r#"(label $out | 1 | to("a") | ., break $out), 2"#,
        r#"(try (to("a") | 1, error) catch empty), 2"#,
        r#"try (1 | to("a") | ., (delay(1) | error)) catch 2"#,
        r#"foreach (1, 2) as $n (0; $n, empty; if $n == 1 then to("a") end)"#,
        r#"def count: if . < 1 then . + 1 | to("a") | count end; count, 2"#,
        r#"foreach (1, 2) as $n (0; $n; if $n == 1 then to("a") end)"#,
    ] {
        assert_eq!(outputs(expression, "0"), expected, "{expression}");
    }
}

#[test]
fn to_takes_any_number_of_names() {
    let both = [Output::same().to("a").to("b")];
    assert_eq!(outputs(r#"to("a", "b")"#, "0"), both);
    assert_eq!(outputs("to(.)", r#"["a","b","a"]"#), both);
    assert_eq!(outputs("to(.)", "[]"), []);
}

#[test]
fn data_cannot_direct_an_output() {
    let data = r#"{"inner":{"to":["a"],"attributes":{"type":"x"},"delay_ms":1}}"#;
    let inner = r#"{"to":["a"],"attributes":{"type":"x"},"delay_ms":1}"#;
    assert_eq!(outputs(".inner", data), [replaced(inner)]);
}

#[test]
fn an_expression_can_reuse_the_names_of_event_functions() {
    assert_eq!(
        outputs("def to(f): f; def attr(f): f; [to(attr(1))]", "0"),
        [replaced("[1]")]
    );
}
