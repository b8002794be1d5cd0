//! Sends a request to another node and decodes the response.

use std::time::Duration;

use bytes::Bytes;
use millrace_model::Unavailable;
use millrace_model::log::outcome::Lease;
use millrace_transport::{PendingRequest, RequestError};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};

use super::{Reply, Request};
use crate::peer::message::{self, Verb};
use crate::peer::peers::{Peers, count};

/// How long a cancelled receive waits for its response. Release 0.2.0 sends none if it stops one.
const CANCEL_MAX: Duration = Duration::from_secs(5);

/// A decoded response with the bytes that follow it, such as stored events.
type Response<E> = Result<(Reply, Bytes), E>;

/// Sends `request` to node `leader`, and waits for the response until `deadline`. The `payloads`
/// are appended to the request without being copied.
///
/// # Errors
/// [`RequestError`], which shows whether the request was sent.
pub(crate) async fn ask(
    peers: &Peers,
    leader: u64,
    request: &Request,
    payloads: Vec<Bytes>,
    deadline: Instant,
) -> Response<RequestError> {
    let exchange = async {
        let _permit = peers.place().map_err(|_| RequestError::Overloaded)?;
        let mut sent = send(peers, leader, request, payloads, deadline).await?;
        sent.response(deadline).await
    };
    decode(peers, leader, exchange.await)
}

/// Like [`ask`], for a receive. If the caller stops waiting, the receive is cancelled at the
/// leader, and `return_leases` gets the leases that were already on their way.
pub(crate) async fn ask_for_leases(
    peers: &Peers,
    leader: u64,
    request: &Request,
    deadline: Instant,
    return_leases: impl FnOnce(Vec<Lease>) + Send + 'static,
) -> Response<RequestError> {
    let exchange = async {
        let _permit = peers.place().map_err(|_| RequestError::Overloaded)?;
        let sent = send(peers, leader, request, Vec::new(), deadline).await?;

        // If this future is dropped while it waits, the guard cancels the receive.
        let mut guard = CancelOnDrop { pending: None };
        let (sent, _) = guard.pending.insert((sent, return_leases));
        let response = sent.response(deadline).await;

        // After a timeout the response may still come, so the guard must cancel then too.
        let has_timed_out = response == Err(RequestError::Lost) && Instant::now() >= deadline;
        if !has_timed_out {
            guard.pending = None;
        }
        response
    };
    decode(peers, leader, exchange.await)
}

/// When dropped, cancels a pending receive in a task of its own. If the leader responds with leases
/// nevertheless, it passes them on to be returned.
struct CancelOnDrop<F: FnOnce(Vec<Lease>) + Send + 'static> {
    /// The receive, and the function that returns its leases. `None` if there is nothing to cancel.
    pending: Option<(PendingRequest, F)>,
}

impl<F: FnOnce(Vec<Lease>) + Send + 'static> Drop for CancelOnDrop<F> {
    fn drop(&mut self) {
        let Some((mut sent, return_leases)) = self.pending.take() else {
            return;
        };
        // Without a runtime the node has stopped, and the leases expire.
        let Ok(runtime) = Handle::try_current() else {
            return;
        };

        runtime.spawn(async move {
            let deadline = Instant::now() + CANCEL_MAX;
            let _ = timeout_at(deadline, sent.cancel()).await;
            if let Ok(response) = sent.response(deadline).await
                && let Ok((reply, _)) = message::open(&response)
                && let Reply::Received(leases, _) | Reply::SettledAndReceived(_, leases, _) = reply
            {
                return_leases(leases);
            }
        });
    }
}

/// Sends node `leader` a request that changes state.
///
/// # Errors
/// As [`write_result`].
pub(crate) async fn send_write(
    peers: &Peers,
    leader: u64,
    request: &Request,
    payloads: Vec<Bytes>,
    deadline: Instant,
) -> Response<Unavailable> {
    write_result(ask(peers, leader, request, payloads, deadline).await)
}

/// Sends node `leader` a request that changes nothing.
///
/// # Errors
/// As [`read_result`].
pub(crate) async fn send_read(
    peers: &Peers,
    leader: u64,
    request: &Request,
    deadline: Instant,
) -> Response<Unavailable> {
    read_result(ask(peers, leader, request, Vec::new(), deadline).await)
}

/// Converts the errors of a request that changes state. If it may have reached the leader, its
/// outcome is unknown, and a retry is not safe.
///
/// # Errors
/// [`Unavailable`]; [`Unavailable::NoQuorum`] means that nothing was done.
pub(crate) fn write_result(response: Response<RequestError>) -> Response<Unavailable> {
    match response {
        Err(RequestError::Lost | RequestError::Failed(_)) => Err(Unavailable::OutcomeUnknown),
        response => read_result(response),
    }
}

/// Converts the errors of a request that changes nothing. A retry is always safe, so any failure to
/// get a response becomes [`Unavailable::NoQuorum`], unless this node is overloaded.
///
/// # Errors
/// [`Unavailable`].
pub(crate) fn read_result(response: Response<RequestError>) -> Response<Unavailable> {
    match response {
        Ok((Reply::Unavailable(unavailable), _)) => Err(unavailable.into()),
        Ok(reply) => Ok(reply),
        Err(RequestError::Overloaded) => Err(Unavailable::Overloaded),
        Err(RequestError::Unsent | RequestError::Lost | RequestError::Failed(_)) => {
            Err(Unavailable::NoQuorum)
        }
    }
}

/// Sends a request to node `leader` without waiting for the response.
async fn send(
    peers: &Peers,
    leader: u64,
    request: &Request,
    payloads: Vec<Bytes>,
    deadline: Instant,
) -> Result<PendingRequest, RequestError> {
    let links = peers.member(leader).ok_or(RequestError::Unsent)?;
    let mut parts = vec![message::head(request)];
    parts.extend(payloads);
    let verb = Verb::Request as u8;
    links.requests.send(verb, parts, deadline).await
}

/// Decodes the response of node `leader`, and counts the request. A response that cannot be decoded
/// is reported as a problem of that node, and treated as lost.
fn decode(
    peers: &Peers,
    leader: u64,
    response: Result<Bytes, RequestError>,
) -> Response<RequestError> {
    let decoded = response.and_then(|bytes| {
        message::open(&bytes).map_err(|error| {
            let reason = format!("cannot decode a response: {error}");
            peers.membership.object(leader, &reason);
            RequestError::Lost
        })
    });
    count(&peers.counters.requests, decoded.is_ok());
    decoded
}
