//! The pool of connections, which is replaced when a certificate changes on disk, or when
//! one of them times out.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use reqwest::header::HeaderMap;
use reqwest::{Certificate, Identity, Proxy, redirect};

use crate::error::{Error, ErrorKind, Result};
use crate::sync::lock;

/// Below the broker's 75 s, so that it never closes a connection under a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Without TLS, there are no files.
pub(crate) struct Settings {
    pub(crate) is_tls: bool,
    pub(crate) ca: Option<PathBuf>,
    pub(crate) cert: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
    pub(crate) proxy: Option<Proxy>,
    pub(crate) headers: HeaderMap,
}

/// The contents of `ca`, `cert` and `key`, or why each cannot be read.
type Contents = [Result<Vec<u8>, String>; 3];

struct Current {
    http: Arc<reqwest::Client>,
    /// What `http` was built from.
    in_use: Contents,
    /// Also if they were unusable, so that each change is tried and logged once.
    contents: Contents,
    checked: Instant,
}

pub(crate) struct Connector {
    settings: Settings,
    current: Mutex<Current>,
}

impl Connector {
    pub(crate) fn new(settings: Settings) -> Result<Self> {
        let contents = settings.read();
        let current = Mutex::new(Current {
            http: Arc::new(settings.build(&contents)?),
            in_use: contents.clone(),
            contents,
            checked: Instant::now(),
        });
        Ok(Self { settings, current })
    }

    pub(crate) fn has_proxy(&self) -> bool {
        self.settings.proxy.is_some()
    }

    /// The pool for the files as they were within the last second.
    pub(crate) fn recent(&self) -> Arc<reqwest::Client> {
        self.not_older_than(CHECK_INTERVAL)
    }

    /// The pool for the files as they are now.
    pub(crate) fn latest(&self) -> Arc<reqwest::Client> {
        self.not_older_than(Duration::ZERO)
    }

    /// Gives up the idle connections of this pool, unless it is already replaced.
    ///
    /// reqwest cannot close those of a single node. Requests in flight go on.
    pub(crate) fn replace(&self, pool: &Arc<reqwest::Client>) {
        let mut current = lock(&self.current);
        if Arc::ptr_eq(&current.http, pool)
            && let Ok(http) = self.settings.build(&current.in_use)
        {
            current.http = Arc::new(http);
        }
    }

    fn not_older_than(&self, age: Duration) -> Arc<reqwest::Client> {
        let mut current = lock(&self.current);
        if self.settings.is_tls && current.checked.elapsed() >= age {
            current.checked = Instant::now();
            let contents = self.settings.read();
            if contents != current.contents {
                match self.settings.build(&contents) {
                    Ok(http) => {
                        current.http = Arc::new(http);
                        current.in_use = contents.clone();
                    }
                    Err(error) => {
                        let text = "keeping the previous certificates";
                        tracing::warn!(target: "millrace_client", "{text}: {error}");
                    }
                }
                current.contents = contents;
            }
        }
        current.http.clone()
    }
}

impl Settings {
    fn read(&self) -> Contents {
        [&self.ca, &self.cert, &self.key].map(|file| match file {
            Some(file) => fs::read(file).map_err(|it| format!("{}: {it}", file.display())),
            None => Ok(Vec::new()),
        })
    }

    fn build(&self, contents: &Contents) -> Result<reqwest::Client> {
        let unusable = |why: String| Error::new(ErrorKind::Certificate, format!("cannot {why}"));
        let [ca, cert, key] = contents.each_ref().map(|it| {
            let pem = it.as_deref();
            pem.map_err(|why| unusable(format!("load {why}")))
        });
        // Another crate of the application may turn on more features of reqwest.
        let mut http = reqwest::Client::builder()
            .use_rustls_tls()
            .http1_only()
            .no_gzip()
            .no_proxy()
            .redirect(redirect::Policy::none())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .user_agent(concat!("millrace-rust/", env!("CARGO_PKG_VERSION")))
            .default_headers(self.headers.clone())
            .tls_built_in_root_certs(self.is_tls && self.ca.is_none());
        if let Some(proxy) = &self.proxy {
            http = http.proxy(proxy.clone());
        }
        if let Some(file) = &self.ca {
            let authorities = Certificate::from_pem_bundle(ca?).unwrap_or_default();
            if authorities.is_empty() {
                let why = "it has no certificate in PEM format";
                return Err(unusable(format!("load {}: {why}", file.display())));
            }
            for authority in authorities {
                http = http.add_root_certificate(authority);
            }
        }
        if let Some(file) = &self.cert {
            let identity = Identity::from_pem(&[cert?, b"\n", key?].concat()).map_err(|_| {
                let (cert, key) = (file.display(), self.key.as_ref().unwrap_or(file).display());
                let why = format!("it needs a certificate, and a key in {key}, in PEM format");
                unusable(format!("load {cert}: {why}"))
            })?;
            http = http.identity(identity);
        }
        http.build().map_err(|error| {
            let cause = std::error::Error::source(&error).unwrap_or(&error);
            unusable(format!("use the certificates: {cause}"))
        })
    }
}
