//! Formats outcomes and query results for the golden scripts.

mod exits;

use std::fmt::Write as _;

use millrace_machine::Applied;
use millrace_model::NamedConfig;
use millrace_model::auth::audit::{AuditEntry, ChainedRecord};
use millrace_model::catalog::Named;
use millrace_model::jobs::redrive::RedriveTask;
use millrace_model::log::command::{Adopt, CatalogUpdate};
use millrace_model::log::outcome::{Lease, MoveProgress, Settled};
use millrace_model::log::query::{EntryState, ParkedEvent, PeekedEntry, RetainedEvents};
use millrace_model::messaging::dead_letter::{DeadLetterOrigin, DeadLetterReason};
use millrace_model::messaging::decision::Verdict;
use millrace_model::observe::metric::Stats;
use millrace_model::{
    Catalog, Decisions, FormatVersion, GroupId, Origin, Outcome, QueryResponse, Refusal, Timestamp,
};

use crate::world::Group;
use crate::{cursors, redos};

/// Formats each outcome of a batch, and then the receivable counts.
pub(crate) fn applied(group: &Group, applied: &Applied) -> Vec<String> {
    let outcomes = applied.outcomes.iter();
    let mut lines: Vec<_> = outcomes
        .flat_map(|outcome| self::outcome(group, outcome))
        .collect();
    let receivable = applied.receivable.iter();
    let receivable = receivable.map(|(queue, entries)| match entries {
        Some(receivable) => format!("q{queue}={}", receivable.count()),
        None => format!("q{queue} gone"),
    });
    let receivable: Vec<_> = receivable.collect();
    if !receivable.is_empty() {
        lines.push(format!("receivable: {}", receivable.join(" ")));
    }
    lines
}

fn refused(refusal: &Refusal) -> String {
    if let Refusal::PreconditionFailed(present) = refusal {
        let present = present.map_or("nothing".to_owned(), |version| format!("version {version}"));
        return format!("{}: there is {present}", refusal.code());
    }
    format!("{}: {refusal}", refusal.code())
}

fn created_word(created: bool) -> &'static str {
    if created { "created" } else { "not created" }
}

fn outcome(group: &Group, outcome: &Outcome) -> Vec<String> {
    let line = match outcome {
        Outcome::Refused(refusal) => format!("refused {}", refused(refusal)),
        Outcome::Topic { topic, created } => {
            let (id, version) = (topic.id, topic.settings.version);
            format!("topic t{id} {} version {version}", created_word(*created))
        }
        Outcome::Subscription {
            subscription,
            created,
        } => {
            let (id, version) = (subscription.id, subscription.settings.version);
            format!(
                "subscription s{id} {} version {version}",
                created_word(*created)
            )
        }
        Outcome::Queue { queue, created } => {
            let (id, version) = (queue.id, queue.settings.version);
            format!("queue q{id} {} version {version}", created_word(*created))
        }
        Outcome::Plugin { version, created } => {
            let (at, digest) = (version.uploaded_at.0, &version.digest);
            format!(
                "plugin {} {digest} uploaded at {at}",
                created_word(*created)
            )
        }
        Outcome::Lookup { version, created } => {
            format!("lookup {} {}", created_word(*created), version.digest)
        }
        Outcome::Schedule { schedule, created } => named(schedule, *created),
        Outcome::Link { link, created } => format!("link {} {}", link.name, created_word(*created)),
        Outcome::Alarm { alarm, created } => named(alarm, *created),
        Outcome::Notifier { notifier, created } => named(notifier, *created),
        Outcome::Silence { silence, created } => named(silence, *created),
        Outcome::AlarmNoted(number) => format!("noted {number}"),
        Outcome::User { user, created } => named(user, *created),
        Outcome::Team { team, created } => named(team, *created),
        Outcome::Policy { policy, created } => named(policy, *created),
        Outcome::Account { account, created } => named(account, *created),
        Outcome::Collaborator {
            collaborator,
            created,
        } => named(collaborator, *created),
        Outcome::ResourcePolicy { policy, created } => {
            let (name, version) = (&policy.name, policy.settings.version);
            format!(
                "policy of {name} {} version {version}",
                created_word(*created)
            )
        }
        Outcome::Key { key } => format!("key {} of {}", key.id, key.user),
        Outcome::TopicTaken(stage) => format!("topic needs {stage:?}"),
        Outcome::Deleted => "deleted".to_owned(),
        Outcome::Adopted(revision) => format!("adopted {revision}"),
        Outcome::Accepted(events) => return events.iter().map(accepted).collect(),
        Outcome::Received(leases) if leases.is_empty() => "received nothing".to_owned(),
        Outcome::Received(leases) => {
            return leases
                .iter()
                .map(|lease| self::lease(group, lease))
                .collect();
        }
        Outcome::Settled(settled) => self::settled(settled),
        Outcome::Purged(count) => format!("purged {count}"),
        Outcome::Closed(None) => "stays open".to_owned(),
        Outcome::Closed(Some(deadline)) => format!("closed: delete before {}", deadline.0),
        Outcome::Redriven(count) => format!("redriven {count}"),
        Outcome::RedriveProgress(it) => format!("redriven {}", it.moved),
        Outcome::RedriveTask(task) => redrive(task),
        Outcome::ParkedRedriven(redriven) => {
            format!("redriven {}, parked {}", redriven.redriven, redriven.parked)
        }
        Outcome::Cursor(cursor) => cursors::describe(cursor),
        Outcome::Fired(cursor, count) => format!("fired {count}, {}", cursors::describe(cursor)),
        Outcome::Imported(imported) => format!("{imported:?}"),
        Outcome::Corrected(results) => format!("{results:?}"),
        Outcome::Redo(task) => redos::describe(task),
        Outcome::Ticked { work } => format!("did {work}"),
        Outcome::TimeSynced(offset_ms) => format!("offset {offset_ms}"),
        Outcome::GaveWay(None) => "dropped nothing".to_owned(),
        Outcome::GaveWay(Some((topic, range))) => format!("dropped {range:?} of t{topic}"),
        Outcome::Carried(upto) => format!("carried up to {upto}"),
        Outcome::Rewound(rewound) => format!("rewound {}", rewound.moved),
        Outcome::TakenOver(taken) => {
            let taken: Vec<_> = taken.iter().map(self::taken).collect();
            format!("needs {}", taken.join(", "))
        }
    };
    vec![line]
}

