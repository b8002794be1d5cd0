//! Prometheus metrics, read at each scrape from counters in the log, tables and groups.

mod page;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use crate::group::Group;
use crate::node::Node;
use crate::observe::metrics::page::{Family, Page, counter, gauge, time};

/// The metrics of log, tables, groups and peers.
pub(crate) struct Metrics(pub(crate) Arc<Node>);

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Collector for Metrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let page = &mut Page(encoder);
        let node = &*self.0;
        log(page, node)?;
        tables(page, node)?;
        payloads(page, node)?;
        groups(page, node)?;
        outboxes(page, node)?;
        peers(page, node)?;
        placement(page, node)?;
        members(page, node)
    }
}

#[rustfmt::skip]
fn log(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let space = node.log().space();
    let log = node.log().metrics().read();
    if let Ok(used) = node.log().disk_used() {
        page.one(gauge("millrace_disk_free_ratio", "Free share of the disk that holds the log, 0 to 1."), 1.0 - used as f64 / 1e6)?;
    }
    page.one(gauge("millrace_log_free_bytes", "Bytes that can be written to the log without a new segment."), space.free_bytes)?;
    page.one(gauge("millrace_log_full", "1 if the disk has no space for the log or the tables and publishes are rejected, otherwise 0."), u64::from(node.is_full()))?;
    let syncs = node.log().metrics().syncs().read();
    page.time(time("millrace_log_sync_duration_seconds", "Duration of fdatasync calls on the log."), &syncs)?;
    page.one(counter("millrace_log_syncs", "Deprecated: the count of millrace_log_sync_duration_seconds."), syncs.count)?;
    page.one(counter("millrace_log_sync_seconds", "Deprecated: the sum of millrace_log_sync_duration_seconds."), syncs.sum)?;
    page.one(counter("millrace_log_records", "Records written to the log."), log.records)?;
    page.one(counter("millrace_log_written_bytes", "Bytes written to the log."), log.bytes_written)?;
    page.one(gauge("millrace_log_segments_live", "Segments of the log in use."), log.segments_live)?;
    page.one(gauge("millrace_log_segments_free", "Preallocated spare segments of the log."), log.segments_free)?;
    page.one(counter("millrace_log_segments_recycled", "Segments of the log that were recycled."), log.segments_recycled)?;
    page.one(gauge("millrace_log_cache_bytes", "Bytes of recent log entries held in memory."), log.cache_bytes)?;
    page.one(counter("millrace_log_disk_reads", "Reads of log entries that were not in memory."), log.disk_reads)
}

#[rustfmt::skip]
fn tables(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let tables = node.tables().metrics().read();
    page.one(counter("millrace_tables_flushes", "Flushes of changed rows from memory to the tables on disk."), tables.flushes)?;
    page.one(counter("millrace_tables_flush_seconds", "Time spent in flushes of the tables."), tables.flush_time.as_secs_f64())?;
    page.one(counter("millrace_tables_rows_written", "Rows written to the tables on disk, removals included."), tables.rows_written)?;
    page.one(counter("millrace_tables_rows_elided", "Rows that were inserted and removed in memory and never written to disk."), tables.rows_elided)?;
    page.one(gauge("millrace_tables_overlay_bytes", "Bytes of changed rows in memory that the next flush writes."), tables.overlay_bytes)?;
    page.one(counter("millrace_tables_stalls", "Times that applying log entries waited for a flush of the tables."), tables.stalls)?;
    page.one(counter("millrace_tables_syncs", "Syncs of the tables to disk."), tables.syncs)?;
    page.one(gauge("millrace_tables_journals", "Journal files of the tables; a value that stays above 3 means that flushes are behind."), tables.journals)
}

