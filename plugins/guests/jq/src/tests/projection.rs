//! A leading projection gives the same results as the interpreter.

use super::{configure, event, typed};

#[test]
fn a_projection_agrees_with_the_interpreter() {
    let inputs = [
        r#"{"a":1,"b":{"c":[2]}}"#,
        r#" { "b" : {"c": 1.0} , "x" : [{"a":0}], "a" : "\n" } "#,
        r#"{"a":1,"\u0061":2,"b":null,"b":{}}"#,
        r#"{"a":1,"b":1}"#,
        r#"{"a":1,"b":2,"x":[}"#,
        "{}",
        "[1]",
        "null",
    ];
    let mut events = inputs.map(event).to_vec();
    events.push(typed("text/plain", b"{}"));
    for expression in [
        "{}",
        "{a, b}",
        "{a, b: .a}",
        "{b, a, b: .x}",
        r#"{"n": {c: .b.c, a}, m: .["x"]}"#,
        r#"{a} | to("a") | .a, .b"#,
        "{a} | . as $it | $it, {b}",
        "{a}, {b}",
        "{a} as $it | .b",
        "{a: .b.c?, x: .}",
    ] {
        let results = |code: &str| configure(code).expect(code).transform(&events);
        assert_eq!(
            results(expression),
            results(&format!(". | {expression}")),
            "{expression}"
        );
    }
}
