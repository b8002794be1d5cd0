//! [`Keys`]: the keys of an identity provider, fetched now and then.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::Uri;
use millrace_trust::jwt::JwtKeys;
use millrace_trust::{Guard, Proxy, Route, fetch};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::config::ProviderConfig;

/// The pause after a first failed fetch. It doubles with each further one, up to
/// `FETCH_EVERY_MIN`.
const RETRY_MIN: Duration = Duration::from_secs(1);

/// At most one fetch in this time after a good one, whatever tokens say.
const FETCH_EVERY_MIN: Duration = Duration::from_secs(60);

/// The keys are fetched again after this time, since a provider may have withdrawn one.
const FETCH_EVERY: Duration = Duration::from_secs(3_600);

/// How long keys stay good when they cannot be fetched again.
const GRACE: Duration = Duration::from_secs(24 * 3_600);

/// How long a request waits for keys.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Largest document with keys, in bytes.
const DOCUMENT_BYTES_MAX: usize = 256 * 1024;

/// The keys of a provider.
pub(super) struct Keys {
    name: String,
    source: Source,
    state: watch::Sender<State>,
    /// Told when a token names a key that is not known.
    wanted: Notify,
}

enum Source {
    Url {
        url: Uri,
        route: Route,
        authority: Option<PathBuf>,
        token_file: Option<PathBuf>,
    },
    File(PathBuf),
}

#[derive(Clone, Default)]
struct State {
    keys: Option<Arc<JwtKeys>>,
    /// When they were fetched, on both clocks.
    fetched_at: Option<(Instant, SystemTime)>,
    /// How many fetches have ended, in whatever way.
    fetches: u64,
    /// Whether `FETCH_EVERY_MIN` has passed, so that another fetch is allowed.
    may_fetch: bool,
}

impl Keys {
    /// The keys of this configuration. None is fetched yet.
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
                    authority: config.ca.clone(),
                    token_file: config.jwks_token_file.clone(),
                }
            }
        };
        Self {
            name: config.name.to_string(),
            source,
            state: watch::Sender::default(),
            wanted: Notify::new(),
        }
    }

    /// The keys, if there are any that are good.
    pub(super) fn get(&self) -> Option<Arc<JwtKeys>> {
        self.state.borrow().keys.clone()
    }

    /// When they were fetched last, in seconds since 1970; 0 if never.
    pub(super) fn fetched_at(&self) -> u64 {
        let at = self.state.borrow().fetched_at;
        let since = at.and_then(|(_, at)| at.duration_since(SystemTime::UNIX_EPOCH).ok());
        since.unwrap_or_default().as_secs()
    }

    /// Waits for another fetch, unless one was made just now.
    pub(super) async fn renew(&self) {
        let mut state = self.state.subscribe();
        let (fetches, may_fetch) = {
            let state = state.borrow();
            (state.fetches, state.may_fetch)
        };
        if fetches > 0 && !may_fetch {
            return;
        }
        self.wanted.notify_one();
        // Without an answer in time the request goes on with what there is.
        let _ = timeout(WAIT_MAX, state.wait_for(|it| it.fetches > fetches)).await;
    }

    /// Fetches the keys now and then. Never ends.
    pub(super) async fn follow(&self) {
        let mut retry = RETRY_MIN;
        loop {
            let began = Instant::now();
            let fetched = self.fetch().await;
            let is_good = fetched.is_ok();
            self.keep(fetched);
            if !is_good {
                sleep(retry).await;
                retry = (retry * 2).min(FETCH_EVERY_MIN);
                self.state.send_modify(|state| state.may_fetch = true);
                continue;
            }
            retry = RETRY_MIN;
            sleep_until(began + FETCH_EVERY_MIN).await;
            self.state.send_modify(|state| state.may_fetch = true);
            tokio::select! {
                () = self.wanted.notified() => {}
                () = sleep(FETCH_EVERY - FETCH_EVERY_MIN) => {}
            }
        }
    }

    async fn fetch(&self) -> Result<JwtKeys, String> {
        let document = match &self.source {
            Source::Url {
                url,
                route,
                authority,
                token_file,
            } => {
                // Kubernetes replaces the token in its file before it expires.
                let token = match token_file {
                    Some(file) => Some(read_text(file).await?),
                    None => None,
                };
                let token = token.as_deref().map(str::trim);
                let fetched = fetch(url, route, authority.as_deref(), token, DOCUMENT_BYTES_MAX);
                let bytes = fetched.await?;
                // A web server may serve a file as its editor saved it.
                millrace_trust::text::decode(url, &bytes)?
            }
            Source::File(file) => read_text(file).await?,
        };
        JwtKeys::parse(document.as_bytes())
    }

    /// Keeps what was fetched, or the old keys for a while.
    fn keep(&self, fetched: Result<JwtKeys, String>) {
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
            let (provider, ignored) = (&self.name, keys.ignored());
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
                    let age = state.fetched_at.map(|(at, _)| at.elapsed());
                    state.keys.take_if(|_| age.is_some_and(|age| age > GRACE));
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

    /// A key of RFC 7517, under another name.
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
        let config = serde_json::from_value(config).expect("whole");
        let keys = Arc::new(Keys::new(&config, &Proxy::default()));
        let following = tokio::spawn({
            let keys = Arc::clone(&keys);
            async move { keys.follow().await }
        });
        let fetches = || keys.state.borrow().fetches;
        // The first fetch is waited for, and found nothing.
        keys.renew().await;
        assert!(keys.get().is_none() && fetches() == 1);
        std::fs::write(&file, document("a")).expect("written");
        // Too soon: nobody waits.
        let began = Instant::now();
        keys.renew().await;
        assert!(keys.get().is_none() && began.elapsed().is_zero());
        sleep(2 * RETRY_MIN).await;
        keys.renew().await;
        assert!(keys.get().is_some() && fetches() == 2);
        // Tokens that name unknown keys cause one fetch a minute.
        for _ in 0..600 {
            sleep(Duration::from_secs(1)).await;
            keys.renew().await;
        }
        assert!((11..=13).contains(&fetches()), "{}", fetches());
        std::fs::remove_file(&file).expect("removed");
        sleep(GRACE - 2 * FETCH_EVERY).await;
        assert!(keys.get().is_some(), "the provider may come back");
        sleep(3 * FETCH_EVERY).await;
        assert!(keys.get().is_none());
        let before = fetches();
        sleep(10 * FETCH_EVERY_MIN).await;
        assert!(
            (9..=11).contains(&(fetches() - before)),
            "retries slow down"
        );
        following.abort();
    }
}
