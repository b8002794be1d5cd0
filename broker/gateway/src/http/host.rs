//! Validates the `Host` header (RFC 9112, 3.2), and relates it to the broker's public URL.

use std::net::Ipv6Addr;

use http::header::HOST;
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, Version};

use crate::http::config::GatewayConfig;
use crate::problem::Failure;

/// Checks that a request has exactly one `Host`, of the form `host` or `host:port`. Only HTTP/1.1
/// requires the header.
///
/// # Errors
/// 400 `invalid_host`.
pub(crate) fn check(version: Version, headers: &HeaderMap) -> Result<(), Failure> {
    let mut hosts = headers.get_all(HOST).iter();
    let detail = match (hosts.next(), hosts.next()) {
        (Some(host), None) if is_host(host.as_bytes()) => return Ok(()),
        // HTTP/2 has `:authority` instead, and HTTP/1.0 needs neither.
        (None, _) if version != Version::HTTP_11 => return Ok(()),
        (None, _) => "an HTTP/1.1 request must have a Host header",
        (Some(_), None) => "the Host header must be a host, or host:port",
        (Some(_), Some(_)) => "a request may have only one Host header",
    };
    Err(Failure::new("invalid_host", detail).at(HOST.as_str()))
}

/// Returns the requested `host` or `host:port`, from `Host` or else from the URI's authority.
pub fn requested(head: &Parts) -> &str {
    let header = head.headers.get(HOST).and_then(|value| value.to_str().ok());
    let target = || head.uri.authority().map(Authority::as_str);
    header.or_else(target).unwrap_or_default()
}

/// The scheme and host of the public URL, as clients send them.
pub(crate) struct PublicOrigin<'a> {
    pub(crate) scheme: &'a str,
    /// Includes the port, unless it is the scheme's default.
    pub(crate) host: &'a str,
}

/// Parses the configured public URL, if there is one.
pub(crate) fn public_origin(config: &GatewayConfig) -> Option<PublicOrigin<'_>> {
    let (scheme, host) = config.public_url.as_ref()?.split_once("://")?;
    let default_port = if scheme == "https" { ":443" } else { ":80" };
    let host = host.strip_suffix(default_port).unwrap_or(host);
    Some(PublicOrigin { scheme, host })
}

/// Whether the client used TLS, either to the broker or to a proxy at an `https` public URL. A
/// proxy that also accepts plain HTTP marks such requests with `X-Forwarded-Proto`. That header can
/// only turn the result to false.
pub(crate) fn is_tls(config: &GatewayConfig, headers: &HeaderMap) -> bool {
    let is_plain = || {
        let values = headers.get_all("x-forwarded-proto").iter();
        let mut hops = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        hops.any(|hop| hop.trim_ascii().eq_ignore_ascii_case(b"http"))
    };
    match public_origin(config) {
        None => config.tls.is_some(),
        Some(public) => (public.scheme == "https" || config.tls.is_some()) && !is_plain(),
    }
}

/// Returns the public host if the request names a different one. A proxy may have replaced the
/// `Host` header that the client signed.
pub(crate) fn public_if_different<'a>(config: &'a GatewayConfig, head: &Parts) -> Option<&'a str> {
    let host = public_origin(config)?.host;
    (host != requested(head)).then_some(host)
}

/// The name or address in a `Host` header.
pub(crate) fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Whether `text` matches `uri-host [ ":" port ]` of RFC 3986. The host may be empty.
fn is_host(text: &[u8]) -> bool {
    let position = |wanted: u8| text.iter().position(|byte| *byte == wanted);
    let host_end = match position(b']') {
        Some(bracket) => bracket + 1,
        None => position(b':').unwrap_or(text.len()),
    };
    let (host, rest) = text.split_at(host_end);
    let is_port = match rest {
        [] => true,
        [b':', port @ ..] => port.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    is_port && (is_reg_name(host) || is_ipv6_literal(host))
}

/// Whether `host` is a `reg-name` of RFC 3986, which includes IPv4 addresses.
fn is_reg_name(host: &[u8]) -> bool {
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

/// Whether `host` is an IPv6 address in brackets.
fn is_ipv6_literal(host: &[u8]) -> bool {
    let [b'[', inner @ .., b']'] = host else {
        return false;
    };
    std::str::from_utf8(inner).is_ok_and(|text| text.parse::<Ipv6Addr>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_syntax_follows_rfc_3986() {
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
