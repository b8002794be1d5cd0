//! Requests as a client makes them. A busy machine can cause an election at any time, so they are
//! repeated after the errors that the API tells clients to retry.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_model::log::command::{Deduplication, EventOptions, Send};
use millrace_model::ports::{ChangeError, LeasedEvent, MemberChange};
use millrace_model::{
    ClusterAdmin as _, Command, DeduplicationKey, GroupId, Outcome, Proposal, Query, QueryResponse,
    QueueId, ReplicatedLog as _, Unavailable,
};

use super::life::receive;
use super::rig::pause;
use crate::Cluster;

/// Repeats an idempotent request while its group has no leader.
pub(super) async fn retry<T, F>(request: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, Unavailable>>,
{
    let start = Instant::now();
    loop {
        match request().await {
            Ok(response) => return response,
            Err(
                error @ (Unavailable::NoQuorum
                | Unavailable::NotReady(_)
                | Unavailable::OutcomeUnknown),
            ) => pause(start, error).await,
            Err(error) => panic!("{error}"),
        }
    }
}

/// Sends exactly once: all attempts have the same idempotency key.
pub(super) async fn send_once(node: &Cluster, queue: QueueId, payloads: Vec<Bytes>) -> Outcome {
    static KEYS: AtomicU64 = AtomicU64::new(0);
    let key = u128::from(KEYS.fetch_add(1, Ordering::Relaxed)).to_be_bytes();
    let command = Command::Send(Send {
        queue,
        deduplication: Some(Deduplication {
            key: DeduplicationKey { key, request: 0 },
            window_ms: 3_600_000,
            declined: vec![],
        }),
        events: vec![EventOptions::default(); payloads.len()],
        marks: vec![],
        partitions: None,
    });
    let proposal = Proposal { command, payloads };
    retry(|| node.commit(GroupId::DATA, proposal.clone())).await
}

/// Sends one message, which must be accepted.
pub(super) async fn send_text(node: &Cluster, queue: QueueId, text: &str) {
    let outcome = send_once(node, queue, vec![text.to_owned().into()]).await;
    assert!(matches!(outcome, Outcome::Accepted(_)), "{outcome:?}");
}

/// Receives at least one message. If a response is lost, that takes until its leases expire.
pub(super) async fn receive_some(node: &Cluster, queue: QueueId, max: u32) -> Vec<LeasedEvent> {
    let start = Instant::now();
    loop {
        let messages = receive(node, queue, max, Duration::from_secs(1)).await;
        if !messages.is_empty() {
            return messages;
        }
        pause(start, "the queue is empty").await;
    }
}

/// The number of ready and leased messages.
pub(super) async fn depth(node: &Cluster, queue: QueueId) -> u64 {
    match retry(|| node.query(GroupId::DATA, Query::Counters(queue))).await {
        QueryResponse::Counters(counters) => counters.ready + counters.leased,
        other => panic!("{other:?}"),
    }
}

/// Makes a change, which is refused while a group has no leader or a member responds late.
pub(super) async fn change_members(via: &Cluster, change: MemberChange) {
    let is_member = |node: u64| {
        let mut groups = via.status().groups.into_iter();
        groups.all(|group| group.members.iter().any(|member| member.node == node))
    };
    let (start, mut is_repeat) = (Instant::now(), false);
    while let Err(error) = via.change_members(change.clone()).await {
        // An earlier attempt may have taken effect.
        match (&change, &error) {
            (MemberChange::Remove { .. }, ChangeError::NotFound(_)) if is_repeat => return,
            (MemberChange::Add { node, .. }, ChangeError::Conflict(_))
                if is_repeat && is_member(*node) =>
            {
                return;
            }
            (_, ChangeError::NotFound(_)) => panic!("{change:?}: {error}"),
            _ => is_repeat = true,
        }
        pause(start, error).await;
    }
}

/// Asserts that a change never succeeds, and waits for the `expected` error.
pub(super) async fn assert_refused(
    via: &Cluster,
    change: MemberChange,
    expected: impl Fn(&ChangeError) -> bool,
) {
    let start = Instant::now();
    loop {
        let error = via.change_members(change.clone()).await.unwrap_err();
        if expected(&error) {
            return;
        }
        pause(start, error).await;
    }
}
