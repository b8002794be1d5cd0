//! The session cookie, which holds a browser's token where scripts cannot read it.
//!
//! The cookie contains the encrypted token, which is treated as if the request had sent it
//! directly. So the broker stores no sessions, every node accepts the cookie, and a session ends
//! when its token does.
//!
//! The encryption key is derived from a secret that the nodes share and a secret that the console
//! page sends in a header. Other sites, and other servers on the same host, lack the page's secret,
//! so the cookie is useless to them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::{COOKIE, ORIGIN, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue};
use millrace_model::{Timestamp, base::digest};
use millrace_trust::{open, seal};

use crate::http::host;
use crate::http::state::GatewayState;

/// The header with the page's secret. Other origins cannot send it, because a custom header
/// requires a CORS preflight.
const SESSION: HeaderName = HeaderName::from_static("millrace-session");

/// How long a session lasts, in seconds.
pub const LIFETIME_SECONDS: u64 = 12 * 3_600;

/// The longest token that fits, in bytes. Browsers drop cookies of more than 4,096 bytes.
pub const TOKEN_BYTES_MAX: usize = 2_900;

/// Builds the `Set-Cookie` value that holds `token` until `ends_at`. `shared` is the secret of the
/// nodes, and `session` that of the page.
pub fn create(
    head: &Parts,
    token: &[u8],
    ends_at: Timestamp,
    shared: &[u8; 32],
    session: &str,
) -> HeaderValue {
    let text = [&ends_at.0.to_be_bytes()[..], token].concat();
    let sealed = seal(&key(shared, session.as_bytes()), &text);
    cookie(head, &URL_SAFE_NO_PAD.encode(sealed), LIFETIME_SECONDS)
}

/// Builds the `Set-Cookie` value that deletes the cookie.
pub fn delete(head: &Parts) -> HeaderValue {
    cookie(head, "", 0)
}

/// Decrypts the token in the request's cookie. Returns `None` if the session has expired.
pub(crate) fn token(gateway: &GatewayState, head: &Parts) -> Option<Vec<u8>> {
    let session = head.headers.get(SESSION)?.as_bytes();
    let sealed = URL_SAFE_NO_PAD.decode(cookie_value(head)?).ok()?;
    let service = gateway.service();
    let shared = service.auth().sealing_keys();
    let text = shared
        .iter()
        .find_map(|shared| open(&key(shared, session), &sealed))?;
    let (ends_at, token) = text.split_first_chunk()?;
    let ends_at = Timestamp(u64::from_be_bytes(*ends_at));
    (service.context().clock().now() < ends_at).then(|| token.to_vec())
}

/// Whether the request comes from the console's script, rather than from browser navigation.
pub(crate) fn is_from_console(headers: &HeaderMap) -> bool {
    headers.contains_key(SESSION)
}

/// Removes `Basic` from the challenge: browsers would show their password dialog on top of the
/// console's own token form.
pub(crate) fn remove_basic_challenge(headers: &mut HeaderMap) {
    if let Some(schemes) = headers.get_mut(WWW_AUTHENTICATE) {
        *schemes = HeaderValue::from_static("Bearer");
    }
}

/// Derives the encryption key of a session from both secrets.
fn key(shared: &[u8; 32], session: &[u8]) -> [u8; 32] {
    digest::keyed(shared, &[&b"session\n"[..], session].concat()).0
}

/// Returns the cookie's name, which includes the port. Browsers send a host's cookies to all of its
/// ports, and each broker on the host needs its own cookie.
fn name(head: &Parts) -> String {
    let (_, port) = host::requested(head).rsplit_once(':').unwrap_or_default();
    let digits = port.chars().filter(char::is_ascii_digit);
    format!("millrace-{}", digits.collect::<String>())
}

/// Formats a `Set-Cookie` value that expires after `seconds`.
fn cookie(head: &Parts, value: &str, seconds: u64) -> HeaderValue {
    let origin = head.headers.get(ORIGIN).map(HeaderValue::as_bytes);
    let is_encrypted = origin.is_some_and(|origin| origin.starts_with(b"https:"));
    let secure = if is_encrypted { "; Secure" } else { "" };
    let name = name(head);
    let text =
        format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
    HeaderValue::try_from(text).expect("the name and value are ASCII")
}

/// Returns the value of the request's session cookie.
fn cookie_value(head: &Parts) -> Option<&str> {
    let name = name(head);
    let cookies = head.headers.get_all(COOKIE).iter();
    let cookies = cookies.filter_map(|header| header.to_str().ok());
    let mut pairs = cookies
        .flat_map(|header| header.split(';'))
        .filter_map(|pair| pair.trim().split_once('='));
    let (_, value) = pairs.find(|(other, _)| *other == name)?;
    Some(value)
}
