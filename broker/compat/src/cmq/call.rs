//! The input and output of a CMQ action.

use std::ops::Deref;

use bytes::Bytes;
use millrace_model::{Name, Timestamp};
use millrace_service::MemoryReservation;
use serde::Serialize;

use super::fault::{Fault, Kind};
use super::parameters::Parameters;
use crate::caller::Caller;

/// The longest name of a queue, a topic or a subscription, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// A version of the CMQ API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    /// Version 2, with both messaging and management actions.
    V2,
    /// Version 3 of the service `cmq`, with management actions only.
    Cmq,
    /// Version 3 of the service `tdmq`, CMQ's successor. Its times are in milliseconds.
    Tdmq,
}

pub(super) type Action = crate::action::Action<Call, Result<Output, Fault>>;

/// The members of a response, as the text of a JSON object.
#[derive(Debug)]
pub(super) struct Output {
    pub(super) text: Vec<u8>,
    /// The memory charge of a large response.
    charge: Option<MemoryReservation>,
}

impl Output {
    pub(super) fn new<T: Serialize + ?Sized>(members: &T) -> Self {
        let text = serde_json::to_vec(members);
        Self {
            text: text.expect("members have string keys"),
            charge: None,
        }
    }

    pub(super) fn empty() -> Self {
        Self::new(&serde_json::json!({}))
    }

    /// Holds a memory charge until the response is dropped.
    pub(super) fn with_charge(self, charge: Option<MemoryReservation>) -> Self {
        Self { charge, ..self }
    }

    /// Returns `prefix` followed by the text. The result keeps the memory charge.
    pub(super) fn with_prefix(self, prefix: &str) -> Bytes {
        let whole = [prefix.as_bytes(), &self.text].concat();
        match self.charge {
            Some(reservation) => reservation.hold(whole),
            None => whole.into(),
        }
    }
}

/// An authenticated request, as passed to an action.
pub(super) struct Call {
    pub(super) caller: Caller,
    pub(super) api: Api,
    pub(super) parameters: Parameters,
}

impl Deref for Call {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        &self.caller
    }
}

impl Call {
    /// Converts a time to the unit of the request's API version.
    pub(super) fn time(&self, time: Timestamp) -> u64 {
        match self.api {
            Api::Tdmq => time.0,
            Api::V2 | Api::Cmq => seconds(time),
        }
    }

    /// Returns the caller's account number, which CMQ calls a UIN.
    pub(super) fn owner(&self) -> u64 {
        self.settings.account.parse().unwrap_or_default()
    }

    /// Parses the name in `parameter`. An invalid name gives a fault of `kind`.
    pub(super) fn name(&self, parameter: &str, kind: &'static Kind) -> Result<Name, Fault> {
        let name = Name::new(self.parameters.required(parameter)?);
        name.map_err(|error| Fault::new(kind, error.to_string()))
    }

    /// Parses the name of a new resource, which must also follow CMQ's stricter rules.
    pub(super) fn new_name(&self, parameter: &str, kind: &'static Kind) -> Result<Name, Fault> {
        let text = self.parameters.required(parameter)?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        let is_name = text.len() <= NAME_BYTES_MAX
            && text.starts_with(|first: char| first.is_ascii_alphabetic())
            && text.bytes().all(is_allowed);
        if is_name && let Ok(name) = Name::new(text) {
            return Ok(name);
        }

        let advice = format!(
            "a name must begin with a letter and have at most {NAME_BYTES_MAX} letters, \
             digits, - and _; got {text:?}"
        );
        Err(Fault::new(kind, advice))
    }
}

/// Converts a time to Unix seconds.
pub(super) fn seconds(time: Timestamp) -> u64 {
    time.0 / 1_000
}
