//! Requests a token from an OAuth 2 token endpoint.
//!
//! No error quotes free text from the response, which could repeat the secret.

use std::time::Duration;

use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use http_body_util::{BodyExt as _, Limited};
use millrace_model::config::push::oauth::{ClientAuth, PushOAuth};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde_json::Value;
use tokio::time::Instant;

use crate::answer::{BODY_BYTES_MAX, retry_after};
use crate::post::PushClient;

/// A token is renewed after four fifths of its lifetime, but at most this long before its end.
const RENEWAL_MARGIN: Duration = Duration::from_secs(60);

/// The lifetime of a token that names none, and the longest one that is believed.
const LIFETIME_DEFAULT: u64 = 3_600;
const LIFETIME_MAX: u64 = 86_400;

/// The types of token that are sent as `Bearer`. Apigee uses the second name.
const BEARER_TYPES: [&str; 2] = ["Bearer", "BearerToken"];

/// The longest error code or token type that an error names, in bytes.
const WORD_BYTES_MAX: usize = 40;

const FORM: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The token endpoint of a push.
pub(super) struct Issuer {
    oauth: PushOAuth,
    url: Uri,
    client: PushClient,
    timeout: Duration,
}

pub(super) struct Token {
    pub(super) header: HeaderValue,
    pub(super) renew_at: Instant,
    pub(super) expires_at: Instant,
}

/// Why no token was issued.
pub(super) struct Denial {
    pub(super) reason: String,
    /// The pause that the token endpoint asked for.
    pub(super) retry_after: Option<Duration>,
}

impl From<String> for Denial {
    fn from(reason: String) -> Self {
        Self {
            reason,
            retry_after: None,
        }
    }
}

impl Issuer {
    /// `shared` is the node's poster, which has its address guard and proxy.
    pub(super) fn new(oauth: &PushOAuth, shared: &PushClient, timeout: Duration) -> Option<Self> {
        Some(Self {
            url: oauth.token_url.parse().ok()?,
            client: match &oauth.ca {
                Some(ca) => shared.trusting(ca).ok()?,
                None => shared.clone(),
            },
            timeout,
            oauth: oauth.clone(),
        })
    }

    pub(super) async fn issue(&self, secret: Option<&[u8]>) -> Result<Token, Denial> {
        let secret = secret.ok_or_else(|| "`push.oauth` has no `client_secret`".to_owned())?;
        let issued = tokio::time::timeout(self.timeout, self.request(secret)).await;
        issued.unwrap_or_else(|_| {
            let seconds = self.timeout.as_secs();
            Err(format!("the token endpoint did not respond within {seconds} s").into())
        })
    }

    async fn request(&self, secret: &[u8]) -> Result<Token, Denial> {
        let began = Instant::now();
        let (headers, form) = self.form(secret);
        // The caller's timeout ends first, and covers the body too.
        let sent = self.client.send(
            Method::POST,
            &self.url,
            headers,
            form.into(),
            self.timeout * 2,
        );
        let response = sent
            .await
            .map_err(|reason| format!("token URL: {reason}"))?;

        let (head, body) = response.into_parts();
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await.ok();
        let json = body.and_then(|body| serde_json::from_slice::<Value>(&body.to_bytes()).ok());
        if !head.status.is_success() {
            return Err(Denial {
                reason: refusal(head.status, &json.unwrap_or_default(), secret),
                retry_after: retry_after(head.status, &head.headers),
            });
        }

        let most = BODY_BYTES_MAX >> 10;
        let json = json.ok_or_else(|| {
            format!("the token endpoint's response is not JSON of at most {most} KiB")
        })?;
        check_type(&json, secret)?;
        let token = Token::read(&json, began);
        Ok(token.ok_or_else(|| "the token endpoint's response has no bearer token".to_owned())?)
    }

