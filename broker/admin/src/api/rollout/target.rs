//! The subscription or admission that the path of a deployment or backtest names.

use millrace_gateway::http::call::Call;
use millrace_service::PluginTarget;

/// The routes of an admission have no `subscription` parameter.
pub(super) fn of(call: &Call) -> PluginTarget<'_> {
    PluginTarget {
        topic: call.param("topic"),
        subscription: call.optional_param("subscription"),
    }
}
