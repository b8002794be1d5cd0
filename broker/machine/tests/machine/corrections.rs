//! The corrections of a redo in FIFO queues: at their limits, in partitions, and in a salvage.

mod random;

use millrace_model::log::command::Delivered;
use millrace_model::log::query::{PeekedEntry, States};
use millrace_model::messaging::partition;
use millrace_model::{Command, GroupId, Outcome, Proposal, Query, QueryResponse, QueueId, limit};

use crate::move_groups::Groups;
use crate::salvage;
use crate::words::{self, Line};
use crate::world::Group;

const QUEUE: QueueId = QueueId(1);

/// The group of the topic `t1`.
const TOPIC_GROUP: GroupId = GroupId(1);

/// Returns three groups at format 7, with a topic and a FIFO queue in the group `queue_group`.
fn cluster(queue_group: u32) -> Groups {
    let mut all = Groups::new(3);
    change(&mut all, "start-at-version 7");
    change(&mut all, "put-topic orders");
    let config = r#"{"kind": "fifo", "visibility_seconds": 5}"#;
    change(
        &mut all,
        &format!("put-queue work group={queue_group} {config}"),
    );
    adopt_all(&mut all);
    all
}

fn change(all: &mut Groups, line: &str) {
    let proposal = words::catalog(&Line::parse(line)).unwrap();
    all.meta.apply(all.at, &[proposal]);
}

fn adopt_all(all: &mut Groups) {
    let revision = all.catalog().revision;
    for group in 1..=3 {
        if all.groups[&GroupId(group)].machine.revision() < revision {
            all.adopt(group);
        }
    }
}

/// Parses a line for a data group.
fn proposal(all: &Groups, group: GroupId, line: &str) -> Proposal {
    let line = Line::parse(line);
    let group = &all.groups[&group];
    if line.verb == "correct" {
        return words::correct(&line, group, all.catalog().version);
    }
    words::data(&line, group.machine.revision()).unwrap()
}

fn apply(all: &mut Groups, group: GroupId, proposals: &[Proposal]) -> Vec<Outcome> {
    let group = all.groups.get_mut(&group).unwrap();
    group.apply(all.at, proposals).outcomes
}

fn run(all: &mut Groups, group: GroupId, line: &str) -> Outcome {
    let proposal = proposal(all, group, line);
    apply(all, group, &[proposal]).remove(0)
}

/// Delivers and confirms up to `max` items of an outbox.
fn carry(all: &mut Groups, from: GroupId, to: GroupId, max: usize) {
    let source = &all.groups[&from];
    let Some(mut batch) = source.machine.next_outbox_batch(to, 0).unwrap() else {
        return;
    };
    batch.deliver.items.truncate(max);
    let texts = batch
        .payloads
        .iter()
        .map(|place| source.text(*place).into());
    let proposal = Proposal {
        payloads: texts.collect(),
        command: Command::Deliver(batch.deliver),
    };

    if let Outcome::Carried(last_sequence) = apply(all, to, &[proposal]).remove(0) {
        let delivered = Command::Delivered(Delivered { to, last_sequence });
        apply(all, from, &[Proposal::bare(delivered)]);
    }
}

/// Returns the entries of a queue with their texts, if the group has it.
fn peek(group: &Group, queue: QueueId) -> Option<Vec<(String, PeekedEntry)>> {
    let query = Query::Peek {
        queue,
        states: States::ALL,
        after: None,
        limit: limit::PAGE_ITEMS_MAX,
    };
    let QueryResponse::Peeked(entries) = group.machine.query(&query).unwrap() else {
        return None;
    };
    let with_text = |entry: PeekedEntry| (group.text(entry.payload), entry);
    Some(entries.into_iter().map(with_text).collect())
}

fn texts(group: &Group) -> Vec<String> {
    let entries = peek(group, QUEUE).unwrap();
    entries.into_iter().map(|(text, _)| text).collect()
}

/// Returns a queue in which the message of event 2 waits, and that of event 1 is missing. Then
/// `count` messages of another key are sent.
fn with_arrivals(count: u64) -> Groups {
    let mut all = cluster(1);
    run(&mut all, TOPIC_GROUP, "publish t1 one: two:q1%1");

    let send = proposal(
        &all,
        TOPIC_GROUP,
        &format!("send q1{}", " other%2".repeat(count as usize)),
    );
    let group = all.groups.get_mut(&TOPIC_GROUP).unwrap();
    group.apply_unchecked(all.at, &[send]);
    all
}

