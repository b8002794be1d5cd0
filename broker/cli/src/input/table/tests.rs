use std::fmt::Write as _;

use serde_json::json;

use super::*;

const CLEAN: &str = "id,name,plan\n007,\"Müller, A\",pro\n8,\"two\nlines \"\"x\"\"\",\n";

fn options(key: Option<&str>) -> TableOptions {
    TableOptions {
        key: key.map(str::to_owned),
        ..TableOptions::default()
    }
}

fn with_file<T>(bytes: impl AsRef<[u8]>, read: impl FnOnce(&Path) -> T) -> T {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("table");
    std::fs::write(&path, bytes).expect("written");
    read(&path)
}

fn read(bytes: impl AsRef<[u8]>, options: &TableOptions) -> Result<Table> {
    with_file(bytes, |path| Table::read(path, options))
}

fn lines(bytes: impl AsRef<[u8]>, options: &TableOptions) -> String {
    let table = read(bytes, options).expect("a table");
    String::from_utf8(table.to_lines()).expect("text")
}

fn error(bytes: impl AsRef<[u8]>, key: Option<&str>) -> String {
    format!("{:#}", read(bytes, &options(key)).expect_err("not a table"))
}

#[test]
fn cells_are_text_and_a_value_has_the_other_columns() {
    let expected = concat!(
        r#"{"key":"007","value":{"name":"Müller, A","plan":"pro"}}"#,
        "\n",
        r#"{"key":"8","value":{"name":"two\nlines \"x\"","plan":""}}"#,
        "\n",
    );
    assert_eq!(lines(CLEAN, &options(None)), expected);

    let one_cell = TableOptions {
        value: Some("PLAN".to_owned()),
        ..options(Some("id"))
    };
    assert!(lines(CLEAN, &one_cell).starts_with("{\"key\":\"007\",\"value\":\"pro\"}\n"));
    assert_eq!(
        lines("Blocked\nemail\na@x\n", &options(Some("email"))),
        "{\"key\":\"a@x\",\"value\":{}}\n"
    );
}

#[test]
fn the_way_a_file_was_saved_does_not_change_the_version() {
    let semicolons = "id;name;plan\n007;Müller, A;pro\n8;\"two\nlines \"\"x\"\"\";\n";
    let marked = format!("\u{feff}{CLEAN}");
    let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [
        marked,
        CLEAN.replace('\n', "\r\n"),
        CLEAN.replace('\n', "\r"),
        CLEAN.trim_end().to_owned(),
        semicolons.to_owned(),
        semicolons.replace(';', "\t"),
        format!("sep=|\n{}", semicolons.replace(';', "|")),
        format!("\n;;\n{semicolons};;;\n  \n\n"),
        format!("Customers, 2027\n\nExported:;today;\n{semicolons}"),
        CLEAN.replace("id,", " ID ,"),
        CLEAN.replace(",pro", ", pro\u{a0}"),
        "plan,name,Id,,\n,\"two\nlines \"\"x\"\"\",8,,\npro,\"Müller, A\",\"007\",,\n".to_owned(),
        r#"[{"plan": "", "id": 8, "name": "two\nlines \"x\""},
            {"id": "007", "name": "M\u00fcller, A", "plan": "pro"}]"#
            .to_owned(),
    ];

    let clean = read(CLEAN, &options(None)).unwrap();
    for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
        let text = String::from_utf8_lossy(&bytes);
        let table = read(&bytes, &options(Some("id"))).expect(&text);
        assert_eq!(table.version(), clean.version(), "{text}");
    }

    let exported = read(clean.to_lines(), &options(None)).unwrap();
    assert_eq!(exported.version(), clean.version());
}

