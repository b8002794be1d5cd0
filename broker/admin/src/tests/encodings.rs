//! Request bodies in gzip and zstd, and responses in gzip.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use millrace_service::Limits;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use serde_json::{Value, json};

use super::rig::Lenient as _;
use super::rig::{Node, TestResponse};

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

async fn publish(node: &Node, encoding: &str, body: Vec<u8>) -> TestResponse {
    let headers = [
        ("content-type", "application/json"),
        ("content-encoding", encoding),
    ];
    node.call("POST", TOPIC, &headers, body).await
}

#[tokio::test]
async fn bodies_come_in_gzip_and_zstd() {
    let node = Node::new().with_orders().await;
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
        publish(&node, encoding, body).await.expect(200);
        let messages = node.receive().await;
        assert_eq!(messages.len(), 1, "{encoding}");
        assert_eq!(messages[0]["event"]["data"], event, "{encoding}");
    }
    let headers = [("content-encoding", "gzip")];
    let config = gzip(br#"{"visibility_seconds":7}"#);
    let answer = node.call("PUT", "/v1/queues/other", &headers, config).await;
    assert_eq!(answer.with(201).json()["visibility_seconds"], 7);
}

#[tokio::test]
async fn other_encodings_are_refused_with_what_is_taken() {
    let node = Node::new().with_orders().await;
    for encoding in ["br", "deflate", "gzip, gzip", "gzip, br", "\u{e9}"] {
        let answer = publish(&node, encoding, gzip(b"{}")).await.with(415);
        assert_eq!(answer.code(), "unsupported_encoding", "{encoding}");
        assert_eq!(answer.header_text("accept-encoding"), "gzip, zstd");
    }
}

#[tokio::test]
async fn a_body_that_does_not_match_its_content_encoding_is_malformed() {
    let node = Node::new().with_orders().await;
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
        let answer = publish(&node, encoding, body.clone()).await.with(400);
        assert_eq!(answer.code(), "malformed_encoding", "{encoding} {body:?}");
    }
    assert!(
        node.receive().await.is_empty(),
        "nothing of it was accepted"
    );
}

#[tokio::test]
async fn a_small_body_that_becomes_a_large_one_is_too_large() {
    assert_expansion_is_refused(12).await;
}

#[tokio::test]
#[ignore = "needs time to compress 200 MiB; run by tests/run unit"]
async fn a_small_body_that_becomes_a_huge_one_is_too_large() {
    assert_expansion_is_refused(200).await;
}

async fn assert_expansion_is_refused(mib: usize) {
    let node = Node::new().with_orders().await;
    let much = vec![b'0'; mib * 1024 * 1024];
    for (encoding, bomb) in [("gzip", gzip(&much)), ("zstd", zstd(&much))] {
        assert!(bomb.len() < 1024 * 1024, "{encoding} {}", bomb.len());
        let answer = publish(&node, encoding, bomb.clone()).await.with(413);
        assert_eq!(answer.code(), "message_too_large", "{encoding}");
        let headers = [("content-encoding", encoding)];
        let answer = node
            .call("PUT", "/v1/queues/work", &headers, bomb)
            .await
            .with(413);
        assert_eq!(answer.code(), "body_too_large", "{encoding}");
    }
    let node = Node::with(Limits {
        request_bytes: 1024 * 1024,
        ..Limits::default()
    });
    let node = node.with_orders().await;
    let answer = publish(&node, "gzip", gzip(&much[..2 * 1024 * 1024])).await;
    let answer = answer.fails(429, "overloaded");
    assert_eq!(answer.header_text("retry-after"), "1");
}

/// The JSON body of a gzip response.
fn decoded(answer: &TestResponse) -> Value {
    assert_eq!(answer.header_text("content-encoding"), "gzip");
    answer.decoded().json()
}

#[tokio::test]
async fn large_responses_are_compressed_for_clients_that_accept_gzip() {
    let node = Node::new().with_orders().await;
    let takes = [("accept-encoding", "gzip, deflate, br")];
    for (bytes, is_encoded) in [(1000, false), (20_000, true), (900_000, true)] {
        node.submit(TOPIC, NONE, vec![b'x'; bytes]).await;
        let peek = "/v1/queues/work/messages?state=ready";
        let plain = node.get(peek).await.with(200);
        assert_eq!(plain.header_text("content-encoding"), "");
        let vary = if is_encoded { "accept-encoding" } else { "" };
        assert_eq!(plain.header_text("vary"), vary);
        let encoded = node.call("GET", peek, &takes, "").await.with(200);
        assert_eq!(encoded.header_text("vary"), vary);
        if is_encoded {
            assert!(encoded.body.len() < plain.body.len() / 10);
            assert_eq!(decoded(&encoded), plain.json());
        } else {
            assert_eq!(encoded.json(), plain.json());
        }
        let receive = "/v1/queues/work/receive";
        let answer = node.submit(receive, &takes, "").await;
        let messages = if is_encoded {
            decoded(&answer)
        } else {
            answer.json()
        };
        assert_eq!(messages["messages"][0]["receive_count"], 1);
    }
    let openapi = node
        .call("GET", "/openapi.json", &takes, "")
        .await
        .with(200);
    assert!(decoded(&openapi)["openapi"].is_string());
}

#[tokio::test]
async fn a_compressed_response_has_a_weak_etag_that_still_matches() {
    let node = Node::new();
    let schema = json!({"schema": {"description": "x".repeat(20_000)}});
    node.create("/v1/topics/t", &schema).await;
    let takes = [("accept-encoding", "gzip")];
    let answer = node.call("GET", "/v1/topics/t", &takes, "").await.with(200);
    assert_eq!(decoded(&answer)["name"], "t");
    let tag = answer.header_text("etag");
    assert!(tag.starts_with("W/\""), "{tag}");
    let known = [("if-none-match", tag)];
    node.call("GET", "/v1/topics/t", &known, "")
        .await
        .expect(304);
}
