//! The proxy for the broker's own requests.

use millrace_cli::failure::Usage;
use millrace_push::Outgoing;
use millrace_trust::Proxy;

use super::Config;

impl Config {
    /// The proxy for pushes, notifiers, the keys of identity providers, and traces.
    ///
    /// # Errors
    /// [`Usage`] when its URL is wrong.
    pub(crate) fn proxy(&self) -> Result<Proxy, Usage> {
        let url = self.outgoing_proxy.as_ref().map_or("", |url| &url.0);
        let proxy = Proxy::new(url, &self.no_proxy.join(","));
        proxy.map_err(|why| Usage::new(format!("outgoing_proxy: {why}")))
    }

    /// How pushes and notifications reach their endpoints.
    ///
    /// # Errors
    /// As [`Config::proxy`].
    pub(crate) fn outgoing(&self) -> Result<Outgoing, Usage> {
        if self.outgoing_proxy.is_none() && Proxy::is_in_environment() {
            tracing::info!("ignoring the proxy environment variables: see --outgoing-proxy env");
        }
        Ok(Outgoing {
            allowed: self.push_allow.clone(),
            readable: self.reply_allow.clone(),
            proxy: self.proxy()?,
            public_url: self.public_url.clone(),
        })
    }
}
