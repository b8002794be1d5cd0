//! Finds the commands and queries that a topic's move rules out in this group.

use millrace_model::log::command::{
    Elsewhere, ImportTarget, Park, Publish, Replanned, Transferred,
};
use millrace_model::{Command, KeyScope, Query, Tables};

use super::Phase;
use crate::Machine;

impl Machine<dyn Tables> {
    /// Whether a command needs rows of a moving topic. Publishes work as soon as the topic accepts
    /// events in the target group. All other commands must wait for the end of the move.
    pub(crate) fn needs_moving_topic(&self, command: &Command) -> bool {
        let moves = &self.topic_moves;
        if moves.is_empty() {
            return false;
        }
        let topic_moves = |id| moves.phase(id).is_some();
        let its_topic_moves = |subscription| moves.phase_of(subscription).is_some();
        let is_closed = |phase: Option<&Phase>| phase.is_some_and(|it| !it.accepts_events());
        // A plan can park an event for a subscription of another topic, which may be closed here.
        let parks_in_closed = |parks: &[Park], elsewhere: &Elsewhere| {
            parks.iter().any(|park| {
                let id = park.subscription;
                is_closed(moves.phase_of(id)) && elsewhere.subscription(id).is_none()
            })
        };
        let blocks_publish = |publish: &Publish| {
            let mut events = publish.events.iter();
            is_closed(moves.phase(publish.topic))
                || events.any(|it| parks_in_closed(&it.parked, &publish.elsewhere))
        };
        let blocks_plans = |subscription, events: &[Replanned], elsewhere: &Elsewhere| {
            its_topic_moves(subscription)
                || events
                    .iter()
                    .any(|it| parks_in_closed(&it.parked, elsewhere))
        };
        let blocks_link =
            |events: &Transferred| matches!(events, Transferred::Publish(it) if blocks_publish(it));
        match command {
            Command::Publish(it) => blocks_publish(it),
            Command::Transfer(it) => blocks_link(&it.events),
            Command::SplitPart(part) => blocks_link(&part.events),
            Command::Pull(it) => blocks_link(&it.events),
            Command::Conclude(conclude) => conclude.events.iter().any(|it| {
                it.topic.is_some_and(topic_moves)
                    || parks_in_closed(&it.event.parked, &conclude.elsewhere)
            }),
            Command::RedriveParked(it) => blocks_plans(it.subscription, &it.events, &it.elsewhere),
            Command::Advance(it) => blocks_plans(it.subscription, &it.events, &it.elsewhere),
            Command::Redo(it) => blocks_plans(it.subscription, &it.events, &it.elsewhere),
            Command::CorrectEvents(command) => {
                let mut parks = command.events.iter().flat_map(|event| &event.unparked);
                topic_moves(command.topic) || parks.any(|(list, _)| its_topic_moves(*list))
            }
            Command::Discard(it) => its_topic_moves(it.subscription),
            Command::Replay(it) => its_topic_moves(it.subscription),
            Command::SetState(it) => its_topic_moves(it.subscription),
            Command::StageState(it) => its_topic_moves(it.subscription),
            Command::Migrate(it) => its_topic_moves(it.subscription),
            Command::StartRedo(it) => topic_moves(it.topic),
            Command::StopRedo(it) => its_topic_moves(it.subscription),
            Command::Import(it) => {
                matches!(it.target, ImportTarget::Parked(id, ..) if topic_moves(id))
            }
            Command::Keyed(it) => matches!(it.scope, KeyScope::Topic(id) if topic_moves(id)),
            _ => false,
        }
    }

    /// Whether a query reads rows that a move may have left incomplete in this group.
    pub(crate) fn reads_moving_topic(&self, query: &Query) -> bool {
        let moves = &self.topic_moves;
        match query {
            Query::Events { topic, .. }
            | Query::Decisions { topic, .. }
            | Query::Records { topic, .. }
            | Query::Acceptances { topic, .. } => moves.phase(*topic).is_some(),
            Query::EventsSoFar { topic, .. } => moves
                .phase(*topic)
                .is_some_and(|it| !it.accepts_events() && !matches!(it, Phase::Leaving(_))),
            Query::Made(it) => moves.phase(it.topic).is_some(),
            Query::Parked { subscription, .. }
            | Query::State { subscription, .. }
            | Query::Timers { subscription, .. }
            | Query::Cursor(subscription)
            | Query::Redos(Some(subscription)) => moves.phase_of(*subscription).is_some(),
            // This lookup of an idempotency key is final only once the topic is frozen here.
            Query::Remembered {
                scope: KeyScope::Topic(id),
                has_left: true,
                ..
            } => moves.phase(*id).and_then(Phase::forward_to).is_none(),
            _ => false,
        }
    }
}