#[rustfmt::skip]
fn payloads(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let bytes: u64 = node.log().segments().iter().map(|segment| segment.bytes).sum();
    let used = node.payloads_used();
    let moved = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    page.one(gauge("millrace_log_bytes", "Bytes of records in the segments of the log that are in use."), bytes)?;
    page.one(gauge("millrace_log_referred_bytes", "Bytes of events in the log that queues and topics still refer to, counted once for each reference."), used.referred_bytes)?;
    page.one(gauge("millrace_spilled_payloads", "Events stored outside the log, since they outlived their segment."), used.outside.payloads)?;
    page.one(gauge("millrace_spilled_bytes", "Bytes of events stored outside the log."), used.outside.bytes)?;
    page.one(counter("millrace_spill_segments", "Segments of the log that were emptied by moving their events out."), moved(&node.moved().segments))?;
    page.one(counter("millrace_spill_payloads", "Events moved out of the log."), moved(&node.moved().payloads))?;
    page.one(counter("millrace_spill_bytes", "Bytes of events moved out of the log."), moved(&node.moved().bytes))
}

/// A family with one sample for each group.
type GroupFamily<N> = (Family, fn(&Group) -> N);

#[rustfmt::skip]
const COUNTS: [GroupFamily<u64>; 16] = [
    (counter("millrace_group_carried_deliveries", "Deliveries that this node relayed to other groups."),
     |group| group.view().carried.load(Ordering::Relaxed)),
    (gauge("millrace_group_leaving_queues", "Queues of the group that are moving to another group."),
     |group| group.view().departures.borrow().len() as u64),
    (counter("millrace_group_handed_over_entries", "Messages of moving queues that this node handed over to another group."),
     |group| group.view().handed_over.load(Ordering::Relaxed)),
    (counter("millrace_group_dropped_deliveries", "Deliveries from other groups whose queue or subscription was deleted in the meantime."),
     |group| group.view().dropped.load(Ordering::Relaxed)),
    (gauge("millrace_group_kept_bytes", "Bytes of events retained by the topics of the group."),
     |group| group.view().kept_bytes.load(Ordering::Relaxed)),
    (gauge("millrace_group_history_bytes", "Bytes of the histories of the group's queues."),
     |group| group.view().history_bytes.load(Ordering::Relaxed)),
    (gauge("millrace_group_applied_index", "Index of the last log entry that this node applied."),
     |group| group.view().applied.load(Ordering::Acquire)),
    (gauge("millrace_group_is_leader", "1 on the leader of the group, otherwise 0."),
     |group| u64::from(group.is_leader())),
    (gauge("millrace_group_waiting_commands", "Commands waiting to be batched."),
     |group| group.load().waiting() as u64),
    (counter("millrace_group_batches", "Batches of commands proposed to the group."),
     |group| group.load().batches.load(Ordering::Relaxed)),
    (counter("millrace_group_commands", "Commands proposed to the group."),
     |group| group.load().proposed.load(Ordering::Relaxed)),
    (counter("millrace_group_piggybacked_receives", "Waiting receives proposed in the same batch as the event that they waited for."),
     |group| group.load().piggybacked.load(Ordering::Relaxed)),
    (counter("millrace_group_snapshots_built", "Snapshots of the group built on this node."),
     |group| group.view().built.count.load(Ordering::Relaxed)),
    (counter("millrace_group_snapshots_installed", "Snapshots received from another node and installed on this one."),
     |group| group.view().installed.count.load(Ordering::Relaxed)),
    (counter("millrace_group_snapshot_build_nanoseconds", "Deprecated: use millrace_group_snapshot_build_seconds_total."),
     |group| group.view().built.nanos.load(Ordering::Relaxed)),
    (counter("millrace_group_snapshot_install_nanoseconds", "Deprecated: use millrace_group_snapshot_install_seconds_total."),
     |group| group.view().installed.nanos.load(Ordering::Relaxed)),
];

#[rustfmt::skip]
const TIMES: [GroupFamily<Duration>; 2] = [
    (counter("millrace_group_snapshot_build_seconds", "Time spent building snapshots."),
     |group| Duration::from_nanos(group.view().built.nanos.load(Ordering::Relaxed))),
    (counter("millrace_group_snapshot_install_seconds", "Time spent installing snapshots."),
     |group| Duration::from_nanos(group.view().installed.nanos.load(Ordering::Relaxed))),
];

