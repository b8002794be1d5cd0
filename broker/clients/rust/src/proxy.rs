//! The HTTP proxy of `MILLRACE_PROXY`.

use std::env;

use reqwest::{NoProxy, Proxy, Url};

use crate::error::{Error, ErrorKind, Result};

fn variable(name: &str) -> Option<String> {
    let value = env::var(name).ok()?;
    Some(value.trim().to_owned()).filter(|it| !it.is_empty())
}

/// The usual variables are often set for other programs, so they count only on request.
pub(crate) fn from_env(is_tls: bool) -> Result<Option<Proxy>> {
    let usual = |name: &str| variable(name).or_else(|| variable(&name.to_lowercase()));
    let mut exceptions = variable("MILLRACE_NO_PROXY").unwrap_or_default();
    let setting = match variable("MILLRACE_PROXY") {
        Some(setting) if setting == "env" => {
            exceptions = format!("{exceptions},{}", usual("NO_PROXY").unwrap_or_default());
            usual(if is_tls { "HTTPS_PROXY" } else { "HTTP_PROXY" }).or_else(|| usual("ALL_PROXY"))
        }
        setting => setting,
    };
    let Some(setting) = setting else {
        return Ok(None);
    };
    // The error does not quote the URL, which may have a password.
    let detail = "MILLRACE_PROXY must be `env` or a URL, and a proxy's URL must have the form \
                  http://[USER:PASSWORD@]HOST:PORT, with special characters percent-encoded";
    let proxy = parse(&setting).ok_or_else(|| Error::new(ErrorKind::BadAddress, detail))?;
    // For reqwest, `*` matches no IP address, and `*.example.com` matches nothing.
    let hosts = exceptions.split([',', ' ']).map(|it| match it {
        "*" => "*,0.0.0.0/0,::/0",
        host => host.trim_start_matches('*'),
    });
    let hosts: Vec<_> = hosts.filter(|it| !it.is_empty()).collect();
    Ok(Some(proxy.no_proxy(NoProxy::from_string(&hosts.join(",")))))
}

fn parse(setting: &str) -> Option<Proxy> {
    let scheme = if setting.contains("://") {
        ""
    } else {
        "http://"
    };
    let url = Url::parse(&format!("{scheme}{setting}")).ok()?;
    let is_bare = url.path() == "/" && url.query().or(url.fragment()).is_none();
    let is_valid = url.scheme() == "http" && is_bare;
    Proxy::all(url).ok().filter(|_| is_valid)
}
