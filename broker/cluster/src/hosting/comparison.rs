//! Compares a replica's rows with those of the voters, by digests at a common log position.
//!
//! A busy group's positions come from [`crate::raft::sampler`]. In an idle group, all replicas rest
//! at the same one. Each replica judges only itself, and reports the result in its vitals.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::admin::health::{Comparison, Divergence};
use millrace_model::base::digest::{Digest, Digester};
use millrace_model::tables::Row;
use millrace_model::{Fault, GroupId};
use millrace_store::tables::FrozenRows;
use millrace_transport::next_tick;
use tokio::time::{Instant, sleep, sleep_until};

use crate::group::{Group, members};
use crate::node::Node;
use crate::platform;
use crate::raft::sampler::Sample;
use crate::routing::forward::{self, Reply, Request};

/// A group counts as idle if it has applied nothing for one such interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The shortest period of a busy group. Longer ones are powers of two times this, so that replicas
/// with different periods still have positions in common.
const PERIOD_MIN: Duration = Duration::from_secs(if cfg!(simulation) { 5 } else { 30 });

/// An idle group's rows are read again after this time.
const IDLE_PERIOD: Duration = Duration::from_secs(3_600);

/// The rate of a pass. A row counts as its size plus [`ROW_BYTES`], for the work of finding it.
const BYTES_PER_SECOND: u32 = 16 << 20;
const ROW_BYTES: usize = 64;

/// The bytes that one step reads.
const STEP_BYTES: usize = 1 << 20;

/// The pause after a pass is this many times its duration.
const REST_FACTOR: u32 = 20;

/// The digests that a replica keeps for slower ones.
const DIGESTS_MAX: usize = 8;

const RESPONSE_MAX: Duration = Duration::from_secs(1);

/// Only replicas of one release compare their rows.
const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Runs for as long as the replica does.
pub(crate) async fn run(node: Arc<Node>, group: Arc<Group>) {
    let mut schedule = Schedule::default();
    // The digests before this index have been judged.
    let mut first_open = 0;
    loop {
        sleep_until(next_tick(CHECK_INTERVAL)).await;
        stand_as_last_resort(&node, &group).await;

        let Ok((replicas, voters)) = members::settled(&group) else {
            continue;
        };
        if replicas.len() < 2 || group.is_suspended() {
            continue;
        }

        match schedule.digest_if_due(&group).await {
            Ok(Some((index, digest))) => {
                let mut digests = group.digests.lock();
                digests.insert(index, digest);
                if digests.len() > DIGESTS_MAX {
                    digests.pop_first();
                }
                first_open = first_open.min(index);
            }
            Ok(None) => {}
            // Damage is for the verification to report.
            Err(fault) => tracing::debug!(group = %group.id(), %fault, "cannot digest the rows"),
        }

        if let Some(judged) = compare(&node, &group, &voters, first_open).await {
            first_open = judged + 1;
        }
    }
}

/// An outvoted replica stands for no election by itself. But if it has the longest log, no other
/// voter can win before it has led for a moment, and passed its entries on.
async fn stand_as_last_resort(node: &Node, group: &Group) {
    let own = &node.membership().own;
    let is_leaderless = || node.unavailable_reason(&group.status()).is_some();
    if own.may_stand(group.id()) || !is_leaderless() {
        return;
    }

    sleep(CHECK_INTERVAL).await;
    if is_leaderless() && own.has_sound_log(group.id()) && group.is_past_fence() {
        // A failure of Raft is reported by the node.
        let _ = group.raft().trigger().elect(true).await;
    }
}

/// Decides when a replica reads its rows.
#[derive(Default)]
struct Schedule {
    /// The applied index at the last check.
    applied: u64,
    /// The position and the end of the last pass.
    last_pass: Option<(u64, Instant)>,
    /// The pause that the last pass has earned. It depends only on the rows, so replicas agree.
    rest: Duration,
}

impl Schedule {
    /// Returns a log index and the digest of the rows there, if a pass is due.
    async fn digest_if_due(&mut self, group: &Group) -> Result<Option<(u64, Digest)>, Fault> {
        let Some(Sample { index, rows }) = self.sample(group)? else {
            return Ok(None);
        };

        let digested = digest(rows).await;
        self.last_pass = Some((index, Instant::now()));
        let (digest, duration) = digested?;
        self.rest = duration * REST_FACTOR;
        Ok(Some((index, digest)))
    }

