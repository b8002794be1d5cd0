//! Fuzzes the input that is read before authentication or that could raise privileges. Each
//! response must follow the API contract, and none may be an internal error.
//!
//! `FUZZ_SECONDS=300` makes each test run for five minutes, as in `tests/run --long fuzz`.

mod inputs;

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;

use millrace_tests::{Broker, Cluster, closed_address, raw};
use serde_json::json;

use inputs::fuzz;

/// What tokens and their schemes are made of.
const CREDENTIALS: &[&str] = &[
    "Bearer ",
    "Basic ",
    "bearer",
    "Digest ",
    " ",
    ",",
    ":",
    "=",
    "==",
    ".",
    "..",
    "_",
    "-",
    "mrt_",
    "mrt_1_",
    "mrt_18446744073709551616_",
    "mrt_01_",
    "eyJ",
    "eyJhbGciOiJub25lIn0",
    "e30",
    "Og==",
    "\t",
    "%",
    "\u{e9}",
    "\0",
];

/// What policies are made of.
const POLICY: &[&str] = &[
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    "\"",
    "null",
    "true",
    "-1",
    "1e999",
    "\"statements\"",
    "\"effect\"",
    "\"deny\"",
    "\"actions\"",
    "\"resources\"",
    "\"from\"",
    "\"*\"",
    "\"queue:*\"",
    "\"*:get\"",
    "\"queue/*\"",
    "\"queue/a*b\"",
    "\"subscription/*/x\"",
    "\"cluster\"",
    "\"0.0.0.0/0\"",
    "\"::/0\"",
    "\"10.0.0.1/33\"",
    "**",
    "\\*",
    "\\u0000",
    "\\ud800",
];

/// What the policies of AWS are made of.
const DOCUMENT: &[&str] = &[
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    "\"",
    "*",
    "?",
    "/",
    "\"Deny\"",
    "\"NotPrincipal\"",
    "\"Principal\":\"*\"",
    "\"StringEquals\"",
    "\"aws:SourceAccount\"",
    "\"sqs:*\"",
    "arn:aws:iam::",
    ":root",
    "\\u0000",
];

#[test]
fn no_authorization_makes_a_bug() {
    let folder = tempfile::TempDir::new().expect("a temporary folder");
    let keys = json!({"keys": [{
        "kty": "EC", "crv": "P-256", "kid": "1",
        "x": "MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4",
        "y": "4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM",
    }]});
    let [keys_file, file] = ["keys.json", "providers.json"].map(|name| folder.path().join(name));
    std::fs::write(&keys_file, keys.to_string()).expect("written");
    let rules = json!([{"claim": "sub", "values": ["*"], "policies": ["viewer"]}]);
    let providers = json!([{
        "name": "x", "issuer": "https://id.example", "audience": "millrace",
        "jwks_file": keys_file, "rules": rules,
    }]);
    std::fs::write(&file, providers.to_string()).expect("written");
    // Without tokens of operators nobody has to wait for guessing too much.
    let providers = ["--identity-providers", file.to_str().expect("text")];
    let broker = Broker::start_with_flags(&providers);
    fuzz("authorization", &[], CREDENTIALS, |input| {
        let value: Vec<u8> = input
            .iter()
            .map(|byte| if b"\r\n".contains(byte) { b' ' } else { *byte })
            .collect();
        let begin =
            b"GET /v1/me HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nauthorization: ";
        let request = [&begin[..], &value, b"\r\n\r\n"].concat();
        let answer =
            raw::exchange(broker.address(), &request).map_err(|error| error.to_string())?;
        match (answer.status, &*answer.code()) {
            (200, _) | (400, "malformed_request") | (401, "invalid_credentials") => Ok(()),
            (431, "headers_too_large") => Ok(()),
            (status, code) => Err(format!("{status} {code}")),
        }
    });
    assert!(!broker.log().contains("panicked"), "{}", broker.log());
}

/// Puts whatever comes to mind as the configuration of something: what is taken is shown as it was
/// read.
fn put_policies(corpus: &str, path: &str, words: &[&str]) {
    let broker = Broker::start();
    let client = broker.client();
    client.create("/v1/queues/fuzzed", &json!({}));
    let json = [("content-type", "application/json")];
    fuzz(corpus, &[], words, |input| {
        let answer = client.send("PUT", path, &json, input);
        match answer.status {
            400 | 413 | 422 => return Ok(()),
            200 | 201 => {}
            status => return Err(format!("{status}: {}", answer.text())),
        }
        let read = client.get(path).with(200).text();
        let again = client.send("PUT", path, &json, read.as_bytes());
        match again.status == 200 && again.text() == read {
            true => Ok(()),
            false => Err(format!("{read} became {}", again.text())),
        }
    });
    assert!(!broker.log().contains("panicked"), "{}", broker.log());
}

