//! What a plan, backtest, redo or explanation could not find out.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Why a part of a result is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UnknownReason {
    /// The events are outside of the sample.
    NotSampled,
    /// The time or memory of a comparison ran out.
    LimitReached,
    /// The topic does not have the events.
    NotRetained,
    /// The caller may not read the events, or run the plugins.
    Forbidden,
    /// The caller may not read the resources.
    Hidden,
    /// A resource of one side was deleted.
    Deleted,
    /// The events cross into another account.
    OtherAccount,
    /// Topics of other accounts send events here.
    ForeignSource,
    /// The events were compared, but only in the form that the old admission left.
    AfterAdmission,
    /// The events are not stored as the routing would get them.
    OtherAdmission,
    /// The events were compared on a temporary state.
    EmptyState,
    /// The result depends on a plugin's state.
    Stateful,
    /// An asynchronous subscription has not reached the events.
    Lagging,
    /// The topic's record of the deliveries is incomplete.
    IncompleteRecord,
    /// The events were parked in another data group.
    ParkedElsewhere,
    /// Another change of routing affects the same events.
    OtherRouting,
    /// The search for a message reached its limit.
    SearchIncomplete,
    /// The queue of a wrong message was deleted.
    QueueDeleted,
    /// Nothing would replace a wrong message, and nobody has consented to its deletion.
    Unreplaced,
    /// Another version than that of the mistake has routed the events.
    Edited,
    /// The routing that handled the events can no longer be reproduced.
    NoHistory,
    /// The subscription did not exist when the events were published.
    LaterSubscription,
    /// A correction would follow later messages of its FIFO key.
    OutOfOrder,
    /// The right message would have expired by now.
    Expired,
    /// The events were erased.
    Erased,
}

impl UnknownReason {
    /// Says what the count of an [`Unknown`] counts.
    #[must_use]
    pub fn detail(self) -> &'static str {
        match self {
            Self::NotSampled => "older events outside of the sample",
            Self::LimitReached => "events for which the time or memory ran out",
            Self::NotRetained => "events that the topic does not retain, at most",
            Self::Forbidden => {
                "events that need `topic:peek`, and `plugin:use` for the plugins (`lookup:use` for \
                 their lookups)"
            }
            Self::Hidden => "resources that you may not read",
            Self::Deleted => "events that need a deleted queue, topic or plugin",
            Self::OtherAccount => "events that go on into another account",
            Self::ForeignSource => "topics of other accounts that send events here",
            Self::AfterAdmission => "events that lack whatever the old admission removed",
            Self::OtherAdmission => "events that are stored only as another admission left them",
            Self::EmptyState => {
                "events that met an empty plugin state; outputs of timers are compared by number"
            }
            Self::Stateful => "events that pass a stateful plugin",
            Self::Lagging => "events that a subscription has yet to process (repeat it later)",
            Self::IncompleteRecord => "events whose deliveries are not all on record",
            Self::ParkedElsewhere => {
                "events that were parked in another data group (redrive any that still are)"
            }
            Self::OtherRouting => "events that subscriptions outside of the change now route anew",
            Self::SearchIncomplete => "events whose wrong message was not found within the limits",
            Self::QueueDeleted => "events with a wrong message in a deleted queue",
            Self::Unreplaced => "events with a wrong message that nothing would replace",
            Self::Edited => {
                "events that another version routed, with a result that neither side of the change \
                 gives"
            }
            Self::NoHistory => "events whose recorded result no kept version reproduces",
            Self::LaterSubscription => "events from before a subscription that would now take them",
            Self::OutOfOrder => "events whose correction would follow later messages of its key",
            Self::Expired => "events whose right message would have expired",
            Self::Erased => "erased events, whether or not they were concerned",
        }
    }
}

/// A gap in a result. It means neither "the same" nor "none".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Unknown {
    /// Its cause.
    pub reason: UnknownReason,
    /// Its size.
    pub count: u64,
    /// What is counted, for people.
    pub detail: String,
}

/// The gaps in a result, one for each reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[must_use]
pub struct Unknowns(Vec<Unknown>);

impl Unknowns {
    /// Adds to the gap with this reason.
    pub fn add(&mut self, reason: UnknownReason, count: u64) {
        self.add_described(reason, count, reason.detail());
    }

    /// As [`Self::add`], where the usual `detail` would not fit.
    pub fn add_described(&mut self, reason: UnknownReason, count: u64, detail: &str) {
        if let Some(gap) = self.0.iter_mut().find(|gap| gap.reason == reason) {
            gap.count += count;
        } else if count > 0 {
            self.0.push(Unknown {
                reason,
                count,
                detail: detail.to_owned(),
            });
        }
    }

    /// Whether there is a gap with this reason.
    #[must_use]
    pub fn has(&self, reason: UnknownReason) -> bool {
        self.0.iter().any(|gap| gap.reason == reason)
    }

    /// Whether the result is complete.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