    fn sample(&mut self, group: &Group) -> Result<Option<Sample>, Fault> {
        let applied = group.view().applied.load(Ordering::Acquire);
        let is_idle = std::mem::replace(&mut self.applied, applied) == applied && applied > 0;
        let has_rested = match self.last_pass {
            Some((index, at)) if index == applied => at.elapsed() >= self.rest.max(IDLE_PERIOD),
            Some((_, at)) => at.elapsed() >= self.rest,
            None => true,
        };

        let mut period = PERIOD_MIN;
        while period < self.rest {
            period *= 2;
        }

        group.applier().ask(|applier| {
            let sample = applier.sampler.poll(period);
            if sample.is_none() && is_idle && has_rested {
                return Ok(applier.sample_now());
            }
            Ok(sample)
        })
    }
}

/// Reads `rows` at a limited rate. Returns their digest, and the time that this rate allows them.
async fn digest(rows: FrozenRows) -> Result<(Digest, Duration), Fault> {
    let failed = |panic| Fault::new("digest the rows", panic);
    let mut rows = platform::blocking(|| rows.into_rows())
        .await
        .map_err(failed)?;
    let mut digester = Digester::default();
    let mut duration = Duration::ZERO;
    loop {
        let step = platform::blocking(move || {
            let bytes = digest_step(&mut rows, &mut digester);
            (rows, digester, bytes)
        });
        let bytes;
        (rows, digester, bytes) = step.await.map_err(failed)?;
        let bytes = bytes?;

        let pause = Duration::from_secs(bytes as u64) / BYTES_PER_SECOND;
        duration += pause;
        if bytes < STEP_BYTES {
            return Ok((digester.finish(), duration));
        }
        sleep(pause).await;
    }
}

/// Returns the bytes that it has read, which are less than [`STEP_BYTES`] only at the end.
fn digest_step(
    rows: &mut impl Iterator<Item = Result<Row, Fault>>,
    digester: &mut Digester,
) -> Result<usize, Fault> {
    let mut bytes = 0;
    while bytes < STEP_BYTES
        && let Some((key, value)) = rows.next().transpose()?
    {
        digester.row(&key, &value);
        bytes += ROW_BYTES + key.len() + value.len();
    }
    Ok(bytes)
}

/// Compares the digests from the index `first_open` on. Returns the newest index at which a
/// majority agrees.
async fn compare(
    node: &Node,
    group: &Group,
    voters: &BTreeSet<u64>,
    first_open: u64,
) -> Option<u64> {
    let id = group.id();
    let open_digests = group.digests.lock().clone().split_off(&first_open);
    if open_digests.is_empty() {
        return None;
    }

    let requests = voters.iter().map(|voter| digests_of(node, *voter, id));
    let responses = join_all(requests).await;

    let mut disputed_at = None;
    for (index, own) in open_digests.into_iter().rev() {
        let at_index = voters
            .iter()
            .zip(&responses)
            .filter_map(|(voter, digests)| Some((*voter, digests.as_ref()?.get(&index).copied())));
        let comparison = Comparison::of(own, voters, &at_index.collect());
        tracing::debug!(group = %id, index, ?comparison, "compared the rows");

        match comparison {
            Comparison::Agrees => node.note_divergence(id, None),
            Comparison::Outvoted => node.note_divergence(id, Some(Divergence::Outvoted(index))),
            Comparison::Disputed => {
                disputed_at = Some(index);
                continue;
            }
            Comparison::Open => continue,
        }
        return Some(index);
    }

    if let Some(index) = disputed_at {
        node.note_divergence(id, Some(Divergence::Disputed(index)));
    }
    None
}

/// The recent digests of a voter; `None` if it takes no part. Older releases refuse the request.
async fn digests_of(node: &Node, voter: u64, group: GroupId) -> Option<BTreeMap<u64, Digest>> {
    let reply = if voter == node.options().node {
        own_digests(node, group, RELEASE)
    } else {
        let release = RELEASE.to_owned();
        let request = Request::RowDigests { group, release };
        let deadline = Instant::now() + RESPONSE_MAX;
        let response = forward::send_read(node.peers(), voter, &request, deadline).await;
        response.ok()?.0
    };
    match reply {
        Reply::RowDigests(digests) => digests,
        _ => None,
    }
}

/// Responds to [`Request::RowDigests`]. A replica that is set apart has no say, so at most a
/// minority is ever outvoted.
pub(crate) fn own_digests(node: &Node, id: GroupId, release: &str) -> Reply {
    let own = &node.membership().own;
    if release != RELEASE || own.is_set_apart(id) || own.is_rolled_back() {
        return Reply::RowDigests(None);
    }
    Reply::RowDigests(
        node.group(id)
            .ok()
            .map(|group| group.digests.lock().clone()),
    )
}
