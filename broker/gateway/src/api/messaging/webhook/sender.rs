//! The table of webhook senders: how each one signs, and where its attributes are.
//!
//! A *place* is a header name, or a JSON Pointer into the body.

use millrace_model::config::webhook::{
    HmacAlgorithm, HmacEncoding, IncomingWebhook, WebhookHmac, WebhookScheme,
};
use millrace_trust::webhook::Hash;

/// A row of the table.
#[derive(Default)]
pub(super) struct Sender<'a> {
    pub(super) signing: Signing<'a>,
    pub(super) body: Body,
    /// The places without which a delivery is refused.
    pub(super) required: &'a [&'a str],
    /// Where the attributes come from. For each name, the first rule that has all its places wins.
    /// Without a rule for `id`, it is a keyed hash.
    pub(super) rules: Vec<Rule<'a>>,
    /// The place of the time at which the event happened, and how a number there is meant.
    pub(super) event_time: Option<(&'a str, Unit)>,
    /// Whether a hash in place of `id` covers the signed time, and not only the body.
    pub(super) hashes_time: bool,
    pub(super) challenge: Option<Challenge<'a>>,
    /// Whether the sender acts on the body of a response, which must then be empty.
    pub(super) reads_response: bool,
}

/// How a sender signs.
pub(super) struct Signing<'a> {
    /// The names that the signature's header can have.
    pub(super) headers: Vec<&'a str>,
    /// The character between the items of that header. A sender signs with each of its secrets.
    pub(super) separator: char,
    /// The text before a signature among those items.
    pub(super) prefix: &'a str,
    pub(super) encoding: HmacEncoding,
    pub(super) hash: Hash,
    /// The signed text before the body. It can have `{timestamp}` and `{id}`.
    pub(super) before_body: &'a str,
    pub(super) time: Time<'a>,
    /// The names of the header with `{id}`.
    pub(super) id_headers: &'a [&'a str],
    /// The header in which the sender can send the secret itself, in place of a signature. Such a
    /// sender signs only with secrets in the form of Standard Webhooks.
    pub(super) token_header: Option<&'a str>,
}

/// Where the signed time is.
pub(super) enum Time<'a> {
    Unsigned,
    /// In a header with one of these names.
    Header(Vec<&'a str>),
    /// In the item of the signature's header that has this prefix.
    Item(&'a str),
}

/// The unit of a time since 1970. A time can also be a text in the form of RFC 3339.
#[derive(Clone, Copy)]
pub(super) enum Unit {
    Seconds,
    Milliseconds,
}

/// How a body becomes the data of the event.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Body {
    /// Unchanged, with its media type.
    #[default]
    AsSent,
    /// As JSON, whatever its media type.
    Json,
    /// It must be a JSON object, or a form with one as its `payload`.
    Payload,
    /// As `Payload`, but any other form becomes an object of its fields.
    PayloadOrForm,
}

/// An attribute's value is `prefix`, and the values at `places` with dots between them.
pub(super) struct Rule<'a> {
    pub(super) name: &'a str,
    pub(super) prefix: &'a str,
    pub(super) places: Vec<&'a str>,
}

/// The delivery with which a sender verifies the URL.
pub(super) struct Challenge<'a> {
    /// A place, and the value there by which the delivery is recognized.
    pub(super) when: (&'a str, &'a str),
    pub(super) token_from: &'a str,
    pub(super) reply: Reply,
}

/// The response to a challenge.
#[derive(Clone, Copy)]
pub(super) enum Reply {
    /// `{"challenge": TOKEN}`
    Echo,
    /// `{"plainToken": TOKEN, "encryptedToken": HMAC}`
    Signed,
}

impl Default for Signing<'_> {
    fn default() -> Self {
        Self {
            headers: Vec::new(),
            separator: ',',
            prefix: "",
            encoding: HmacEncoding::Hex,
            hash: Hash::Sha256,
            before_body: "",
            time: Time::Unsigned,
            id_headers: &[],
            token_header: None,
        }
    }
}

impl<'a> Sender<'a> {
    pub(super) fn of(webhook: &'a IncomingWebhook) -> Self {
        match webhook.scheme {
            WebhookScheme::Github => github(),
            WebhookScheme::Stripe => stripe(),
            WebhookScheme::Standard => standard(),
            WebhookScheme::Slack => slack(),
            WebhookScheme::Shopify => shopify(),
            WebhookScheme::Gitlab => gitlab(),
            WebhookScheme::Zoom => zoom(),
            WebhookScheme::Paddle => paddle(),
            // Validation requires `hmac`. The default row accepts nothing.
            WebhookScheme::Hmac => webhook.hmac.as_ref().map(described).unwrap_or_default(),
        }
    }
}

