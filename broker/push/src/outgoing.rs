//! The operator's settings for requests to endpoints.

use ipnet::IpNet;
use millrace_trust::{Guard, Proxy, Route};

/// How pushes and notifications reach their endpoints. The default allows public addresses, and
/// connects directly.
#[derive(Clone, Debug, Default)]
pub struct Outgoing {
    /// Networks that endpoints may be in although they are not public.
    pub allowed: Vec<IpNet>,
    /// Those of them whose responses may be published.
    pub readable: Vec<IpNet>,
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

    /// As [`Self::route`], for requests whose responses are published.
    pub(crate) fn reply_route(&self) -> Route {
        // Two networks either lie apart, or one contains the other.
        let mut in_both = Vec::new();
        for allowed in &self.allowed {
            for readable in &self.readable {
                if allowed.contains(readable) {
                    in_both.push(*readable);
                } else if readable.contains(allowed) {
                    in_both.push(*allowed);
                }
            }
        }

        let setting = "both `serve --push-allow` and `--reply-allow`";
        Route {
            guard: Guard::new(in_both, setting),
            proxy: self.proxy.clone(),
        }
    }
}
