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

type Asked<E> = Result<(Reply, Bytes), E>;

/// Sends a request to node `leader`.
///
/// # Errors
/// [`RequestError`], which shows whether the request was sent.
pub(crate) async fn ask(
    peers: &Peers,
    leader: u64,
    request: &Request,
    follows: Vec<Bytes>,
    deadline: Instant,
) -> Asked<RequestError> {
    let answer = async {
        let _place = peers.place().map_err(|_| RequestError::Overloaded)?;
        let mut sent = send(peers, leader, request, follows, deadline).await?;
        sent.response(deadline).await
    };
    decode(peers, leader, answer.await)
}

/// Like [`ask`], for a receive. If the caller stops waiting, the receive is cancelled at the
/// leader, and `unread` gets the leases that were already on their way.
pub(crate) async fn ask_for_leases(
    peers: &Peers,
    leader: u64,
    request: &Request,
    deadline: Instant,
    unread: impl FnOnce(Vec<Lease>) + Send + 'static,
) -> Asked<RequestError> {
    let answer = async {
        let _place = peers.place().map_err(|_| RequestError::Overloaded)?;
        let sent = send(peers, leader, request, Vec::new(), deadline).await?;
        let mut pending = PendingReceive(None);
        let answer = pending.0.insert((sent, unread)).0.response(deadline).await;
        // After the deadline, the response may still come.
        if answer != Err(RequestError::Lost) || Instant::now() < deadline {
            pending.0 = None;
        }
        answer
    };
    decode(peers, leader, answer.await)
}

/// A receive without a response so far, and the recipient of its leases if this is dropped.
struct PendingReceive<F: FnOnce(Vec<Lease>) + Send + 'static>(Option<(PendingRequest, F)>);

impl<F: FnOnce(Vec<Lease>) + Send + 'static> Drop for PendingReceive<F> {
    fn drop(&mut self) {
        // Without a runtime the node has stopped, and the leases expire.
        let (Some((mut sent, unread)), Ok(runtime)) = (self.0.take(), Handle::try_current()) else {
            return;
        };
        runtime.spawn(async move {
            let deadline = Instant::now() + CANCEL_MAX;
            let _ = timeout_at(deadline, sent.cancel()).await;
            if let Ok(answer) = sent.response(deadline).await
                && let Ok((reply, _)) = message::open(&answer)
                && let Reply::Received(leases, _) | Reply::SettledAndReceived(_, leases, _) = reply
            {
                unread(leases);
            }
        });
    }
}

/// Sends node `leader` a request that changes state.
///
/// # Errors
/// As [`of_change`].
pub(crate) async fn ask_change(
    peers: &Peers,
    leader: u64,
    request: &Request,
    follows: Vec<Bytes>,
    deadline: Instant,
) -> Asked<Unavailable> {
    of_change(ask(peers, leader, request, follows, deadline).await)
}

/// Sends node `leader` a request that changes nothing.
///
/// # Errors
/// As [`of_read`].
pub(crate) async fn ask_safely(
    peers: &Peers,
    leader: u64,
    request: &Request,
    deadline: Instant,
) -> Asked<Unavailable> {
    of_read(ask(peers, leader, request, Vec::new(), deadline).await)
}

/// The result of a request that changes state.
///
/// # Errors
/// [`Unavailable`]; [`Unavailable::NoQuorum`] means that nothing was done.
pub(crate) fn of_change(asked: Asked<RequestError>) -> Asked<Unavailable> {
    match asked {
        Err(RequestError::Lost | RequestError::Failed(_)) => Err(Unavailable::OutcomeUnknown),
        asked => of_read(asked),
    }
}

/// The result of a request that changes nothing, so that a retry is safe after any error.
///
/// # Errors
/// [`Unavailable`].
pub(crate) fn of_read(asked: Asked<RequestError>) -> Asked<Unavailable> {
    match asked {
        Ok((Reply::Unavailable(form), _)) => Err(form.into()),
        Ok(answered) => Ok(answered),
        Err(RequestError::Overloaded) => Err(Unavailable::Overloaded),
        Err(RequestError::Unsent | RequestError::Lost | RequestError::Failed(_)) => {
            Err(Unavailable::NoQuorum)
        }
    }
}

async fn send(
    peers: &Peers,
    leader: u64,
    request: &Request,
    follows: Vec<Bytes>,
    deadline: Instant,
) -> Result<PendingRequest, RequestError> {
    let links = peers.member(leader).ok_or(RequestError::Unsent)?;
    let mut parts = vec![message::head(request)];
    parts.extend(follows);
    let verb = Verb::Request as u8;
    links.requests.send(verb, parts, deadline).await
}

fn decode(peers: &Peers, leader: u64, answer: Result<Bytes, RequestError>) -> Asked<RequestError> {
    let asked = answer.and_then(|answer| {
        message::open(&answer).map_err(|error| {
            let reason = format!("cannot decode a response: {error}");
            peers.membership.object(leader, &reason);
            RequestError::Lost
        })
    });
    count(&peers.counters.requests, asked.is_ok());
    asked
}