fn rule<'a>(name: &'a str, prefix: &'a str, places: &[&'a str]) -> Rule<'a> {
    let places = places.to_vec();
    Rule {
        name,
        prefix,
        places,
    }
}

fn github() -> Sender<'static> {
    Sender {
        signing: Signing {
            headers: vec!["x-hub-signature-256"],
            prefix: "sha256=",
            ..Signing::default()
        },
        body: Body::Payload,
        required: &["x-github-delivery", "x-github-event"],
        rules: vec![
            rule("id", "", &["x-github-delivery"]),
            rule("type", "com.github.", &["x-github-event", "/action"]),
            rule("type", "com.github.", &["x-github-event"]),
            rule("source", "", &["/repository/html_url"]),
            rule("source", "", &["/organization/url"]),
            rule("source", "https://github.com", &[]),
            rule("subject", "", &["/repository/full_name"]),
        ],
        ..Sender::default()
    }
}

fn stripe() -> Sender<'static> {
    Sender {
        signing: Signing {
            headers: vec!["stripe-signature"],
            prefix: "v1=",
            before_body: "{timestamp}.",
            time: Time::Item("t="),
            ..Signing::default()
        },
        body: Body::Json,
        required: &["/id", "/type"],
        rules: vec![
            rule("id", "", &["/id"]),
            rule("type", "com.stripe.", &["/type"]),
            rule("source", "https://api.stripe.com", &[]),
            rule("subject", "", &["/data/object/id"]),
        ],
        event_time: Some(("/created", Unit::Seconds)),
        ..Sender::default()
    }
}

/// Standard Webhooks. Svix has the same headers with its own prefix.
fn standard() -> Sender<'static> {
    Sender {
        signing: Signing {
            headers: vec!["webhook-signature", "svix-signature"],
            separator: ' ',
            prefix: "v1,",
            encoding: HmacEncoding::Base64,
            before_body: "{id}.{timestamp}.",
            time: Time::Header(vec!["webhook-timestamp", "svix-timestamp"]),
            id_headers: &["webhook-id", "svix-id"],
            ..Signing::default()
        },
        rules: vec![
            rule("id", "", &["webhook-id"]),
            rule("id", "", &["svix-id"]),
            rule("type", "", &["/type"]),
        ],
        event_time: Some(("/timestamp", Unit::Seconds)),
        ..Sender::default()
    }
}

/// Slack and Zoom sign in the same way.
fn v0(header: &'static str, time_header: &'static str) -> Signing<'static> {
    Signing {
        headers: vec![header],
        prefix: "v0=",
        before_body: "v0:{timestamp}:",
        time: Time::Header(vec![time_header]),
        ..Signing::default()
    }
}

fn slack() -> Sender<'static> {
    Sender {
        signing: v0("x-slack-signature", "x-slack-request-timestamp"),
        body: Body::PayloadOrForm,
        rules: vec![
            rule("id", "", &["/event_id"]),
            rule("type", "com.slack.", &["/event/type"]),
            rule("type", "com.slack.", &["/type"]),
            rule("type", "com.slack.command", &[]),
            rule("source", "https://slack.com", &[]),
            rule("subject", "", &["/command"]),
            rule("subject", "", &["/event/channel"]),
            rule("subject", "", &["/event/channel/id"]),
            rule("subject", "", &["/event/item/channel"]),
            rule("subject", "", &["/channel/id"]),
            rule("team", "", &["/team_id"]),
            rule("team", "", &["/team/id"]),
        ],
        event_time: Some(("/event_time", Unit::Seconds)),
        challenge: Some(Challenge {
            when: ("/type", "url_verification"),
            token_from: "/challenge",
            reply: Reply::Echo,
        }),
        reads_response: true,
        ..Sender::default()
    }
}

