//! The input of an AWS action: the caller, the parameters, and helpers for queue URLs and ARNs.

use std::ops::Deref;

use bytes::Bytes;
use http::header::HOST;
use millrace_gateway::AdapterRequest;
use millrace_model::{DeduplicationKey, base::digest, document};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::fault::{Fault, Kind};
use crate::caller::Caller;
use crate::recognise::{QueueAddress, parse_queue_url, region};
use crate::settings::Settings;

/// The parameters of a request.
pub(crate) enum Input {
    /// The JSON body, not yet parsed.
    Json(Bytes),
    /// Query protocol parameters, converted to the JSON shape.
    Query(Map<String, Value>),
}

/// The parts of a request's head that actions need. The head itself is dropped: during a long poll
/// it would keep the buffer of its connection in memory.
pub(crate) struct RequestHead {
    /// Older clients name the queue in the path.
    path: String,
    /// The scheme and host at which the client reaches the broker.
    pub(crate) base_url: String,
    /// The region that the client signed for. Queues and topics are the same in all regions.
    pub(crate) region: String,
    /// The value of `x-amzn-trace-id`.
    pub(crate) trace: Option<String>,
    /// The SDK's invocation id, which is the same in all retries of one request.
    invocation: Option<String>,
}

const TRACE_HEADER: &str = "x-amzn-trace-id";

/// The attribute that makes a queue or topic deduplicate the retries of an SDK. AWS has no such
/// attribute.
pub(crate) const RETRY_DEDUPLICATION: &str = "Millrace.RetryDeduplication";

/// The header that identifies a request across the retries of an SDK.
const INVOCATION_HEADER: &str = "amz-sdk-invocation-id";

impl RequestHead {
    pub(crate) fn new(settings: &Settings, request: &AdapterRequest) -> Self {
        let head = &request.head;
        let host = head.headers.get(HOST).and_then(|host| host.to_str().ok());
        let authority = head.uri.authority().map(http::uri::Authority::as_str);
        let host = host.or(authority).unwrap_or("localhost");
        let text = |name: &str| Some(head.headers.get(name)?.to_str().ok()?.to_owned());
        let secure = if request.is_encrypted() { "s" } else { "" };
        let base_url = || format!("http{secure}://{host}");
        Self {
            path: head.uri.path().to_owned(),
            base_url: settings.public_url.clone().unwrap_or_else(base_url),
            region: region(head).unwrap_or(&settings.region).to_owned(),
            trace: text(TRACE_HEADER),
            invocation: text(INVOCATION_HEADER),
        }
    }
}

/// An authenticated request, as passed to an action.
pub(crate) struct Call {
    pub(crate) caller: Caller,
    pub(crate) head: RequestHead,
    pub(crate) input: Input,
}

impl Deref for Call {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        &self.caller
    }
}

impl Call {
    /// Deserializes the parameters. Fails with `MalformedInput` if they do not have the shape `T`.
    pub(crate) fn input<T: DeserializeOwned>(&self) -> Result<T, Fault> {
        let parsed = match &self.input {
            Input::Json(text) if text.is_empty() => serde_json::from_str("{}"),
            Input::Json(text) => {
                document::check_values(text).and_then(|()| serde_json::from_slice(text))
            }
            Input::Query(parameters) => T::deserialize(parameters),
        };
        parsed.map_err(|error| Fault::new(&Kind::MALFORMED, error.to_string()))
    }

    /// Like [`Self::input`], but reads an unpaired surrogate as U+FFFF. No message may contain that
    /// character, so it fails only its own batch entry.
    pub(crate) fn input_with_messages<T: DeserializeOwned>(&self) -> Result<T, Fault> {
        self.input().or_else(|fault| match &self.input {
            Input::Json(text) => {
                let text = super::surrogates::replace_lone(text);
                let parsed =
                    document::check_values(&text).and_then(|()| serde_json::from_slice(&text));
                parsed.map_err(|_| fault)
            }
            Input::Query(_) => Err(fault),
        })
    }

    /// Returns a key that deduplicates a command across an SDK's retries, or `None` if the request
    /// has no invocation id. `part` distinguishes the commands of one request.
    pub(crate) fn retry_key(&self, part: i64) -> Option<DeduplicationKey> {
        let invocation = self.head.invocation.as_deref()?;
        let digest = digest::of(format!("invocation\n{invocation}\n{part}").as_bytes());
        Some(DeduplicationKey {
            key: std::array::from_fn(|at| digest.0[at]),
            request: 0,
        })
    }

    /// Returns the URL of a queue, at the address that the client has used.
    pub(crate) fn queue_url(&self, name: &str) -> String {
        format!("{}/{}/{name}", self.head.base_url, self.settings.account)
    }

    pub(crate) fn queue_arn(&self, name: &str) -> String {
        let region = &self.head.region;
        let account = &self.settings.account;
        format!("arn:aws:sqs:{region}:{account}:{name}")
    }

    /// Returns the queue name in `url`. Older clients send the request to the queue URL instead,
    /// and some clients pass only the name. Fails if there is no name, or the queue belongs to
    /// another account.
    pub(crate) fn queue_name<'a>(&'a self, url: Option<&'a str>) -> Result<&'a str, Fault> {
        let url = match url {
            Some(url) if !url.is_empty() => url,
            _ if self.head.path != "/" => self.head.path.as_str(),
            _ => return Err(Fault::missing("QueueUrl")),
        };
        let url = url.strip_suffix('/').unwrap_or(url);
        match parse_queue_url(url) {
            Some(QueueAddress { account, name }) if account == self.settings.account => Ok(name),
            Some(_) => Err(missing_queue()),
            None => Ok(url.rsplit('/').next().unwrap_or(url)),
        }
    }

    /// Returns the queue name in an ARN of the caller's account.
    pub(crate) fn queue_of_arn<'a>(&self, arn: &'a str) -> Option<&'a str> {
        let QueueAddress { account, name } = parse_queue_arn(arn)?;
        (account == self.settings.account).then_some(name)
    }
}

/// Parses the ARN of a queue in any account.
pub(crate) fn parse_queue_arn(arn: &str) -> Option<QueueAddress<'_>> {
    let parts: Vec<_> = arn.split(':').collect();
    match parts[..] {
        ["arn", partition, "sqs", _, account, name] if partition.starts_with("aws") => {
            Some(QueueAddress { account, name })
        }
        _ => None,
    }
}

pub(crate) fn missing_queue() -> Fault {
    Fault::new(&Kind::QUEUE_MISSING, "The specified queue does not exist.")
}