fn redrive(task: &RedriveTask) -> String {
    let RedriveTask {
        id,
        moved,
        total,
        state,
        ..
    } = task;
    format!("redrive {id}: {state:?}, {moved} of {total}")
}

/// Formats the part that an incoming queue needs next.
fn taken(taken: &MoveProgress) -> String {
    match taken {
        MoveProgress::Waits => "to wait".to_owned(),
        MoveProgress::Begin => "the beginning".to_owned(),
        MoveProgress::Entries { next } => format!("entries from {next}"),
        MoveProgress::Urgent { next } => format!("urgent entries from {next}"),
        MoveProgress::Rest { next } => format!("other entries from {next}"),
        MoveProgress::Acked { next } => format!("acked entries from {next}"),
        MoveProgress::Keys { after: None } => "keys".to_owned(),
        MoveProgress::Keys { after: Some(key) } => format!("keys after {}", key[15]),
        MoveProgress::Done => "nothing".to_owned(),
    }
}

fn accepted(event: &Result<millrace_model::log::outcome::Accepted, Refusal>) -> String {
    match event {
        Ok(event) => {
            let (sequence, deliveries) = (event.sequence, event.deliveries);
            let before = if event.is_duplicate { " before" } else { "" };
            format!("accepted {sequence}{before}, deliveries {deliveries}")
        }
        Err(refusal) => format!("refused {}", refused(refusal)),
    }
}

fn lease(group: &Group, lease: &Lease) -> String {
    let (receipt, text) = (&lease.receipt, group.text(lease.payload));
    let mut line = format!(
        "received {}#{}/{} {text:?} enqueued {} first {} until {}",
        receipt.sequence,
        receipt.receive_count,
        receipt.nonce,
        lease.enqueued_at.0,
        lease.first_received_at.0,
        lease.visible_at.0
    );
    line.extend(lease.dead_letter.as_deref().map(letter));
    line
}

fn letter(letter: &DeadLetterOrigin) -> String {
    let (queue, sequence, at) = (&letter.name, letter.sequence, letter.dead_at.0);
    match letter.cause {
        DeadLetterReason::Receives => match &letter.reason {
            Some(reason) => format!(" from {queue}, where its last nack said: {reason}"),
            None => format!(" from {queue}"),
        },
        DeadLetterReason::Overflow => format!(" from {queue}, where {sequence} overflowed at {at}"),
        DeadLetterReason::Expired => format!(" from {queue}, where {sequence} expired at {at}"),
        DeadLetterReason::Rejected => {
            let reason = letter.reason.as_deref().unwrap_or("no reason");
            format!(" from {queue}, where {sequence} was rejected at {at}: {reason}")
        }
    }
}