fn shopify() -> Sender<'static> {
    Sender {
        signing: Signing {
            headers: vec!["x-shopify-hmac-sha256"],
            encoding: HmacEncoding::Base64,
            ..Signing::default()
        },
        required: &[
            "x-shopify-webhook-id",
            "x-shopify-topic",
            "x-shopify-shop-domain",
        ],
        rules: vec![
            rule("id", "", &["x-shopify-webhook-id"]),
            rule("type", "com.shopify.", &["x-shopify-topic"]),
            rule("source", "https://", &["x-shopify-shop-domain"]),
            rule("subject", "", &["/id"]),
            rule("shop", "", &["x-shopify-shop-domain"]),
            rule("apiversion", "", &["x-shopify-api-version"]),
            rule("eventid", "", &["x-shopify-event-id"]),
            rule("test", "", &["x-shopify-test"]),
        ],
        event_time: Some(("x-shopify-triggered-at", Unit::Seconds)),
        ..Sender::default()
    }
}

fn gitlab() -> Sender<'static> {
    Sender {
        signing: Signing {
            token_header: Some("x-gitlab-token"),
            ..standard().signing
        },
        body: Body::Json,
        rules: vec![
            rule("id", "", &["webhook-id"]),
            rule("id", "", &["idempotency-key"]),
            rule(
                "type",
                "com.gitlab.",
                &["/object_kind", "/object_attributes/action"],
            ),
            rule("type", "com.gitlab.", &["/object_kind"]),
            rule("type", "com.gitlab.", &["/event_name"]),
            rule("source", "", &["/project/web_url"]),
            rule("source", "", &["x-gitlab-instance"]),
            rule("subject", "", &["/project/path_with_namespace"]),
        ],
        ..Sender::default()
    }
}

fn zoom() -> Sender<'static> {
    Sender {
        signing: v0("x-zm-signature", "x-zm-request-timestamp"),
        body: Body::Json,
        required: &["/event"],
        rules: vec![
            rule("type", "com.zoom.", &["/event"]),
            rule("source", "https://zoom.us", &[]),
            rule("subject", "", &["/payload/object/id"]),
        ],
        event_time: Some(("/event_ts", Unit::Milliseconds)),
        challenge: Some(Challenge {
            when: ("/event", "endpoint.url_validation"),
            token_from: "/payload/plainToken",
            reply: Reply::Signed,
        }),
        ..Sender::default()
    }
}

fn paddle() -> Sender<'static> {
    Sender {
        signing: Signing {
            headers: vec!["paddle-signature"],
            separator: ';',
            prefix: "h1=",
            before_body: "{timestamp}:",
            time: Time::Item("ts="),
            ..Signing::default()
        },
        body: Body::Json,
        required: &["/event_id", "/event_type"],
        rules: vec![
            rule("id", "", &["/event_id"]),
            rule("type", "com.paddle.", &["/event_type"]),
            rule("source", "https://api.paddle.com", &[]),
            rule("subject", "", &["/data/id"]),
        ],
        event_time: Some(("/occurred_at", Unit::Seconds)),
        ..Sender::default()
    }
}

/// The row that a user has written. A handshake or test delivery may lack any of its places.
fn described(hmac: &WebhookHmac) -> Sender<'_> {
    let named = [("id", &hmac.id_from), ("type", &hmac.type_from)].into_iter();
    let named = named.filter_map(|(name, place)| Some((name, place.as_ref()?)));
    let others = hmac
        .attributes
        .iter()
        .map(|(name, place)| (name.as_str(), place));
    let challenge = hmac.challenge.as_ref().zip(hmac.type_from.as_deref());

    Sender {
        signing: Signing {
            headers: vec![&hmac.header],
            separator: hmac
                .separator
                .as_deref()
                .and_then(|separator| separator.chars().next())
                .unwrap_or(','),
            prefix: hmac.prefix.as_deref().unwrap_or(""),
            encoding: hmac.encoding,
            hash: match hmac.algorithm {
                HmacAlgorithm::Sha1 => Hash::Sha1,
                HmacAlgorithm::Sha256 => Hash::Sha256,
                HmacAlgorithm::Sha512 => Hash::Sha512,
            },
            before_body: hmac.before_body(),
            time: match (&hmac.timestamp_header, &hmac.timestamp_prefix) {
                (Some(header), _) => Time::Header(vec![header]),
                (_, Some(prefix)) => Time::Item(prefix),
                _ => Time::Unsigned,
            },
            ..Signing::default()
        },
        rules: named
            .chain(others)
            .map(|(name, place)| rule(name, "", &[place]))
            .collect(),
        hashes_time: true,
        challenge: challenge.map(|(challenge, place)| Challenge {
            when: (place, &challenge.kind),
            token_from: &challenge.token_from,
            reply: Reply::Echo,
        }),
        ..Sender::default()
    }
}