/// Corrects event 1 for a redo that has seen only the message of event 2, and returns the first
/// text.
fn first_after_correction(mut all: Groups) -> String {
    let correct = proposal(
        &all,
        TOPIC_GROUP,
        "correct t1 1:q1%1 order=q1 later=1 from=2",
    );
    let receive = proposal(&all, TOPIC_GROUP, "receive q1 after=0 max=3 per_key=1");
    let group = all.groups.get_mut(&TOPIC_GROUP).unwrap();
    let mut outcomes = group.apply_unchecked(all.at, &[correct, receive]).outcomes;

    let Some(Outcome::Received(leases)) = outcomes.pop() else {
        panic!("the queue exists");
    };
    let mut received = leases.iter().map(|lease| group.text(lease.payload));
    received.find(|text| text != "other").unwrap()
}

#[test]
#[ignore = "needs time to fill the queue; run by tests/run unit"]
fn a_correction_is_ordered_unless_too_many_messages_have_arrived() {
    // The correction itself is an arrival too.
    let at_limit = with_arrivals(limit::REDO_ARRIVALS_MAX - 1);
    assert_eq!(first_after_correction(at_limit), "one");

    let beyond_limit = with_arrivals(limit::REDO_ARRIVALS_MAX);
    assert_eq!(first_after_correction(beyond_limit), "two");
}

#[test]
fn messages_that_have_left_do_not_keep_a_correction_from_its_place() {
    let count = limit::REDO_ARRIVALS_MAX;
    let mut all = with_arrivals(count);

    let purges = (2..2 + count).map(|sequence| format!("purge q1 {sequence}"));
    let purges = Vec::from_iter(purges.map(|line| proposal(&all, TOPIC_GROUP, &line)));
    apply(&mut all, TOPIC_GROUP, &purges);
    assert_eq!(texts(&all.groups[&TOPIC_GROUP]), ["two"]);

    assert_eq!(first_after_correction(all), "one");
}

#[test]
fn a_first_message_that_a_correction_delays_no_longer_gives_the_queue_its_age() {
    let mut all = cluster(1);
    run(&mut all, TOPIC_GROUP, "publish t1 one:q1%1");
    all.at = all.at.plus_ms(5_000);
    run(&mut all, TOPIC_GROUP, "publish t1 two:q1%2");

    run(&mut all, TOPIC_GROUP, "correct t1 1:q1%1+9000 in_place=1:1");
    let stats = all.groups[&TOPIC_GROUP].machine.queue_stats(QUEUE).unwrap();
    assert_eq!(stats.state.oldest, all.at.0 / 1_000);
}

/// Gives the queue the partition `q2` in group 2.
fn add_partition(all: &mut Groups) {
    change(
        all,
        r#"put-queue work among=2 {"kind": "fifo", "partitions": 2}"#,
    );
    adopt_all(all);
}

fn keys_of_second_partition() -> [u64; 2] {
    let mut keys = (0..).filter(|key| partition::owner(*key, 2) == 1);
    std::array::from_fn(|_| keys.next().unwrap())
}

#[test]
fn a_key_stays_in_its_old_partition_while_its_correction_is_delayed() {
    let mut all = cluster(1);
    let [key, other_key] = keys_of_second_partition();
    run(&mut all, TOPIC_GROUP, &format!("publish t1 one:q1%{key}"));
    add_partition(&mut all);

    // To pass this event on, the partition looks for delayed keys, and finds none yet.
    run(
        &mut all,
        TOPIC_GROUP,
        &format!("publish t1 two:q1%{other_key}"),
    );

    run(
        &mut all,
        TOPIC_GROUP,
        &format!("correct t1 1:q1%{key}+9000=fixed in_place=1:1"),
    );
    run(&mut all, TOPIC_GROUP, &format!("publish t1 three:q1%{key}"));
    assert_eq!(texts(&all.groups[&TOPIC_GROUP]), ["fixed", "three"]);
}

