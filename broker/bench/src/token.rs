//! How the load gets into the broker of `--server`: with the token that other commands show, or by
//! signatures as SDKs of AWS make them, and over TLS where the URL says https.

use std::borrow::Cow;
use std::env;
use std::path::PathBuf;
use std::sync::OnceLock;

use jiff::Timestamp;
use millrace_cli::client::Client;
use millrace_cli::failure::Usage;
use millrace_trust::{ClientTls, sigv4};

/// The address of the broker, and the credentials for it.
struct Entrance {
    /// `host:port`.
    authority: String,
    tls: Option<ClientTls>,
    token: Option<String>,
    /// The line of a head that shows the token; empty without one.
    line: String,
}

static ENTRANCE: OnceLock<Entrance> = OnceLock::new();

/// Id and secret of the access key that signs the load, if one does.
static KEY: OnceLock<(String, String)> = OnceLock::new();

/// A client of the broker at `url`. From now on, the load goes in as the client does: it shows the
/// token of MILLRACE_TOKEN, and trusts the certificates of MILLRACE_CA.
///
/// # Errors
/// [`Usage`] for another form of URL, or a file that cannot be used.
pub(crate) fn client(url: &str) -> Result<Client, Usage> {
    let authority = env::var_os("MILLRACE_CA").map(PathBuf::from);
    let client = Client::trusting(url, authority.as_deref())?;
    if ENTRANCE.get().is_none() {
        let tls = url.starts_with("https://");
        let tls = tls.then(|| ClientTls::new(authority.as_deref()));
        let token = env::var("MILLRACE_TOKEN").ok();
        let line = |token| format!("authorization: Bearer {token}\r\n");
        let entrance = Entrance {
            authority: client.authority().to_owned(),
            tls: tls.transpose().map_err(Usage::new)?,
            line: token.as_ref().map_or_else(String::new, line),
            token,
        };
        ENTRANCE.get_or_init(|| entrance);
    }
    let token = ENTRANCE.get().and_then(|it| it.token.as_deref());
    Ok(client.with_token(token))
}

/// What encrypts the connections to `authority`, if the broker there wants that.
pub(crate) fn tls(authority: &str) -> Option<&'static ClientTls> {
    let entrance = ENTRANCE.get().filter(|it| it.authority == authority);
    entrance?.tls.as_ref()
}

/// From now on, the load is signed with the access key of the environment.
///
/// # Errors
/// [`Usage`] when there is none.
pub(crate) fn sign() -> Result<(), Usage> {
    let variable = |name: &str| env::var(name).ok();
    let key = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"));
    let key = key.ok_or_else(|| {
        Usage::new(
            "--sign requires AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: create them with \
             `millrace key create USER --access-key`",
        )
    })?;
    KEY.get_or_init(|| key);
    Ok(())
}

/// The header lines that authenticate a `POST`. `content_type` may be followed by further headers,
/// one on each line.
pub(crate) fn lines(
    authority: &str,
    path: &str,
    content_type: &str,
    body: &[u8],
) -> Cow<'static, str> {
    let Some((id, secret)) = KEY.get() else {
        return ENTRANCE.get().map_or("", |it| &it.line).into();
    };
    let date = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let mut headers = vec![("host", authority), ("x-amz-date", &*date)];
    let more = content_type.lines().skip(1);
    headers.extend(more.filter_map(|line| line.split_once(": ")));
    let request = sigv4::Request {
        method: "POST",
        path,
        query: "",
        headers: &headers,
        body,
    };
    let authorization = sigv4::authorization(id, secret, ("us-east-1", "sqs"), request);
    format!("x-amz-date: {date}\r\nauthorization: {authorization}\r\n").into()
}
