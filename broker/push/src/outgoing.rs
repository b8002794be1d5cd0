//! The operator's settings for requests to endpoints.

use ipnet::IpNet;
use millrace_trust::{Guard, Proxy, Route};

/// How pushes and notifications reach their endpoints. The default allows public addresses, and
/// connects directly.
#[derive(Clone, Debug, Default)]
pub struct Outgoing {
    /// Networks that endpoints may be in although they are not public.
    pub allowed: Vec<IpNet>,
    /// The proxy that requests go through.
    pub proxy: Proxy,
    /// The broker's public URL. Its host identifies the broker to endpoints.
    pub public_url: Option<String>,
}

impl Outgoing {
    /// The address guard and the proxy.
    #[must_use]
    pub fn route(&self) -> Route {
        Route {
            guard: Guard::new(self.allowed.clone(), "`serve --push-allow`"),
            proxy: self.proxy.clone(),
        }
    }
}
