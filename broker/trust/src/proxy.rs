//! The HTTP proxy that outgoing requests go through.

use std::io;
use std::sync::Arc;

use http::header::{HeaderMap, PROXY_AUTHORIZATION};
use http::uri::{Scheme, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::net::TcpStream;
use tower_service::Service as _;

use crate::cause::cause;

/// The value of the setting that selects the usual environment variables.
const FROM_ENVIRONMENT: &str = "env";

/// Selects the proxy for a request. The default is none: the environment variables are opt-in,
/// since they are often set for other programs.
#[derive(Clone, Debug, Default)]
pub struct Proxy(Option<Arc<Matcher>>);

impl Proxy {
    /// Parses a setting: `http://[USER:PASSWORD@]HOST[:PORT]`, or `env` to use `HTTP_PROXY`,
    /// `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`. An empty setting means no proxy. `except` is a
    /// comma-separated list of domains, addresses and networks that bypass the proxy.
    ///
    /// # Errors
    /// When a URL is invalid. The message does not quote it, since it may contain a password.
    pub fn new(setting: &str, except: &str) -> Result<Self, String> {
        Self::with_variables(setting, except, |name| std::env::var(name).ok())
    }

    fn with_variables(
        setting: &str,
        except: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let variable = |name: &str| {
            let values = [variable(name), variable(&name.to_lowercase())];
            let mut values = values.into_iter().flatten();
            values
                .find(|value| !value.trim().is_empty())
                .unwrap_or_default()
        };
        let url_in = |name: &str| checked(&variable(name)).map_err(|why| format!("{name} {why}"));

        let (matcher, except) = match setting.trim() {
            "" => return Ok(Self(None)),
            FROM_ENVIRONMENT => {
                let http = url_in("HTTP_PROXY")?;
                let https = url_in("HTTPS_PROXY")?;
                let mut matcher = Matcher::builder();
                if http.is_empty() || https.is_empty() {
                    matcher = matcher.all(url_in("ALL_PROXY")?);
                }
                let except = format!("{except},{}", variable("NO_PROXY"));
                (matcher.http(http).https(https), except)
            }
            url => (Matcher::builder().all(checked(url)?), except.to_owned()),
        };
        Ok(Self(Some(Arc::new(
            matcher.no(exceptions(&except)).build_lossy(),
        ))))
    }

    /// Whether the environment names a proxy.
    #[must_use]
    pub fn is_in_environment() -> bool {
        let names = ["HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy"];
        let mut values = names.into_iter().filter_map(std::env::var_os);
        values.any(|value| !value.is_empty())
    }

    fn of(&self, url: &Uri) -> Option<Intercept> {
        self.0.as_ref()?.intercept(url)
    }

    /// Whether requests to this URL go through a proxy.
    #[must_use]
    pub fn is_used_for(&self, url: &Uri) -> bool {
        self.of(url).is_some()
    }

    /// Whether a proxy forwards requests to this URL instead of tunnelling them, as it does for
    /// plain HTTP. Such a request has the absolute URL as its target.
    #[must_use]
    pub fn forwards(&self, url: &Uri) -> bool {
        url.scheme() == Some(&Scheme::HTTP) && self.is_used_for(url)
    }

    /// Adds the proxy's credentials to a request that it forwards. No other request gets them.
    pub fn authorize(&self, url: &Uri, headers: &mut HeaderMap) {
        if self.forwards(url)
            && let Some(proxy) = self.of(url)
            && let Some(credentials) = proxy.basic_auth()
        {
            headers.insert(PROXY_AUTHORIZATION, credentials.clone());
        }
    }

    /// Opens a connection for requests to `url`: to the proxy itself for `http`, and through a
    /// tunnel (`CONNECT`) for `https`. The caller limits the time.
    ///
    /// # Errors
    /// The proxy cannot be reached or refuses the tunnel, or there is none for this URL.
    pub async fn connect(&self, url: &Uri) -> io::Result<TcpStream> {
        let proxy = self.of(url).ok_or(io::ErrorKind::InvalidInput)?;
        let mut plain = HttpConnector::new();
        plain.set_nodelay(true);
        let stream = if self.forwards(url) {
            let stream = plain.call(proxy.uri().clone()).await;
            stream.map_err(|error| cause(&error))
        } else {
            let mut tunnel = Tunnel::new(proxy.uri().clone(), plain);
            if let Some(credentials) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(credentials.clone());
            }
            let stream = tunnel.call(url.clone()).await;
            stream.map_err(|error| cause(&error))
        };
        match stream {
            Ok(stream) => Ok(stream.into_inner()),
            Err(why) => Err(io::Error::other(format!(
                "cannot connect through the proxy: {why}"
            ))),
        }
    }
}

