//! The lines of the redo of a change.

use bytes::Bytes;
use millrace_model::auth::audit::QueueCounts;
use millrace_model::log::command::{
    CatalogCommand, CorrectEvents, EventCorrection, RedoNote, RestoreOrder,
};
use millrace_model::log::query::EventRecord;
use millrace_model::{
    Account, Decisions, Feature, FormatVersion, Proposal, Query, QueryResponse, QueueId, Revision,
    SubscriptionId, TopicId,
};

use super::{Line, id};
use crate::world::Group;
use crate::{access, plans};

/// Parses `correct t1 2:q1%1=fixed 3:q1%1+500`, which expects the records that `group` has now.
///
/// - `in_place=2:5` gives the first delivery of event 2 the place of entry 5.
/// - `retracts=2:q1/5` deletes entry 5 of that queue with the correction of event 2.
/// - `order=q1 later=3,4 from=5` puts the other events in order in that queue.
pub(crate) fn correct(line: &Line<'_>, group: &Group, format: FormatVersion) -> Proposal {
    let topic = TopicId(line.id(0));
    let mut payloads = Vec::new();
    let mut events = Vec::new();
    let mut appended = Vec::new();
    for word in &line.words[1..] {
        let mut event = correction(line, word, &mut payloads);
        let stored = record(group, topic, event.sequence);
        if event.in_place.is_empty() {
            appended.push((event.sequence, stored.event.accepted_at));
        }
        event.expected = stored.decisions;
        events.push(event);
    }

    let order = line.option("order").map(|queue| RestoreOrder {
        queue: QueueId(id(queue)),
        topic,
        events: appended,
        later: Vec::from_iter(list(line, "later").map(|word| word.parse().unwrap())),
        unread_from: line.number("from").unwrap(),
        is_resend: false,
    });
    let revision = line.number("revision").map(Revision);
    let command = CorrectEvents {
        topic,
        revision: revision.unwrap_or(group.machine.revision()),
        since: Revision(0),
        elsewhere: line.elsewhere(),
        events,
        orders: format.has(Feature::Repairs).then(|| Vec::from_iter(order)),
        later: Vec::new(),
    };
    let command = command.into();
    Proposal { command, payloads }
}

fn correction(line: &Line<'_>, word: &str, payloads: &mut Vec<Bytes>) -> EventCorrection {
    let plan = plans::replanned(SubscriptionId(0), word, payloads);
    let own_values = |name| {
        let pairs = list(line, name).map(|word| word.split_once(':').unwrap());
        let own_pairs = pairs.filter(|(event, _)| event.parse() == Ok(plan.sequence));
        own_pairs.map(|(_, value)| value)
    };

    let replaced = own_values("in_place").map(|sequence| sequence.parse().unwrap());
    let in_place = Vec::from_iter(replaced.enumerate());
    let retracted = own_values("retracts").map(|place| {
        let (queue, sequence) = place.split_once('/').unwrap();
        (QueueId(id(queue)), sequence.parse().unwrap())
    });

    let mut entries = Vec::from_iter(plan.deliveries.iter().map(|delivery| (delivery.queue, 0)));
    for &(index, sequence) in &in_place {
        entries[index].1 = sequence;
    }
    EventCorrection {
        sequence: plan.sequence,
        payloads: plan.payloads,
        entries: (0..entries.len()).collect(),
        retracted: retracted.collect(),
        record: Decisions {
            decisions: plan.decisions,
            entries,
            ..Decisions::default()
        },
        deliveries: plan.deliveries,
        in_place,
        ..EventCorrection::default()
    }
}

fn list<'a>(line: &Line<'a>, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let words = line.option(name).unwrap_or_default().split(',');
    words.filter(|word| !word.is_empty())
}

fn record(group: &Group, topic: TopicId, from: u64) -> EventRecord {
    let query = Query::Records {
        topic,
        from,
        limit: 1,
    };
    match group.machine.query(&query).unwrap() {
        QueryResponse::Records(mut records) => records.remove(0),
        other => panic!("{other:?}"),
    }
}

/// Parses `note-redo id=1 by=ann orders:3:2`, for 3 messages that were sent to the queue `orders`
/// and 2 that were deleted. Without `by`, the step is not audited.
pub(super) fn note(line: &Line<'_>) -> CatalogCommand {
    let queues = line.words.iter().map(|word| {
        let parts = Vec::from_iter(word.split(':'));
        QueueCounts {
            queue: parts[0].to_owned(),
            sent: parts[1].parse().unwrap(),
            retracted: parts[2].parse().unwrap(),
        }
    });
    CatalogCommand::NoteRedo(Box::new(RedoNote {
        actor: access::actor(line),
        account: Account::default(),
        change: line.number("id"),
        audited: line.option("by").map(|_| "topic/orders".to_owned()),
        queues: queues.collect(),
        is_resend: false,
    }))
}
