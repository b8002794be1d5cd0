//! [`Keys`]: caches the signing keys of an identity provider, and refreshes them periodically.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::Uri;
use millrace_trust::jwt::JwtKeys;
use millrace_trust::{Guard, Proxy, Route, fetch};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::config::ProviderConfig;

/// The delay after the first failed fetch. It doubles with each failure, up to
/// `FETCH_INTERVAL_MIN`.
const RETRY_MIN: Duration = Duration::from_secs(1);

/// The minimum interval after a successful fetch, however many tokens name unknown keys.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(60);

/// The interval of regular fetches, which detect keys that the provider has withdrawn.
const FETCH_INTERVAL: Duration = Duration::from_secs(3_600);

/// How long cached keys stay valid while fetches fail.
const GRACE: Duration = Duration::from_secs(24 * 3_600);

/// How long a request waits for keys.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Maximum size of a key set, in bytes.
const DOCUMENT_BYTES_MAX: usize = 256 * 1024;

pub(super) struct Keys {
    name: String,
    source: Source,
    state: watch::Sender<State>,
    /// Notified when a token names an unknown key.
    refresh_requested: Notify,
}

enum Source {
    Url {
        url: Uri,
        route: Route,
        ca_file: Option<PathBuf>,
        token_file: Option<PathBuf>,
    },
    File(PathBuf),
}

#[derive(Clone, Default)]
struct State {
    keys: Option<Arc<JwtKeys>>,
    /// The time of the last successful fetch: monotonic for expiry, and wall-clock for the metric.
    fetched_at: Option<(Instant, SystemTime)>,
    /// The number of completed fetches, including failed ones.
    fetches: u64,
    /// Whether `FETCH_INTERVAL_MIN` has passed, so that another fetch is allowed.
    may_fetch: bool,
}

impl Keys {
    /// Creates an empty cache, which [`Keys::run_refresh`] fills.
    pub(super) fn new(config: &ProviderConfig, proxy: &Proxy) -> Self {
        let source = match (&config.jwks_url, &config.jwks_file) {
            (None, Some(file)) => Source::File(file.clone()),
            (url, _) => {
                let guard = if config.allow_private {
                    Guard::allowing_all()
                } else {
                    Guard::new(Vec::new(), "`allow_private`")
                };
                let url = url.as_deref().unwrap_or_default();
                Source::Url {
                    url: url.parse().unwrap_or_default(),
                    route: Route {
                        guard,
                        proxy: proxy.clone(),
                    },
                    ca_file: config.ca.clone(),
                    token_file: config.jwks_token_file.clone(),
                }
            }
        };
        Self {
            name: config.name.to_string(),
            source,
            state: watch::Sender::default(),
            refresh_requested: Notify::new(),
        }
    }

    /// Returns the cached keys, or `None` if none were fetched or they have expired.
    pub(super) fn get(&self) -> Option<Arc<JwtKeys>> {
        self.state.borrow().keys.clone()
    }

    /// Returns the Unix time of the last successful fetch in seconds, or 0 if there was none.
    pub(super) fn fetched_at(&self) -> u64 {
        let at = self.state.borrow().fetched_at;
        let since = at.and_then(|(_, at)| at.duration_since(SystemTime::UNIX_EPOCH).ok());
        since.unwrap_or_default().as_secs()
    }

    /// Requests a fetch and waits for it, unless the last fetch was too recent.
    pub(super) async fn refresh(&self) {
        let mut state = self.state.subscribe();
        let (fetches, may_fetch) = {
            let state = state.borrow();
            (state.fetches, state.may_fetch)
        };
        if fetches > 0 && !may_fetch {
            return;
        }

        self.refresh_requested.notify_one();
        // After a timeout, the request continues with the cached keys.
        let _ = timeout(WAIT_MAX, state.wait_for(|state| state.fetches > fetches)).await;
    }

    /// Fetches the keys periodically and on request. Never returns.
    pub(super) async fn run_refresh(&self) {
        let mut retry = RETRY_MIN;
        loop {
            let began = Instant::now();
            let fetched = self.fetch().await;
            let has_succeeded = fetched.is_ok();
            self.store(fetched);
            if !has_succeeded {
                sleep(retry).await;
                retry = (retry * 2).min(FETCH_INTERVAL_MIN);
                self.state.send_modify(|state| state.may_fetch = true);
                continue;
            }
            retry = RETRY_MIN;
            sleep_until(began + FETCH_INTERVAL_MIN).await;
            self.state.send_modify(|state| state.may_fetch = true);
            tokio::select! {
                () = self.refresh_requested.notified() => {}
                () = sleep(FETCH_INTERVAL - FETCH_INTERVAL_MIN) => {}
            }
        }
    }