#[test]
fn a_key_that_another_partition_takes_over_keeps_its_origins_and_is_corrected_there() {
    let mut all = cluster(1);
    add_partition(&mut all);
    let [key, _] = keys_of_second_partition();

    // The plan still names the first partition.
    run(
        &mut all,
        TOPIC_GROUP,
        &format!("publish t1 one: two:q1%{key} three:q1%{key}"),
    );
    carry(&mut all, TOPIC_GROUP, GroupId(2), usize::MAX);

    let first = partition::first_sequence(1);
    let places = format!(
        "in_place=2:{first} order=q2 later={first},{} from={}",
        first + 1,
        first + 2
    );
    let line = format!("correct t1 1:q2%{key} 2:q2%{key}=fixed {places} away=q2@2");
    run(&mut all, TOPIC_GROUP, &line);
    carry(&mut all, TOPIC_GROUP, GroupId(2), usize::MAX);

    let entries = peek(&all.groups[&GroupId(2)], QueueId(2)).unwrap();
    let events = entries
        .iter()
        .map(|(text, entry)| (text.as_str(), entry.origin.unwrap().sequence));
    assert_eq!(
        Vec::from_iter(events),
        [("one", 1), ("fixed", 2), ("three", 3)]
    );
}

/// Returns a cluster whose outbox still has a replacement for event 2, the missing message of event
/// 1 and their order, behind the message of event 4.
fn with_corrections_in_transit() -> Groups {
    let mut all = cluster(2);
    run(
        &mut all,
        TOPIC_GROUP,
        "publish t1 one: two:q1%1 three:q1%1 away=q1@2",
    );
    carry(&mut all, TOPIC_GROUP, GroupId(2), usize::MAX);

    run(&mut all, TOPIC_GROUP, "publish t1 four:q1%1 away=q1@2");
    let line = "correct t1 1:q1%1 2:q1%1=fixed in_place=2:1 order=q1 later=1,2 from=3 away=q1@2";
    run(&mut all, TOPIC_GROUP, line);
    all
}

#[test]
fn a_salvage_completes_the_corrections_in_transit() {
    let all = with_corrections_in_transit();

    let (groups, found) = salvage::of_cut(&all, |group| group.log.len());
    assert_eq!(found, []);
    assert_eq!(
        texts(&groups[&GroupId(2)]),
        ["one", "fixed", "three", "four"]
    );
}

#[test]
fn a_salvage_replaces_no_other_message_that_has_got_the_same_sequence() {
    let all = with_corrections_in_transit();

    // The queue is back at its creation, so the message of event 4 gets the sequence 1.
    let length = |group: &Group| {
        if group.id == GroupId(2) {
            1
        } else {
            group.log.len()
        }
    };
    let (groups, _) = salvage::of_cut(&all, length);

    let mut saved = texts(&groups[&GroupId(2)]);
    saved.sort();
    assert_eq!(saved, ["fixed", "four", "one"]);
}

#[test]
fn a_salvage_clears_the_origins_whose_sequences_will_be_reused() {
    let mut all = cluster(2);
    run(&mut all, TOPIC_GROUP, "publish t1 kept:q1%1 away=q1@2");
    let surviving_entries = all.groups[&TOPIC_GROUP].log.len();
    run(&mut all, TOPIC_GROUP, "publish t1 lost:q1%1 away=q1@2");
    carry(&mut all, TOPIC_GROUP, GroupId(2), usize::MAX);

    let length = |group: &Group| {
        if group.id == TOPIC_GROUP {
            surviving_entries
        } else {
            group.log.len()
        }
    };
    let (groups, _) = salvage::of_cut(&all, length);

    let entries = peek(&groups[&GroupId(2)], QueueId(1)).unwrap();
    let origins = entries
        .iter()
        .map(|(_, entry)| entry.origin.map(|origin| origin.sequence));
    assert_eq!(Vec::from_iter(origins), [Some(1), None]);
}

#[test]
fn a_salvage_counts_no_order_among_the_deliveries_for_a_deleted_queue() {
    let mut all = with_corrections_in_transit();
    change(&mut all, "delete-queue work");

    let (_, found) = salvage::of_cut(&all, |group| group.log.len());
    let counts = Vec::from_iter(found.iter().map(|finding| (finding.code, finding.count)));
    assert_eq!(counts, [("deliveries_missing", 3)]);
}
