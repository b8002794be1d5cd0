//! The requests that take and settle leases, with their fallbacks for older brokers.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::error::{Error, ErrorKind, Result};
use crate::health::Health;
use crate::http::{Answer, not_a_broker};
use crate::message::Leased;
use crate::retry::{Retries, seconds};
use crate::transport::{Call, Feature, Transport};
use crate::verdict::Verdict;

pub(crate) const RECEIPTS_MAX: usize = 1000;
const REASON_BYTES: usize = 256;

/// A receipt for which a request has failed.
#[derive(Deserialize)]
pub(crate) struct Failed {
    pub(crate) receipt: String,
    pub(crate) code: String,
}

impl Failed {
    pub(crate) fn is_lost(&self) -> bool {
        matches!(self.code.as_str(), "receipt_expired" | "receipt_invalid")
    }
}

#[derive(Deserialize)]
pub(crate) struct Received {
    pub(crate) messages: Vec<Leased>,
    /// Of the acks that went with the receive.
    #[serde(default)]
    pub(crate) failed: Vec<Failed>,
    /// Older brokers do not name the queue's kind.
    #[serde(skip)]
    pub(crate) is_fifo: bool,
    /// The JSON that this was decoded from.
    #[serde(skip)]
    pub(crate) body: Vec<u8>,
}

#[derive(Deserialize)]
struct Settled {
    failed: Vec<Failed>,
}

#[derive(Deserialize)]
struct Described {
    counters: Counters,
}

#[derive(Deserialize)]
struct Counters {
    ready: u64,
}

/// The leases of one queue.
#[derive(Clone, Debug)]
pub(crate) struct Leases {
    pub(crate) transport: Arc<Transport>,
    pub(crate) path: Arc<str>,
    /// Bounds each attempt.
    pub(crate) limit: Duration,
    /// That of the worker whose requests these are.
    pub(crate) health: Option<Health>,
}

impl Leases {
    pub(crate) fn warn(&self, subject: &str, cause: impl std::fmt::Display) {
        self.transport.warn(subject, &self.path, cause);
    }

    /// Makes one attempt. `has_left` tells a caller that abandons it whether it is in doubt.
    pub(crate) async fn receive(
        &self,
        fields: Value,
        has_left: Arc<AtomicBool>,
    ) -> Result<Received> {
        let mut call = self.call("receive", fields);
        call.has_left = has_left;

        let read = |answer: Answer| {
            let response = answer.success()?;
            let received = response.json().map_err(|_| not_a_broker())?;

            let kind = response.headers.get("millrace-queue-kind");
            let is_fifo = kind.is_some_and(|kind| kind == "fifo");
            Ok(Received {
                is_fifo,
                body: response.body,
                ..received
            })
        };
        self.attempt(call, read).await
    }

    /// Makes one attempt to count the ready messages. It counts none without the permission.
    pub(crate) async fn ready(&self) -> Result<u64> {
        let call = Call {
            limit: self.limit,
            is_urgent: true,
            ..Call::new(Method::GET, self.path.to_string())
        };
        match self.attempt(call, Answer::parse::<Described>).await {
            Err(error) if error.status == Some(403) => Ok(0),
            result => result.map(|it| it.counters.ready),
        }
    }

    /// Makes one attempt.
    pub(crate) async fn extend(&self, receipts: &[String], lease: Duration) -> Result<Vec<Failed>> {
        let fields = json!({"receipts": receipts, "visibility_seconds": seconds(lease)});
        Ok(self.post::<Settled>("extend", fields).await?.failed)
    }

    /// Repeats the request until each receipt has a result. Returns those whose leases were lost.
    pub(crate) async fn settle(
        &self,
        verdict: &Verdict,
        mut receipts: Vec<String>,
        retries: &mut Retries,
    ) -> Result<Vec<Failed>> {
        let mut lost = Vec::new();
        while !receipts.is_empty() {
            let part = ..receipts.len().min(RECEIPTS_MAX);
            let (verb, mut fields, feature) = self.request(verdict, retries.in_doubt);
            fields["receipts"] = receipts[part].into();
            let error = match self.post(verb, fields).await {
                Ok(Settled { failed }) => {
                    let (gone, again): (Vec<_>, _) = failed.into_iter().partition(Failed::is_lost);
                    lost.extend(gone);
                    receipts.splice(part, again.iter().map(|it| it.receipt.clone()));
                    let Some(first) = again.first() else { continue };
                    self.warn("retrying some receipts", &first.code);
                    Error {
                        code: first.code.as_str().into(),
                        in_doubt: again.iter().any(|it| it.code == "outcome_unknown"),
                        ..Error::new(ErrorKind::Unavailable, "some messages are unavailable")
                    }
                }
                Err(error) => error,
            };
            if !feature.is_some_and(|it| self.transport.drop_if_unsupported(it, &error)) {
                retries.after(&error).await?;
            }
        }
        Ok(lost)
    }

    /// The route and fields to use now, and the optional feature that they need.
    fn request(&self, verdict: &Verdict, in_doubt: bool) -> (&'static str, Value, Option<Feature>) {
        let cut = |reason: &str| reason[..reason.floor_char_boundary(REASON_BYTES)].to_owned();
        match verdict {
            Verdict::Ack => ("ack", json!({"late": in_doubt.then_some(true)}), None),
            Verdict::Nack(delay, reason) => {
                let is_supported = self.transport.supports(Feature::Reason);
                let reason = reason.as_deref().filter(|_| is_supported).map(cut);
                let fields = json!({"delay_seconds": delay.map(seconds), "reason": reason});
                ("nack", fields, reason.map(|_| Feature::Reason))
            }
            Verdict::Reject(reason) => (
                "reject",
                json!({"reason": reason.as_deref().map(cut)}),
                None,
            ),
            Verdict::Extend(lease) => (
                "extend",
                json!({"visibility_seconds": seconds(*lease)}),
                None,
            ),
            Verdict::Release if self.transport.supports(Feature::Release) => {
                ("release", json!({}), Some(Feature::Release))
            }
            Verdict::Release => ("nack", json!({"delay_seconds": 0}), None),
        }
    }

    async fn post<T: DeserializeOwned>(&self, verb: &str, fields: Value) -> Result<T> {
        self.attempt(self.call(verb, fields), Answer::parse).await
    }

    async fn attempt<T>(&self, call: Call, read: impl FnOnce(Answer) -> Result<T>) -> Result<T> {
        let result = self.transport.attempt(&call, read).await;
        if let Some(health) = &self.health {
            health.record(result.as_ref().err().is_none_or(Error::is_refusal));
        }
        result
    }

    /// Fields that are null are left out.
    fn call(&self, verb: &str, mut fields: Value) -> Call {
        if let Some(fields) = fields.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        let call = Call::new(Method::POST, format!("{}/{verb}", self.path));
        Call {
            limit: self.limit,
            wait: Duration::from_secs(fields["wait_seconds"].as_u64().unwrap_or(0)),
            // Time in a queue would count against the lease.
            is_urgent: matches!(verb, "receive" | "extend"),
            ..call.with_body("application/json", fields.to_string())
        }
    }
}
