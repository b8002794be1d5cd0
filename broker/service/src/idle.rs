//! Deletes queues from which nobody receives any more, if they are configured so.
//!
//! The node that leads the group of a queue does that. It grants each queue its full time from the
//! moment on when it begins to lead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::catalog::Queue;
use millrace_model::command::Receive;
use millrace_model::{Answer, GroupId, Proposal, Query, QueueConfig, QueueId, Revision, Timestamp};

use crate::detach::{leading_only_to, sources};
use crate::{Denied, Precondition, Principal, Service, Tag};

/// How often the node looks for queues whose time is over.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Pause before a queue that could not be deleted is looked at again, in milliseconds.
const TRY_AGAIN_MS: u64 = 60_000;

impl Service {
    /// Deletes idle queues of the groups that this node leads. Never ends.
    pub async fn follow_idle_queues(self) {
        let mut followed = None;
        let mut queues: Vec<Arc<Queue>> = Vec::new();
        // No queue is idle for long enough before its time here. Another configuration counts anew.
        let mut until = BTreeMap::<(QueueId, Revision, GroupId), Timestamp>::new();
        loop {
            let scope = self.push_scope();
            if followed.as_ref() != Some(&scope) {
                queues = self.led(&scope, can_be_idle);
                let keys: BTreeSet<_> = queues.iter().map(|queue| key(queue)).collect();
                until.retain(|key, _| keys.contains(key));
                followed = Some(scope);
            }
            let now = self.clock().now();
            for queue in &queues {
                let idle_ms = idle_ms(queue);
                let until = until.entry(key(queue)).or_insert(now.plus_ms(idle_ms));
                if *until <= now {
                    *until = self.end_if_idle(queue, now).await.unwrap_or_else(|denied| {
                        let (queue, code) = (&queue.name, denied.code());
                        tracing::debug!(%queue, code, "an idle queue stays");
                        now.plus_ms(TRY_AGAIN_MS)
                    });
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Deletes a queue, or tells when its time is over.
    async fn end_if_idle(&self, queue: &Queue, now: Timestamp) -> Result<Timestamp, Denied> {
        let used_at = self.ask(
            queue.group,
            Query::LastUse(queue.id),
            |answer| match answer {
                Answer::LastUse(at) => Some(at),
                _ => None,
            },
        );
        let until = used_at.await??.plus_ms(idle_ms(queue));
        if until > now {
            return Ok(until);
        }
        // Checked before any subscription is deleted: a queue that stays must keep getting events.
        let topology = self.fresh().await?;
        let known = topology.queues.get(&queue.name);
        let unchanged = Precondition {
            matches: vec![Tag::Version(queue.settings.version)],
            matches_none: Vec::new(),
        };
        unchanged.expect(known.map(|known| known.settings.version))?;
        let sources = sources(&topology, &queue.name);
        let subscriptions = leading_only_to(&topology, &queue.name);
        let Some(subscriptions) = subscriptions.filter(|_| sources.is_empty()) else {
            return Ok(now.plus_ms(TRY_AGAIN_MS));
        };
        for (topic, name) in subscriptions {
            let any = Precondition::default();
            self.delete_subscription(Principal::BROKER, topic, name, &any)
                .await?;
        }
        self.delete_queue(Principal::BROKER, queue.name.clone(), false, &unchanged)
            .await?;
        let seconds = queue.settings.config.idle_seconds;
        tracing::info!(queue = %queue.name, seconds, "deleted: nobody received from the queue");
        Ok(now.plus_ms(TRY_AGAIN_MS))
    }

    /// Records an empty receive as a use of the queue, if the queue has `idle_seconds`.
    pub(crate) async fn note_use(&self, queue: &Queue) {
        if queue.settings.config.idle_seconds.is_none() {
            return;
        }
        let nothing = Receive {
            queue: queue.id,
            max: 0,
            visibility_ms: None,
            nonce: 0,
        };
        if let Err(denied) = self.commit(queue.group, Proposal::bare(nothing)).await {
            let (queue, code) = (&queue.name, denied.code());
            tracing::debug!(%queue, code, "the queue does not know that it is used");
        }
    }
}

/// A queue with an endpoint is never idle: nothing is received while the endpoint is busy, away or
/// paused, but the messages are still wanted.
fn can_be_idle(config: &QueueConfig) -> bool {
    config.idle_seconds.is_some() && config.push.is_none()
}

/// The time of a queue begins anew when its key changes. The group is part of the key, because a
/// move does not hand over the time of the last receive.
fn key(queue: &Queue) -> (QueueId, Revision, GroupId) {
    (queue.id, queue.settings.version, queue.group)
}

fn idle_ms(queue: &Queue) -> u64 {
    queue.settings.config.idle_seconds.unwrap_or(0) * 1_000
}
