//! The user and password in the URL of an HTTP endpoint. They are stored as an encrypted
//! `Authorization` header of the endpoint's push queue. Everywhere else, the password is masked.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;

/// SNS shows this in place of a password.
const MASK: &str = "****";

/// The URL of an endpoint, split at its credentials.
pub(super) struct EndpointUrl<'a> {
    scheme: &'a str,
    /// The user and the password.
    credentials: Option<(&'a str, &'a str)>,
    /// Host, port, path and query.
    location: &'a str,
}

impl<'a> EndpointUrl<'a> {
    /// Splits a URL. A user without a password stays in `location`, and is refused later, because
    /// such a user is often a token that would not be masked.
    pub(super) fn new(url: &'a str) -> Self {
        let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let user_info = authority.rsplit_once('@').map(|(user_info, _)| user_info);
        let credentials = user_info.and_then(|user_info| user_info.split_once(':'));
        let location = match user_info {
            Some(user_info) if credentials.is_some() => &rest[user_info.len() + 1..],
            _ => rest,
        };
        Self {
            scheme,
            credentials,
            location,
        }
    }

    /// Returns the URL that clients see, and that identifies the subscription.
    pub(super) fn masked(&self) -> String {
        match self.credentials {
            Some((user, _)) => format!("{}://{user}:{MASK}@{}", self.scheme, self.location),
            None => self.without_credentials(),
        }
    }

    /// Returns the URL to which notifications are posted.
    pub(super) fn without_credentials(&self) -> String {
        format!("{}://{}", self.scheme, self.location)
    }

    /// Returns whether the password is the mask, as in a URL copied from a response.
    pub(super) fn is_masked(&self) -> bool {
        self.credentials
            .is_some_and(|(_, password)| password == MASK)
    }

    /// Returns the `Authorization` header, if the URL has a password.
    pub(super) fn authorization(&self) -> Option<String> {
        let (user, password) = self.credentials?;
        if password == MASK {
            return None;
        }
        let pair: Vec<u8> = percent_decode_str(&format!("{user}:{password}")).collect();
        Some(format!("Basic {}", STANDARD.encode(pair)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_end_at_the_last_at_sign_before_the_path() {
        let url = EndpointUrl::new("https://shop:a@b:c%2F@example.com:8443/x@y");
        assert_eq!(url.masked(), "https://shop:****@example.com:8443/x@y");
        assert_eq!(url.without_credentials(), "https://example.com:8443/x@y");
        let expected = format!("Basic {}", STANDARD.encode("shop:a@b:c/"));
        assert_eq!(url.authorization(), Some(expected));
        assert_eq!(EndpointUrl::new(&url.masked()).authorization(), None);
        for plain in ["http://example.com:80/a:b@c", "https://token@example.com"] {
            let url = EndpointUrl::new(plain);
            assert_eq!((url.masked().as_str(), url.authorization()), (plain, None));
        }
    }
}