fn settled(settled: &Settled) -> String {
    let failed = settled.failed.iter();
    let failed = failed.map(|(ordinal, refusal)| format!(", {ordinal} {}", refusal.code()));
    format!("settled {}{}", settled.done, failed.collect::<String>())
}

/// Formats the non-zero statistics, without ages.
pub(crate) fn stats<F: Stats>(figures: Option<F>) -> Vec<String> {
    let Some(figures) = figures else {
        return vec!["nothing is known".to_owned()];
    };
    let named = F::TABLE.iter().filter(|it| !it.name.is_empty());
    let values = named.filter_map(|series| {
        let value = series.value(&figures, 0);
        (value > 0.0).then(|| format!("{} {value}", series.name))
    });
    vec![values.collect::<Vec<_>>().join(", ")]
}

pub(crate) fn answer(group: &Group, answer: &QueryResponse) -> Vec<String> {
    match answer {
        QueryResponse::FreeCapacity(capacity) => vec![format!("{capacity:?}")],
        QueryResponse::Footprint(footprint) => vec![format!("{footprint:?}")],
        QueryResponse::Records(all) => vec![format!("{all:?}")],
        QueryResponse::Delays(all) => vec![format!("{all:?}")],
        QueryResponse::Exits(page) => exits::lines(page),
        QueryResponse::Rewindable(step) => vec![format!("rewindable {}", step.moved)],
        QueryResponse::Acceptances(all) => vec![format!("{all:?}")],
        QueryResponse::Handover(position) => vec![format!("{position:?}")],
        QueryResponse::Refused(refusal) => vec![format!("refused {}", refused(refusal))],
        QueryResponse::Component(bytes) => {
            vec![format!("bytes {:?}", String::from_utf8_lossy(bytes))]
        }
        QueryResponse::Counters(counters) => {
            let age = counters.oldest_ready_age_seconds;
            let age = age.map_or("none".to_owned(), |age| format!("{age}s"));
            vec![format!(
                "ready {} leased {} delayed {} oldest {age} bytes {}",
                counters.ready, counters.leased, counters.delayed, counters.bytes
            )]
        }
        QueryResponse::Peeked(entries) => {
            entries.iter().map(|entry| peeked(group, entry)).collect()
        }
        QueryResponse::Parked(events) => events.iter().map(|event| parked(group, event)).collect(),
        QueryResponse::Catalog(catalog) => self::catalog(catalog),
        QueryResponse::Moving(entries) => vec![format!("{entries} are not handed over")],
        QueryResponse::Redrives(redrives) => redrives.iter().map(redrive).collect(),
        QueryResponse::LeasesOf(leases) => leases.iter().map(|it| lease(group, it)).collect(),
        QueryResponse::LastUse(at) => vec![at.0.to_string()],
        QueryResponse::Trail(records) => records.iter().map(record).collect(),
        QueryResponse::Leased(receipts) => {
            receipts.iter().map(|it| it.sequence.to_string()).collect()
        }
        QueryResponse::IdempotentResult(None) => vec!["not remembered".to_owned()],
        QueryResponse::IdempotentResult(Some(results)) => results.iter().map(accepted).collect(),
        QueryResponse::Events(kept) => self::kept(group, kept),
        QueryResponse::Redos(all) => all.iter().map(|(_, task)| redos::describe(task)).collect(),
        QueryResponse::Made(made) => {
            vec![format!("{} events, next {}", made.events.len(), made.next)]
        }
        QueryResponse::Decisions(None) => vec!["not kept".to_owned()],
        QueryResponse::Decisions(Some(all)) => all.iter().flat_map(decisions).collect(),
        QueryResponse::Cursor(cursor, last) => {
            let lag = cursor.lag(*last);
            vec![format!("{}, lag {lag}", cursors::describe(cursor))]
        }
        QueryResponse::Time(at) => vec![at.0.to_string()],
        QueryResponse::Timers(page) => {
            let timers = page.entries.iter();
            let timers = timers.map(|(key, it)| format!("{key} at {}", it.expires_at.unwrap().0));
            let counts = format!("{} pending, {} overdue", page.size.keys, page.overdue);
            timers.chain([counts]).collect()
        }
        QueryResponse::State(entries) => {
            let entries = entries.iter();
            let shown = entries.map(|(key, value)| {
                let until = value.expires_at.map(|at| format!(" until {}", at.0));
                format!("{key} {:?}{}", value.bytes, until.unwrap_or_default())
            });
            shown.collect()
        }
        QueryResponse::Held(page) => {
            let messages = page.messages.iter();
            Vec::from_iter(
                messages.map(|held| format!("{} {:?}", held.sequence, group.text(held.payload))),
            )
        }
        QueryResponse::EventStates(states) => vec![format!("{states:?}")],
        QueryResponse::Audit(audit) => vec![format!("violations {:?}", audit.violations)],
    }
}

