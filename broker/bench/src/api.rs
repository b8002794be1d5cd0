//! The APIs in which events can be received.

use millrace_cli::failure::Usage;

use crate::args::CompatApi;

/// The API that a consumer uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Api {
    Native,
    Sqs,
    Cmq,
}

impl Api {
    /// Returns the API that `--door` selects, or else the native API. Fails with [`Usage`] for SNS,
    /// which has nothing to receive.
    pub(crate) fn for_consumers(compat_api: Option<CompatApi>) -> Result<Self, Usage> {
        match compat_api {
            None => Ok(Self::Native),
            Some(CompatApi::Sqs) => Ok(Self::Sqs),
            Some(CompatApi::Cmq) => Ok(Self::Cmq),
            Some(CompatApi::Sns) => {
                let why = "SNS has no receive operation: use --door sqs";
                Err(Usage::new(why))
            }
        }
    }
}
