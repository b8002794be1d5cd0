//! Tokens of an identity provider. The tests sign them with openssl.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::Barrier;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use millrace_tests::{
    Broker, Cli, Client, Endpoint, TestResponse, Wait, closed_address, eventually,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::jobs::outgoing::{address, make_certificates, tunnel};

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

const ISSUER: &str = "https://id.example";

fn openssl(arguments: &[&str]) -> Vec<u8> {
    let output = Cli::program("openssl").args(arguments).output();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

/// A provider with a key in this folder.
struct Provider<'f>(&'f Path);

impl Provider<'_> {
    fn file(&self, name: &str) -> String {
        self.0.join(name).to_str().expect("text").to_owned()
    }

    /// Makes a key, and publishes it under a name.
    fn publish(&self, id: &str) {
        let key = self.file("key.pem");
        openssl(&["genrsa", "-out", &key, "2048"]);
        let modulus = openssl(&["rsa", "-in", &key, "-noout", "-modulus"]);
        let modulus = String::from_utf8(modulus).expect("text");
        let digits = modulus.trim().trim_start_matches("Modulus=").as_bytes();
        let byte = |two: &[u8]| u8::from_str_radix(std::str::from_utf8(two).expect("hex"), 16);
        let bytes: Vec<u8> = digits.chunks(2).map(|it| byte(it).expect("hex")).collect();
        let n = URL_SAFE_NO_PAD.encode(bytes);
        let keys = json!({"keys": [{"kty": "RSA", "kid": id, "n": n, "e": "AQAB"}]});
        // With a byte order mark, as an editor of Windows saves it.
        std::fs::write(self.file("keys.json"), format!("\u{feff}{keys}")).expect("written");
    }

    /// A token with these claims, good for a while.
    fn sign(&self, id: &str, mut claims: Value) -> String {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let end = now.expect("after 1970").as_secs() + 600;
        claims["iss"] = ISSUER.into();
        claims["aud"] = "millrace".into();
        claims["exp"] = end.into();
        let parts = [json!({"alg": "RS256", "kid": id}), claims];
        let parts = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = parts.join(".");
        let text = self.file("text");
        std::fs::write(&text, &signed).expect("written");
        let key = self.file("key.pem");
        let signature = openssl(&["dgst", "-sha256", "-sign", &key, &text]);
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// A broker that takes the tokens, and gives these policies to the team.
    fn broker(&self, policies: &[&str]) -> Broker {
        self.configure(policies);
        let tokens = self.file("tokens");
        std::fs::write(&tokens, TOKEN).expect("written");
        let local = ["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"];
        let providers = self.file("providers.json");
        let flags = [
            "--operator-tokens",
            &tokens,
            "--identity-providers",
            &providers,
        ];
        let mut broker = Broker::idle(&[&local[..], &flags].concat());
        broker.restart();
        broker
    }

    fn configure(&self, policies: &[&str]) {
        let config = json!([{
            "name": "example",
            "issuer": ISSUER,
            "audience": "millrace",
            "jwks_file": self.file("keys.json"),
            "rules": [{"claim": "groups", "values": ["team-*"], "policies": policies}],
        }]);
        std::fs::write(self.file("providers.json"), config.to_string()).expect("written");
    }
}

fn ask(broker: &Broker, token: &str, method: &str, path: &str) -> TestResponse {
    broker
        .client()
        .with_token(token)
        .send(method, path, &[], b"")
}

#[test]
#[ignore = "needs openssl; run by tests/run integration"]
fn first_requests_with_one_token_are_all_served() {
    const REQUESTS: usize = 8;
    let folder = TempDir::new().expect("a temporary folder");
    let provider = Provider(folder.path());
    provider.publish("1");
    let broker = provider.broker(&["administrator"]);
    let url = broker.url();
    for round in 0..20 {
        let claims = json!({"sub": format!("user-{round}"), "groups": ["team-a"]});
        let bearer = format!("Bearer {}", provider.sign("1", claims));
        let together = Barrier::new(REQUESTS);
        std::thread::scope(|scope| {
            for _ in 0..REQUESTS {
                scope.spawn(|| {
                    let (client, headers) = (Client::new(url), [("authorization", &*bearer)]);
                    together.wait();
                    client.send("GET", "/v1/queues", &headers, b"").expect(200);
                });
            }
        });
    }
}

