//! Signatures of the newer API of Tencent Cloud, TC3-HMAC-SHA256
//! (<https://cloud.tencent.com/document/api/213/30654>).
//!
//! They resemble those of AWS. The action is in a header that SDKs do not sign, so anyone who can
//! modify a request in transit can change its action. Clients should use TLS.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign};
use data_encoding::HEXLOWER;

use crate::sigv4::{Request, Wrong, names};

/// The scheme of the `Authorization` header.
const SCHEME: &str = "TC3-HMAC-SHA256";

/// The last part of a credential scope.
const TERMINATOR: &str = "tc3_request";

/// The parts of the `Authorization` header of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Authorization<'a> {
    /// The id of the access key.
    pub key: &'a str,
    day: &'a str,
    service: &'a str,
    /// Names of the headers that are signed.
    signed: &'a str,
    signature: &'a str,
}

impl<'a> Authorization<'a> {
    /// Reads the header; `None` when it has another scheme.
    ///
    /// # Errors
    /// [`Wrong::Incomplete`].
    pub fn read(header: &'a str) -> Option<Result<Self, Wrong>> {
        let rest = header.strip_prefix(SCHEME)?;
        let part = |name: &str| {
            let mut parts = rest
                .split(',')
                .filter_map(|part| part.trim().split_once('='));
            parts.find_map(|(own, value)| (own == name).then_some(value))
        };
        let read = || {
            let scope: Vec<_> = part("Credential")?.split('/').collect();
            let [key, day, service, TERMINATOR] = scope[..] else {
                return None;
            };
            Some(Self {
                key,
                day,
                service,
                signed: part("SignedHeaders")?,
                signature: part("Signature")?,
            })
        };
        let why = "Authorization must be TC3-HMAC-SHA256 Credential=KEY/DATE/SERVICE/tc3_request, \
                   SignedHeaders=…, Signature=…";
        Some(read().ok_or(Wrong::Incomplete(why)))
    }

    /// Checks that `secret` signed the request and its `x-tc-timestamp`. Its timing does not leak
    /// the secret.
    ///
    /// # Errors
    /// [`Wrong`].
    pub fn verify(&self, secret: &str, request: Request<'_>) -> Result<(), Wrong> {
        let signed = names(self.signed);
        if !signed.contains("host") || !signed.contains("content-type") {
            let why = "content-type and host must be among SignedHeaders, without duplicates";
            return Err(Wrong::Incomplete(why));
        }
        let key = self.signing_key(secret);
        let body = HEXLOWER.encode(digest(&SHA256, request.body).as_ref());
        let is_good = |canonical: &str| {
            let own = self.signature_of(&key, request, canonical);
            verify_slices_are_equal(own.as_bytes(), self.signature.as_bytes()).is_ok()
        };
        // The documentation requires header values in lower case, but SDKs sign them as sent.
        let plain = self.canonical(request, &body, str::to_owned);
        let small = self.canonical(request, &body, str::to_ascii_lowercase);
        let is_good = is_good(&plain) || (small != plain && is_good(&small));
        is_good.then_some(()).ok_or(Wrong::Mismatch)
    }

    fn signature_of(&self, key: &Key, request: Request<'_>, canonical: &str) -> String {
        let time = request.header("x-tc-timestamp").unwrap_or_default();
        let hash = HEXLOWER.encode(digest(&SHA256, canonical.as_bytes()).as_ref());
        let scope = [self.day, self.service, TERMINATOR].join("/");
        let text = format!("{SCHEME}\n{time}\n{scope}\n{hash}");
        HEXLOWER.encode(sign(key, text.as_bytes()).as_ref())
    }

    fn signing_key(&self, secret: &str) -> Key {
        let first = Key::new(HMAC_SHA256, format!("TC3{secret}").as_bytes());
        let parts = [self.day, self.service, TERMINATOR];
        parts.into_iter().fold(first, |key, part| {
            Key::new(HMAC_SHA256, sign(&key, part.as_bytes()).as_ref())
        })
    }

    /// The canonical request, for a body with this digest.
    fn canonical(&self, request: Request<'_>, body: &str, write: fn(&str) -> String) -> String {
        let query = match request.method {
            "GET" => request.query,
            _ => "",
        };
        let headers = self.signed.split(';').map(|name| {
            let value = request.header(name).unwrap_or_default();
            format!("{name}:{}\n", write(&value))
        });
        let headers = headers.collect::<String>();
        let Request { method, path, .. } = request;
        let signed = self.signed;
        format!("{method}\n{path}\n{query}\n{headers}\n{signed}\n{body}")
    }
}

