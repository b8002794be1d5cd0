//! URLs of the certificates with which endpoints verify the signatures of notifications.

use millrace_model::Name;
use uuid::Uuid;

use crate::aws::call::Call;

const PREFIX: &str = "/SimpleNotificationService-";
const SUFFIX: &str = ".pem";

/// Returns the `SigningCertURL` of a subscription.
pub(super) fn url(call: &Call, subscription: &Name) -> String {
    let id = subscription.as_str().replace('-', "");
    format!("{}{PREFIX}{id}{SUFFIX}", call.head.base_url)
}

/// Parses the subscription id in the path of a `SigningCertURL`.
pub(super) fn id(path: &str) -> Option<Uuid> {
    let id = path.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?;
    Uuid::try_parse(id).ok()
}