#[test]
#[ignore = "needs openssl; run by tests/run integration"]
fn the_claims_of_a_token_decide_its_permissions() {
    let folder = TempDir::new().expect("a temporary folder");
    let provider = Provider(folder.path());
    provider.publish("1");
    let broker = provider.broker(&["administrator"]);
    let ann = provider.sign("1", json!({"sub": "ann", "groups": ["team-a"]}));
    ask(&broker, &ann, "PUT", "/v1/queues/q").expect(201);
    let me = ask(&broker, &ann, "GET", "/v1/me").with(200).json();
    let subject = json!({"name": "example/ann", "policies": ["administrator"]});
    let account = "000000000000";
    let cluster = me["cluster"].as_str().expect("the cluster's identity");
    let newest_jq = me["newest_jq"].as_str().expect("a version");
    assert_eq!(
        me,
        json!({"account": account, "cluster": cluster, "node": 1, "user": null,
            "newest_jq": newest_jq, "subject": subject})
    );
    let trail = ask(&broker, TOKEN, "GET", "/v1/audit").with(200).json();
    assert_eq!(trail["items"][0]["subject"], "example/ann");

    // Another token, which the node has not seen before.
    let again = provider.sign("1", json!({"sub": "ann", "groups": ["team-b"]}));
    let list = "/?Action=ListQueues&Version=2012-11-05";
    ask(&broker, &again, "GET", list).expect(200);

    let bob = provider.sign("1", json!({"sub": "bob", "groups": ["others"]}));
    ask(&broker, &bob, "GET", "/v1/queues").refused(403, "forbidden");
    // He is nobody, also for a queue that lets everybody in.
    let all = json!({"statements": [{"principals": ["*"], "actions": ["*"]}]});
    let operator = broker.client().with_token(TOKEN);
    operator.create("/v1/queues/q/policy", &all);
    ask(&broker, &bob, "GET", "/v1/queues/q").refused(403, "forbidden");
    let nobody = provider.sign("1", json!({"groups": ["team-a"]}));
    ask(&broker, &nobody, "GET", "/v1/queues").refused(401, "invalid_credentials");
    let forged = format!("{}x", &ann[..ann.len() - 1]);
    ask(&broker, &forged, "GET", "/v1/queues").refused(401, "invalid_credentials");
    assert!(!broker.log().contains(&ann[ann.len() - 40..]));

    // Whoever is new is let in although others guess at the same address, and gets what was asked for.
    // Two wrong ones came above.
    for _ in 0..18 {
        ask(&broker, "wrong", "GET", "/v1/me").refused(401, "invalid_credentials");
    }
    ask(&broker, "wrong", "GET", "/v1/me").refused(429, "too_many_wrong_tokens");
    let eve = provider.sign("1", json!({"sub": "eve", "groups": ["team-b"]}));
    let none = ask(&broker, &eve, "GET", "/v1/queues?prefix=none").with(200);
    assert_eq!(none.json(), json!({"items": []}));

    // Another file counts without a restart, also for those who are known.
    provider.configure(&["viewer"]);
    let wait = Wait::at_most(Duration::from_secs(30)).every_ms(500);
    wait.until("the new rights", || {
        ask(&broker, &ann, "PUT", "/v1/queues/other").status == 403
    });
    ask(&broker, &ann, "GET", "/v1/queues").expect(200);
}

