//! Bodies in gzip and zstd, and answers in gzip.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use millrace_service::Limits;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use serde_json::{Value, json};

use super::rig::{Answer, Door};

const TOPIC: &str = "/v1/topics/orders/messages";

const NONE: &[(&str, &str)] = &[];

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(text).expect("memory");
    encoder.finish().expect("memory")
}

fn zstd(text: &[u8]) -> Vec<u8> {
    compress_to_vec(text, CompressionLevel::Fastest)
}

async fn publish(door: &Door, encoding: &str, body: Vec<u8>) -> Answer {
    let headers = [
        ("content-type", "application/json"),
        ("content-encoding", encoding),
    ];
    door.call("POST", TOPIC, &headers, body).await
}

#[tokio::test]
async fn bodies_come_in_gzip_and_zstd() {
    let door = Door::new().with_orders().await;
    let event = json!({"region": "eu", "text": "x".repeat(300_000)});
    let text = event.to_string();
    let (head, tail) = text.as_bytes().split_at(1000);
    for (encoding, body) in [
        ("gzip", gzip(text.as_bytes())),
        ("X-GZIP", gzip(text.as_bytes())),
        ("gzip", [gzip(head), gzip(tail)].concat()),
        ("zstd", zstd(text.as_bytes())),
        ("identity, zstd", [zstd(head), zstd(tail)].concat()),
        ("", text.clone().into_bytes()),
        ("identity", text.clone().into_bytes()),
    ] {
        publish(&door, encoding, body).await.expect(200);
        let messages = door.receive().await;
        assert_eq!(messages.len(), 1, "{encoding}");
        assert_eq!(messages[0]["event"]["data"], event, "{encoding}");
    }
    let headers = [("content-encoding", "gzip")];
    let config = gzip(br#"{"visibility_seconds":7}"#);
    let answer = door.call("PUT", "/v1/queues/other", &headers, config).await;
    assert_eq!(answer.expect(201).json()["visibility_seconds"], 7);
}

#[tokio::test]
async fn other_encodings_are_refused_with_what_is_taken() {
    let door = Door::new().with_orders().await;
    for encoding in ["br", "deflate", "gzip, gzip", "gzip, br", "\u{e9}"] {
        let answer = publish(&door, encoding, gzip(b"{}")).await.expect(415);
        assert_eq!(answer.code(), "unsupported_encoding", "{encoding}");
        assert_eq!(answer.header("accept-encoding"), "gzip, zstd");
    }
}

#[tokio::test]
async fn bodies_that_are_not_what_they_say_are_malformed() {
    let door = Door::new().with_orders().await;
    let text = br#"{"region": "eu", "total": 12.5, "other": [1, 2, 3, 4, 5, 6, 7, 8]}"#;
    let mut wrong_sum = zstd(text);
    *wrong_sum.last_mut().expect("a checksum") ^= 1;
    // A window of 128 MiB, and a raw block of one byte.
    let window = [
        &[0x28, 0xb5, 0x2f, 0xfd, 0x00, 0x88][..],
        &[0x09, 0, 0, b'1'][..],
    ]
    .concat();
    for (encoding, body) in [
        ("gzip", b"{}".to_vec()),
        ("gzip", gzip(text)[..30].to_vec()),
        ("gzip", [gzip(text), b"more".to_vec()].concat()),
        ("zstd", b"{}".to_vec()),
        ("zstd", zstd(text)[..30].to_vec()),
        ("zstd", [zstd(text), b"more".to_vec()].concat()),
        ("zstd", wrong_sum),
        ("zstd", window),
    ] {
        let answer = publish(&door, encoding, body.clone()).await.expect(400);
        assert_eq!(answer.code(), "malformed_encoding", "{encoding} {body:?}");
    }
    assert!(
        door.receive().await.is_empty(),
        "nothing of it was accepted"
    );
}

#[tokio::test]
async fn a_small_body_that_becomes_a_large_one_is_too_large() {
    let door = Door::new().with_orders().await;
    let much = vec![b'0'; 200 * 1024 * 1024];
    for (encoding, bomb) in [("gzip", gzip(&much)), ("zstd", zstd(&much))] {
        assert!(bomb.len() < 1024 * 1024, "{encoding} {}", bomb.len());
        let answer = publish(&door, encoding, bomb.clone()).await.expect(413);
        assert_eq!(answer.code(), "message_too_large", "{encoding}");
        let headers = [("content-encoding", encoding)];
        let answer = door
            .call("PUT", "/v1/queues/work", &headers, bomb)
            .await
            .expect(413);
        assert_eq!(answer.code(), "body_too_large", "{encoding}");
    }
    let door = Door::with(Limits {
        request_bytes: 1024 * 1024,
        ..Limits::default()
    });
    let door = door.with_orders().await;
    let answer = publish(&door, "gzip", gzip(&much[..2 * 1024 * 1024]))
        .await
        .expect(429);
    assert_eq!(answer.code(), "overloaded");
    assert_eq!(answer.header("retry-after"), "1");
}

/// The document of an answer in gzip.
fn decoded(answer: &Answer) -> Value {
    assert_eq!(answer.header("content-encoding"), "gzip");
    answer.decoded().json()
}

#[tokio::test]
async fn large_answers_go_out_in_gzip_to_those_who_take_it() {
    let door = Door::new().with_orders().await;
    let takes = [("accept-encoding", "gzip, deflate, br")];
    for (bytes, is_encoded) in [(1000, false), (20_000, true), (900_000, true)] {
        door.submit(TOPIC, NONE, vec![b'x'; bytes]).await;
        let peek = "/v1/queues/work/messages?state=ready";
        let plain = door.get(peek).await.expect(200);
        assert_eq!(plain.header("content-encoding"), "");
        let vary = if is_encoded { "accept-encoding" } else { "" };
        assert_eq!(plain.header("vary"), vary);
        let encoded = door.call("GET", peek, &takes, "").await.expect(200);
        assert_eq!(encoded.header("vary"), vary);
        if is_encoded {
            assert!(encoded.body.len() < plain.body.len() / 10);
            assert_eq!(decoded(&encoded), plain.json());
        } else {
            assert_eq!(encoded.json(), plain.json());
        }
        let receive = "/v1/queues/work/receive";
        let answer = door.submit(receive, &takes, "").await;
        let messages = if is_encoded {
            decoded(&answer)
        } else {
            answer.json()
        };
        assert_eq!(messages["messages"][0]["receive_count"], 1);
    }
    let openapi = door
        .call("GET", "/openapi.json", &takes, "")
        .await
        .expect(200);
    assert!(decoded(&openapi)["openapi"].is_string());
}

#[tokio::test]
async fn an_encoded_answer_has_a_weak_tag_that_is_as_good() {
    let door = Door::new();
    let schema = json!({"schema": {"description": "x".repeat(20_000)}});
    door.create("/v1/topics/t", &schema).await;
    let takes = [("accept-encoding", "gzip")];
    let answer = door
        .call("GET", "/v1/topics/t", &takes, "")
        .await
        .expect(200);
    assert_eq!(decoded(&answer)["name"], "t");
    let tag = answer.header("etag");
    assert!(tag.starts_with("W/\""), "{tag}");
    let known = [("if-none-match", tag)];
    door.call("GET", "/v1/topics/t", &known, "")
        .await
        .expect(304);
}
