//! CSV, gzip and MessagePack.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use millrace_plugin::testing::TestEvent;

use super::{check, check_errors, configure, reason, replaced, run};

fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(data).expect("memory");
    encoder.finish().expect("memory")
}

fn untyped(body: &[u8]) -> TestEvent {
    TestEvent::new("log").body(body)
}

#[test]
fn csv_rows_are_arrays_or_objects_of_strings() {
    check(&[
        (
            "fromcsv",
            r#""007,\"a,\"\"b\"\"\r\nc\",\r\n\r\né""#,
            r#"["007","a,\"b\"\r\nc",""] ["é"]"#,
        ),
        ("[fromcsv, fromcsv({header: true})]", r#""""#, "[]"),
        (
            "fromcsv({header: true})",
            r#""\ufeffb,a\n1,2\n""#,
            r#"{"b":"1","a":"2"}"#,
        ),
        (
            r#"fromcsv({header: ["a", "b"], separator: ";"})"#,
            r#""1,5;2""#,
            r#"{"a":"1,5","b":"2"}"#,
        ),
        (
            r#"fromcsv({separator: "\t"}), fromcsv"#,
            r#""1\t2,3""#,
            r#"["1","2,3"] ["1\t2","3"]"#,
        ),
        (
            "[@csv | fromcsv]",
            r#"["", "\"", "\n"]"#,
            r#"[["","\"","\n"]]"#,
        ),
        (
            "[.[] | try fromcsv catch 0]",
            r#"["\"a", "b"]"#,
            r#"[0,["b"]]"#,
        ),
    ]);
}

#[test]
fn bad_csv_names_its_line() {
    check_errors(&[
        (
            r#""a,b\n1,2\n3" | fromcsv({header: true})"#,
            "line 3 of the CSV has 1 cells",
        ),
        (
            r#""a,b\r\n1,2,3\r\n" | fromcsv({header: true})"#,
            "line 2 of the CSV has 3 cells",
        ),
        (
            r#""a\n\"b\nc" | fromcsv"#,
            "the quote on line 2 of the CSV is never closed",
        ),
        (r#""a,\"" | fromcsv"#, "the quote on line 1"),
        (
            r#""a,a\n1,2" | fromcsv({header: true})"#,
            "each name only once",
        ),
        (r#""a" | fromcsv({headers: true})"#, "but not headers"),
        (r#""a" | fromcsv({separator: "§"})"#, "one ASCII character"),
    ]);
}

#[test]
fn gzip_unpacks_to_text_or_bytes() {
    let members = [gzip(b"[1,"), gzip(b"2]")].concat();
    let binary = gzip(&[255, 0]);

    assert_eq!(
        run("gunzip | fromjson", untyped(&members)),
        Ok(vec![replaced("[1,2]")])
    );
    assert_eq!(
        run("gunzip_bytes", untyped(&binary)),
        Ok(vec![replaced("[255,0]")])
    );
    assert!(reason(run("gunzip", untyped(&binary))).contains("use gunzip_bytes"));
}

#[test]
fn damaged_gzip_is_an_error() {
    let mut packed = gzip(b"some text that is long enough");
    for length in 0..packed.len() {
        let error = reason(run("gunzip", untyped(&packed[..length])));
        assert!(
            error.starts_with("jq_error") && error.contains("gzip"),
            "{error}"
        );
    }

    packed[12] ^= 1;
    assert!(reason(run("gunzip", untyped(&packed))).contains("damaged"));
}

#[test]
fn a_gzip_bomb_fails_only_its_event() {
    let largest = gzip(&vec![b'a'; 4 << 20]);
    let bomb = gzip(&vec![b'a'; (4 << 20) + 1]);
    // The trailer states the size of the last member only.
    let hidden_bomb = [largest.clone(), gzip(b"a")].concat();

    let plugin = configure("gunzip | utf8bytelength").expect("valid");
    let mut results = plugin.transform(&[bomb, hidden_bomb, largest].map(|data| untyped(&data)));
    assert!(reason(results.remove(0)).contains("declares 4194305 unpacked bytes"));
    assert!(reason(results.remove(0)).contains("unpacks to more than 4194304 bytes"));
    assert_eq!(results, [Ok(vec![replaced("4194304")])]);
}

#[test]
fn messagepack_becomes_json() {
    let decode = "fromhex | frommsgpack";
    check(&[
        (
            decode,
            r#""82a16293c0c3ff01ca41aa6666""#,
            r#"{"b":[null,true,-1],"1":21.3}"#,
        ),
        (decode, r#""cfffffffffffffffff""#, "18446744073709551615"),
        (
            decode,
            r#""92c40201ffd40507""#,
            r#"[[1,255],{"type":5,"data":[7]}]"#,
        ),
        (
            r#""91" * 120 + "a161" | fromhex | frommsgpack | flatten"#,
            "0",
            r#"["a"]"#,
        ),
    ]);
    check_errors(&[
        (r#""ddffffffff" | fromhex | frommsgpack"#, "not MessagePack"),
        (
            r#""91" * 1000 + "01" | fromhex | frommsgpack"#,
            "depth limit",
        ),
        (r#""0102" | fromhex | frommsgpack"#, "more bytes follow"),
        (r#""a1ff" | fromhex | frommsgpack"#, "not UTF-8"),
        (
            r#""81c001" | fromhex | frommsgpack"#,
            "as a MessagePack key",
        ),
    ]);
}
