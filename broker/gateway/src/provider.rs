//! Identity providers: others who know who somebody is, and sign tokens that say so.
//!
//! The providers are in a file of each node, and not in the catalog. Whoever configures a provider
//! can impersonate anybody and make the broker send requests to any URL, so only the operator of
//! the machine may do that. The catalog has the policies that the tokens give.

mod claims;
mod config;
mod keys;
mod logins;

use std::fmt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Arc, PoisonError, RwLock};

use futures::future::{join_all, pending, select};
use millrace_model::{Timestamp, base::digest};
use millrace_service::{Identity, Login, LoginId, Service, Subject};
use millrace_trust::Proxy;
use millrace_trust::jwt::{BadToken, Claims, alleged_issuer};
use tokio::sync::Notify;

use crate::problem::Failure;
use config::ProviderConfig;
use keys::Keys;
use logins::Logins;

/// What every token of a provider begins with: `{"` in base64.
const BEGIN: &[u8] = b"eyJ";

/// The identity providers of a node.
pub struct Providers {
    file: PathBuf,
    proxy: Proxy,
    used: RwLock<Arc<Used>>,
}

/// The providers as last read from the file, and the logins that they have verified.
struct Used {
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
    /// What is wrong with the file, in words.
    pub fn load(file: &Path, proxy: Proxy) -> Result<Self, String> {
        Ok(Self {
            used: RwLock::new(Arc::new(read(file, &proxy)?)),
            file: file.to_owned(),
            proxy,
        })
    }

    /// Fetches the keys of the providers, and reads the file again whenever it changes. An invalid
    /// file changes nothing. `told` gets the result of each reload. Never ends.
    pub async fn follow(self: Arc<Self>, told: impl Fn(Result<(), String>)) {
        let changed = Notify::new();
        let files = [&*self.file];
        let watching = millrace_trust::follow(&files, || changed.notify_one());
        let fetching = async {
            loop {
                let used = self.used();
                let all = used.providers.iter().map(|it| it.keys.follow());
                let fetching = async {
                    join_all(all).await;
                    // There may be no provider.
                    pending::<()>().await;
                };
                let until_changed = async {
                    loop {
                        changed.notified().await;
                        let read = self.read_again();
                        let is_read = read.is_ok();
                        told(read);
                        if is_read {
                            return;
                        }
                    }
                };
                select(pin!(fetching), pin!(until_changed)).await;
            }
        };
        tokio::join!(watching, fetching);
    }

    fn read_again(&self) -> Result<(), String> {
        let used = Arc::new(read(&self.file, &self.proxy)?);
        *self.used.write().unwrap_or_else(PoisonError::into_inner) = used;
        Ok(())
    }

    fn used(&self) -> Arc<Used> {
        // One pointer, which is whole after a panic elsewhere.
        Arc::clone(&self.used.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Who has logged in with this token before.
    pub(crate) fn known(&self, token: &[u8]) -> Option<LoginId> {
        let is_possible = token.starts_with(BEGIN);
        is_possible.then(|| self.used().logins.get(digest::of(token)))?
    }

    /// Whether a token says that one of the providers has signed it.
    pub(crate) fn issued(&self, token: &[u8]) -> bool {
        token.starts_with(BEGIN) && self.used().of(token).is_some()
    }

    /// Checks a token, and notes who has it.
    ///
    /// # Errors
    /// 401 `invalid_credentials`, 403 `forbidden` when no rule fits, or 503 `provider_unavailable`.
    pub(crate) async fn log_in(&self, service: &Service, token: &[u8]) -> Result<LoginId, Failure> {
        let used = self.used();
        let provider = used
            .of(token)
            .ok_or_else(|| refused("its issuer is not a configured identity provider"))?;
        let claims = provider.claims(token).await?;
        let subject = Subject {
            name: format!("{}/{}", provider.config.name, claims.subject),
            policies: claims::policies_of(&provider.config.rules, &claims.all),
        };
        if subject.policies.is_empty() {
            // Some providers have tokens for everybody in the world, who stay unauthenticated
            // clients.
            let detail = format!("no rule of the identity provider matches {}", subject.name);
            return Err(Failure::new("forbidden", detail));
        }
        let login = Login {
            identity: Identity::Subject(Arc::new(subject)),
            ends_at: Timestamp(claims.expires.saturating_mul(1_000)),
            certificate: None,
        };
        let token = (digest::of(token), login.ends_at);
        let now = service.context().clock().now();
        Ok(used.logins.add(token, service.auth().log_in(login), now))
    }

    /// When the keys of each provider were fetched last, in seconds since 1970.
    pub(crate) fn fetched_at(&self) -> Vec<(String, u64)> {
        let used = self.used();
        let all = used.providers.iter();
        let all = all.map(|it| (it.config.name.to_string(), it.keys.fetched_at()));
        all.collect()
    }
}

impl fmt::Debug for Providers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Providers").field(&self.file).finish()
    }
}

impl Used {
    /// The provider that is said to have signed a token.
    fn of(&self, token: &[u8]) -> Option<&Provider> {
        let issuer = alleged_issuer(token)?;
        let mut providers = self.providers.iter();
        providers.find(|provider| provider.config.issuer == issuer)
    }
}

impl Provider {
    /// What a good token says. If a key is not known, the provider may have a new one.
    async fn claims(&self, token: &[u8]) -> Result<Claims, Failure> {
        let ProviderConfig {
            name,
            issuer,
            audience,
            ..
        } = &self.config;
        let verify = |keys: &millrace_trust::jwt::JwtKeys| keys.verify(token, issuer, audience);
        let mut keys = self.keys.get();
        if keys
            .as_ref()
            .is_none_or(|keys| verify(keys) == Err(BadToken::UnknownKey))
        {
            self.keys.renew().await;
            keys = self.keys.get();
        }
        let keys = keys.ok_or_else(|| {
            let detail = format!("the keys of the identity provider {name} cannot be fetched");
            Failure::new("provider_unavailable", detail)
        })?;
        verify(&keys).map_err(|bad| match bad {
            BadToken::UnknownKey => refused(&format!("its signing key is unknown to {name}")),
            BadToken::Wrong(why) => refused(&format!(
                "it is not a valid token of {name} for this broker: {why}"
            )),
        })
    }
}

fn read(file: &Path, proxy: &Proxy) -> Result<Used, String> {
    let providers = config::read(file)?.into_iter().map(|config| Provider {
        keys: Keys::new(&config, proxy),
        config,
    });
    Ok(Used {
        providers: providers.collect(),
        logins: Logins::default(),
    })
}

fn refused(why: &str) -> Failure {
    let detail = format!("the token was rejected: {why}");
    Failure::new("invalid_credentials", detail).at("authorization")
}