/// Validates a proxy's URL, which may be empty. The matcher would ignore an invalid one, and
/// connect directly.
fn checked(url: &str) -> Result<String, String> {
    let url = url.trim();
    if url.is_empty() {
        return Ok(String::new());
    }

    let is_valid = |url: Uri| {
        let host = url.host().unwrap_or_default();
        let address = url.authority().map_or("", |authority| authority.as_str());
        let has_port = !address.ends_with(host);
        url.scheme().is_none_or(|scheme| *scheme == Scheme::HTTP)
            && !host.is_empty()
            && address.matches('@').count() <= 1
            && has_port == url.port_u16().is_some()
            && matches!(url.path(), "" | "/")
            && url.query().is_none()
    };
    if url.contains('#') || !url.parse().is_ok_and(is_valid) {
        return Err(
            "must be a URL such as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with \
                    special characters percent-encoded; https:// and SOCKS proxies are not \
                    supported"
                .to_owned(),
        );
    }
    Ok(url.to_owned())
}

/// A list of exceptions as the matcher reads it. Its `*` covers only names, and it does not know
/// `*.example.com`.
fn exceptions(list: &str) -> String {
    let items = list.split([',', ' ']).map(|item| match item {
        "*" => "*,0.0.0.0/0,::/0",
        _ => item.trim_start_matches('*'),
    });
    items.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy_for(proxy: &Proxy, url: &str) -> Option<String> {
        let found = proxy.of(&url.parse().expect("a URL"))?;
        Some(found.uri().authority()?.to_string())
    }

    #[test]
    fn the_environment_counts_only_on_request() {
        let variable = |name: &str| match name {
            "http_proxy" => Some("plain.test:1".to_owned()),
            "HTTPS_PROXY" => Some("http://ann:secret@secure.test:2/".to_owned()),
            "ALL_PROXY" => Some("socks5://unused.test:3".to_owned()),
            "no_proxy" => Some("*.inner.test, 10.0.0.0/8".to_owned()),
            _ => None,
        };
        let none = Proxy::with_variables("", "", variable).expect("no proxy");
        assert_eq!(proxy_for(&none, "http://a.test"), None);
        let proxy = Proxy::with_variables("env", "b.test", variable).expect("proxies");
        assert!(!format!("{proxy:?}").contains("secret"));
        for (url, expected) in [
            ("http://a.test", Some("plain.test:1")),
            ("https://a.test", Some("secure.test:2")),
            ("https://x.inner.test", None),
            ("http://10.1.2.3", None),
            ("http://x.b.test", None),
        ] {
            assert_eq!(proxy_for(&proxy, url).as_deref(), expected, "{url}");
        }
        let unused = Proxy::with_variables("env", "*", variable).expect("proxies");
        assert_eq!(proxy_for(&unused, "http://192.0.2.1"), None);
    }

    #[test]
    fn a_wrong_url_is_refused_and_not_quoted() {
        for wrong in [
            "socks5://ann:secret@a.test:1080",
            "https://ann:secret@a.test",
            "http://ann:secret@a.test:99999",
            "http://ann:se@secret@a.test:1",
            "http://ann:1/secret@a.test:1",
            "http://ann:1#secret@a.test:1",
            "http://",
            "a b",
        ] {
            let why = Proxy::new(wrong, "").expect_err(wrong);
            assert!(!why.contains("secret"), "{why}");
        }
    }
}
