//! [`Outputs`]: collects the outputs for one event, within their limits.

use millrace_plugin::{Failure, Output, Payload};

use crate::value::{Error, Value};

/// Most outputs for one event. This stops an endless generator long before the host's time limit.
const OUTPUTS_MAX: usize = 10_000;

/// Most data in all outputs for one event, in bytes. The host accepts no more.
const OUTPUTS_BYTES_MAX: usize = 8 << 20;

/// Most bytes of an error's value that the host keeps.
const DETAIL_BYTES_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct Outputs {
    pub(crate) list: Vec<Output>,
    /// The size of all their data.
    bytes: usize,
}

impl Outputs {
    pub(crate) fn push(&mut self, output: Output) -> Result<(), Rejection> {
        if let Payload::Replaced(data) = &output.payload {
            self.bytes += data.len();
        }
        if self.list.len() == OUTPUTS_MAX || self.bytes > OUTPUTS_BYTES_MAX {
            let detail = format!(
                "the expression has more than {OUTPUTS_MAX} outputs, or more than \
                 {OUTPUTS_BYTES_MAX} bytes of output, for one event"
            );
            return Err(Failure::reject("output_too_large", &detail).into());
        }

        // Most events have one output, and spare capacity costs a reallocation on return.
        if self.list.is_empty() {
            self.list = vec![output];
        } else {
            self.list.push(output);
        }
        Ok(())
    }
}

/// Why an event has no outputs: an error of the expression, or data that cannot be read or written.
pub(crate) struct Rejection(pub(crate) Failure);

impl From<Failure> for Rejection {
    fn from(failure: Failure) -> Self {
        Self(failure)
    }
}

impl From<Error> for Rejection {
    fn from(error: Error) -> Self {
        let detail = match error.into_val() {
            Value::String(text) => {
                let text = text.as_str();
                text[..text.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned()
            }
            value => value.to_json(DETAIL_BYTES_MAX),
        };
        Self(Failure::reject("jq_error", &detail))
    }
}
