use millrace_model::messaging::exit::{
    ExitFilter, ExitLinks, ExitOutcome, ExitPosition, ExitRecord,
};
use millrace_model::{Origin, TopicId};

use super::page::PAGE_SPAN_MS;
use super::*;
use crate::MemoryTables;

const BUSY: QueueId = QueueId(1);
const QUIET: QueueId = QueueId(2);

#[derive(Default)]
struct Rig {
    tables: MemoryTables,
    histories: Histories,
    now: Timestamp,
}

/// Builds an ack of the message `sequence`, whose event has twice that sequence.
fn ack(sequence: u64) -> ExitRecord {
    ExitRecord {
        position: ExitPosition::default(),
        sequence,
        outcome: ExitOutcome::Acknowledged,
        receive_count: 1,
        enqueued_at: Timestamp(0),
        origin: Some(Origin {
            topic: TopicId(7),
            sequence: 2 * sequence,
        }),
        stamp: None,
        links: ExitLinks::default(),
    }
}

impl Rig {
    /// Records one batch, a millisecond after the last.
    fn record(&mut self, queue: QueueId, records: impl IntoIterator<Item = ExitRecord>) {
        let mut exits = Exits::default();
        records.into_iter().for_each(|exit| exits.push(exit));

        self.now = self.now.plus_ms(1);
        let recording = self
            .histories
            .record(&mut self.tables, self.now, queue, exits);
        recording.expect("the rows are readable");
    }

    /// Returns all matches, and the time since which the history is complete.
    fn search(&self, queue: QueueId, filter: &ExitFilter) -> (Vec<ExitRecord>, Timestamp) {
        let mut exits = Vec::new();
        let mut from = ExitPosition::default();
        loop {
            let page = self
                .histories
                .search(&self.tables, self.now, (queue, from), filter, 777)
                .expect("the rows are readable");
            exits.extend(page.exits);
            match page.next {
                Some(next) => from = next,
                None => return (exits, page.complete_since),
            }
        }
    }

    fn sequences(&self, queue: QueueId, filter: &ExitFilter) -> Vec<u64> {
        let (exits, _) = self.search(queue, filter);
        exits.iter().map(|exit| exit.sequence).collect()
    }

    fn expire(&mut self, at: Timestamp) {
        self.now = at;
        let expiring = self.histories.expire(&mut self.tables, at, usize::MAX);
        expiring.expect("the rows are readable");
    }

    fn assert_consistent(&self) {
        let mut violations = Vec::new();
        let auditing = self.histories.audit(&self.tables, &mut violations);
        auditing.expect("the rows are readable");
        assert_eq!(violations, [""; 0]);
    }
}

#[test]
fn every_field_of_an_exit_is_kept_in_and_across_runs() {
    let letter = |sequence: u64| ExitRecord {
        outcome: ExitOutcome::Redriven,
        origin: None,
        stamp: Some(u64::MAX - 1),
        links: ExitLinks {
            from: Some((QUIET, sequence + 40)),
            to: Some(QUIET),
            reason: None,
        },
        ..ack(sequence)
    };
    let recorded = [ack(900), letter(1 << 50), letter((1 << 50) + 1), ack(3)];
    let mut rig = Rig::default();

    rig.record(BUSY, recorded);

    let (exits, _) = rig.search(BUSY, &ExitFilter::default());
    let expected = (0..).zip(recorded).map(|(number, exit)| ExitRecord {
        position: ExitPosition {
            at: Timestamp(1),
            number,
        },
        ..exit
    });
    assert_eq!(exits, Vec::from_iter(expected));
}

