//! Rules of format 2 that only large numbers of entries reach.

use millrace_model::jobs::job::JobState;
use millrace_model::log::command::{Adopt, CatalogUpdate, Settle, SettleVerb, StartRedrive};
use millrace_model::{
    Command, EntryMetadata, FormatVersion, Lane, Outcome, Proposal, Query, QueryResponse,
    QueueConfig, QueueKind, Revision, Timestamp, limit,
};

use super::{QUEUE, receive, send, send_marked};
use crate::world::Group;

const AT: Timestamp = Timestamp(1_000);

fn group(kind: QueueKind) -> Group {
    let mut group = super::group(&QueueConfig {
        kind,
        ..QueueConfig::default()
    });
    let version = FormatVersion(2);
    let adopt = Adopt {
        revision: Revision(2),
        after: Revision(1),
        changes: vec![CatalogUpdate::Format { version }],
    };
    group.run(AT, Command::Adopt(adopt));
    group
}

#[test]
fn a_receive_drops_a_bounded_number_of_expired_entries() {
    for kind in [QueueKind::Standard, QueueKind::Fifo] {
        let mut group = group(kind);
        let count = limit::RECEIVE_EXPIRED_MAX + 1;
        let expired = EntryMetadata {
            expires_at: Some(AT),
            ..EntryMetadata::default()
        };
        send_marked(&mut group, AT.0, count, 1, None, vec![expired; count]);
        send(&mut group, AT.0, 1, None, 1);
        assert_eq!(receive(&mut group, AT.0, 7), []);
        let stats = group.machine.queue_stats(QUEUE).unwrap();
        assert_eq!(stats.totals.expired, count as u64 - 1);
        let leases = receive(&mut group, AT.0, 7);
        let sequences: Vec<_> = leases.iter().map(|it| it.receipt.sequence).collect();
        assert_eq!(sequences, [count as u64 + 1]);
        group.check();
    }
}

#[test]
fn a_redrive_task_examines_each_entry_once_and_counts_it_as_work() {
    let mut group = group(QueueKind::Standard);
    // Entries that were sent directly have no source to go back to.
    send(&mut group, AT.0, 2 * limit::TICK_WORK_MAX + 5, None, 1);
    let start = StartRedrive {
        queue: QUEUE,
        to: None,
        per_second: Some(10),
        max: None,
    };
    group.run(AT, start.into());
    for work in [limit::TICK_WORK_MAX as u64, limit::TICK_WORK_MAX as u64, 5] {
        assert_eq!(group.run(AT, Command::Tick), Outcome::Ticked { work });
        group.reopen();
    }
    let QueryResponse::Redrives(tasks) = group.machine.query(&Query::Redrives(QUEUE)).unwrap()
    else {
        panic!("a queue has redrives");
    };
    assert_eq!(tasks[0].state, JobState::Failed);
}

#[test]
fn resting_entries_do_not_count_as_leases() {
    let mut group = group(QueueKind::Fifo);
    for key in 0..=limit::QUEUE_LEASED_MAX / 1_000 {
        let marks = EntryMetadata {
            lane: Some(Lane(key)),
            ..EntryMetadata::default()
        };
        send_marked(&mut group, AT.0, 1_000, 1, None, vec![marks; 1_000]);
        let leases = receive(&mut group, AT.0, 1_000);
        assert_eq!(leases.len(), 1_000, "key {key}");
        let delay_ms = Some(3_600_000);
        let receipts = leases.iter().map(|lease| lease.receipt);
        let nack = Settle::all(QUEUE, receipts, SettleVerb::Nack { delay_ms });
        group.apply_unchecked(AT, &[Proposal::bare(nack.into())]);
    }
    group.check();
}