#[test]
fn a_broken_file_is_refused_with_its_line_and_cause() {
    #[rustfmt::skip]
    let cases: [(&[u8], &str); 23] = [
        (b" \r\n", "it is empty"),
        (b",,\n,,\n", "it has only empty rows"),
        (b"\nid,a\n,\n", "line 2: it has a header, but no rows"),
        (b"id,a\n1,x\n\n2,\"cut\nhere", "line 4: a quote is not closed"),
        (b"id,a\n1,\"x\"\"", "line 2: a quote is not closed"),
        (b"id,a\n1,\"open\n2,\"y\"\n", "line 2: a quote is not closed, or text follows"),
        (b"id,a\n1,\"x\"y\n", "line 2: a quote is not closed, or text follows"),
        (b"id,a\n1, \"x\"\n", "line 2: a space precedes an opening quote"),
        (b"id,a\r1,x\r2\r", "line 3: the row has 1 cell, but the header in line 1 has 2"),
        (b"id,a,b\n1,x,y,\n", "line 2: the row has 4 cells"),
        (b"id\n1;x\n", "line 2: the row has 2 cells"),
        (b"id,a,\n1,x,y\n", "line 2: column 3 has a value, but no name"),
        (b"id,a,a \n1,x,y\n", "line 1: columns 2 and 3 have the same name"),
        (b"id,a\n1,x\nid,a\n2,y\n", "line 3: the header is repeated"),
        (b"id,a\n2,\"x\ny\"\n1,x\n2,y\n", "line 5: duplicate key: line 2 has the same key"),
        (b"id,a\n,x\n", "line 2: the key is empty"),
        (b"number;a\n1;x\n", "line 1: the header has no column \"id\""),
        (b"name,a\n1,x\nid,y\n2,z\n", "line 1: this row has too many cells for a title"),
        (b"id,a\n1,M\xfcller\n", "line 2, column 4: the byte 0xFC is not UTF-8"),
        (b"PK\x03\x04\x14\0", "a workbook such as .xlsx"),
        (b"\x1f\x8b\x08\0", "compressed with gzip"),
        (b"{\"id\": 1}\n{\"id\": null}\n", "line 2: a key must be a string or a number"),
        (b"[{\"id\": 1},\n{\"id\": 2", "it is not JSON"),
    ];
    for (bytes, expected) in cases {
        let error = error(bytes, Some("id"));
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn without_the_name_of_the_key_nothing_is_guessed() {
    for (text, expected) in [
        (
            "Customers\nid;a\n1;x\n",
            "line 1: the first row has only one column",
        ),
        ("id|a\n1|x\n", "use --delimiter"),
        (
            "007,pro\n008,free\n",
            "line 1: the first row looks like data",
        ),
        (
            "id;a,b\n1;x,y\n",
            "the delimiter is ambiguous: commas or semicolons",
        ),
        (
            "[{\"id\": 1}]",
            "line 1: name the member that holds the key",
        ),
        ("{\"a\": 1,\n\"a\": 2}", "line 2: duplicate key: line 1"),
        ("{}", "it has no rows"),
    ] {
        let error = error(text, None);
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn json_keeps_its_digits_and_the_spaces_in_its_strings() {
    let text = "{\"a\": {\"z\": 12345678901234567890123, \"y\": [1.10, \"b \\\" c\"]}}";
    assert_eq!(
        lines(text, &options(None)),
        "{\"key\":\"a\",\"value\":{\"z\":12345678901234567890123,\"y\":[1.10,\"b \\\" c\"]}}\n"
    );
}

#[test]
fn the_limits_of_the_broker_are_checked() {
    let long_key = format!("id,a\n{},x\n", "k".repeat(257));
    assert!(error(long_key, None).contains("line 2: the key is longer than 256 bytes"));

    let long_value = format!("id,a\n1,{}\n", "v".repeat(64 << 10));
    assert!(error(long_value, None).contains("line 2: the value is larger than 64 KiB"));

    // The names of the columns make these rows larger than their file.
    let mut wide = format!("id,{}\n", "n".repeat(60_000));
    for key in 0..1_200 {
        writeln!(wide, "{key},x").unwrap();
    }
    assert!(error(wide, None).contains("limit of 64 MiB"));
    assert!(error(vec![b'x'; (64 << 20) + 1], None).contains("limit of 64 MiB"));
}

#[test]
fn no_error_shows_a_secret() {
    let files: [&[u8]; 9] = [
        b"hunter2",
        b"hunter2,hunter2\na,b\n",
        b"name,key\na,hunter2\n",
        b"name,key\na,\"hunter2\n",
        b"{\"a\": hunter2}",
        b"{\"hunter2\": \"a\", \"hunter2\": \"b\"}",
        b"[\"hunter2\"]",
        b"[{\"hunter2\": 1}]",
        b"{\"a\": \"hunter2\xfc\"}",
    ];
    for bytes in files {
        let read = with_file(bytes, |path| Table::read_secret(path, &options(None)));
        let error = format!("{:#}", read.expect_err("not a secret"));
        assert!(
            !error.contains("hunter2") && !error.contains("0xFC"),
            "{error}"
        );
    }
}

#[test]
fn rows_are_compared_by_key() {
    let table = |rows: &[(&str, u8)]| {
        let rows = rows
            .iter()
            .map(|(key, value)| ((*key).to_owned(), json!(value)));
        Table::from_rows(rows).unwrap()
    };
    let old = table(&[("a", 1), ("c", 1), ("d", 1), ("y", 1), ("z", 1)]);
    let new = table(&[("d", 2), ("b", 1), ("c", 1)]);

    let expected = RowChanges {
        added: 1,
        changed: 1,
        removed: 3,
    };
    let downloaded = Table::from_lines(&old.to_lines()).unwrap();
    assert_eq!(new.compare(&downloaded), expected);
    assert_eq!(old.compare(&new).added, 3);
}

fn typed(types: &[(&str, &str)]) -> TableOptions {
    let types = types.iter();
    TableOptions {
        types: types
            .map(|(name, word)| ((*name).to_owned(), word.parse().unwrap()))
            .collect(),
        ..TableOptions::default()
    }
}

/// The rows of a table, as `key=value`.
fn rows(text: &str, options: &TableOptions) -> Vec<String> {
    let table = read(text, options).unwrap();
    Vec::from_iter(
        table
            .rows
            .iter()
            .map(|row| format!("{}={}", row.key, row.value())),
    )
}

#[test]
fn typed_columns_and_keys_are_converted() {
    let options = typed(&[("id", "number"), ("Limit", "number"), ("vip", "boolean")]);
    let expected = [
        r#"100000={"limit":null,"vip":null}"#,
        r#"2.5={"limit":-0.5,"vip":false}"#,
        r#"7={"limit":100,"vip":true}"#,
    ];
    let csv = "id,limit,vip\n7.0,100.00,t\n2.50,-.5,False\n1e+05,,\\N\n";
    assert_eq!(rows(csv, &options), expected);

    let json = r#"[{"id": 7.0, "limit": "100", "vip": 1}, {"id": "2.50", "limit": -5e-1, "vip": "no"},
        {"id": 1e5, "limit": "", "vip": null}]"#;
    let options = TableOptions {
        key: Some("id".to_owned()),
        ..options
    };
    assert_eq!(rows(json, &options), expected);
}

#[test]
fn a_cell_that_does_not_fit_its_type_is_refused() {
    for (column, word, text, expected) in [
        (
            "a",
            "number",
            "id,a\n1,\"2,000\"\n",
            "line 2: a cell of a typed column must be a number",
        ),
        ("a", "boolean", "id,a\n1,maybe\n", "must be true, false"),
        (
            "id",
            "number",
            "id,a\n7,x\n7.0,y\n",
            "line 3: duplicate key",
        ),
        (
            "id",
            "number",
            "id,a\n4.00012341234124E+018,x\n",
            "a spreadsheet has rounded it",
        ),
        (
            "id",
            "cidr",
            "id,a\n10.1.2.3/16,x\n",
            "begins with its first address",
        ),
        ("b", "text", "id,a\n1,x\n", "there is no column \"b\""),
        ("a", "cidr", "id,a\n1,x\n", "only the key"),
    ] {
        let error = format!("{:#}", read(text, &typed(&[(column, word)])).unwrap_err());
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn ranges_of_addresses_become_starts_with_gaps() {
    let options = TableOptions {
        value: Some("name".to_owned()),
        ..typed(&[("net", "cidr")])
    };
    let csv = "net,name\n0.0.1.0/24,outer\n0.0.1.16/28,inner\n0.0.2.0,one\n::/0,six\n";
    let expected = [
        r#"256="outer""#,
        r#"272="inner""#,
        r#"288="outer""#,
        r#"4294967296="six""#,
        r#"512="one""#,
        "513=null",
    ];
    assert_eq!(rows(csv, &options), expected);
}

#[test]
fn default_exports_give_the_same_table() {
    let clean = lines("id,name\nc1,Müller\nc2,Smith\n", &options(None));
    let headless = TableOptions {
        columns: Some(vec!["id".to_owned(), "name".to_owned()]),
        ..TableOptions::default()
    };
    let code_page = TableOptions {
        encoding: encoding("windows-1252").ok(),
        ..TableOptions::default()
    };

    assert_eq!(
        lines(",id,name\n0,c1,Müller\n1,c2,Smith\n", &options(None)),
        clean
    );
    assert_eq!(
        lines(",id,name\n4,c1,Müller\n9,c2,Smith\n", &options(Some("id"))),
        clean
    );
    assert_eq!(
        lines(",name\nc1,Müller\nc2,Smith\n", &options(Some(""))),
        clean
    );
    assert_eq!(
        lines("id,name\nc1,Müller\nc2,Smith\nc1,Müller\n", &options(None)),
        clean
    );
    assert_eq!(lines("c1,Müller\nc2,Smith\n", &headless), clean);
    assert_eq!(lines("c1|Müller\nc2|Smith\n", &headless), clean);
    assert_eq!(
        lines(b"id,name\r\nc1,M\xfcller\r\nc2,Smith\r\n", &code_page),
        clean
    );

    assert!(error(",name\nc1,Müller\n", None).contains("--key ''"));
    assert!(error("c1,Müller\n", Some("id")).contains("--columns"));
    assert!(error("67e55044-10b1-426f-9247-bb680e5fe0c8,a\n", None).contains("--columns"));
    assert!(error(b"id,name\nc1,M\xfcller\n", None).contains("--encoding windows-1252"));
    assert!(read("id,name\nc1,Müller\n", &code_page).is_err());
}

#[test]
fn a_numeric_key_whose_dot_may_separate_thousands_has_a_warning() {
    let mut typed = options(None);
    typed.types.insert("min".to_owned(), ColumnType::Number);
    let warnings = |text: &str| read(text, &typed).unwrap().warnings.join("\n");

    let grouped = warnings("min;tier\n500;a\n2.000;b\n10.000;c\n");
    assert!(grouped.contains("\"2.000\" is read as 2:"), "{grouped}");
    assert_eq!(warnings("min,tier\n0.500,a\n7.0,b\n1.125,c\n"), "");
}

#[test]
fn a_table_that_may_mean_something_else_has_a_warning() {
    for (text, expected) in [
        (
            "from,t\n0,a\n500,b\n\"2,000\",c\n\"10,000\",d\n",
            "\"10,000\" is not a plain number",
        ),
        (
            "from,t\n0,a\n5,b\n20,c\n100,d\ndefault,e\n",
            "\"default\" is not a plain number",
        ),
        ("id,t\n7.0,a\n8.0,b\n", "no number finds the key \"7.0\""),
        ("net,t\n10.1.0.0/16,a\n", "--type net=cidr"),
        (
            "id,limit,vip\na,100,t\nb,,f\n",
            "limit (such as \"100\"), vip (such as \"t\")",
        ),
        ("c1,eu\nc2,us\n", "--columns"),
        (r#"{"id": {"0": "a"}, "region": {"0": "eu"}}"#, "orient"),
        (
            r#"{"results": [{"id": 1}], "count": 1}"#,
            "the list of rows",
        ),
    ] {
        let warnings = read(text, &options(None)).unwrap().warnings.join("\n");
        assert!(warnings.contains(expected), "{expected}: {warnings}");
    }

    for text in [
        "id,zip\n007,01234\n8,75001\n",
        "day,name\n2027-01-01,a\n2027-12-25,b\n",
        "prefix,name\n+49,de\n+33,fr\n",
        "from,tier\n-2.5,a\n0,b\n10,c\n",
        "ip,name\n10.0.0.1,a\n",
    ] {
        assert_eq!(
            read(text, &options(None)).unwrap().warnings,
            [""; 0],
            "{text}"
        );
    }
    let as_text = typed(&[("id", "text"), ("n", "text")]);
    assert_eq!(read("id,n\n7.0,1\n", &as_text).unwrap().warnings, [""; 0]);
}

#[test]
fn the_rows_of_a_test_follow_the_types_of_their_table() {
    let options = typed(&[("id", "number"), ("limit", "number")]);
    let table = read("id,limit,zip\n1,5,123\n", &options).unwrap();
    let given = json!({"7.0": {"limit": "100", "zip": 456}});
    let stand_in = table.stand_in(&options, given.as_object().unwrap().clone());

    let expected = "{\"key\":\"7\",\"value\":{\"limit\":100,\"zip\":\"456\"}}\n";
    assert_eq!(stand_in.unwrap().to_lines(), expected.as_bytes());
}
