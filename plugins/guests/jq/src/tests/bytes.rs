//! Reading and writing bytes.

use millrace_plugin::Output;

use super::{check, check_errors, configure, reason, replaced, run, typed};
use crate::builtins;

const BINARY: &str = "application/octet-stream";

#[test]
fn binary_data_is_read_exactly() {
    let as_json = |data| {
        Ok(vec![
            replaced(data).set("datacontenttype", "application/json"),
        ])
    };
    let sensor = || typed(BINARY, &[0x01, 0x90]);

    assert_eq!(run("data_bytes", sensor()), as_json("[1,144]"));
    assert_eq!(
        run(r#"{n: unpack("u16be"; 0)}"#, sensor()),
        as_json(r#"{"n":400}"#)
    );
    assert_eq!(
        run("[md5 == (data_bytes | md5)]", sensor()),
        as_json("[true]")
    );
    assert_eq!(
        run("tohex", sensor()),
        Ok(vec![replaced("0190").set("datacontenttype", "text/plain")])
    );
    assert!(reason(run(".[1:] | tobytes", sensor())).contains("slice its bytes"));
    assert_eq!(run("select(sha256)", sensor()), Ok(vec![Output::same()]));
}

#[test]
fn data_bytes_are_those_of_the_event_in_any_form() {
    check(&[("5 | data_bytes", " 1", "[32,49]")]);
}

#[test]
fn encodings_lose_no_byte() {
    check(&[
        ("frombase64", r#""AZA=""#, "[1,144]"),
        (
            "map(frombase64 | tohex)",
            r#"["-_8", "+/\r\n8=\n"]"#,
            r#"["fbff","fbff"]"#,
        ),
        ("fromhex | tobase64", r#""FBff""#, r#""+/8=""#),
        ("tobytes", r#""é""#, "[195,169]"),
        ("frombytes", "[195, 169.0]", r#""é""#),
    ]);
    check_errors(&[
        ("[97, 255] | frombytes", "not UTF-8, at offset 1"),
        ("[256] | tohex", "expected a byte from 0 to 255"),
        ("[1.5] | tohex", "expected a byte from 0 to 255"),
        (r#""abc" | fromhex"#, "expected pairs of hexadecimal digits"),
        (r#""AA==AA==" | frombase64"#, "expected Base64"),
    ]);
}

#[test]
fn unpack_reads_each_type() {
    check(&[
        (r#"[unpack("u8", "i8"; 1)]"#, "[0, 255]", "[255,-1]"),
        (
            r#"[unpack("u16le", "i16be", "i24be"; 0)]"#,
            "[255, 56, 0]",
            "[14591,-200,-51200]",
        ),
        (r#"fromhex | unpack("f32be"; 0)"#, r#""41aa6666""#, "21.3"),
        (
            r#"fromhex | unpack("f64le"; 0)"#,
            r#""000000000000f83f""#,
            "1.5",
        ),
        (
            r#"fromhex | [unpack("u64be", "i64be"; 0)]"#,
            r#""fffffffffffffffe""#,
            "[18446744073709551614,-2]",
        ),
    ]);
    check_errors(&[
        (
            r#"[1, 2] | unpack("u16be"; 1)"#,
            "end before the u16be at offset 1",
        ),
        (r#"[1, 2] | unpack("u16"; 0)"#, "expected a type such as"),
        (r#"[1, 2] | unpack("f16be"; 0)"#, "expected a type such as"),
        (r#"[1, 2] | unpack("u8"; -1)"#, "expected an offset"),
    ]);
}

#[test]
fn set_bytes_makes_a_binary_output() {
    let json = || typed("application/json", br#"{"image": "iVA="}"#);
    let output = |media_type| Output::replaced(vec![0x89, 0x50]).set("datacontenttype", media_type);
    let named = r#"set_bytes(.image | frombase64) | set_attr("datacontenttype"; "image/png")"#;

    assert_eq!(run(named, json()), Ok(vec![output("image/png")]));
    assert_eq!(
        run("set_bytes([137, 80]), .", json()),
        Ok(vec![output(BINARY), Output::same()])
    );
    check_errors(&[(r#"set_bytes("x" * 1048577)"#, "output_too_large")]);
    assert!(configure("[set_bytes([1])]").is_err());
}

/// Only the definitions that an expression reaches are compiled, so none may miss another.
#[test]
fn each_definition_of_the_library_compiles_alone() {
    let (definitions, _) = builtins::library();
    assert!(definitions.len() > 100);

    for definition in definitions {
        let call = match definition.args.len() {
            0 => definition.name.to_owned(),
            arity => format!("{}({})", definition.name, vec!["."; arity].join("; ")),
        };
        assert!(configure(&call).is_ok(), "{call}");
    }
    check(&[(r#"@base64 "a\(.)""#, r#""b""#, r#""aYg==""#)]);
}
