//! The options of a client, and their defaults from the environment.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fmt, fs};

use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderValue};
use tokio::task::spawn_blocking;

use crate::background::Background;
use crate::client::Client;
use crate::connector::{Connector, Settings};
use crate::error::{Error, ErrorKind, Result};
use crate::proxy;
use crate::retry::FOREVER;
use crate::transport::{Token, Transport};

/// The options of a [`Client`]. [`Client::builder`] makes one.
#[derive(Clone)]
#[must_use]
pub struct ClientBuilder {
    urls: Vec<String>,
    token: Option<Token>,
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    account: Option<String>,
    timeout: Duration,
    request_timeout: Duration,
    buffer_bytes: usize,
    follow_leader: bool,
}

/// Shows nothing, since even a URL could contain a secret before it is checked.
impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder").finish_non_exhaustive()
    }
}

impl Client {
    /// A client with the default options, which come from the variables of the CLI.
    pub fn from_env() -> Result<Self> {
        Self::builder().build()
    }

    /// The default options, to be changed.
    pub fn builder() -> ClientBuilder {
        let variable = |name| {
            env::var(format!("MILLRACE_{name}"))
                .ok()
                .filter(|it| !it.is_empty())
        };
        let server = variable("SERVER").unwrap_or_else(|| "http://127.0.0.1:7440".into());
        let builder = ClientBuilder {
            urls: server.split(',').map(Into::into).collect(),
            token: variable("TOKEN").map(Token::Fixed),
            ca: variable("CA").map(Into::into),
            cert: variable("CERT").map(Into::into),
            key: None,
            account: variable("ACCOUNT"),
            timeout: Duration::from_secs(60),
            request_timeout: Duration::from_secs(10),
            buffer_bytes: 32 << 20,
            follow_leader: true,
        };
        match variable("TOKEN_FILE") {
            Some(file) => builder.token_file(file),
            None => builder,
        }
    }
}

impl ClientBuilder {
    /// Sets the nodes, by default `$MILLRACE_SERVER` or `http://127.0.0.1:7440`.
    pub fn urls(mut self, urls: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.urls = urls.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the token, by default that in `$MILLRACE_TOKEN_FILE` or `$MILLRACE_TOKEN`.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(Token::Fixed(token.into()));
        self
    }

    /// Calls a function for the token of each request. Its errors are retried, and never shown.
    pub fn token_fn<F, E>(mut self, get: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
    {
        self.token = Some(Token::Function(Arc::new(move || {
            let token = get();
            // The error could contain the token.
            Box::pin(async { token.await.map_err(|_| "its function failed".into()) })
        })));
        self
    }

    /// Reads the token of each request from a file, so that it can be rotated.
    pub fn token_file(mut self, file: impl Into<PathBuf>) -> Self {
        let file = file.into();
        self.token = Some(Token::Function(Arc::new(move || {
            let file = file.clone();
            let read = move || {
                fs::read_to_string(&file).map_err(|error| format!("{}: {error}", file.display()))
            };
            Box::pin(async { spawn_blocking(read).await.map_err(|it| it.to_string())? })
        })));
        self
    }

    /// Trusts the authorities in a PEM file instead of the system's. By default `$MILLRACE_CA`.
    pub fn ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Some(file.into());
        self
    }

    /// Sets the PEM file with the client's certificate and key, by default `$MILLRACE_CERT`.
    ///
    /// When this file or that of `key` or `ca` changes, requests use it within about a second, on
    /// new connections. While a file is unusable, the previous ones stay in use.
    pub fn cert(mut self, file: impl Into<PathBuf>) -> Self {
        self.cert = Some(file.into());
        self
    }

    /// Sets the PEM file with the private key, if that is not in the file of `cert`.
    pub fn key(mut self, file: impl Into<PathBuf>) -> Self {
        self.key = Some(file.into());
        self
    }

