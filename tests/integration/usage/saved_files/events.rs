//! The data of events and batches, from files and standard input.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_tests::Client;
use serde_json::{Value, json};

use super::{FORMS, Folder, marked, powershell, start};
use crate::scene::{BATCH, counter, queue, receive};

/// Receives the one event that the queue `q` must have ready.
#[track_caller]
fn next_event(client: &Client) -> Value {
    let request = json!({"max": 10, "visibility_seconds": 3600});
    let mut response = client.post("/v1/queues/q/receive", &request).json();
    assert_eq!(response["messages"].as_array().unwrap().len(), 1);
    response["messages"][0]["event"].take()
}

fn cloud_event(id: &str) -> Value {
    json!({"specversion": "1.0", "id": id, "source": "/s", "type": "t", "data": "é"})
}

#[test]
fn data_is_decoded_or_refused_or_sent_byte_for_byte() {
    let (broker, folder) = start();
    let client = broker.client();
    queue(&client, "q");
    json_and_text_are_decoded(&client, &folder);
    broken_json_is_refused(&client, &folder);
    binary_data_is_unchanged(&client, &folder);
    folder.assert_reports("send q order.json", true, &["--file"]);
    assert_eq!(next_event(&client)["data"], "order.json");
}

fn json_and_text_are_decoded(client: &Client, folder: &Folder) {
    let order = json!({"total": 250, "name": "Zoë 😀"});
    for form in FORMS {
        folder.write("order.json", form(&format!("{order:#}\n")));
        for data in [
            "--file order.json",
            "@order.json --content-type application/json",
            "- < order.json",
        ] {
            folder.ok(&format!("send q {data}"));
            assert_eq!(next_event(client)["data"], order, "{data}");
        }
        folder.write("note", form("[INFO] Zoë"));
        folder.ok("send q @note");
        assert_eq!(next_event(client)["data"], "[INFO] Zoë");
        folder.write("a.cloudevent.json", form(&cloud_event("7").to_string()));
        folder.ok("send q @a.cloudevent.json");
        assert_eq!(next_event(client)["id"], "7");
    }
}

fn broken_json_is_refused(client: &Client, folder: &Folder) {
    let unmarked = powershell("{\"a\": 1}").split_off(2);
    let cases: [(&[u8], &str); 4] = [
        (b"{\"a\": 1,\n}", "line 2 column 1"),
        (&powershell("[{\"a\": 1},]"), "line 1 column 11"),
        (b"{\"a\": \"Zo\xeb\"}", "line 1, column 10: the byte 0xEB"),
        (&unmarked, "UTF-16 without a byte order mark"),
    ];
    for (bytes, cause) in cases {
        folder.write("bad", bytes);
        folder.fails("send q @bad", &["bad", cause, "--content-type"]);
        folder.fails("send q < bad", &["standard input", cause]);
        folder.ok("send q @bad --content-type application/octet-stream");
        assert_eq!(next_event(client)["data_base64"], STANDARD.encode(bytes));
    }
    folder.write("empty.json", "");
    folder.fails("send q @empty.json", &["empty.json is not JSON"]);
}

fn binary_data_is_unchanged(client: &Client, folder: &Folder) {
    let files: [&[u8]; 6] = [
        b"\xff\xfe\x90\x64\x12\x34\x56\x78",
        b"\xff\xfe\x01\x00\x02\x00",
        b"\xfe\xff\xd8\x00\x41",
        b"\xef\xbb\xbf\x80\x81",
        b"{\x80\x81",
        b"{\"size\":2}\x00\xff",
    ];
    for bytes in files {
        folder.write("blob", bytes);
        folder.ok("send q < blob");
        assert_eq!(next_event(client)["data_base64"], STANDARD.encode(bytes));
    }
    for text in ["{\\rtf1 a}", "{{name}}", "{\0\u{1}", "\u{feff}\0"] {
        folder.write("blob", text);
        folder.ok("send q @blob");
        assert_eq!(next_event(client)["data"], text);
    }
}

#[test]
fn a_batch_is_lines_or_an_array_or_what_jq_prints() {
    let (broker, folder) = start();
    let client = broker.client();
    queue(&client, "q");
    let [a, b] = ["a", "b"].map(cloud_event);
    let array = format!("{:#}", json!([a, b]));
    let joined = [&a, &b].map(|it| marked(&format!("{it}\r\n"))).concat();
    let files = [
        powershell(&format!("{a}\n\n{b}\n")),
        marked(&array),
        format!("{a:#}\n{b:#}\n").into(),
        joined,
    ];
    for (bytes, source) in files.iter().zip(["events", "- < events"].iter().cycle()) {
        folder.write("events", bytes);
        folder.ok(&format!("send q --batch-file {source}"));
    }
    let post = |body: &[u8]| client.post_as("/v1/queues/q/messages", BATCH, body);
    post(&powershell(&array)).expect(200);
    post(b"\xff\xfe[").refused(400, "malformed_json");
    let events = receive(&client, "q", 100);
    assert_eq!(events.len(), 10);
    for (message, sent) in events.iter().zip([&a, &b].iter().cycle()) {
        assert_eq!(message["event"]["id"], sent["id"]);
        assert_eq!(message["event"]["data"], "é");
    }

    queue(&client, "none");
    let send = "send none --batch-file events";
    folder.write("events", format!("{a}\n{b}\n{{,}}\n"));
    folder.fails(send, &["events is not JSON", "line 3 column 2"]);
    folder.write("events", format!("{a}\n{{\"id\": \"1\"\n{b}\n"));
    folder.fails(send, &["begins at line 2"]);
    let mut late = a;
    late["time"] = json!("2026-01-31 12:00:00Z");
    folder.write("events", late.to_string());
    folder.fails(send, &["at /time", "RFC 3339"]);
    assert_eq!(counter(&client, "none", "ready"), 0);
}
