//! Finds the commands and queries that a topic's move rules out in this group.

use millrace_model::log::command::{
    ImportTarget, Park, Publish, RemoteTargets, Replanned, Transferred,
};
use millrace_model::log::query::MessageHolder;
use millrace_model::{Command, KeyScope, Query, SubscriptionId, Tables};

use super::Phase;
use crate::Machine;

/// Whether a topic is in a phase of a move in which this group accepts no events for it.
fn is_closed(phase: Option<&Phase>) -> bool {
    phase.is_some_and(|phase| !phase.accepts_events())
}

impl Machine<dyn Tables> {
    /// Whether a command needs rows of a moving topic. Publishes work as soon as the topic accepts
    /// events in the target group. All other commands must wait for the end of the move.
    pub(crate) fn needs_moving_topic(&self, command: &Command) -> bool {
        let moves = &self.topic_moves;
        if moves.is_empty() {
            return false;
        }

        let is_topic_moving = |topic| moves.phase(topic).is_some();
        match command {
            Command::Publish(publish) => self.move_blocks_publish(publish),
            Command::Transfer(transfer) => self.move_blocks_transfer(&transfer.events),
            Command::SplitPart(part) => self.move_blocks_transfer(&part.events),
            Command::Pull(pull) => self.move_blocks_transfer(&pull.events),
            Command::EndTransaction(conclude) => conclude.events.iter().any(|concluded| {
                concluded.topic.is_some_and(is_topic_moving)
                    || self.move_blocks_parks(&concluded.event.parked, &conclude.elsewhere)
            }),
            Command::RedriveParked(redrive) => {
                self.move_blocks_plans(redrive.subscription, &redrive.events, &redrive.elsewhere)
            }
            Command::Advance(advance) => {
                self.move_blocks_plans(advance.subscription, &advance.events, &advance.elsewhere)
            }
            Command::Redo(redo) => {
                self.move_blocks_plans(redo.subscription, &redo.events, &redo.elsewhere)
            }
            Command::CorrectEvents(command) => {
                let mut parks = command.events.iter().flat_map(|event| &event.unparked);
                is_topic_moving(command.topic)
                    || parks.any(|(list, _)| self.is_subscription_moving(*list))
            }
            Command::Discard(discard) => self.is_subscription_moving(discard.subscription),
            Command::EraseEvents(erase) => is_topic_moving(erase.topic),
            Command::EraseMessages(erase) => {
                matches!(erase.holder, MessageHolder::Parked(list) if self.is_subscription_moving(list))
            }
            Command::Replay(replay) => self.is_subscription_moving(replay.subscription),
            Command::SetState(set) => self.is_subscription_moving(set.subscription),
            Command::StageState(stage) => self.is_subscription_moving(stage.subscription),
            Command::Migrate(migrate) => self.is_subscription_moving(migrate.subscription),
            Command::StartRedo(start) => is_topic_moving(start.topic),
            Command::StopRedo(stop) => self.is_subscription_moving(stop.subscription),
            Command::Import(import) => {
                matches!(import.target, ImportTarget::Parked(id, ..) if is_topic_moving(id))
            }
            Command::Idempotent(keyed) => {
                matches!(keyed.scope, KeyScope::Topic(id) if is_topic_moving(id))
            }
            _ => false,
        }
    }

    /// Whether the topic of a subscription has a move in this group.
    fn is_subscription_moving(&self, subscription: SubscriptionId) -> bool {
        self.topic_moves.phase_of(subscription).is_some()
    }

    fn move_blocks_publish(&self, publish: &Publish) -> bool {
        is_closed(self.topic_moves.phase(publish.topic))
            || publish
                .events
                .iter()
                .any(|event| self.move_blocks_parks(&event.parked, &publish.elsewhere))
    }

    fn move_blocks_transfer(&self, events: &Transferred) -> bool {
        matches!(events, Transferred::Publish(publish) if self.move_blocks_publish(publish))
    }

    /// Whether a subscription's new plans for stored events must wait.
    fn move_blocks_plans(
        &self,
        subscription: SubscriptionId,
        events: &[Replanned],
        elsewhere: &RemoteTargets,
    ) -> bool {
        self.is_subscription_moving(subscription)
            || events
                .iter()
                .any(|event| self.move_blocks_parks(&event.parked, elsewhere))
    }

    /// A plan can park an event for a subscription of another topic, which may be closed here.
    fn move_blocks_parks(&self, parks: &[Park], elsewhere: &RemoteTargets) -> bool {
        parks.iter().any(|park| {
            let id = park.subscription;
            is_closed(self.topic_moves.phase_of(id)) && elsewhere.subscription(id).is_none()
        })
    }

    /// Whether a query reads rows that a move may have left incomplete in this group.
    pub(crate) fn reads_moving_topic(&self, query: &Query) -> bool {
        let moves = &self.topic_moves;
        match query {
            Query::Events { topic, .. }
            | Query::Decisions { topic, .. }
            | Query::Records { topic, .. }
            | Query::Delays { topic, .. }
            | Query::EventStates { topic, .. }
            | Query::Acceptances { topic, .. } => moves.phase(*topic).is_some(),
            Query::EventsSoFar { topic, .. } => moves.phase(*topic).is_some_and(|phase| {
                !phase.accepts_events() && !matches!(phase, Phase::Leaving(_))
            }),
            Query::Made(selection) => moves.phase(selection.topic).is_some(),
            Query::Parked { subscription, .. }
            | Query::Held {
                holder: MessageHolder::Parked(subscription),
                ..
            }
            | Query::State { subscription, .. }
            | Query::Timers { subscription, .. }
            | Query::Cursor(subscription)
            | Query::Redos(Some(subscription)) => moves.phase_of(*subscription).is_some(),
            // This lookup of an idempotency key is final only once the topic is frozen here.
            Query::IdempotentResult {
                scope: KeyScope::Topic(id),
                has_left: true,
                ..
            } => moves.phase(*id).and_then(Phase::forward_to).is_none(),
            _ => false,
        }
    }
}
