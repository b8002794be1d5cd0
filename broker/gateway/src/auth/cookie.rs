//! The cookie in which a browser keeps a token, where no script of a page can read it.
//!
//! The token is encrypted, and counts as if each request had sent it itself. So the broker stores
//! nothing of a session, all nodes know it, and it ends with its token. One half of the key is a
//! secret that the nodes share. The other half is with the page, which sends it in a header: pages
//! of other sites, and other servers of the same host, which get the cookie too, can do nothing.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::header::{COOKIE, ORIGIN, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue};
use millrace_model::{Timestamp, base::digest};
use millrace_trust::{open, seal};

use crate::http::host;
use crate::http::state::GatewayState;

/// The header with the page's half of the key. Only pages of the broker itself can send it:
/// browsers ask before they send such a header elsewhere.
const SESSION: HeaderName = HeaderName::from_static("millrace-session");

/// How long a session lasts, in seconds.
pub const LIFETIME_SECONDS: u64 = 12 * 3_600;

/// Longest token that fits, in bytes: browsers drop cookies of more than 4,096.
pub const TOKEN_BYTES_MAX: usize = 2_900;

/// The cookie that keeps a token until `ends_at`, for whoever knows `session`. `shared` is the
/// secret of the nodes.
pub fn keeping(
    head: &Parts,
    token: &[u8],
    ends_at: Timestamp,
    (shared, session): (&[u8; 32], &str),
) -> HeaderValue {
    let text = [&ends_at.0.to_be_bytes()[..], token].concat();
    let sealed = seal(&key(shared, session.as_bytes()), &text);
    cookie(head, &URL_SAFE_NO_PAD.encode(sealed), LIFETIME_SECONDS)
}

/// The cookie that makes the browser forget the one before.
pub fn forgotten(head: &Parts) -> HeaderValue {
    cookie(head, "", 0)
}

/// The token that the cookie of a request keeps, as long as the session lasts.
pub(crate) fn token(gateway: &GatewayState, head: &Parts) -> Option<Vec<u8>> {
    let session = head.headers.get(SESSION)?.as_bytes();
    let sealed = URL_SAFE_NO_PAD.decode(kept(head)?).ok()?;
    let service = gateway.service();
    let shared = service.auth().sealing_keys();
    let text = shared
        .iter()
        .find_map(|shared| open(&key(shared, session), &sealed))?;
    let (ends_at, token) = text.split_first_chunk()?;
    let ends_at = Timestamp(u64::from_be_bytes(*ends_at));
    (service.context().clock().now() < ends_at).then(|| token.to_vec())
}

/// Whether a page sends a request by itself, and not the browser for its reader.
pub(crate) fn is_of_page(headers: &HeaderMap) -> bool {
    headers.contains_key(SESSION)
}

/// Removes `Basic` from the challenge: browsers would show their password dialog on top of the
/// console's own token form.
pub(crate) fn ask_for_no_password(headers: &mut HeaderMap) {
    if let Some(schemes) = headers.get_mut(WWW_AUTHENTICATE) {
        *schemes = HeaderValue::from_static("Bearer");
    }
}

/// The key of a session, of both halves.
fn key(shared: &[u8; 32], session: &[u8]) -> [u8; 32] {
    digest::keyed(shared, &[&b"session\n"[..], session].concat()).0
}

/// The name of the cookie. Browsers send the cookies of a host to all of its ports, and each broker
/// of a host needs its own.
fn name(head: &Parts) -> String {
    let (_, port) = host::asked(head).rsplit_once(':').unwrap_or_default();
    let digits = port.chars().filter(char::is_ascii_digit);
    format!("millrace-{}", digits.collect::<String>())
}

/// The cookie as the browser shall keep it for so long.
fn cookie(head: &Parts, value: &str, seconds: u64) -> HeaderValue {
    let origin = head.headers.get(ORIGIN).map(HeaderValue::as_bytes);
    let is_encrypted = origin.is_some_and(|it| it.starts_with(b"https:"));
    let secure = if is_encrypted { "; Secure" } else { "" };
    let name = name(head);
    let text =
        format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
    HeaderValue::try_from(text).expect("letters and digits")
}

/// The value of the cookie that a request has.
fn kept(head: &Parts) -> Option<&str> {
    let name = name(head);
    let cookies = head.headers.get_all(COOKIE).iter();
    let cookies = cookies.filter_map(|it| it.to_str().ok());
    let mut pairs = cookies
        .flat_map(|it| it.split(';'))
        .filter_map(|it| it.trim().split_once('='));
    let (_, value) = pairs.find(|(own, _)| *own == name)?;
    Some(value)
}
