//! Checks the signature of a pushed request (Standard Webhooks).

use std::io::Write as _;
use std::process::Stdio;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::endpoint::Posted;

/// The key of all webhooks in scripts, which write it as `whsec_` and its base64.
const KEY: &str = "key-of-the-scripts-012345";

pub(super) fn is_valid(posted: &Posted) -> bool {
    let header = |name| posted.headers.get(name).map_or("", String::as_str);
    let mut openssl = crate::environment::command("openssl")
        .args(["dgst", "-sha256", "-binary", "-hmac", KEY])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("openssl is installed");
    let (id, time) = (header("webhook-id"), header("webhook-timestamp"));
    let mut input = openssl.stdin.take().expect("a pipe");
    write!(input, "{id}.{time}.{}", posted.body).expect("openssl reads");
    drop(input);
    let digest = openssl.wait_with_output().expect("openssl ends").stdout;
    header("webhook-signature") == format!("v1,{}", STANDARD.encode(digest))
}
