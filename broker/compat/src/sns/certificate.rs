//! URLs of the certificates with which endpoints verify the signatures of notifications.

use millrace_model::Name;
use uuid::Uuid;

use crate::aws::call::Call;

const PREFIX: &str = "/SimpleNotificationService-";
const SUFFIX: &str = ".pem";

/// The `SigningCertURL` of a subscription.
pub(super) fn url(call: &Call, subscription: &Name) -> String {
    let id = subscription.as_str().replace('-', "");
    format!("{}{PREFIX}{id}{SUFFIX}", call.asked.base_url)
}

/// The subscription id in the path of such a URL.
pub(super) fn id(path: &str) -> Option<Uuid> {
    let id = path.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?;
    Uuid::try_parse(id).ok()
}