#[test]
fn no_policy_makes_a_bug_and_a_good_one_comes_back_as_it_was_read() {
    put_policies("policies", "/v1/policies/fuzzed", POLICY);
}

#[test]
fn no_policy_of_a_queue_makes_a_bug() {
    let own = [
        "\"principals\"",
        "\"user/a*\"",
        "\"topic/*\"",
        "\"document\"",
    ];
    let words = [POLICY, &own].concat();
    put_policies("queue-policies", "/v1/queues/fuzzed/policy", &words);
}

#[test]
fn no_document_of_aws_makes_a_bug() {
    let broker = Broker::start();
    let client = broker.client();
    client.create("/v1/queues/fuzzed", &json!({}));
    let headers = [
        ("content-type", "application/x-amz-json-1.0"),
        ("x-amz-target", "AmazonSQS.SetQueueAttributes"),
    ];
    fuzz("documents", &[], DOCUMENT, |input| {
        let policy = String::from_utf8_lossy(input);
        let body = json!({"QueueUrl": "fuzzed", "Attributes": {"Policy": policy}});
        let answer = client.send("POST", "/", &headers, body.to_string().as_bytes());
        match answer.status {
            200 | 400 => Ok(()),
            status => Err(format!("{status}: {}", answer.text())),
        }
    });
    assert!(!broker.log().contains("panicked"), "{}", broker.log());
}

/// The hello of a node that was told of another one at this listener.
fn hello(listener: &TcpListener) -> Vec<u8> {
    let address = listener.local_addr().expect("an address");
    let members = format!("1={address},2={}", closed_address());
    let member = ["--node", "2", "--cluster", &members];
    let mut node = Broker::with_flags(&member);
    node.spawn();
    let (mut stream, _) = listener.accept().expect("it connects");
    let mut head = [0; FRAME_BYTES];
    stream.read_exact(&mut head).expect("a frame");
    let length = u32::from_be_bytes([head[0], head[1], head[2], head[3]]);
    let mut body = vec![0; length as usize];
    stream.read_exact(&mut body).expect("its body");
    assert_eq!(frame(&body)[..FRAME_BYTES], head, "the form of a frame");
    body
}

/// Bytes of a frame before its body.
const FRAME_BYTES: usize = 17;

/// A body as the frame of a hello: its length, the kind, an id, and the checksum of all.
fn frame(body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).expect("short").to_be_bytes();
    let head = [&length[..], &[1], &[0; 8]].concat();
    let sum = crc32c(&[&head[..], body].concat()).to_be_bytes();
    [&head[..], &sum, body].concat()
}

fn crc32c(bytes: &[u8]) -> u32 {
    let step = |sum: u32, _| (sum >> 1) ^ (0x82f6_3b78 & (sum & 1).wrapping_neg());
    let sums = bytes.iter();
    !sums.fold(u32::MAX, |sum, byte| {
        (0..8).fold(sum ^ u32::from(*byte), step)
    })
}

#[test]
fn no_hello_of_a_peer_makes_a_bug() {
    let hello = hello(&TcpListener::bind("127.0.0.1:0").expect("a port"));
    let mut cluster = Cluster::start(1);
    let member = cluster.member(1);
    let (_, address) = member.split_once('=').expect("N=HOST:PORT");
    let mut count = 0_u32;
    fuzz(
        "hello",
        &[hello],
        &["MILLRACE", "\0\0\0\0", "\u{7f}"],
        |input| {
            // Now and then the frame itself is nonsense.
            count += 1;
            let bytes = if count.is_multiple_of(10) {
                input.to_vec()
            } else {
                frame(input)
            };
            let mut stream = TcpStream::connect(address).map_err(|error| error.to_string())?;
            let patience = Some(Duration::from_secs(20));
            stream.set_read_timeout(patience).expect("a time");
            // The node may have had enough before all is written.
            let _ = stream
                .write_all(&bytes)
                .and_then(|()| stream.shutdown(Shutdown::Write));
            match stream.read_to_end(&mut Vec::new()) {
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                    Err("the node neither answers nor closes".to_owned())
                }
                _ => Ok(()),
            }
        },
    );
    let members = cluster.node(1).client().read("/v1/cluster");
    assert_eq!(
        members["members"].as_array().map_or(1, Vec::len),
        1,
        "{members}"
    );
    assert!(!cluster.node(1).log().contains("panicked"));
}
