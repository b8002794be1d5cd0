//! One request on its way to its action, and what the action answers.

use std::ops::Deref;

use bytes::Bytes;
use millrace_model::{Name, Timestamp};
use millrace_service::Charge;
use serde::Serialize;

use super::fault::{Fault, Kind};
use super::parameters::Parameters;
use crate::caller::Caller;

/// Longest name of a queue, a topic or a subscription, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// A form in which Tencent Cloud lets clients ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    /// Version 2: everything.
    Old,
    /// Version 3 under the name of CMQ: settings only.
    Cmq,
    /// Version 3 under the name of TDMQ, which has taken CMQ over. Its times are milliseconds.
    Tdmq,
}

/// An action of the API.
pub(super) type Action = crate::action::Action<Call, Result<Output, Fault>>;

/// An answer: the JSON text of an object.
#[derive(Debug)]
pub(super) struct Output {
    pub(super) text: Vec<u8>,
    /// The memory charge of a large answer.
    charge: Option<Charge>,
}

impl Output {
    /// The answer with these members.
    pub(super) fn of<T: Serialize + ?Sized>(members: &T) -> Self {
        let text = serde_json::to_vec(members);
        Self {
            text: text.expect("members have string keys, and memory takes all"),
            charge: None,
        }
    }

    /// An empty answer.
    pub(super) fn nothing() -> Self {
        Self::of(&serde_json::json!({}))
    }

    /// Ties a memory charge to the answer.
    pub(super) fn held(self, charge: Option<Charge>) -> Self {
        Self { charge, ..self }
    }

    /// Puts the text between `before` and `after`. The result keeps the memory charge.
    pub(super) fn within(self, before: &str, after: &str) -> Bytes {
        let whole = [before.as_bytes(), &self.text, after.as_bytes()].concat();
        match self.charge {
            Some(charge) => charge.hold(whole),
            None => whole.into(),
        }
    }
}

/// A request with what actions need of it.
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
    /// A time as the client wants it.
    pub(super) fn time(&self, time: Timestamp) -> u64 {
        match self.api {
            Api::Tdmq => time.0,
            Api::Old | Api::Cmq => seconds(time),
        }
    }

    /// The account that owns everything, as a number.
    pub(super) fn owner(&self) -> u64 {
        self.settings.account.parse().unwrap_or_default()
    }

    /// The name in a parameter; an invalid one is a fault of this kind.
    pub(super) fn name(&self, parameter: &str, kind: &'static Kind) -> Result<Name, Fault> {
        let name = Name::new(self.parameters.required(parameter)?);
        name.map_err(|error| Fault::new(kind, error.to_string()))
    }

    /// The name of something that is to be created.
    ///
    /// # Errors
    /// 10390, or this kind.
    pub(super) fn new_name(&self, parameter: &str, kind: &'static Kind) -> Result<Name, Fault> {
        let text = self.parameters.required(parameter)?;
        let is_letter = |it: u8| it.is_ascii_alphanumeric() || b"_-".contains(&it);
        let is_name = text.len() <= NAME_BYTES_MAX
            && text.starts_with(|it: char| it.is_ascii_alphabetic())
            && text.bytes().all(is_letter);
        let name = Name::new(text).ok().filter(|_| is_name);
        name.ok_or_else(|| {
            let advice = format!(
                "a name must begin with a letter and have at most {NAME_BYTES_MAX} letters, \
                 digits, - and _; got {text:?}"
            );
            Fault::new(kind, advice)
        })
    }
}

/// Whole seconds since 1970.
pub(super) fn seconds(time: Timestamp) -> u64 {
    time.0 / 1_000
}