#[test]
fn consecutive_exits_are_stored_as_one_run_and_found_one_by_one() {
    let in_order = |sequence| ExitRecord {
        origin: Some(Origin {
            topic: TopicId(7),
            sequence: sequence + 50,
        }),
        ..ack(sequence)
    };
    let mut rig = Rig::default();

    rig.record(BUSY, (1..=1_000).map(in_order));
    rig.record(BUSY, (1_001..=2_000).map(in_order));

    assert!(rig.histories.bytes() < 100, "{}", rig.histories.bytes());
    let all = rig.sequences(BUSY, &ExitFilter::default());
    assert_eq!(all, Vec::from_iter(1..=2_000));
    for sequence in [1, 500, 1_000, 1_001, 2_000] {
        let by_sequence = ExitFilter {
            sequence: Some(sequence),
            ..ExitFilter::default()
        };
        let by_event = ExitFilter {
            events: Some((TopicId(7), sequence + 50..sequence + 51)),
            ..ExitFilter::default()
        };
        assert_eq!(rig.sequences(BUSY, &by_sequence), [sequence]);
        assert_eq!(rig.sequences(BUSY, &by_event), [sequence]);
    }
}

#[test]
fn a_search_finds_its_exits_among_more_pages_than_one_step_reads() {
    let mut rig = Rig::default();
    for batch in 0..1_200 {
        rig.record(BUSY, (1..=100).map(|index| ack(100 * batch + index)));
    }
    assert!(rig.histories.bytes() > 600 * PAGE_BYTES as u64);

    let of_events = ExitFilter {
        events: Some((TopicId(7), 239_996..240_000)),
        ..ExitFilter::default()
    };
    let of_sequence = ExitFilter {
        sequence: Some(60_000),
        ..ExitFilter::default()
    };
    let early = ExitFilter {
        to_time: Some(Timestamp(3)),
        ..ExitFilter::default()
    };
    assert_eq!(rig.sequences(BUSY, &of_events), [119_998, 119_999]);
    assert_eq!(rig.sequences(BUSY, &of_sequence), [60_000]);
    assert_eq!(rig.sequences(BUSY, &early), Vec::from_iter(1..=200));
    let all = rig.sequences(BUSY, &ExitFilter::default());
    assert_eq!(all, Vec::from_iter(1..=120_000));
    rig.assert_consistent();
}

#[test]
fn the_largest_history_loses_its_oldest_exits_and_says_since_when_it_is_complete() {
    let bytes_max = 5 * PAGE_BYTES as u64;
    let mut rig = Rig::default();
    rig.record(QUIET, [ack(1)]);

    for sequence in 1..=5_000 {
        rig.record(BUSY, [ack(sequence)]);
        let trimming = rig.histories.trim(&mut rig.tables, bytes_max);
        trimming.expect("the rows are readable");
        assert!(rig.histories.bytes() <= bytes_max);
    }

    let (exits, complete_since) = rig.search(BUSY, &ExitFilter::default());
    assert!(exits.len() > 300 && exits.len() < 1_000, "{}", exits.len());
    assert_eq!(exits[0].position.at, complete_since);
    assert_eq!(exits[0].sequence + exits.len() as u64, 5_001);
    assert_eq!(rig.sequences(QUIET, &ExitFilter::default()), [1]);
    rig.assert_consistent();
}

#[test]
fn exits_expire_although_their_queue_keeps_adding_a_few() {
    let mut rig = Rig::default();
    rig.record(QUIET, [ack(1)]);
    rig.now = rig.now.plus_ms(PAGE_SPAN_MS);
    rig.record(QUIET, [ack(2)]);
    let first_due = Timestamp(1 + PAGE_SPAN_MS + limit::HISTORY_MS);

    rig.expire(Timestamp(first_due.0 - 1));
    assert_eq!(rig.sequences(QUIET, &ExitFilter::default()), [1, 2]);
    rig.expire(first_due);
    assert_eq!(rig.sequences(QUIET, &ExitFilter::default()), [2]);

    rig.expire(first_due.plus_ms(PAGE_SPAN_MS + 1));
    assert_eq!(rig.histories, Histories::default());
    rig.assert_consistent();
}

#[test]
fn a_short_disk_takes_all_pages_and_the_history_says_so() {
    let mut rig = Rig::default();
    rig.record(BUSY, (1..=1_000).map(ack));
    let bytes = rig.histories.bytes();

    let dropped = rig.histories.give_way(&mut rig.tables);

    assert_eq!(dropped.ok(), Some(bytes));
    let remaining = rig.search(BUSY, &ExitFilter::default());
    assert_eq!(remaining, (Vec::new(), Timestamp(2)));
    rig.assert_consistent();
}
