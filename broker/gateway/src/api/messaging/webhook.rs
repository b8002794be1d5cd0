//! `POST /v1/topics/{topic}/webhook`: publishes a webhook delivery, whose signature is its only
//! credential.

mod event;
mod sender;
mod signature;

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use millrace_model::catalog::Topic;
use millrace_model::{Account, limit};
use millrace_service::{Incoming, PrincipalId, Service};

use crate::api::messaging::decode::Form;
use crate::api::messaging::publish::{Target, respond};
use crate::auth::verify;
use crate::http::body::{self, ReadOptions, has_small_body};
use crate::http::call::Call;
use crate::http::{json, query};
use crate::problem::Failure;
use crate::response::Response;
use crate::secrets::webhook_keys;
use event::Content;
use sender::Sender;
use signature::Verified;

const TOO_LARGE: &str = "message_too_large";
const INVALID_SIGNATURE: &str = "invalid_signature";

/// A delivery with a valid signature, ready to be published.
struct VerifiedDelivery {
    service: Service,
    topic: Arc<Topic>,
    content: Content,
    reads_response: bool,
}

/// Verifies a delivery, and publishes it.
pub(crate) async fn accept(mut call: Call) -> Result<Response, Failure> {
    let result = publish(&mut call).await;
    if let Err(failure) = &result {
        let cause = match failure.code() {
            INVALID_SIGNATURE if lacks_signature(&call).await => "missing_signature",
            code => code,
        };
        let messaging = call.messaging();
        messaging.record_webhook_refusal(call.param("topic"), cause);
    }
    result
}

/// Returns whether the request lacks the headers of the topic's scheme. The sender must not learn
/// this, but it shows the owner that the scheme is wrong, and not the secret.
async fn lacks_signature(call: &Call) -> bool {
    let topic = call
        .messaging()
        .topic_for_webhook(call.param("topic"))
        .await;
    let topic = topic.ok().flatten();
    let webhook = topic
        .as_ref()
        .and_then(|topic| topic.settings.config.webhook.as_deref());
    webhook.is_some_and(|webhook| !Sender::of(webhook).signing.is_present(&call.head.headers))
}

async fn publish(call: &mut Call) -> Result<Response, Failure> {
    let verified = read(call).await.inspect_err(|failure| {
        let messaging = call.messaging();
        messaging.note_webhook_refused(call.param("topic"), failure.code());
    })?;
    let (event, other_ids) = match verified.content {
        Content::Event { event, other_ids } => (Incoming::new(*event), other_ids),
        Content::Challenge(reply) => return Ok(json::response(StatusCode::OK, &reply)),
    };

    let messaging = verified.service.messaging();
    let published = messaging.publish_webhook(&verified.topic, event, &other_ids, &mut call.permit);
    let response = respond(&published.await?, Form::Single, Target::Topic, None)?;
    Ok(match verified.reads_response {
        true => json::empty(StatusCode::OK),
        false => response,
    })
}

async fn read(call: &mut Call) -> Result<VerifiedDelivery, Failure> {
    // Senders add parameters of their own. This one is ours, and would silently have no effect.
    let query_text = call.head.uri.query().unwrap_or_default();
    if query_text.split('&').any(|pair| pair == "split=true") {
        let detail = "does not apply to webhooks: split the event with `.[]` in a subscription";
        return Err(query::invalid("split", detail));
    }

    let body = read_unverified_body(call).await?;
    let Some((topic, signature)) = check_signature(call, &body).await? else {
        verify::record_failure(&call.gateway, call.exchange.client()).await;
        let detail = "the signature is missing or wrong, or the topic accepts no webhooks";
        return Err(Failure::new(INVALID_SIGNATURE, detail));
    };
    signature.check_age(call.service().context().clock().now())?;
    verify::mark_authenticated(call.exchange.client(), PrincipalId::Nobody);

    let service = call
        .service()
        .for_webhook(&call.exchange.client().connection)?;
    call.permit = service.context().admit(service.context().account())?;

    // Read the verified body again, this time decompressed and charged to the account.
    call.pending_body.refill(body);
    let body = call.read_body(limit::EVENT_BYTES_MAX, TOO_LARGE).await?;

    let webhook = topic.settings.config.webhook.as_deref();
    let sender = Sender::of(webhook.expect("the signature was verified with it"));
    Ok(VerifiedDelivery {
        content: event::read(call, &topic, &sender, &signature, &body)?,
        reads_response: sender.reads_response,
        service,
        topic: Arc::clone(&topic),
    })
}

/// Reads the body without decompressing it. It is read even if the topic does not exist, so that
/// responses do not reveal topic names. A large body is not charged to the memory budget for
/// events.
async fn read_unverified_body(call: &mut Call) -> Result<Bytes, Failure> {
    if !has_small_body(&call.head.headers) {
        call.permit = call.service().context().admit_component(Account::DEFAULT)?;
    }
    let config = call.gateway.config();
    let mut read_options = ReadOptions {
        headers: &call.head.headers,
        permit: &mut call.permit,
        timeout: config.body_read_max,
        limit: limit::EVENT_BYTES_MAX.min(config.request_bytes_max),
        code: TOO_LARGE,
    };
    body::read_encoded(&call.pending_body, &mut read_options).await
}

/// Returns the topic and the signature, if the request is signed with one of the topic's secrets.
async fn check_signature(
    call: &Call,
    body: &[u8],
) -> Result<Option<(Arc<Topic>, Verified)>, Failure> {
    let messaging = call.messaging();
    let topic = messaging.topic_for_webhook(call.param("topic")).await?;
    Ok(topic.and_then(|topic| {
        let webhook = topic.settings.config.webhook.as_deref()?;
        let keys = webhook_keys(call.service(), webhook);
        let verified = Sender::of(webhook)
            .signing
            .verify(&call.head.headers, &keys, body)?;
        Some((topic, verified))
    }))
}
