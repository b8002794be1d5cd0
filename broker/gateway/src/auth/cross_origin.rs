//! Protection against cross-site request forgery and DNS rebinding.
//!
//! A browser sends some requests to any address that a page names, localhost included, and only
//! hides the response. So any web page could purge the queues of a developer who opens it. Browsers
//! identify such requests with `Origin` or `Sec-Fetch-Site`; other clients send neither header.

use std::net::IpAddr;

use http::Method;
use http::header::{HOST, HeaderName, ORIGIN};
use http::request::Parts;

use crate::auth::token;
use crate::http::config::GatewayConfig;
use crate::http::host;
use crate::problem::Failure;

const SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The prefix of all paths that change state or return events.
const API_PREFIX: &str = "/v1/";

/// Rejects requests from web pages, unless their origin is the broker's own or is allowed by the
/// configuration.
///
/// # Errors
/// 403 `foreign_page`.
pub(crate) fn check(config: &GatewayConfig, head: &Parts) -> Result<(), Failure> {
    match head.uri.path() {
        path if path.starts_with(API_PREFIX) => check_origin(config, head),
        path if token::is_public_path(path) => Ok(()),
        _ => check_host_name(config, head),
    }
}

/// Rejects a request from a foreign web page, whatever its path.
///
/// # Errors
/// 403 `foreign_page`.
pub(crate) fn check_origin(config: &GatewayConfig, head: &Parts) -> Result<(), Failure> {
    let text = |name| head.headers.get(name)?.to_str().ok();
    let origin = text(ORIGIN);
    let site = text(SITE);
    if origin.is_none() && site.is_none() {
        return check_host_name(config, head);
    }

    let is_allowed = |allowed: &String| allowed == "*" || Some(allowed.as_str()) == origin;
    if config.cors_origins.iter().any(is_allowed) {
        return Ok(());
    }
    if is_same_origin(config, host::requested(head), origin, site) {
        return Ok(());
    }

    let detail = "cross-origin request denied: allow the origin with `serve --cors-origins`; \
                  behind a proxy, set the broker's own origin with `serve --public-url`";
    Err(Failure::new("foreign_page", detail).at(ORIGIN.as_str()))
}

/// Whether a request to `host` comes from one of the broker's own pages, judging by its `Origin`
/// or else by its `Sec-Fetch-Site`.
fn is_same_origin(
    config: &GatewayConfig,
    host: &str,
    origin: Option<&str>,
    site: Option<&str>,
) -> bool {
    // DNS rebinding: an attacker's name may resolve to this machine, and its page is same-origin.
    let may_be_rebound = config.is_local && !is_loopback(host);
    let Some(origin) = origin else {
        let is_cross_site = site.is_some_and(|site| site != "same-origin" && site != "none");
        return !is_cross_site && (!may_be_rebound || is_public_host(config, host));
    };

    let Some((scheme, origin_host)) = origin.split_once("://") else {
        return false;
    };
    let is_public_origin = host::public_origin(config)
        .is_some_and(|public| public.scheme == scheme && public.host == origin_host);
    is_public_origin || (origin_host == host && !may_be_rebound)
}

/// Guards against DNS rebinding: refuses reads under a foreign host name that resolves to this
/// machine. The browser treats such reads as same-origin and sends neither header. The page has no
/// token, so this matters only on nodes that require none.
fn check_host_name(config: &GatewayConfig, head: &Parts) -> Result<(), Failure> {
    let is_read = [Method::GET, Method::HEAD].contains(&head.method);
    let host = host::requested(head);
    let is_guarded = is_read && config.is_local && config.tokens.is_none();
    if !is_guarded || is_loopback(host) || is_public_host(config, host) {
        return Ok(());
    }

    let has_host = |origin: &str| {
        origin
            .split_once("://")
            .is_some_and(|(_, origin_host)| origin_host == host)
    };
    let mut allowed_origins = config.cors_origins.iter();
    if allowed_origins.any(|origin| origin == "*" || has_host(origin)) {
        return Ok(());
    }

    let detail = format!(
        "the broker serves only this machine, but was addressed as {host}: use localhost, or \
         allow the name with `serve --cors-origins http://{host}`"
    );
    Err(Failure::new("foreign_page", detail).at(HOST.as_str()))
}

/// Whether a `Host` has the name in the public URL. Proxies often drop the port.
fn is_public_host(config: &GatewayConfig, host: &str) -> bool {
    let name = host::without_port(host);
    host::public_origin(config)
        .is_some_and(|public| host::without_port(public.host).eq_ignore_ascii_case(name))
}

/// Whether a `Host` names this machine. An empty one counts: only HTTP/1.0 clients omit it, and
/// browsers never do.
fn is_loopback(host: &str) -> bool {
    let name = host::without_port(host);
    let address = name.trim_matches(['[', ']']).parse::<IpAddr>();
    name.is_empty()
        || name.eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.is_loopback())
}
