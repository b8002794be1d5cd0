//! Unmodified curl, openssl and Chromium against a broker that requires tokens and TLS.

use std::path::Path;
use std::process::Output;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_tests::{Broker, Cli};
use serde_json::Value;
use tempfile::TempDir;

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// A broker that has made its certificate itself, and wants tokens.
fn closed(folder: &Path) -> Broker {
    let tokens = folder.join("tokens");
    std::fs::write(&tokens, TOKEN).expect("written");
    let tokens = tokens.to_str().expect("text");
    let mut broker = Broker::with_flags(&["--tls-self-signed", "--operator-tokens", tokens]);
    broker.spawn();
    broker.try_listen().expect("it starts");
    broker
}

fn certificate(broker: &Broker) -> String {
    let file = broker.data().join("tls/certificate.pem");
    file.to_str().expect("text").to_owned()
}

fn run(program: &str, arguments: &[&str], input: &[u8]) -> Output {
    Cli::program(program).args(arguments).input(input).output()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn curl_shows_a_token_as_a_password_or_as_a_bearer() {
    let folder = TempDir::new().expect("a temporary folder");
    let broker = closed(folder.path());
    let ca = certificate(&broker);
    let curl = |method: &str, path: &str, who: &[&str], body: &str| {
        let url = format!("{}{path}", broker.url());
        let fixed = [
            "-sS",
            "--retry",
            "20",
            "--retry-all-errors",
            "--retry-delay",
            "1",
        ];
        let request = ["--cacert", &ca, "-X", method, "-d", body, &url];
        let json = ["-H", "content-type: application/json"];
        let output = run("curl", &[&fixed[..], &request, &json, who].concat(), b"");
        serde_json::from_slice::<Value>(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
    };
    let operator = ["--oauth2-bearer", TOKEN];
    curl("PUT", "/v1/queues/q", &operator, "{}");
    curl(
        "PUT",
        "/v1/users/ann",
        &operator,
        r#"{"policies": ["viewer"]}"#,
    );
    let key = curl("POST", "/v1/users/ann/keys", &operator, "{}");
    let token = key["token"].as_str().expect("a token");
    let (password, header) = (
        format!("ann:{token}"),
        format!("Authorization: Bearer {token}"),
    );
    for who in [
        ["-u", &*password],
        ["--oauth2-bearer", token],
        ["-H", &header],
    ] {
        assert_eq!(
            curl("GET", "/v1/queues/q", &who, "")["name"],
            "q",
            "{who:?}"
        );
        let refused = curl("POST", "/v1/queues/q/purge", &who, "");
        assert_eq!(refused["code"], "forbidden", "{who:?}");
    }
    let wrong = curl("GET", "/v1/queues/q", &["-u", "ann:wrong"], "");
    assert_eq!(wrong["code"], "invalid_credentials");
}

#[test]
#[ignore = "needs openssl; run by tests/run integration"]
fn openssl_trusts_the_certificate_and_gets_no_old_tls() {
    let folder = TempDir::new().expect("a temporary folder");
    let broker = closed(folder.path());
    let (ca, address) = (certificate(&broker), broker.url().replace("https://", ""));
    let connect = ["s_client", "-connect", &address, "-CAfile", &ca];
    let strict = [
        "-verify_return_error",
        "-verify_ip",
        "127.0.0.1",
        "-ign_eof",
    ];
    let ask = b"GET /livez HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    for version in ["-tls1_3", "-tls1_2"] {
        let alpn = ["-alpn", "http/1.1", version];
        let said = text(&run(
            "openssl",
            &[&connect[..], &strict, &alpn].concat(),
            ask,
        ));
        for part in [
            "HTTP/1.1 200 OK",
            "Verify return code: 0",
            "ALPN protocol: http/1.1",
        ] {
            assert!(said.contains(part), "{version}, {part}: {said}");
        }
    }
    let old = ["-tls1_1", "-cipher", "ALL:@SECLEVEL=0"];
    let refused = run("openssl", &[&connect[..], &old].concat(), ask);
    assert!(!refused.status.success() && !text(&refused).contains("200 OK"));
}

#[test]
#[ignore = "needs chromium and openssl; run by tests/run integration"]
fn chromium_shows_the_first_page_and_no_other() {
    let folder = TempDir::new().expect("a temporary folder");
    let broker = closed(folder.path());
    // Chromium takes the one certificate whose key has this digest, whoever has signed it.
    let key = run(
        "openssl",
        &["x509", "-in", &certificate(&broker), "-pubkey", "-noout"],
        b"",
    );
    let key = run(
        "openssl",
        &["pkey", "-pubin", "-outform", "der"],
        &key.stdout,
    );
    let digest = run("openssl", &["dgst", "-sha256", "-binary"], &key.stdout);
    let trusted = STANDARD.encode(digest.stdout);
    let profile = format!(
        "--user-data-dir={}",
        folder.path().join("profile").display()
    );
    let open = |path: &str, trusted: &str| {
        let trusted = format!("--ignore-certificate-errors-spki-list={trusted}");
        let url = format!("{}{path}", broker.url());
        let flags = [
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--timeout=20000",
        ];
        let page = ["--dump-dom", &profile, &trusted, &url];
        let chromium = Cli::program("chromium").args(flags).args(page);
        text(&chromium.env("HOME", folder.path()).output())
    };
    let page = open("/", &trusted);
    assert!(page.contains("Millrace</title>"), "{page}");
    let refused = open("/v1/queues", &trusted);
    assert!(!refused.contains("items"), "{refused}");
    let stranger = open("/", &STANDARD.encode([0; 32]));
    assert!(!stranger.contains("Millrace</title>"), "{stranger}");
}
