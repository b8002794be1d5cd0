//! Expressions that are refused, and events that fail.

use millrace_plugin::Failure;

use super::{configure, event, replaced, run};

#[test]
fn mistakes_are_refused_with_their_position() {
    let nested = "[".repeat(5_000);
    let attributes: Vec<_> = (0..64).map(|at| format!("attr(\"a{at}\")")).collect();
    for (expression, expected) in [
        (
            "{id, total",
            "line 1, column 11: expected closing brace, found the end",
        ),
        (
            "\"é\" |\n  .a +",
            "line 2, column 7: expected an expression, found the end",
        ),
        ("\"é\" & 1", "line 1, column 5: unexpected `&`"),
        (
            "if . else",
            "line 1, column 6: expected `then`, found `else`",
        ),
        ("", "line 1, column 1: expected an expression"),
        (
            ". | lenght(1)",
            "line 1, column 5: unknown function lenght/1",
        ),
        ("{a: $x}", "line 1, column 5: unknown variable $x"),
        ("1, env.HOME", "line 1, column 4: env is not available"),
        ("[inputs]", "line 1, column 2: inputs is not available"),
        (
            "include \"x\"; .",
            "line 1, column 1: modules are not supported",
        ),
        (&nested, "line 1, column 129: brackets are nested"),
        ("attr(.name)", "line 1, column 1: attr needs a literal name"),
        ("attr(\"Type\")", "line 1, column 7: an attribute name has"),
        (
            &attributes.join(",\n"),
            "line 64, column 7: at most 63 attributes",
        ),
        (
            "set_attr(\"id\"; 1)",
            "line 1, column 11: the attribute id is read-only",
        ),
        (
            "del_attr(\"type\")",
            "line 1, column 11: the attribute type is required",
        ),
        (
            "to(if . then \"a\" else \"c\" end)",
            "line 1, column 24: the subscription declares no",
        ),
        (
            r#". | test("(")"#,
            "line 1, column 5: invalid regex: `)` is missing",
        ),
        (
            r#"gsub(.a; ""; "l")"#,
            "line 1, column 1: invalid regex: the flag l",
        ),
        (
            r#"test(["\\K", "g"])"#,
            r"line 1, column 1: invalid regex: \K is not",
        ),
        (
            r#"test("(a)?\\1")"#,
            "line 1, column 1: invalid regex: a back-reference",
        ),
        (
            r#"match("(?:(a)|(b))+")"#,
            "line 1, column 1: invalid regex: an optional group",
        ),
        (
            r#"strftime("%Q")"#,
            r#"line 1, column 1: the date format "%Q" has"#,
        ),
        (
            r#""\ud83c\udf55" | x"#,
            "line 1, column 18: unknown function x/0",
        ),
        ("% 2", "line 1, column 1: expected an expression, found `%`"),
        (
            ".a = .b = 1",
            "line 1, column 9: an assignment cannot be assigned to",
        ),
        ("map(to(\"a\"))", "line 1, column 5: to applies to outputs"),
        (
            "def later: delay(1); {a: later}",
            "line 1, column 26: later applies to outputs",
        ),
        (
            "def f: to(\"a\") | [f]; f",
            "line 1, column 19: f applies to outputs",
        ),
    ] {
        let problems = configure(expression).expect_err(expected);
        assert_eq!(problems[0].pointer, "/expression");
        assert!(
            problems[0].message.starts_with(expected),
            "{expression}: {problems:?}"
        );
    }
}

#[test]
fn a_failure_names_its_cause() {
    let too_large = "output_too_large";
    for (expression, code, detail) in [
        (
            ".n.x",
            "jq_error",
            r#"cannot index number (1) with string ("x")"#,
        ),
        (
            ".n + \"a\"",
            "jq_error",
            r#"cannot calculate number (1) + string ("a")"#,
        ),
        (
            ".n / 0",
            "jq_error",
            "cannot calculate number (1) / number (0)",
        ),
        ("[range(99)].x", "jq_error", r#",21,22,...) with string"#),
        ("1, error(\"no total\")", "jq_error", "no total"),
        ("try halt_error catch 1", "jq_error", r#"{"n":1}"#),
        ("limit(-1; 1)", "jq_error", "expected a count"),
        ("halt_error", "jq_error", r#"{"n":1}"#),
        (
            "to(.missing)",
            "jq_error",
            "expected the name of a destination, found null",
        ),
        (
            "set_attr(\"x\"; [])",
            "jq_error",
            "as an attribute, found array",
        ),
        ("\"(\" | test(.)", "jq_error", "invalid regex"),
        ("\"a\" * 1e12", "jq_error", "the repeated string exceeds"),
        (".x[1e9] = 1", "jq_error", "out of range"),
        ("repeat(1)", too_large, "more than 10000 outputs"),
        ("\"a\" * 1000000 | repeat(.)", too_large, "bytes of output"),
        (
            "reduce range(99) as $n (\"a\" * 999; [., .])",
            too_large,
            "exceeds 1048576 bytes",
        ),
        (
            "reduce range(120) as $n (.; [.])",
            too_large,
            "more than 120 levels",
        ),
    ] {
        let failure = run(expression, event(r#"{"n":1}"#));
        let is_expected = matches!(&failure, Err(Failure::Reject(reason))
            if reason.code == code && reason.detail.contains(detail));
        assert!(is_expected, "{expression}: {:?}", failure.err());
    }
}

#[test]
fn a_failure_leaves_nothing_behind_for_the_next_event() {
    let plugin = configure(r#"if . == 0 then to("a") end | 2 / ."#).expect("valid");
    let results = plugin.transform(&[event("0"), event("1")]);
    assert!(results[0].is_err());
    assert_eq!(results[1], Ok(vec![replaced("2")]));
}
