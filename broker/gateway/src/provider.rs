//! Identity providers: external issuers of JSON Web Tokens that the broker accepts.
//!
//! Providers are configured in a file on each node, not in the catalog. Configuring a provider
//! allows impersonating any user and making the broker request any URL, so only the machine's
//! operator may do it. The policies that the tokens grant are in the catalog.

mod claims;
mod config;
mod keys;
mod logins;

use std::fmt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;

use futures::future::{join_all, pending, select};
use millrace_model::{Timestamp, base::digest};
use millrace_service::{Identity, Login, LoginId, Service, Subject};
use millrace_trust::Proxy;
use millrace_trust::jwt::{BadToken, Claims, JwtKeys, alleged_issuer};
use parking_lot::RwLock;
use tokio::sync::Notify;

use crate::problem::Failure;
use config::ProviderConfig;
use keys::Keys;
use logins::Logins;

/// The prefix of every JSON Web Token: `{"` in base64.
const JWT_PREFIX: &[u8] = b"eyJ";

/// The identity providers of a node.
pub struct Providers {
    file: PathBuf,
    proxy: Proxy,
    loaded: RwLock<Arc<Loaded>>,
}

/// The providers as last read from the file, and the logins that they have verified.
struct Loaded {
    providers: Vec<Provider>,
    logins: Logins,
}

struct Provider {
    config: ProviderConfig,
    keys: Keys,
}

impl Providers {
    /// Reads the providers of a file. Their keys are fetched through `proxy`.
    ///
    /// # Errors
    /// A message that describes the problem with the file.
    pub fn load(file: &Path, proxy: Proxy) -> Result<Self, String> {
        Ok(Self {
            loaded: RwLock::new(Arc::new(read(file, &proxy)?)),
            file: file.to_owned(),
            proxy,
        })
    }

    /// Keeps the providers' keys fresh, and reloads the file whenever it changes. An invalid file
    /// changes nothing. `on_reload` gets the result of each reload. Never returns.
    pub async fn follow(self: Arc<Self>, on_reload: impl Fn(Result<(), String>)) {
        let reloaded = Notify::new();
        let files = [&*self.file];
        let reload = || self.reload().map(|()| reloaded.notify_one());
        let watch_file = millrace_trust::follow(&files, reload, on_reload);

        let refresh = async {
            loop {
                let loaded = self.loaded();
                let refresh_keys = async {
                    join_all(
                        loaded
                            .providers
                            .iter()
                            .map(|provider| provider.keys.run_refresh()),
                    )
                    .await;
                    // Reached only if there are no providers.
                    pending::<()>().await;
                };
                select(pin!(refresh_keys), pin!(reloaded.notified())).await;
            }
        };
        tokio::join!(watch_file, refresh);
    }

    fn reload(&self) -> Result<(), String> {
        let loaded = Arc::new(read(&self.file, &self.proxy)?);
        *self.loaded.write() = loaded;
        Ok(())
    }

    fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.loaded.read())
    }

    /// Returns the login of a token that was verified earlier.
    pub(crate) fn cached_login(&self, token: &[u8]) -> Option<LoginId> {
        if !token.starts_with(JWT_PREFIX) {
            return None;
        }
        self.loaded().logins.get(digest::of(token))
    }

    /// Whether the token's unverified issuer is one of the providers.
    pub(crate) fn is_issuer_of(&self, token: &[u8]) -> bool {
        token.starts_with(JWT_PREFIX) && self.loaded().find_issuer(token).is_some()
    }

    /// Verifies a token, and caches its login.
    ///
    /// # Errors
    /// 401 `invalid_credentials`, 403 `forbidden` if no rule matches, or 503
    /// `provider_unavailable`.
    pub(crate) async fn log_in(&self, service: &Service, token: &[u8]) -> Result<LoginId, Failure> {
        let loaded = self.loaded();
        let provider = loaded
            .find_issuer(token)
            .ok_or_else(|| invalid_token("its issuer is not a configured identity provider"))?;
        let claims = provider.claims(token).await?;

        let subject = Subject {
            name: format!("{}/{}", provider.config.name, claims.subject),
            policies: claims::matching_policies(&provider.config.rules, &claims.all),
        };
        if subject.policies.is_empty() {
            // Some providers issue tokens to anyone, so a token without policies must not lift the
            // limits for unauthenticated clients.
            let detail = format!("no rule of the identity provider matches {}", subject.name);
            return Err(Failure::new("forbidden", detail));
        }

        let login = Login {
            identity: Identity::Subject(Arc::new(subject)),
            ends_at: Timestamp(claims.expires.saturating_mul(1_000)),
            certificate: None,
        };
        let digest = digest::of(token);
        let ends_at = login.ends_at;
        let now = service.context().clock().now();
        let logged_in = service.auth().log_in(login);
        Ok(loaded.logins.add(digest, ends_at, logged_in, now))
    }

    /// Returns each provider's name, and the Unix time in seconds at which its keys were last
    /// fetched.
    pub(crate) fn fetched_at(&self) -> Vec<(String, u64)> {
        let loaded = self.loaded();
        let entries = loaded.providers.iter();
        let entries =
            entries.map(|provider| (provider.config.name.to_string(), provider.keys.fetched_at()));
        entries.collect()
    }
}

impl fmt::Debug for Providers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Providers").field(&self.file).finish()
    }
}

impl Loaded {
    /// Returns the provider that the token names as its issuer, without verifying the token.
    fn find_issuer(&self, token: &[u8]) -> Option<&Provider> {
        let issuer = alleged_issuer(token)?;
        let mut providers = self.providers.iter();
        providers.find(|provider| provider.config.issuer == issuer)
    }
}

impl Provider {
    /// Verifies a token, and returns its claims. An unknown signing key triggers a refresh, because
    /// the provider may have rotated its keys.
    async fn claims(&self, token: &[u8]) -> Result<Claims, Failure> {
        let ProviderConfig {
            name,
            issuer,
            audience,
            ..
        } = &self.config;
        let verify = |keys: &JwtKeys| keys.verify(token, issuer, audience);
        let lacks_key = |keys: &JwtKeys| verify(keys) == Err(BadToken::UnknownKey);
        let mut keys = self.keys.get();
        if keys.as_deref().is_none_or(lacks_key) {
            self.keys.refresh().await;
            keys = self.keys.get();
        }
        let keys = keys.ok_or_else(|| {
            let detail = format!("the keys of the identity provider {name} cannot be fetched");
            Failure::new("provider_unavailable", detail)
        })?;
        verify(&keys).map_err(|error| match error {
            BadToken::UnknownKey => invalid_token(&format!("its signing key is unknown to {name}")),
            BadToken::Wrong(why) => invalid_token(&format!(
                "it is not a valid token of {name} for this broker: {why}"
            )),
        })
    }
}

fn read(file: &Path, proxy: &Proxy) -> Result<Loaded, String> {
    let providers = config::read(file)?.into_iter().map(|config| Provider {
        keys: Keys::new(&config, proxy),
        config,
    });
    Ok(Loaded {
        providers: providers.collect(),
        logins: Logins::default(),
    })
}

fn invalid_token(why: &str) -> Failure {
    let detail = format!("the token was rejected: {why}");
    Failure::new("invalid_credentials", detail).at("authorization")
}
