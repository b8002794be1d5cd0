//! The `Host` of a request, which RFC 9112 (3.2) has checked.

use std::net::Ipv6Addr;

use http::header::HOST;
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, Version};

use crate::http::config::GatewayConfig;
use crate::problem::Failure;

/// Checks that a request names its host: once, and as `host` or `host:port`. One of HTTP/1.0 may
/// leave it out.
///
/// # Errors
/// 400 `invalid_host`.
pub(crate) fn check(version: Version, headers: &HeaderMap) -> Result<(), Failure> {
    let mut hosts = headers.get_all(HOST).iter();
    let detail = match (hosts.next(), hosts.next()) {
        (Some(host), None) if is_host(host.as_bytes()) => return Ok(()),
        // HTTP/2 has the host in its request line.
        (None, _) if version != Version::HTTP_11 => return Ok(()),
        (None, _) => "an HTTP/1.1 request must have a Host header",
        (Some(_), None) => "the Host header must be a host, or host:port",
        (Some(_), Some(_)) => "a request may have only one Host header",
    };
    Err(Failure::new("invalid_host", detail).at(HOST.as_str()))
}

/// The host that a request asks, with its port if that is named. HTTP/2 has it in the target.
pub fn asked(head: &Parts) -> &str {
    let header = head.headers.get(HOST).and_then(|it| it.to_str().ok());
    let target = || head.uri.authority().map(Authority::as_str);
    header.or_else(target).unwrap_or_default()
}

/// The scheme and host of the public URL as clients send them: without the scheme's default port.
pub(crate) fn public(config: &GatewayConfig) -> Option<(&str, &str)> {
    let (scheme, host) = config.public_url.as_ref()?.split_once("://")?;
    let default_port = if scheme == "https" { ":443" } else { ":80" };
    Some((scheme, host.strip_suffix(default_port).unwrap_or(host)))
}

/// Whether the client used TLS: to the broker, or to the proxy at an `https` public URL. A proxy
/// that also takes plain HTTP marks those requests; the header can never add encryption.
pub(crate) fn is_tls(config: &GatewayConfig, headers: &HeaderMap) -> bool {
    let is_plain = || {
        let values = headers.get_all("x-forwarded-proto").iter();
        let mut hops = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        hops.any(|hop| hop.trim_ascii().eq_ignore_ascii_case(b"http"))
    };
    match public(config) {
        None => config.tls.is_some(),
        Some((scheme, _)) => (scheme == "https" || config.tls.is_some()) && !is_plain(),
    }
}

/// The public host, if the request names another. A proxy may have replaced the `Host` header that
/// the client signed.
pub(crate) fn replaced<'a>(config: &'a GatewayConfig, head: &Parts) -> Option<&'a str> {
    let (_, host) = public(config)?;
    (host != asked(head)).then_some(host)
}

/// The name or address in a `Host` header.
pub(crate) fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|it| it.is_ascii_digit()) => name,
        _ => host,
    }
}

/// `uri-host [ ":" port ]` of RFC 3986; the host is empty where the target has none.
fn is_host(text: &[u8]) -> bool {
    let (host, rest) = match text.iter().position(|byte| *byte == b']') {
        Some(end) => text.split_at(end + 1),
        None => text.split_at(
            text.iter()
                .position(|byte| *byte == b':')
                .unwrap_or(text.len()),
        ),
    };
    let is_port = match rest {
        [] => true,
        [b':', port @ ..] => port.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    is_port && (is_name(host) || is_address(host))
}

/// A name or an IPv4 address: `reg-name`.
fn is_name(host: &[u8]) -> bool {
    let mut rest = host;
    while let [byte, tail @ ..] = rest {
        rest = match (byte, tail) {
            (b'%', [first, second, tail @ ..])
                if first.is_ascii_hexdigit() && second.is_ascii_hexdigit() =>
            {
                tail
            }
            (byte, tail) if byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=".contains(byte) => {
                tail
            }
            _ => return false,
        };
    }
    true
}

/// An IPv6 address in brackets.
fn is_address(host: &[u8]) -> bool {
    let inner = host
        .strip_prefix(b"[")
        .and_then(|rest| rest.strip_suffix(b"]"));
    let text = inner.and_then(|inner| std::str::from_utf8(inner).ok());
    text.is_some_and(|text| text.parse::<Ipv6Addr>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts() {
        for host in [
            "",
            "x",
            "localhost:7440",
            "example.com",
            "127.0.0.1:80",
            "x:",
            "[::1]",
            "[fe80::1]:7440",
            "a_b.c-d~e",
            "caf%C3%A9",
        ] {
            assert!(is_host(host.as_bytes()), "{host}");
        }
        for host in [
            "a b",
            "a/b",
            "user@x",
            "x:y",
            "x:1:2",
            "[::1",
            "::1",
            "[x]",
            "[::1]x",
            "%zz",
            "%4",
            "x?",
            "http://x",
            "x,\"y\"",
            "caf\u{e9}",
        ] {
            assert!(!is_host(host.as_bytes()), "{host}");
        }
    }
}