    async fn fetch(&self) -> Result<JwtKeys, String> {
        let document = match &self.source {
            Source::Url {
                url,
                route,
                ca_file,
                token_file,
            } => {
                // Kubernetes replaces the token in its file before it expires.
                let token = match token_file {
                    Some(file) => Some(read_text(file).await?),
                    None => None,
                };
                let token = token.as_deref().map(str::trim);
                let fetched = fetch(url, route, ca_file.as_deref(), token, DOCUMENT_BYTES_MAX);
                let bytes = fetched.await?;
                // The document may be a hand-edited file with a byte order mark or in UTF-16.
                millrace_trust::text::decode(url, &bytes)?
            }
            Source::File(file) => read_text(file).await?,
        };
        JwtKeys::parse(document.as_bytes())
    }

    /// Stores the fetched keys. After a failure, keeps the old keys for up to [`GRACE`].
    fn store(&self, fetched: Result<JwtKeys, String>) {
        if let Err(why) = &fetched {
            let provider = &self.name;
            tracing::warn!(
                provider,
                why,
                "the keys of an identity provider cannot be fetched"
            );
        }

        if let Ok(keys) = &fetched
            && !keys.ignored().is_empty()
            && self.get().is_none_or(|old| old.ignored() != keys.ignored())
        {
            let provider = &self.name;
            let ignored = keys.ignored();
            tracing::warn!(provider, ?ignored, "ignoring unsupported keys");
        }

        self.state.send_modify(|state| {
            state.fetches += 1;
            state.may_fetch = false;
            match fetched {
                Ok(keys) => {
                    state.keys = Some(Arc::new(keys));
                    state.fetched_at = Some((Instant::now(), SystemTime::now()));
                }
                Err(_) => {
                    if state.fetched_at.is_some_and(|(at, _)| at.elapsed() > GRACE) {
                        state.keys = None;
                    }
                }
            }
        });
    }
}

async fn read_text(file: &Path) -> Result<String, String> {
    let bytes = tokio::fs::read(file).await;
    let bytes = bytes.map_err(|error| format!("{}: {error}", file.display()))?;
    let text = millrace_trust::text::decode(&file.display(), &bytes);
    text.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a key set with an example key of RFC 7517 under the given id.
    fn document(id: &str) -> String {
        let key = json!({
            "kty": "EC", "crv": "P-256", "kid": id,
            "x": "MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4",
            "y": "4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM",
        });
        json!({ "keys": [key] }).to_string()
    }

    #[tokio::test(start_paused = true)]
    async fn keys_are_fetched_once_a_minute_at_most_and_kept_for_a_day() {
        let file = std::env::temp_dir().join(format!("millrace-keys-{}", std::process::id()));
        let _ = std::fs::remove_file(&file);
        let config = json!({
            "name": "x", "issuer": "x", "audience": "x", "jwks_file": file, "rules": [],
        });
        let config = serde_json::from_value(config).expect("a valid configuration");
        let keys = Arc::new(Keys::new(&config, &Proxy::default()));
        let task = tokio::spawn({
            let keys = Arc::clone(&keys);
            async move { keys.run_refresh().await }
        });
        let fetches = || keys.state.borrow().fetches;
        // The caller waits for the first fetch, which fails.
        keys.refresh().await;
        assert!(keys.get().is_none() && fetches() == 1);
        std::fs::write(&file, document("a")).expect("written");
        // It is too soon for another fetch, so the call returns at once.
        let began = Instant::now();
        keys.refresh().await;
        assert!(keys.get().is_none() && began.elapsed().is_zero());
        sleep(2 * RETRY_MIN).await;
        keys.refresh().await;
        assert!(keys.get().is_some() && fetches() == 2);
        // Tokens that name unknown keys cause one fetch a minute.
        for _ in 0..600 {
            sleep(Duration::from_secs(1)).await;
            keys.refresh().await;
        }
        assert!((11..=13).contains(&fetches()), "{}", fetches());
        std::fs::remove_file(&file).expect("removed");
        sleep(GRACE - 2 * FETCH_INTERVAL).await;
        assert!(keys.get().is_some(), "the provider may come back");
        sleep(3 * FETCH_INTERVAL).await;
        assert!(keys.get().is_none());
        let before = fetches();
        sleep(10 * FETCH_INTERVAL_MIN).await;
        assert!(
            (9..=11).contains(&(fetches() - before)),
            "retries slow down"
        );
        task.abort();
    }
}