fn peeked(group: &Group, entry: &PeekedEntry) -> String {
    let state = match entry.state {
        EntryState::Ready => "ready",
        EntryState::Delayed => "delayed",
        EntryState::Leased => "leased",
    };
    let mut line = format!("{} {state} {:?}", entry.sequence, group.text(entry.payload));
    write!(line, " received {} times", entry.receive_count).unwrap();
    if let Some(Timestamp(at)) = entry.visible_at {
        let word = entry.hidden_until().map_or("since", |_| "until");
        write!(line, " {word} {at}").unwrap();
    }
    line.extend(entry.dead_letter.as_deref().map(letter));
    if let Some(Origin { topic, sequence }) = entry.origin {
        write!(line, ", event {sequence} of t{topic}").unwrap();
    }
    line
}

fn decisions(decisions: &Decisions) -> Vec<String> {
    let (mut entries, mut parked) = (decisions.entries.iter(), decisions.parked.iter());
    let lines = decisions.decisions.iter().map(|made| {
        let entries = entries.by_ref().take(made.deliveries as usize);
        let messages = made.messages(entries.copied());
        let mut places: Vec<_> = messages.iter().map(redos::describe_message).collect();
        if made.outcome == Verdict::Parked {
            places.extend(parked.next().map(|at| format!("list {at}")));
        }
        let (by, outcome) = (made.subscription, made.outcome.as_str());
        let revision = decisions.revision;
        let redone = decisions.redone_by.as_ref();
        let redone = redone.map_or_else(String::new, |plugin| format!(", redone by {plugin}"));
        format!("s{by} {outcome} to {places:?} at revision {revision}{redone}")
    });
    lines.collect()
}

fn kept(group: &Group, kept: &RetainedEvents) -> Vec<String> {
    let events = kept.events.iter().map(|event| {
        let (sequence, at) = (event.sequence, event.accepted_at.0);
        format!("{sequence} {:?} at {at}", group.text(event.payload))
    });
    let next = kept.next.map(|next| format!(", next {next}"));
    let next = next.unwrap_or_default();
    let bounds = format!("keeps {} to {}{next}", kept.first, kept.last);
    events.chain([bounds]).collect()
}

fn parked(group: &Group, event: &ParkedEvent) -> String {
    format!(
        "{} {:?} at {} {} {:?} by {}",
        event.sequence,
        group.text(event.payload),
        event.parked_at.0,
        event.code,
        event.detail,
        event.plugin.as_deref().unwrap_or("nobody"),
    )
}

fn catalog(catalog: &Catalog) -> Vec<String> {
    let mut lines = vec![format!("revision {}", catalog.revision)];
    if catalog.version > FormatVersion::MIN {
        lines.push(format!("format version {}", catalog.version));
    }
    for (name, route) in &catalog.topics {
        let (id, version) = (route.topic.id, route.topic.settings.version);
        let group = group_of(route.topic.group);
        lines.push(format!("topic {name} t{id} version {version}{group}"));
        for (name, subscription) in &route.subscriptions {
            let (id, version) = (subscription.id, subscription.settings.version);
            lines.push(format!("  subscription {name} s{id} version {version}"));
        }
    }
    for (name, queue) in &catalog.queues {
        let set = &queue.settings;
        let (created, updated) = (set.created_at.0, set.updated_at.0);
        let (id, version) = (queue.id, set.version);
        let group = group_of(queue.group);
        let moving = queue.moving.map_or_else(String::new, |it| {
            let verb = if it.handover_started {
                "leaves"
            } else {
                "is to leave"
            };
            format!(" {verb} group {} for {}", it.from, it.to)
        });
        let left = queue.left.iter().map(|it| format!(" left group {it}"));
        let left: String = left.collect();
        lines.push(format!(
            "queue {name} q{id} version {version} created {created} updated {updated}\
             {group}{moving}{left}"
        ));
    }
    for ((name, version), plugin) in &catalog.plugins {
        lines.push(format!("plugin {name}@{version} {}", plugin.digest));
    }
    lines.extend(catalog.alarm_states.iter().map(|(name, standing)| {
        let firing: Vec<_> = standing.firing.keys().collect();
        format!(
            "alarm {name} fires for {firing:?}, said last {}",
            standing.last
        )
    }));
    lines.extend(catalog.alarm_log.values().map(|record| {
        let notifications = record.notifications.iter();
        let notifications =
            notifications.map(|it| format!(" {} {}", it.notifier, waits(it.waits())));
        let (updates, notifications) = (
            record.transition.kind.word(),
            notifications.collect::<String>(),
        );
        let objects: Vec<_> = record
            .transition
            .objects
            .iter()
            .map(|it| &it.name)
            .collect();
        format!(
            "said {}: {} {updates} {objects:?}{notifications}",
            record.number, record.alarm
        )
    }));
    lines
}