fn groups(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let family = gauge(
        "millrace_waiting_receives",
        "Receives in progress on this node, including long polls.",
    );
    page.one(family, node.waiters().waiting() as u64)?;
    for (family, value) in COUNTS {
        let sample = |group: Arc<Group>| ([("group", group.id().0)], value(&group));
        page.many(family, node.groups().map(sample))?;
    }
    for (family, value) in TIMES {
        let sample = |group: Arc<Group>| ([("group", group.id().0)], value(&group).as_secs_f64());
        page.many(family, node.groups().map(sample))?;
    }
    let family = time(
        "millrace_group_commit_seconds",
        "Time from the proposal of a batch of commands until it was committed and applied.",
    );
    let sample = |group: Arc<Group>| ([("group", group.id().0)], group.load().commits.read());
    page.times(family, node.groups().map(sample))
}

/// The deliveries waiting to be relayed to other groups.
fn outboxes(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let outboxes = || {
        let of_group = |group: Arc<Group>| {
            let from = group.id();
            let others = node
                .data_routes()
                .into_iter()
                .filter(move |to| to.id() != from);
            others.map(move |to| {
                let outbox = group.view().outbox(to.id());
                (
                    [("group", from.0), ("to", to.id().0)],
                    outbox.rows(),
                    outbox.bytes,
                )
            })
        };
        node.data().into_iter().flat_map(of_group)
    };

    let family = gauge(
        "millrace_outbox_deliveries",
        "Deliveries waiting to be relayed from the group to another group.",
    );
    page.many(family, outboxes().map(|(labels, rows, _)| (labels, rows)))?;

    let family = gauge(
        "millrace_outbox_bytes",
        "Bytes of the events waiting to be relayed to another group, counted once per delivery.",
    );
    page.many(family, outboxes().map(|(labels, _, bytes)| (labels, bytes)))
}

fn peers(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let family = gauge(
        "millrace_peers_connected",
        "Other nodes that this node has a connection to.",
    );
    page.one(family, node.peers().connected() as u64)?;
    let family = counter(
        "millrace_peer_calls",
        "Calls to other nodes, by kind and by whether they got a response.",
    );
    let counters = &node.peers().counters;
    let kinds = [
        ("control", &counters.control),
        ("entries", &counters.entries),
        ("requests", &counters.requests),
    ];
    let samples = kinds.into_iter().flat_map(|(kind, [answered, not])| {
        [("answered", answered), ("unanswered", not)].map(|(result, count)| {
            let labels = [("kind", kind), ("result", result)];
            (labels, count.load(Ordering::Relaxed))
        })
    });
    page.many(family, samples)
}

/// Raft terms, and the replication lag of each member of the groups that this node leads.
fn members(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let statuses: Vec<_> = node.groups().map(|group| group.status()).collect();
    let family = gauge(
        "millrace_group_term",
        "Raft term of the group; each election increases it.",
    );
    let samples = statuses.iter();
    let samples = samples.map(|status| ([("group", status.id.0)], status.term));
    page.many(family, samples)?;

    let family = gauge(
        "millrace_group_lag_entries",
        "Replication lag of a member in log entries, as seen by the leader of the group.",
    );
    let local = node.membership().own.node;
    let lags = statuses.iter().flat_map(|status| {
        let local_member = status.members.iter().find(|member| member.node == local);
        let last = local_member.and_then(|member| member.match_index);
        let lag = move |last: u64| {
            status.members.iter().map(move |member| {
                let lag = last.saturating_sub(member.match_index.unwrap_or(0));
                let labels = [("group", u64::from(status.id.0)), ("member", member.node)];
                (labels, lag)
            })
        };
        last.map(lag).into_iter().flatten()
    });
    page.many(family, lags)
}

fn placement(page: &mut Page<'_>, node: &Node) -> fmt::Result {
    let family = gauge(
        "millrace_halted_replicas",
        "Replicas on this node that have halted at a bad log entry.",
    );
    page.one(
        family,
        node.routes()
            .iter()
            .filter(|route| route.bad_entry().is_some())
            .count() as u64,
    )?;

    let family = gauge("millrace_replicas", "Replicas of data groups on this node.");
    page.one(family, node.data().len() as u64)
}