    fn form(&self, secret: &[u8]) -> (HeaderMap, String) {
        let encode = |bytes: &[u8]| percent_encode(bytes, FORM).to_string();
        let oauth = &self.oauth;
        let mut headers = HeaderMap::from_iter([
            (
                CONTENT_TYPE,
                HeaderValue::from_static("application/x-www-form-urlencoded"),
            ),
            (ACCEPT, HeaderValue::from_static("application/json")),
        ]);

        let settings = [
            ("scope", &oauth.scope),
            ("audience", &oauth.audience),
            ("resource", &oauth.resource),
        ];
        let settings = settings
            .into_iter()
            .filter_map(|(name, value)| Some((name, value.as_ref()?)));
        let further = oauth
            .form
            .iter()
            .map(|(name, value)| (name.as_str(), value));
        let mut fields = vec!["grant_type=client_credentials".to_owned()];
        for (name, value) in settings.chain(further) {
            fields.push(format!(
                "{}={}",
                encode(name.as_bytes()),
                encode(value.as_bytes())
            ));
        }

        let id = encode(oauth.client_id.as_bytes());
        let secret = encode(secret);
        match oauth.client_auth {
            ClientAuth::Basic => {
                let basic = sensitive(PushOAuth::basic(&id, &secret));
                headers.extend(basic.map(|value| (AUTHORIZATION, value)));
            }
            ClientAuth::Body => fields.push(format!("client_id={id}&client_secret={secret}")),
        }
        (headers, fields.join("&"))
    }
}

impl Token {
    fn read(json: &Value, requested_at: Instant) -> Option<Self> {
        let token = json["access_token"]
            .as_str()
            .filter(|token| !token.is_empty())?;
        // Some servers write the number as a string.
        let seconds = json["expires_in"].as_u64();
        let seconds = seconds.or_else(|| json["expires_in"].as_str()?.parse().ok());
        let lifetime =
            Duration::from_secs(seconds.unwrap_or(LIFETIME_DEFAULT).clamp(1, LIFETIME_MAX));
        let margin = (lifetime / 5).min(RENEWAL_MARGIN);
        // Servers round the time of issue down, so a token can expire up to a second early.
        let rounding = (margin / 2).min(Duration::from_secs(1));

        Some(Self {
            header: sensitive(format!("Bearer {token}"))?,
            renew_at: requested_at + lifetime.saturating_sub(margin),
            expires_at: requested_at + lifetime.saturating_sub(rounding),
        })
    }
}

/// A value that stays out of logs, and out of the compression tables of HTTP/2.
fn sensitive(text: String) -> Option<HeaderValue> {
    let mut value = HeaderValue::try_from(text.into_bytes()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Refuses a token that needs more than a `Bearer` header. A response without a type has one.
fn check_type(json: &Value, secret: &[u8]) -> Result<(), String> {
    let Some(kind) = json["token_type"].as_str() else {
        return Ok(());
    };
    if BEARER_TYPES
        .iter()
        .any(|bearer| kind.eq_ignore_ascii_case(bearer))
    {
        return Ok(());
    }

    let kind = harmless_word(&json["token_type"], secret).unwrap_or("unknown");
    Err(format!(
        "the token endpoint's response has no bearer token: its type is {kind}"
    ))
}

fn refusal(status: StatusCode, body: &Value, secret: &[u8]) -> String {
    let remark = match harmless_word(&body["error"], secret) {
        Some(code) => format!(" ({code})"),
        None if status.is_redirection() => ", and redirects are not followed".to_owned(),
        None => String::new(),
    };
    format!("the token endpoint responded with {status}{remark}")
}

/// Returns a text that is shaped like a code, and has nothing of the secret.
fn harmless_word<'j>(value: &'j Value, secret: &[u8]) -> Option<&'j str> {
    let word = value.as_str()?;
    let is_code = (1..=WORD_BYTES_MAX).contains(&word.len())
        && word
            .bytes()
            .all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
    let secret = String::from_utf8_lossy(secret);
    (is_code && !word.contains(&*secret) && !secret.contains(word)).then_some(word)
}