/// Serves `keys.json` as the API server of Kubernetes does: only with the right token and media
/// type. `openssl` does the TLS, at the socket `tls` of the folder.
fn serve_keys(provider: &Provider<'_>) -> Child {
    let mut server = millrace_tests::command("openssl")
        .args("s_server -quiet -unix tls -cert server.pem -key server.key".split(' '))
        .current_dir(provider.0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("openssl can be run");
    let mut responses = server.stdin.take().expect("piped");
    let requests = BufReader::new(server.stdout.take().expect("piped"));
    let keys = std::fs::read_to_string(provider.file("keys.json")).expect("published");
    std::thread::spawn(move || {
        let mut head = String::new();
        for line in requests.lines().map_while(Result::ok) {
            if !line.is_empty() {
                head += &format!("{line}\n");
                continue;
            }
            let is_allowed = head.contains("authorization: Bearer renewed\n")
                && head.contains("accept: application/jwk-set+json");
            let (status, body) = if is_allowed { (200, &*keys) } else { (401, "") };
            let length = body.len();
            let response = format!("HTTP/1.1 {status} x\r\ncontent-length: {length}\r\n\r\n{body}");
            drop(responses.write_all(response.as_bytes()));
            head.clear();
        }
    });
    server
}

/// Ends a process with its test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[test]
#[ignore = "needs openssl; run by tests/run integration"]
fn keys_are_fetched_through_a_proxy_with_the_token_of_a_file() {
    let folder = TempDir::new().expect("a temporary folder");
    let provider = Provider(folder.path());
    provider.publish("1");
    make_certificates(folder.path());
    let _server = Running(serve_keys(&provider));
    let socket = folder.path().join("tls");
    let proxy = Endpoint::writing(move |_, client| {
        let server = UnixStream::connect(&socket)?;
        tunnel(client, &server, || drop(server.shutdown(Shutdown::Both)))
    });
    let config = json!([{
        "name": "cluster", "issuer": ISSUER, "audience": "millrace",
        // Only the proxy knows the way.
        "jwks_url": format!("https://{}/openid/v1/jwks", closed_address()),
        "jwks_token_file": provider.file("account"),
        "ca": provider.file("ca.pem"),
        "allow_private": true,
        "rules": [
            {"claim": "is_admin", "values": ["*"], "policies": ["viewer"]},
            {"claim": "tenant", "values": [42, "7"], "policies": ["viewer"]},
            {"claim": "is_guest", "values": [false], "policies": ["viewer"]},
        ],
    }]);
    let write =
        |name: &str, text: &str| std::fs::write(provider.file(name), text).expect("written");
    write("providers.json", &config.to_string());
    write("tokens", TOKEN);
    write("account", "expired\n");
    let broker = Broker::start_with_env(&[
        ("MILLRACE_OPERATOR_TOKENS", &provider.file("tokens")),
        (
            "MILLRACE_IDENTITY_PROVIDERS",
            &provider.file("providers.json"),
        ),
        ("MILLRACE_OUTGOING_PROXY", address(&proxy)),
    ]);
    let status = |mut claims: Value| {
        claims["sub"] = "ann".into();
        ask(&broker, &provider.sign("1", claims), "GET", "/v1/queues").status
    };
    let hang = Duration::from_secs(120);
    eventually("a fetch fails", hang, || {
        broker.log().contains("returned 401")
    });
    assert_eq!(status(json!({"is_admin": true})), 503);
    write("account", "renewed\n");
    eventually("the keys are fetched", hang, || {
        ask(&broker, TOKEN, "GET", "/metrics")
            .text()
            .lines()
            .any(|line| {
                line.starts_with("millrace_identity_provider_keys_timestamp")
                    && !line.ends_with(" 0")
            })
    });
    for (claims, expected) in [
        (json!({"is_admin": true}), 200),
        (json!({"is_admin": false}), 403),
        (json!({"is_guest": false}), 200),
        (json!({"tenant": 42}), 200),
        (json!({"tenant": [1, 7]}), 200),
        (json!({"tenant": 421}), 403),
    ] {
        assert_eq!(status(claims.clone()), expected, "{claims}");
    }
}
