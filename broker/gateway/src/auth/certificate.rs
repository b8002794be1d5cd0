//! Authenticates a connection by its TLS client certificate.

use std::sync::Arc;

use millrace_model::{Name, Timestamp};
use millrace_service::{Identity, LoggedIn, Login};
use millrace_trust::{Certificate, Secured};

use crate::http::state::GatewayState;

/// The prefix of a URI that names a user.
const USER_URI_PREFIX: &str = "millrace:user/";

/// Logs in the client of a new connection, if its certificate names a user and is not revoked.
pub fn log_in(gateway: &GatewayState, stream: &Secured) -> Option<Arc<LoggedIn>> {
    let certificate = stream.certificate()?;
    let Some(user) = user(&certificate) else {
        tracing::debug!(
            subject = certificate.subject,
            "a client certificate matches no user"
        );
        return None;
    };
    let ends_at = Timestamp(certificate.expires.saturating_mul(1_000));
    let identity = Identity::User(user);
    let login = Login {
        identity,
        ends_at,
        certificate: Some(certificate.id.clone()),
    };
    let login = Arc::new(gateway.service().auth().log_in(login));
    // The revocation lists may have changed since the TLS handshake began.
    let tls = gateway.config().tls.as_ref();
    let is_revoked = tls.is_some_and(|tls| tls.has_revoked(&certificate.id));
    (!is_revoked).then_some(login)
}

/// Returns the user that a certificate names by a URI, or else by its common name. Node
/// certificates and certificates with several user URIs name no user.
fn user(certificate: &Certificate) -> Option<Name> {
    if certificate.is_of_node() {
        return None;
    }
    let uris = certificate.uris.iter();
    let mut users = uris.filter_map(|uri| uri.strip_prefix(USER_URI_PREFIX));
    let name = match (users.next(), users.next()) {
        (None, _) => certificate.common_name.as_deref()?,
        (Some(name), None) => name,
        (Some(_), Some(_)) => return None,
    };
    Name::new(name).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_names_one_user_or_none() {
        let named = |uris: &[&str], common_name: Option<&str>, names: &[&str]| {
            let texts = |all: &[&str]| all.iter().map(|it| (*it).to_owned()).collect();
            let certificate = Certificate {
                names: texts(names),
                uris: texts(uris),
                common_name: common_name.map(str::to_owned),
                subject: String::new(),
                issuer: String::new(),
                id: String::new(),
                begins: 0,
                expires: 0,
            };
            user(&certificate).map(|name| name.to_string())
        };
        let ann = Some("ann".to_owned());
        assert_eq!(named(&["millrace:user/ann"], Some("bob"), &[]), ann);
        assert_eq!(named(&["spiffe://x/bob"], Some("ann"), &["x.example"]), ann);
        for user_name in [
            named(
                &["millrace:user/ann", "millrace:user/bob"],
                Some("ann"),
                &[],
            ),
            named(&["millrace:user/"], Some("ann"), &[]),
            named(&[], Some("Ann Smith"), &[]),
            named(&[], None, &["ann"]),
            named(&[], Some("ann"), &["node-1.millrace"]),
        ] {
            assert_eq!(user_name, None);
        }
    }
}
