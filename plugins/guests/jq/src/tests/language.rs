//! The parts of the language that this crate implements.

use super::check;

#[test]
fn outputs_reshape_split_and_drop() {
    let order = r#"{"total": 7, "id": "x", "items": [{"n": 1}, {"n": [2, " "]}]}"#;
    check(&[
        ("{id, total}", order, r#"{"id":"x","total":7}"#),
        (".items[]", order, r#"{"n":1} {"n":[2," "]}"#),
        ("select(.total > 7)", order, ""),
        (".missing", order, "null"),
        ("1, halt, 2", order, "1"),
        (".total | debug | stderr", order, "7"),
    ]);
}

#[test]
fn numbers_keep_their_digits() {
    let large = "123456789012345678901234567890123456789012345";
    let numbers = format!("[9007199254740993,18446744073709551617,{large},0.10,1E400,-0]");
    let data = format!(r#"{{"n":{numbers}}}"#);
    check(&[
        (".n", &data, &numbers),
        (".n | map(.)", &data, &numbers),
        (
            ".n[:2][] + 1",
            &data,
            "9007199254740994 18446744073709551618",
        ),
        (
            ".n[0] == 9007199254740992, .n[0] > 9007199254740992.0",
            &data,
            "false true",
        ),
        (&format!(".n[2] < {}6", &large[..44]), &data, "true"),
        (
            ".n[1] | tostring | tonumber | -.",
            &data,
            "-18446744073709551617",
        ),
        (
            "6 / 2, 1 / 4, 1.5 * 2, -7 % 4, 1e30 * 2, 007.5",
            "0",
            "3 0.25 3 -3 2e+30 7.5",
        ),
        (
            "nan, infinite, (2.5 | floor), pow(2; 10)",
            "0",
            "null 1.7976931348623157e+308 2 1024",
        ),
    ]);
}

#[test]
fn updates_keep_key_order_and_create_missing_parents() {
    let abc = r#"{"c":1,"b":2,"a":3}"#;
    check(&[
        ("del(.c)", abc, r#"{"b":2,"a":3}"#),
        (".c |= empty", abc, r#"{"b":2,"a":3}"#),
        (".c += 1", abc, r#"{"c":2,"b":2,"a":3}"#),
        ("with_entries(select(.value > 1))", abc, r#"{"b":2,"a":3}"#),
        ("map_values(select(. != 2))", abc, r#"{"c":1,"a":3}"#),
        ("del(.x.y)", abc, "same"),
        (".x.y[1] = 5", "{}", r#"{"x":{"y":[null,5]}}"#),
        (
            ". * {k: {y: 2}}",
            r#"{"k":{"x":1}}"#,
            r#"{"k":{"x":1,"y":2}}"#,
        ),
        ("del(.[-1], .[0], .[2:4])", "[0,1,2,3,4,5]", "[1,4]"),
        (
            "del(.[] | select(.n > 1), .m)",
            r#"[{"n":2},{"n":1,"m":0}]"#,
            r#"[{"n":1}]"#,
        ),
        (".[1:] = [9], .[-1] = 9", "[0,1,2]", "[0,9] [0,1,9]"),
        ("pick(.k.x)", r#"{"k":{"x":1,"y":2}}"#, r#"{"k":{"x":1}}"#),
        (
            "[tostream] | [fromstream(.[])]",
            r#"{"k":[1,{}]}"#,
            r#"[{"k":[1,{}]}]"#,
        ),
    ]);
}

#[test]
fn collections_are_ordered_and_searched() {
    check(&[
        (
            "sort",
            r#"[{"b":0},{"a":1},[],"",2,1.5,true,null]"#,
            r#"[null,true,1.5,2,"",[],{"a":1},{"b":0}]"#,
        ),
        (
            "has(1), index(5), contains([6]), bsearch(7), IN(1)",
            "[5,6]",
            "true 0 true -3 false",
        ),
        ("INDEX(.k) | keys", r#"[{"k":2},{"k":1}]"#, r#"["1","2"]"#),
        (
            "flatten(1), flatten, reverse",
            "[[[1]],2]",
            "[[1],2] [1,2] [2,[[1]]]",
        ),
    ]);
}

#[test]
fn strings_are_decoded_and_encoded() {
    check(&[
        (
            "., 0 | tojson | fromjson | [.]",
            r#""\u00e9\ud83d\ude00\n\u0001\/""#,
            r#"["é😀\n\u0001/"] [0]"#,
        ),
        ("explode", r#""\ud83dx""#, "[65533,120]"),
        (
            ".[1:3], length, indices(\"😀\")",
            r#""é😀ab""#,
            r#""😀a" 4 [1]"#,
        ),
        (
            "@csv, @tsv",
            r#"[1,"a\"\t",null]"#,
            r#""1,\"a\"\"\t\"," "1\ta\"\\t\t""#,
        ),
        ("join(\"-\")", r#"[1,null,"a"]"#, r#""1--a""#),
        (
            "@uri, @html, @base64, (@base64 | [@base64d])",
            r#""<é""#,
            r#""%3C%C3%A9" "&lt;é" "PMOp" ["<é"]"#,
        ),
    ]);
}

#[test]
fn regular_expressions_count_characters() {
    let text = r#""é-A1 b22""#;
    check(&[
        (r#"test("a"), test("a"; "i")"#, text, "false true"),
        (r#"match("\\d+"; "g").offset"#, text, "3 6"),
        (
            r#"capture("(?<x>z)?(?<y>b)")"#,
            text,
            r#"{"x":null,"y":"b"}"#,
        ),
        (
            r#"gsub("(?<n>\\d+)"; "<\(.n)>")"#,
            text,
            r#""é-A<1> b<22>""#,
        ),
        (
            r#"[splits("[- ]")], [scan("\\d+")]"#,
            text,
            r#"["é","A1","b22"] ["1","22"]"#,
        ),
        // The second group begins before the first.
        (
            r#"[match("(a)(?<=(b)a)").captures[].offset]"#,
            r#""ba""#,
            "[1,0]",
        ),
    ]);
}

#[test]
fn dates_are_in_utc_and_now_is_the_time_of_acceptance() {
    check(&[
        (
            "now | ., todate",
            "0",
            r#"1767225600 "2026-01-01T00:00:00Z""#,
        ),
        (
            "fromdate",
            r#""2026-01-01T01:00:00.25+01:00""#,
            "1767225600.25",
        ),
        (
            "fromdate | gmtime",
            r#""2040-02-29T01:02:03Z""#,
            "[2040,1,29,1,2,3,3,59]",
        ),
        (r#"strptime("%Y-%m")[7]"#, r#""1970-01""#, "-1"),
        (
            r#"strptime("%d.%m.%Y") | .[2] += 1 | mktime | strftime("%F %Z")"#,
            r#""31.12.2025""#,
            r#""2026-01-01 UTC""#,
        ),
    ]);
}

#[test]
fn lookup_tables_can_be_large() {
    let members: Vec<_> = (0..2000).map(|at| format!("k{at}: [-{at}]")).collect();
    let elements: Vec<_> = (0..2000).map(|at| format!("\"e{at}\"")).collect();
    let (members, elements) = (members.join(","), elements.join(","));
    let lookups = format!("def table: {{{members}}}; .k as $k | table[$k], [{elements}][.at]");
    let kinds = r#"[1.50,"a\n",null,true,false,{},[],{"a":[1,2]}]"#;
    check(&[
        (&lookups, r#"{"k":"k7","at":1999}"#, r#"[-7] "e1999""#),
        (kinds, "0", kinds),
        ("[1, 2, 3, 4, 5, 6, 7, 8, .]", "0", "[1,2,3,4,5,6,7,8,0]"),
    ]);
}

#[test]
fn assignments_find_their_paths_first() {
    let user = r#"{"user":{"name":"Ann"}}"#;
    check(&[
        (
            r#"(.user.email | select(. != null)) |= "***""#,
            user,
            "same",
        ),
        (r#"(.billing.card | strings) = "***""#, user, "same"),
        (". as $all | del($all.user.name)", user, r#"{"user":{}}"#),
        (".user.tags[]? += 1", user, "same"),
        ("(.[0], .[1]) |= empty", "[1,2,3]", "[3]"),
        ("first(.[] | select(. > 1)) = 0", "[1,2,3]", "[1,0,3]"),
    ]);
}

#[test]
fn the_syntax_is_that_of_jq() {
    check(&[
        (". * .5, 2 * 7 % 4", "8", "4 2"),
        (".a = .b // 1", "{}", r#"{"a":null}"#),
        (r#""\ud83c\udf55 \\ud83c""#, "0", r#""🍕 \\ud83c""#),
        ("def twice($n): n * 2; twice(.)", "4", "8"),
        ("reduce . + 1 as $x (0; $x)", "4", "5"),
        (
            r#"format("csv"), [nth(0, 2; .[])]"#,
            "[1,2,3]",
            r#""1,2,3" [1,3]"#,
        ),
        ("@base64d", r#""Y3Vwcw==\n""#, r#""cups""#),
        ("mktime", "[2024,1,2]", "1706832000"),
    ]);
}

#[test]
fn patterns_are_read_as_jq_reads_them() {
    check(&[
        (
            r#"test("^[\\w-.]+@"), test("\\<")"#,
            r#""é.a@b""#,
            "true false",
        ),
        (
            r#"gsub("{{code}}"; "42") | gsub("[[]"; "(")"#,
            r#""[{{code}}""#,
            r#""(42""#,
        ),
        (r#"test("a$"), test("a\\z")"#, r#""tea\n""#, "true false"),
        (r#"gsub("[^[:alnum:]]"; "")"#, r#""café 1""#, r#""café1""#),
        (r#"gsub("a*"; "-")"#, r#""ab""#, r#""--b-""#),
        (r#"gsub("a"; "1", "2")"#, r#""aa""#, r#""11" "22""#),
        (
            r#"gsub("\\d(?=\\d{4})"; "*")"#,
            r#""42224222""#,
            r#""****4222""#,
        ),
    ]);
}
