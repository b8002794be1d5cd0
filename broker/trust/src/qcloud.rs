//! Signatures of the older API of Tencent Cloud, as the SDKs of CMQ make them
//! (<https://cloud.tencent.com/document/api/213/6984>).
//!
//! A signature covers the method, the host, the path and all parameters.

use std::collections::BTreeMap;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac::{Context, HMAC_SHA1_FOR_LEGACY_USE_ONLY, HMAC_SHA256, Key};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::sigv4::Wrong;

/// The parameter with the signature, which covers all others.
const SIGNATURE: &str = "Signature";

/// A request as it was signed.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The method.
    pub method: &'a str,
    /// The `Host` header: with the port, if it has one.
    pub host: &'a str,
    /// The path.
    pub path: &'a str,
    /// Names and values of all parameters, decoded.
    pub parameters: &'a BTreeMap<String, String>,
}

impl Request<'_> {
    /// Checks that `secret` signed the request. Its timing does not leak the secret.
    ///
    /// # Errors
    /// [`Wrong`].
    pub fn verify(self, secret: &str) -> Result<(), Wrong> {
        let signature = self.parameters.get(SIGNATURE);
        let signature = signature.ok_or(Wrong::Incomplete("the parameter Signature is missing"))?;
        // Some clients do not escape the `+` of base64, so form decoding turns it into a space.
        let signature = signature.replace(' ', "+");
        let algorithm = match self.parameters.get("SignatureMethod").map(String::as_str) {
            Some("HmacSHA256") => HMAC_SHA256,
            _ => HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        };
        let key = Key::new(algorithm, secret.as_bytes());
        let is_signed = |covers: fn(&str) -> bool| {
            let own = self.signature(&key, covers);
            verify_slices_are_equal(own.as_bytes(), signature.as_bytes()).is_ok()
        };
        // In a POST, the Python SDK does not sign values that begin with `@`.
        let has_at = || self.parameters.values().any(|value| value.starts_with('@'));
        let is_good = is_signed(|_| true)
            || (self.method == "POST" && has_at() && is_signed(|value| !value.starts_with('@')));
        is_good.then_some(()).ok_or(Wrong::Mismatch)
    }

    /// The `Signature` of a client's request, whose `SignatureMethod` must be `HmacSHA256`.
    #[must_use]
    pub fn sign(self, secret: &str) -> String {
        self.signature(&Key::new(HMAC_SHA256, secret.as_bytes()), |_| true)
    }

    /// The signature of the parameters whose values it `covers`.
    fn signature(self, key: &Key, covers: fn(&str) -> bool) -> String {
        let mut signing = Context::with_key(key);
        for part in [self.method, self.host, self.path] {
            signing.update(part.as_bytes());
        }
        let mut before = "?";
        for (name, value) in self.parameters {
            if name == SIGNATURE || !covers(value) {
                continue;
            }
            let name = name.replace('_', ".");
            for part in [before, &name, "=", value] {
                signing.update(part.as_bytes());
            }
            before = "&";
        }
        STANDARD.encode(signing.sign())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "Gu5t9xGARNpq86cd98joQYCN3Cozk1qA";

    fn parameters(more: &[(&str, &str)]) -> BTreeMap<String, String> {
        let all = [
            ("Action", "DescribeInstances"),
            ("Nonce", "11886"),
            ("Region", "gz"),
            ("SecretId", "AKIDz8krbsJ5yKBZQpn74WFkmLPx3gnPhESA"),
            ("Timestamp", "1465185768"),
            ("instanceIds.0", "ins-09dx96dg"),
            ("limit", "20"),
            ("offset", "0"),
        ];
        let all = all.iter().chain(more);
        all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    fn verify(method: &str, more: &[(&str, &str)]) -> Result<(), Wrong> {
        let request = Request {
            method,
            host: "cvm.api.qcloud.com",
            path: "/v2/index.php",
            parameters: &parameters(more),
        };
        request.verify(SECRET)
    }

    #[test]
    fn the_signature_of_the_documentation_is_good() {
        let signature = ("Signature", "NSI3UqqD99b/UJb4tbG/xZpRW64=");
        assert_eq!(verify("GET", &[signature]), Ok(()));
        assert_eq!(verify("POST", &[signature]), Err(Wrong::Mismatch));
        let one_more = [signature, ("limit.0", "1")];
        assert_eq!(verify("GET", &one_more), Err(Wrong::Mismatch));
        assert!(matches!(verify("GET", &[]), Err(Wrong::Incomplete(_))));
    }

    #[test]
    fn sha_256_is_used_when_it_is_named() {
        let method = ("SignatureMethod", "HmacSHA256");
        let signature = ("Signature", "PSWUwVv4TfW2sQP1FT9KbbLjIZ9bmK8f1cL6fbpf3KI=");
        assert_eq!(verify("GET", &[method, signature]), Ok(()));
        assert_eq!(verify("GET", &[signature]), Err(Wrong::Mismatch));
    }

    #[test]
    fn a_post_may_omit_values_with_a_leading_at_sign_from_its_signature() {
        // Computed with `cmq.sign.Sign` of the Python SDK.
        let signature = ("Signature", "dzT+D/khj+EpX3/XekVxUbpMtqs=");
        let text = ("msgBody", "@all");
        assert_eq!(verify("POST", &[text, signature]), Ok(()));
        assert_eq!(verify("GET", &[text, signature]), Err(Wrong::Mismatch));
    }
}
