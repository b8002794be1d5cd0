//! `POST /v1/topics/{topic}/webhook`: a delivery whose signature is its only credential.

mod event;
mod signature;

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::Topic;
use millrace_model::{Account, Event, limit};
use millrace_service::{Incoming, Service, Who};

use crate::api::messaging::publish::{of_topic, respond};
use crate::auth::verify;
use crate::http::body::{self, Reading, is_small};
use crate::http::call::Call;
use crate::problem::Failure;
use crate::response::Response;
use crate::secrets::webhook_keys;
use signature::Signed;

const TOO_LARGE: &str = "message_too_large";

/// A delivery that is ready to be published.
struct Verified {
    service: Service,
    topic: Arc<Topic>,
    event: Event,
    /// The ids that an earlier attempt of the same delivery may have got.
    other_ids: Vec<String>,
}

/// Verifies a delivery, and publishes it.
pub(crate) async fn accept(mut call: Call) -> Result<Response, Failure> {
    let verified = read(&mut call).await.inspect_err(|failure| {
        let messaging = call.service().messaging();
        messaging.note_webhook_refused(call.param("topic"), failure.code());
    })?;
    let published = verified.service.messaging().publish_webhook(
        &verified.topic,
        Incoming::new(verified.event),
        &verified.other_ids,
        &mut call.permit,
    );
    respond(&published.await?, false, of_topic)
}

async fn read(call: &mut Call) -> Result<Verified, Failure> {
    let body = unverified_body(call).await?;
    let Some((topic, signed)) = verified(call, &body).await? else {
        verify::note_guess(&call.gateway, call.exchange.client()).await;
        let detail = "the signature is missing or wrong, or the topic accepts no webhooks";
        return Err(Failure::new("invalid_signature", detail));
    };
    signed.check_age(call.service().context().clock().now())?;
    verify::recognize(call.exchange.client(), Who::Nobody);

    let service = call
        .service()
        .for_webhook(&call.exchange.client().connection)?;
    call.permit = service.context().admit(service.context().account())?;
    call.unread.refill(body);
    let body = call.read_body(limit::EVENT_BYTES_MAX, TOO_LARGE).await?;
    let (event, other_ids) = event::read(call, &topic, &signed, &body)?;
    Ok(Verified {
        service,
        topic,
        event,
        other_ids,
    })
}

/// The exact bytes of the body. They are read for any topic, so that no response reveals which
/// exist, and a large body does not take from the budget for events.
async fn unverified_body(call: &mut Call) -> Result<Bytes, Failure> {
    if !is_small(&call.head.headers) {
        call.permit = call.service().context().admit_component(Account::DEFAULT)?;
    }
    let config = call.gateway.config();
    let mut reading = Reading {
        headers: &call.head.headers,
        permit: &mut call.permit,
        time: config.body_read_max,
        limit: limit::EVENT_BYTES_MAX.min(config.request_bytes_max),
        code: TOO_LARGE,
    };
    body::read_encoded(&call.unread, &mut reading).await
}

/// The topic, if the request is signed with one of its secrets.
async fn verified(call: &Call, body: &[u8]) -> Result<Option<(Arc<Topic>, Signed)>, Failure> {
    let messaging = call.service().messaging();
    let topic = messaging.topic_for_webhook(call.param("topic")).await?;
    Ok(topic.and_then(|topic| {
        let webhook = topic.settings.config.webhook.as_deref()?;
        let signed = Signed::read(webhook, &call.head.headers)?;
        let is_valid = signed.is_valid(&webhook_keys(call.service(), webhook), body);
        is_valid.then_some((topic, signed))
    }))
}
