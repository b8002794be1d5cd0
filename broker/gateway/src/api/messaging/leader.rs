//! `Millrace-Leader`: the node that would have served a forwarded request itself.
//!
//! It is a number, not an address or a redirect: those fail behind proxies, and could send a token
//! elsewhere.

use http::HeaderName;

use crate::http::call::Call;
use crate::response::Response;

const LEADER: HeaderName = HeaderName::from_static("millrace-leader");

/// Adds the header if there is such a node.
pub(super) fn name(leader: Option<u64>, mut response: Response) -> Response {
    if let Some(leader) = leader {
        response.headers_mut().insert(LEADER, leader.into());
    }
    response
}

/// Adds the header for the queue in the request's path.
pub(super) fn of_queue(call: &Call, response: Response) -> Response {
    let leader = call.service().context().queue_leader(call.param("queue"));
    name(leader, response)
}