    /// Sets the account to work in, by default `$MILLRACE_ACCOUNT`.
    pub fn account(mut self, account: impl Into<String>) -> Self {
        self.account = Some(account.into());
        self
    }

    /// Sets how long a call is retried, by default 60 s.
    ///
    /// Keep it well below the destination's `deduplication_seconds`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.min(FOREVER);
        self
    }

    /// Sets how long a node may be silent before it is left for the next, by default 10 s.
    ///
    /// At most a third of `timeout`, and in a worker a sixth of `lease`, apply. Since buffers hide
    /// the progress of an upload, each 32 KiB of a body add a second. That allowance doubles after
    /// each attempt that timed out.
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = timeout;
        self
    }

    /// Bounds the events that have no result yet, counting 2 KiB more for each. By default 32 MiB.
    pub fn buffer_bytes(mut self, bytes: usize) -> Self {
        self.buffer_bytes = bytes;
        self
    }

    /// Sets whether requests for a topic or queue go to the URL of its leader. By default they do.
    pub fn follow_leader(mut self, follows: bool) -> Self {
        self.follow_leader = follows;
        self
    }

    /// Checks the options, reads `$MILLRACE_PROXY` and loads the certificates. This sends nothing.
    pub fn build(self) -> Result<Client> {
        if self.timeout.is_zero() || self.request_timeout.is_zero() || self.buffer_bytes == 0 {
            return Err(Error::invalid(
                "timeout, request_timeout and buffer_bytes must be positive",
            ));
        }
        let nodes = check_urls(&self.urls)?;
        let connector = self.connector(nodes.iter().any(|it| it.starts_with("https:")))?;
        let background = Background::start().map_err(|error| {
            let detail = format!("cannot start the client's thread: {error}");
            Error::new(ErrorKind::Unavailable, detail)
        })?;
        let transport = Transport::new(
            background,
            connector,
            nodes,
            self.follow_leader,
            self.token,
            self.timeout,
            self.request_timeout,
        );
        Ok(Client::new(transport, self.buffer_bytes))
    }

    fn connector(&self, is_tls: bool) -> Result<Connector> {
        if self.key.is_some() && self.cert.is_none() {
            let detail = "`key` needs its certificate in `cert`";
            return Err(Error::new(ErrorKind::Certificate, detail));
        }
        let mut headers = HeaderMap::new();
        if let Some(account) = &self.account {
            let value = HeaderValue::try_from(account);
            let value = value.map_err(|_| Error::invalid("the account's name is invalid"))?;
            headers.insert("millrace-account", value);
        }
        let [ca, cert, key] =
            [&self.ca, &self.cert, &self.key].map(|it| it.clone().filter(|_| is_tls));
        Connector::new(Settings {
            is_tls,
            ca,
            cert,
            key,
            proxy: proxy::from_env(is_tls)?,
            headers,
        })
    }
}

/// The errors do not quote a URL, which could contain a secret.
fn check_urls(urls: &[String]) -> Result<Vec<String>> {
    let parse = |it: &String| {
        Url::parse(it)
            .ok()
            .filter(|it| matches!(it.scheme(), "http" | "https"))
    };
    let urls: Vec<Url> = urls
        .iter()
        .map(parse)
        .collect::<Option<_>>()
        .unwrap_or_default();
    let has_extras = |it: &Url| {
        !it.username().is_empty() || it.password().or(it.query()).or(it.fragment()).is_some()
    };
    let detail = if urls.is_empty() {
        "give each node as http://HOST:PORT or https://HOST:PORT"
    } else if urls.iter().any(has_extras) {
        "a URL cannot have credentials, a query or a fragment; use `token`"
    } else if urls.iter().any(|it| it.scheme() != urls[0].scheme()) {
        "the URLs mix http and https; use the same scheme for all nodes"
    } else {
        return Ok(urls
            .iter()
            .map(|it| it.as_str().trim_end_matches('/').into())
            .collect());
    };
    Err(Error::new(ErrorKind::BadAddress, detail))
}
