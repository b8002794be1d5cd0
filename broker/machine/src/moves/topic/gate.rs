//! Finds the commands and queries that a topic's move rules out in this group.

use millrace_model::log::command::{ImportTarget, Park, Transferred};
use millrace_model::{Command, KeyScope, Query, Tables};

use super::Phase;
use crate::Machine;

impl Machine<dyn Tables> {
    pub(crate) fn needs_moving_topic(&self, command: &Command) -> bool {
        let moves = &self.topic_moves;
        if moves.is_empty() {
            return false;
        }
        let topic = |id| moves.phase(id).is_some();
        let subscription = |id| moves.phase_of(id).is_some();
        let is_closed = |phase: Option<&Phase>| phase.is_some_and(|it| !it.accepts_events());
        // A plan can park an event for a subscription of another topic.
        macro_rules! parks {
    ($command:ident $(.$field:ident)?) => {
        $command.events.iter().flat_map(|it| &it$(.$field)?.parked).any(|park: &Park| {
            is_closed(moves.phase_of(park.subscription))
                && $command.elsewhere.subscription(park.subscription).is_none()
        })
    };
}
        let transferred = |events: &Transferred| {
            matches!(events, Transferred::Publish(it)
                if is_closed(moves.phase(it.topic)) || parks!(it))
        };
        match command {
            Command::Publish(it) => is_closed(moves.phase(it.topic)) || parks!(it),
            Command::Transfer(it) => transferred(&it.events),
            Command::Pull(it) => transferred(&it.events),
            Command::Conclude(it) => {
                it.events.iter().filter_map(|it| it.topic).any(topic) || parks!(it.event)
            }
            Command::RedriveParked(it) => subscription(it.subscription) || parks!(it),
            Command::Advance(it) => subscription(it.subscription) || parks!(it),
            Command::Redo(it) => subscription(it.subscription) || parks!(it),
            Command::Discard(it) => subscription(it.subscription),
            Command::Replay(it) => subscription(it.subscription),
            Command::SetState(it) => subscription(it.subscription),
            Command::StageState(it) => subscription(it.subscription),
            Command::Migrate(it) => subscription(it.subscription),
            Command::StartRedo(it) => topic(it.topic),
            Command::StopRedo(it) => subscription(it.subscription),
            Command::Import(it) => matches!(it.target, ImportTarget::Parked(id, ..) if topic(id)),
            Command::Keyed(it) => matches!(it.scope, KeyScope::Topic(id) if topic(id)),
            _ => false,
        }
    }

    pub(crate) fn reads_moving_topic(&self, query: &Query) -> bool {
        let moves = &self.topic_moves;
        match query {
            Query::Events { topic, .. } | Query::Decisions { topic, .. } => {
                moves.phase(*topic).is_some()
            }
            Query::EventsSoFar { topic, .. } => moves
                .phase(*topic)
                .is_some_and(|it| !it.accepts_events() && !matches!(it, Phase::Leaving(_))),
            Query::Made(it) => moves.phase(it.topic).is_some(),
            Query::Parked { subscription, .. }
            | Query::State { subscription, .. }
            | Query::Timers { subscription, .. }
            | Query::Cursor(subscription)
            | Query::Redos(Some(subscription)) => moves.phase_of(*subscription).is_some(),
            // The response is final only once the topic is frozen.
            Query::Remembered {
                scope: KeyScope::Topic(id),
                has_left: true,
                ..
            } => moves.phase(*id).and_then(Phase::forward_to).is_none(),
            _ => false,
        }
    }
}
