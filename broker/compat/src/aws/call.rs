//! One request on its way to its action.

use std::ops::Deref;

use bytes::Bytes;
use http::header::HOST;
use millrace_gateway::AdapterRequest;
use millrace_model::{DeduplicationKey, base::digest, document};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::fault::{Fault, Kind};
use crate::caller::Caller;
use crate::recognise::{queue_of_path, region};
use crate::settings::Settings;

/// The parameters of a request, in the shapes of JSON.
pub(crate) enum Input {
    /// The JSON body, not yet parsed.
    Json(Bytes),
    /// From the query protocol.
    Form(Map<String, Value>),
}

/// The parts of a request's head that actions need. The head itself is dropped: during a long poll
/// it would keep the buffer of its connection in memory.
pub(crate) struct Place {
    /// The path, which old clients put the name of a queue into.
    path: String,
    /// Where the client reaches the broker: scheme and host.
    pub(crate) base_url: String,
    /// The region that the client signed for. Queues and topics are the same in all regions.
    pub(crate) region: String,
    /// The trace header of AWS.
    pub(crate) trace: Option<String>,
    /// The SDK's invocation id, which is the same in all retries of one request.
    invocation: Option<String>,
}

/// The header with which requests are traced.
const TRACE: &str = "x-amzn-trace-id";

/// The attribute that makes a queue or topic deduplicate the retries of an SDK. AWS has no such
/// attribute.
pub(crate) const RETRIES: &str = "Millrace.RetryDeduplication";

/// The header that identifies a request across the retries of an SDK.
const INVOCATION: &str = "amz-sdk-invocation-id";

impl Place {
    /// Copies these parts from the head of a request.
    pub(crate) fn new(settings: &Settings, visit: &AdapterRequest) -> Self {
        let head = &visit.head;
        let host = head.headers.get(HOST).and_then(|host| host.to_str().ok());
        let authority = head.uri.authority().map(http::uri::Authority::as_str);
        let host = host.or(authority).unwrap_or("localhost");
        let text = |name: &str| Some(head.headers.get(name)?.to_str().ok()?.to_owned());
        let secure = if visit.is_encrypted() { "s" } else { "" };
        let base_url = || format!("http{secure}://{host}");
        Self {
            path: head.uri.path().to_owned(),
            base_url: settings.public_url.clone().unwrap_or_else(base_url),
            region: region(head).unwrap_or(&settings.region).to_owned(),
            trace: text(TRACE),
            invocation: text(INVOCATION),
        }
    }
}

/// A request with what actions need of it.
pub(crate) struct Call {
    pub(crate) caller: Caller,
    /// Where the client asks.
    pub(crate) asked: Place,
    pub(crate) input: Input,
}

impl Deref for Call {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        &self.caller
    }
}

impl Call {
    /// The parameters.
    ///
    /// # Errors
    /// When they do not have this shape.
    pub(crate) fn input<T: DeserializeOwned>(&self) -> Result<T, Fault> {
        let read = match &self.input {
            Input::Json(text) if text.is_empty() => serde_json::from_str("{}"),
            Input::Json(text) => {
                document::check_values(text).and_then(|()| serde_json::from_slice(text))
            }
            Input::Form(parameters) => T::deserialize(parameters),
        };
        read.map_err(|error| Fault::new(&Kind::MALFORMED, error.to_string()))
    }

    /// As [`Self::input`]. Half of a surrogate pair is read as U+FFFF, which no message may
    /// contain, so that it fails only its own entry.
    pub(crate) fn input_with_messages<T: DeserializeOwned>(&self) -> Result<T, Fault> {
        self.input().or_else(|fault| match &self.input {
            Input::Json(text) => {
                let text = super::surrogates::replace_lone(text);
                let read =
                    document::check_values(&text).and_then(|()| serde_json::from_slice(&text));
                read.map_err(|_| fault)
            }
            Input::Form(_) => Err(fault),
        })
    }

    /// The key of a command that is done once, however often an SDK tries the request again. `part`
    /// tells the commands of one request apart. Without the header there is none.
    pub(crate) fn once(&self, part: i64) -> Option<DeduplicationKey> {
        let invocation = self.asked.invocation.as_deref()?;
        let digest = digest::of(format!("invocation\n{invocation}\n{part}").as_bytes());
        Some(DeduplicationKey {
            key: std::array::from_fn(|at| digest.0[at]),
            request: 0,
        })
    }

    /// The URL of a queue, at the address that the client asks.
    pub(crate) fn queue_url(&self, name: &str) -> String {
        format!("{}/{}/{name}", self.asked.base_url, self.settings.account)
    }

    /// The ARN of a queue.
    pub(crate) fn queue_arn(&self, name: &str) -> String {
        let (region, account) = (&self.asked.region, &self.settings.account);
        format!("arn:aws:sqs:{region}:{account}:{name}")
    }

    /// The name of the queue in `url`. Old clients send the request to the URL of the queue
    /// instead, and some clients give only the name.
    ///
    /// # Errors
    /// When there is no name, or it is of another account.
    pub(crate) fn queue_name<'a>(&'a self, url: Option<&'a str>) -> Result<&'a str, Fault> {
        let url = url.filter(|url| !url.is_empty());
        let url = url.or_else(|| Some(self.asked.path.as_str()).filter(|path| *path != "/"));
        let url = url.ok_or_else(|| Fault::missing("QueueUrl"))?;
        let url = url.strip_suffix('/').unwrap_or(url);
        match queue_of_path(url) {
            Some((account, name)) if account == self.settings.account => Ok(name),
            Some(_) => Err(missing_queue()),
            None => Ok(url.rsplit('/').next().unwrap_or(url)),
        }
    }

    /// The name of the queue of an ARN, if it is one of the account.
    pub(crate) fn queue_of_arn<'a>(&self, arn: &'a str) -> Option<&'a str> {
        let (account, name) = any_queue_of_arn(arn)?;
        (account == self.settings.account).then_some(name)
    }
}

/// Account and name of the queue of an ARN.
pub(crate) fn any_queue_of_arn(arn: &str) -> Option<(&str, &str)> {
    let parts: Vec<_> = arn.split(':').collect();
    match parts[..] {
        ["arn", partition, "sqs", _, account, name] if partition.starts_with("aws") => {
            Some((account, name))
        }
        _ => None,
    }
}

/// There is no such queue.
pub(crate) fn missing_queue() -> Fault {
    Fault::new(&Kind::QUEUE_MISSING, "The specified queue does not exist.")
}
