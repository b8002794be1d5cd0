//! The `Millrace-Leader` header, which names the group's leader if this node forwarded the request.
//!
//! The value is a node id. An address or a redirect would fail behind proxies, and could send the
//! client's token to another host.

use http::HeaderName;

use crate::http::call::Call;
use crate::response::Response;

const LEADER: HeaderName = HeaderName::from_static("millrace-leader");

/// Adds the header, unless `leader` is `None`.
pub(super) fn add_header(leader: Option<u64>, mut response: Response) -> Response {
    if let Some(leader) = leader {
        response.headers_mut().insert(LEADER, leader.into());
    }
    response
}

/// Adds the header for the queue in the request's path.
pub(super) fn add_for_queue(call: &Call, response: Response) -> Response {
    let leader = call.service().context().queue_leader(call.param("queue"));
    add_header(leader, response)
}