fn waits(waits: bool) -> &'static str {
    if waits { "waits" } else { "knows" }
}

/// Names a group, unless it is the first data group.
fn group_of(group: GroupId) -> String {
    match group {
        GroupId::DATA => String::new(),
        group => format!(" in group {group}"),
    }
}

pub(crate) fn updates(updates: &Adopt) -> Vec<String> {
    let mut lines = vec![format!("revision {}", updates.revision)];
    lines.extend(updates.changes.iter().map(|change| match change {
        CatalogUpdate::TopicLeaves { .. }
        | CatalogUpdate::TopicLeft { .. }
        | CatalogUpdate::OfMovingTopic { .. }
        | CatalogUpdate::Recovery(_) => {
            format!("{change:?}")
        }
        CatalogUpdate::Queue {
            id,
            name,
            dead_letter,
            ..
        } => match dead_letter {
            Some(dead) => format!("queue {name} q{id} dead letters to q{dead}"),
            None => format!("queue {name} q{id}"),
        },
        CatalogUpdate::QueueDeleted { id } => format!("queue q{id} gone"),
        CatalogUpdate::SetTopicRetention { id, retention } => {
            let ms = retention
                .ms
                .map_or("ever".to_owned(), |ms| format!("{ms} ms"));
            format!("topic t{id} keeps {} bytes for {ms}", retention.bytes)
        }
        CatalogUpdate::TopicDeleted { id } => format!("topic t{id} gone"),
        CatalogUpdate::SubscriptionDeleted { id } => format!("subscription s{id} gone"),
        CatalogUpdate::CreateCursor { id, topic, .. } => {
            format!("subscription s{id} follows t{topic}")
        }
        CatalogUpdate::SubscriptionForgets { id } => format!("subscription s{id} forgets"),
        CatalogUpdate::SubscriptionMigrates { id, .. } => format!("subscription s{id} migrates"),
        CatalogUpdate::SubscriptionMigrated { id, takes_over } => {
            format!("subscription s{id} migrated, takes over: {takes_over}")
        }
        CatalogUpdate::QueueLeaves { id, to, revision } => {
            format!("queue q{id} leaves for group {to} since {revision}")
        }
        CatalogUpdate::QueueAwaited {
            id,
            name,
            dead_letter,
            from,
            revision,
            ..
        } => {
            let dead = dead_letter.map_or_else(String::new, |id| format!(" dead letters to q{id}"));
            format!("queue {name} q{id} awaited from group {from} since {revision}{dead}")
        }
        CatalogUpdate::Format { version } => format!("format {version}"),
        CatalogUpdate::QueueStays { id } => format!("queue q{id} stays"),
        CatalogUpdate::QueueLeft { id, revision } => format!("queue q{id} left since {revision}"),
    }));
    lines
}

fn record(linked: &ChainedRecord) -> String {
    let AuditEntry {
        sequence,
        actor,
        action,
        resource,
        revision,
        redo,
        ..
    } = &linked.record;
    let user = actor.user.as_ref().map_or("somebody", |name| name.as_str());
    let mut line = format!("record {sequence}: {user} {action} {resource} version {revision}");
    line.extend(redo.as_ref().map(|counts| format!(" {counts:?}")));
    line
}

fn named<C: NamedConfig>(resource: &Named<C>, created: bool) -> String {
    let (name, version) = (&resource.name, resource.settings.version);
    format!(
        "{} {name} {} version {version}",
        C::KIND,
        created_word(created)
    )
}