/// The `Authorization` header with which a client signs a request. The request must have
/// `content-type`, `host` and `x-tc-timestamp`, whose UTC date is `day`, as in `2019-02-25`.
#[must_use]
pub fn authorization(
    key: &str,
    secret: &str,
    (day, service): (&str, &str),
    request: Request<'_>,
) -> String {
    let signed = "content-type;host";
    let unsigned = Authorization {
        key,
        day,
        service,
        signed,
        signature: "",
    };
    let body = HEXLOWER.encode(digest(&SHA256, request.body).as_ref());
    let canonical = unsigned.canonical(request, &body, str::to_ascii_lowercase);
    let signature = unsigned.signature_of(&unsigned.signing_key(secret), request, &canonical);
    let credential = [key, day, service, TERMINATOR].join("/");
    format!("{SCHEME} Credential={credential}, SignedHeaders={signed}, Signature={signature}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "Gu5t9xGARNpq86cd98joQYCN3EXAMPLE";

    const HEADER: &str = "TC3-HMAC-SHA256 \
        Credential=AKIDz8krbsJ5yKBZQpn74WFkmLPx3EXAMPLE/2019-02-25/cvm/tc3_request, \
        SignedHeaders=content-type;host, \
        Signature=72e494ea809ad7a8c8f7a4507b9bddcbaa8e581f516e8da2f66e2c5a96525168";

    const REQUEST: Request<'_> = Request {
        method: "POST",
        path: "/",
        query: "",
        headers: &[
            ("content-type", "application/json; charset=utf-8"),
            ("host", "cvm.tencentcloudapi.com"),
            ("x-tc-timestamp", "1551113065"),
        ],
        body: b"{\"Limit\": 1, \"Filters\": [{\"Values\": [\"\\u672a\\u547d\\u540d\"], \
                \"Name\": \"instance-name\"}]}",
    };

    fn verify(secret: &str, request: Request<'_>) -> Result<(), Wrong> {
        let read = Authorization::read(HEADER).expect("the scheme");
        read.expect("complete").verify(secret, request)
    }

    #[test]
    fn the_signature_of_the_documentation_is_good() {
        assert_eq!(verify(SECRET, REQUEST), Ok(()));
        let changed = Request {
            body: b"{}",
            ..REQUEST
        };
        assert_eq!(verify(SECRET, changed), Err(Wrong::Mismatch));
        assert_eq!(verify("another", REQUEST), Err(Wrong::Mismatch));
    }

    #[test]
    fn a_client_signs_as_the_documentation_does() {
        let read = Authorization::read(HEADER).expect("the scheme");
        let key = read.expect("complete").key;
        let header = authorization(key, SECRET, ("2019-02-25", "cvm"), REQUEST);
        assert_eq!(header, HEADER);
    }

    #[test]
    fn headers_count_in_small_letters_as_well() {
        let mut headers = REQUEST.headers.to_vec();
        headers[0].1 = "Application/JSON; charset=UTF-8";
        let request = Request {
            headers: &headers,
            ..REQUEST
        };
        assert_eq!(verify(SECRET, request), Ok(()));
    }

    #[test]
    fn a_malformed_tc3_authorization_is_reported() {
        assert_eq!(Authorization::read("AWS4-HMAC-SHA256 Credential=a"), None);
        for wrong in [
            "TC3-HMAC-SHA256",
            "TC3-HMAC-SHA256 Credential=a/b/c, SignedHeaders=host, Signature=0",
            "TC3-HMAC-SHA256 Credential=a/b/c/tc3_request, Signature=0",
        ] {
            let read = Authorization::read(wrong).expect("the scheme");
            assert!(matches!(read, Err(Wrong::Incomplete(_))), "{wrong}");
        }
        for signed in ["host", "content-type;host;host"] {
            let unsigned = HEADER.replace("content-type;host", signed);
            let read = Authorization::read(&unsigned).expect("the scheme");
            let verified = read.expect("complete").verify(SECRET, REQUEST);
            assert!(matches!(verified, Err(Wrong::Incomplete(_))), "{signed}");
        }
    }
}
