//! The progress of one notifier's pending notifications. It is kept in memory: a new leader starts
//! from what the catalog has noted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use millrace_model::Name;
use millrace_model::observe::alarm::AlarmLogEntry;

/// After this many failures the notifications of an alarm let those of other alarms go first.
const TRIES_PER_TURN: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Records that were delivered, or given up with a reason. The catalog may not have noted them.
    pub(super) ended: BTreeMap<u64, Option<String>>,
    /// By record, the addresses that have its e-mail, or refused it for good with a reason.
    pub(super) mailed: BTreeMap<u64, BTreeMap<String, Option<String>>>,
    /// Addresses that the mail server deferred in this round. Their later e-mails wait, too.
    pub(super) deferred: BTreeSet<String>,
    /// By address, how often the server failed. Such addresses are tried last.
    pub(super) server_failures: BTreeMap<String, u32>,
    /// The pause that the endpoint asked for in this round.
    pub(super) retry_after: Duration,
    /// By alarm, the consecutive failures that ended a round.
    pub(super) failures: BTreeMap<Name, u32>,
}

impl Progress {
    /// Begins a round: forgets what is not pending any more, and sorts `records` into the order in
    /// which to try them. Those of one alarm keep their order.
    pub(super) fn begin_round(&mut self, records: &mut [Arc<AlarmLogEntry>]) {
        let numbers: BTreeSet<_> = records.iter().map(|record| record.number).collect();
        let alarms: BTreeSet<_> = records.iter().map(|record| record.alarm.clone()).collect();
        self.ended.retain(|number, _| numbers.contains(number));
        self.mailed.retain(|number, _| numbers.contains(number));
        self.failures.retain(|alarm, _| alarms.contains(alarm));
        self.deferred.clear();
        self.retry_after = Duration::ZERO;

        records
            .sort_by_key(|record| self.failures.get(&record.alarm).unwrap_or(&0) / TRIES_PER_TURN);
    }
}
