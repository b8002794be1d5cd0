//! The credentials and TLS settings for the broker of `--server`: a bearer token, or an AWS access
//! key with `--sign`. They are set once per process, before the load starts.

use std::borrow::Cow;
use std::env;
use std::path::PathBuf;
use std::sync::OnceLock;

use millrace_cli::client::Client;
use millrace_cli::failure::Usage;
use millrace_trust::ClientTls;
use millrace_trust::cloud::{Service, Signer};

/// The broker's address, and the TLS settings and token for it.
struct Server {
    /// `host:port`.
    authority: String,
    tls: Option<ClientTls>,
    token: Option<String>,
    /// The `authorization` header line, or empty without a token.
    line: String,
}

static SERVER: OnceLock<Server> = OnceLock::new();

struct AccessKey {
    id: String,
    secret: String,
}

/// Set only with `--sign`.
static KEY: OnceLock<AccessKey> = OnceLock::new();

/// Returns a client for the broker at `url`, with `MILLRACE_TOKEN` and `MILLRACE_CA`. The first
/// call also stores these settings for the load's connections. Fails with [`Usage`] for an invalid
/// URL or CA file.
pub(crate) fn client(url: &str) -> Result<Client, Usage> {
    let ca_file = env::var_os("MILLRACE_CA").map(PathBuf::from);
    let client = Client::trusting(url, ca_file.as_deref())?;
    if SERVER.get().is_none() {
        let is_https = url.starts_with("https://");
        let tls = is_https.then(|| ClientTls::new(ca_file.as_deref()));
        let token = env::var("MILLRACE_TOKEN").ok();
        let line = |token| format!("authorization: Bearer {token}\r\n");
        let server = Server {
            authority: client.authority().to_owned(),
            tls: tls.transpose().map_err(Usage::new)?,
            line: token.as_ref().map_or_else(String::new, line),
            token,
        };
        SERVER.get_or_init(|| server);
    }

    let token = SERVER.get().and_then(|server| server.token.as_deref());
    Ok(client.with_token(token))
}

/// Returns the TLS settings if the broker at `authority` uses https.
pub(crate) fn tls(authority: &str) -> Option<&'static ClientTls> {
    let server = SERVER.get().filter(|server| server.authority == authority);
    server?.tls.as_ref()
}

/// Makes all later requests use signatures, with the access key in the environment. Fails with
/// [`Usage`] if the environment has no access key.
pub(crate) fn enable_signing() -> Result<(), Usage> {
    let variable = |name: &str| env::var(name).ok();
    let key = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"));
    let (id, secret) = key.ok_or_else(|| {
        Usage::new(
            "--sign requires AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: create them with \
             `millrace key create USER --access-key`",
        )
    })?;
    KEY.get_or_init(|| AccessKey { id, secret });
    Ok(())
}

/// Returns the header lines that authenticate a `POST`. `content_type` may be followed by further
/// headers, one per line.
pub(crate) fn header_lines(
    authority: &str,
    path: &str,
    content_type: &str,
    body: &[u8],
) -> Cow<'static, str> {
    let Some(key) = KEY.get() else {
        return SERVER.get().map_or("", |server| &server.line).into();
    };

    let signer = Signer {
        service: Service::Sqs,
        region: "us-east-1",
        key_id: Some(&key.id),
        secret: Some(&key.secret),
        session_token: None,
    };
    let mut headers = vec![("host", authority)];
    let extra_lines = content_type.lines().skip(1);
    headers.extend(extra_lines.filter_map(|line| line.split_once(": ")));
    let signature_headers = signer.sign(path, &headers, body).into_iter();
    let lines = signature_headers.map(|(name, value)| format!("{name}: {value}\r\n"));
    lines.collect()
}
