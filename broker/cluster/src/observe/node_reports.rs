//! Collects unreplicated data from every node: plugin logs, deployment scores, backtests and node
//! statistics.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;
use millrace_machine::Outbox;
use millrace_model::config::link::Activity;
use millrace_model::observe::key_uses::LastUses;
use millrace_model::observe::metric::{GroupStats, NodeStats, ReceiverStats};
use millrace_model::observe::plugin_log::{LogQuery, NodeLog};
use millrace_model::observe::push_status::PushHistory;
use millrace_model::observe::refusals::{RefusalCounts, RefusalsByTopic};
use millrace_model::observe::report::{Counts, Report, Usage};
use millrace_model::ports::GroupStatus;
use millrace_model::rollout::backtest::{BacktestTask, BacktestsWanted};
use millrace_model::rollout::change::ChangeScore;
use millrace_model::rollout::score::{DeploymentId, Score};
use millrace_model::{Feature, GroupId, QueueId, Revision, Timestamp, TopicId};
use tokio::time::Instant;

use crate::group::Group;
use crate::node::Node;
use crate::platform;
use crate::raft::apply::Applier;
use crate::routing::forward::{self, Reply, Request};

/// Timeout for a request to another node.
const RESPONSE_MAX: Duration = Duration::from_secs(1);

/// The plugin log of this node; empty if no plugin runs here.
pub(crate) fn own_log(node: &Node, query: &LogQuery) -> NodeLog {
    let log = node.options().plugin_log.as_ref();
    log.map_or_else(NodeLog::default, |log| log.read(node.options().node, query))
}

/// The score of a deployment on this node; empty when no plugin runs here.
pub(crate) fn own_score(node: &Node, deployment: DeploymentId) -> Score {
    let scores = node.options().scores.as_ref();
    scores.map_or_else(Score::default, |scores| scores.score(deployment))
}

pub(crate) fn own_full_score(node: &Node, deployment: DeploymentId) -> Reply {
    let score = own_score(node, deployment);
    let newly_failed = score.newly_failed;
    let timers = score.timers;
    match timers.fired {
        0 => Reply::FullScore {
            score,
            newly_failed,
        },
        _ => Reply::TimedScore {
            score,
            newly_failed,
            timers,
        },
    }
}

pub(crate) fn own_guard_score(node: &Node, deployment: DeploymentId) -> Reply {
    let mut score = own_score(node, deployment);
    Reply::GuardScore {
        newly_failed: score.newly_failed,
        timers: score.timers,
        hazards: std::mem::take(&mut score.hazards),
        score: Box::new(score),
    }
}

/// The plugin logs of all members, by node; `None` for an unreachable one.
pub(crate) async fn logs(node: &Node, query: LogQuery) -> BTreeMap<u64, Option<NodeLog>> {
    let local = own_log(node, &query);
    let read = |reply| match reply {
        Reply::PluginLog(log) => Some(log),
        _ => None,
    };
    collect_from_members(node, local, Request::PluginLog(query), read).await
}

/// The scores of a deployment on all members, by node; `None` for an unreachable one.
pub(crate) async fn scores(node: &Node, deployment: DeploymentId) -> BTreeMap<u64, Option<Score>> {
    let local = own_score(node, deployment);
    let read = |reply| match reply {
        Reply::FullScore {
            score,
            newly_failed,
        } => Some(Score {
            newly_failed,
            ..score
        }),
        Reply::TimedScore {
            score,
            newly_failed,
            timers,
        } => Some(Score {
            newly_failed,
            timers,
            ..score
        }),
        Reply::GuardScore {
            score,
            newly_failed,
            timers,
            hazards,
        } => Some(Score {
            newly_failed,
            timers,
            hazards,
            ..*score
        }),
        // Older nodes count only totals, whose difference is a lower bound.
        Reply::Score(score) => Some(Score {
            newly_failed: score.to.failed.saturating_sub(score.from.failed),
            ..score
        }),
        _ => None,
    };

    let request = if node.catalog().has(Feature::Guards) {
        Request::GuardScore(deployment)
    } else if node.catalog().has(Feature::MoveQueries) {
        Request::FullScore(deployment)
    } else {
        Request::Score(deployment)
    };
    collect_from_members(node, local, request, read).await
}

pub(crate) fn own_lack(node: &Node, digests: &[String]) -> Reply {
    let plugins = node.options().plugins.get().and_then(Weak::upgrade);
    Reply::LacksPlugins(
        plugins.is_some_and(|plugins| digests.iter().any(|digest| plugins.lacks(digest))),
    )
}

/// Whether the members lack one of the components; `None` for an unreachable one.
pub(crate) async fn lacks_plugins(
    node: &Node,
    digests: Vec<String>,
) -> BTreeMap<u64, Option<bool>> {
    let read = |reply| match reply {
        Reply::LacksPlugins(lacks) => Some(lacks),
        _ => None,
    };
    let local = read(own_lack(node, &digests)) == Some(true);
    collect_from_members(node, local, Request::LacksPlugins(digests), read).await
}

/// The backtests of this node.
pub(crate) fn own_backtests(node: &Node, wanted: &BacktestsWanted) -> Vec<BacktestTask> {
    let backtests = node.options().backtests.as_ref();
    backtests.map_or_else(Vec::new, |backtests| backtests.query(wanted))
}

/// The backtests of all members, by node; `None` for an unreachable one.
pub(crate) async fn backtests(
    node: &Node,
    wanted: BacktestsWanted,
) -> BTreeMap<u64, Option<Vec<BacktestTask>>> {
    let local = own_backtests(node, &wanted);
    let read = |reply| match reply {
        Reply::Backtests(tasks) => serde_json::from_slice(&tasks).ok(),
        _ => None,
    };
    collect_from_members(node, local, Request::Backtests(wanted), read).await
}

/// The push attempts of all members, by node; `None` for an unreachable one.
pub(crate) async fn push_attempts(
    node: &Node,
    queue: QueueId,
) -> BTreeMap<u64, Option<PushHistory>> {
    let local = node.options().push_status.history(queue);
    if !node.catalog().has(Feature::PushAttempts) {
        return local_only(node, local);
    }

    let read = |reply| match reply {
        Reply::PushAttempts(history) => Some(history),
        Reply::PushedEvents(history, ids) => Some(history.with_event_ids(ids)),
        _ => None,
    };
    let request = if node.catalog().has(Feature::Pressure) {
        Request::PushedEvents(queue)
    } else {
        Request::PushAttempts(queue)
    };
    collect_from_members(node, local, request, read).await
}

pub(crate) fn own_push_attempts(node: &Node, queue: QueueId) -> Reply {
    Reply::PushAttempts(node.options().push_status.history(queue))
}

pub(crate) fn own_pushed_events(node: &Node, queue: QueueId) -> Reply {
    let history = node.options().push_status.history(queue);
    let ids = history.event_ids();
    Reply::PushedEvents(history, ids)
}

pub(crate) fn resume_own_pushes(node: &Node, queue: QueueId) -> Reply {
    node.options().push_status.resume(queue);
    Reply::PushesResumed
}

/// Ends the pauses of a push queue on all members that can be reached.
pub(crate) async fn resume_pushes(node: &Node, queue: QueueId) {
    resume_own_pushes(node, queue);
    collect_from_members(node, (), Request::ResumePushes(queue), |_| Some(())).await;
}

/// The publishes that this node has recently refused whole.
pub(crate) fn own_request_refusals(node: &Node) -> RefusalsByTopic {
    let now = Timestamp(platform::time_of_day_ms());
    node.options().request_refusals.by_topic(now)
}

/// The recently refused publishes of all members, by node; `None` for an unreachable one.
pub(crate) async fn request_refusals(node: &Node) -> BTreeMap<u64, Option<RefusalsByTopic>> {
    let local = own_request_refusals(node);
    if !node.catalog().has(Feature::Pressure) {
        return local_only(node, local);
    }

    let read = |reply| match reply {
        Reply::Refusals(counts) => Some(counts),
        _ => None,
    };
    collect_from_members(node, local, Request::Refusals, read).await
}

/// The recent webhook refusals of this node.
pub(crate) fn own_webhook_refusals(node: &Node, topic: TopicId) -> RefusalCounts {
    let now = Timestamp(platform::time_of_day_ms());
    node.options().webhook_refusals.of(topic, now)
}

/// The recent webhook refusals of all members, by node; `None` for an unreachable one.
pub(crate) async fn webhook_refusals(
    node: &Node,
    topic: TopicId,
) -> BTreeMap<u64, Option<RefusalCounts>> {
    let local = own_webhook_refusals(node, topic);
    if !node.catalog().has(Feature::RefusalQueries) {
        return local_only(node, local);
    }

    let read = |reply| match reply {
        Reply::WebhookRefusals(counts) => Some(counts),
        _ => None,
    };
    collect_from_members(node, local, Request::WebhookRefusals(topic), read).await
}

/// The uses of expiring keys on all members, by node; `None` for an unreachable one.
pub(crate) async fn key_uses(node: &Node) -> BTreeMap<u64, Option<LastUses>> {
    let local = node.options().key_uses.latest();
    let read = |reply| match reply {
        Reply::KeyUses(uses) => Some(uses),
        _ => None,
    };
    collect_from_members(node, local, Request::KeyUses, read).await
}

pub(crate) fn own_change_score(node: &Node, step: Revision) -> Reply {
    Reply::ChangeScore(Box::new(node.options().change_scores.get(step)))
}

pub(crate) fn own_member_scores(node: &Node, step: Revision) -> Reply {
    let mut score = node.options().change_scores.get(step);
    let members = std::mem::take(&mut score.members);
    Reply::MemberScores(Box::new(score), members)
}

/// The scores of a change's step on all members, by node; `None` for an unreachable one.
pub(crate) async fn change_scores(
    node: &Node,
    step: Revision,
) -> BTreeMap<u64, Option<ChangeScore>> {
    let local = node.options().change_scores.get(step);
    let read = |reply| match reply {
        Reply::ChangeScore(score) => Some(*score),
        Reply::MemberScores(score, members) => Some(ChangeScore { members, ..*score }),
        _ => None,
    };

    let request = if node.catalog().has(Feature::Guards) {
        Request::MemberScores(step)
    } else {
        Request::ChangeScore(step)
    };
    collect_from_members(node, local, request, read).await
}

/// The link activity of this node, as a reply to a peer.
pub(crate) fn own_links(node: &Node) -> Reply {
    Reply::Links(serde_json::to_vec(&*node.options().push_status.links.lock()).unwrap_or_default())
}

/// The link activity of all members, by node; `None` for an unreachable one.
pub(crate) async fn links(node: &Node) -> BTreeMap<u64, Option<BTreeMap<u64, Activity>>> {
    let local = node.options().push_status.links.lock().clone();
    let read = |reply| match reply {
        Reply::Links(json) => serde_json::from_slice(&json).ok(),
        _ => None,
    };
    collect_from_members(node, local, Request::Links, read).await
}

/// The halted replicas of this node, each with the reason.
pub(crate) fn own_halted(node: &Node) -> BTreeMap<GroupId, String> {
    let routes = node.routes();
    let halted = routes
        .iter()
        .filter_map(|route| Some((route.id(), route.bad_entry()?.to_string())));
    halted.collect()
}

/// The halted replicas of this node, plus those of other nodes for the leaderless `groups`. A
/// follower does not halt if its leader halted before announcing the commit of the bad entry.
pub(crate) async fn halted(node: &Node, groups: &[GroupStatus]) -> BTreeMap<GroupId, String> {
    let mut halted = own_halted(node);
    let is_unexplained =
        |group: &GroupStatus| group.leader.is_none() && !halted.contains_key(&group.id);
    if !groups.iter().any(is_unexplained) || !node.catalog().has(Feature::MoveQueries) {
        return halted;
    }

    let mut peers = Vec::from_iter(node.membership().members.get().keys().copied());
    peers.retain(|peer| *peer != node.options().node && node.peers().reaches(*peer));
    let deadline = Instant::now() + RESPONSE_MAX;
    let requests = peers
        .into_iter()
        .map(|peer| forward::ask(node.peers(), peer, &Request::Halted, Vec::new(), deadline));

    let is_leaderless = |id: &GroupId| {
        groups
            .iter()
            .any(|group| group.id == *id && group.leader.is_none())
    };
    for response in join_all(requests).await {
        if let Ok((Reply::Halted(remote), _)) = response {
            for (id, reason) in remote.into_iter().filter(|(id, _)| is_leaderless(id)) {
                halted.entry(id).or_insert(reason);
            }
        }
    }
    halted
}

/// Builds this node's report.
pub(crate) async fn own_report(node: &Node) -> Report {
    let groups = node.statuses();
    let certificates = node.options().certificates.as_ref();
    let ends = certificates.and_then(|certificates| certificates.first_end());
    let scores = node.options().scores.as_ref();
    let usage = usage(node);
    let writing = node.log().metrics().writing_for();
    let commits = node.groups();
    let commits = commits.map(|group| (group.id(), group.load().commits.spent()));

    let mut report = Report {
        at: Timestamp(platform::time_of_day_ms()),
        started_at: node.started_at(),
        node: NodeStats {
            up: 1,
            ready: node
                .reasons(&groups, &node.health(&groups))
                .is_empty()
                .into(),
            // A full disk reports as full whatever its free share: the rest is kept for acks.
            disk_used: match node.is_full() {
                true => NodeStats::DISK_FULL,
                false => node.log().disk_used().unwrap_or_default(),
            },
            certificate_ends: ends.unwrap_or_default(),
            sync_micros: u64::try_from(writing.as_micros()).unwrap_or(u64::MAX),
            memory: usage.memory_bytes,
            files: usage.open_files * 1_000_000 / usage.open_files_max.max(1),
            ..NodeStats::default()
        },
        usage,
        commits: commits.collect(),
        receivers: receivers(node),
        counts: scores.map_or_else(Counts::default, |scores| scores.counts()),
        ..Report::default()
    };

    // Only its leader reports on a group, so that nothing is counted twice.
    for group in node.groups().filter(|group| group.is_leader()) {
        report.groups.push((group.id(), group_stats(&group)));

        let subscriptions = |applier: &mut Applier| {
            let machine = &applier.machine;
            let cursors = machine.cursors();
            let cursors = cursors.map(|(id, cursor, last)| (id, cursor.lag(last), cursor.missed));
            Ok((machine.parked_events().collect(), cursors.collect()))
        };
        // The error can be ignored, since a group that has failed stops the node.
        let result = group.applier().call_blocking(subscriptions).await;
        let (parked, cursors): (Vec<_>, Vec<_>) = result.unwrap_or_default();
        report.parked.extend(parked);
        report.cursor_lags.extend(cursors);
    }
    report
}

/// As [`own_report`], with the counts that the wire form of a report lacks.
pub(crate) async fn own_full_report(node: &Node) -> Reply {
    let report = own_report(node).await;
    let topics = report.counts.topics.iter();
    let fed = topics.filter(|(_, arrivals)| arrivals.forwarded > 0);
    let forwarded = Vec::from_iter(fed.map(|(topic, arrivals)| (*topic, arrivals.forwarded)));
    Reply::FullReport(Box::new(report), forwarded)
}

/// This node's use of system resources.
fn usage(node: &Node) -> Usage {
    Usage {
        syncs: node.log().metrics().syncs().spent(),
        ..(node.options().usage)()
    }
}

/// The receiver stats of each queue on this node, including failing pushes.
fn receivers(node: &Node) -> BTreeMap<QueueId, ReceiverStats> {
    let mut receivers = node.waiters().stats();
    for queue in node.options().push_status.failing() {
        receivers.entry(queue).or_default().push_fails = 1;
    }
    receivers
}

/// The stats of a group that this node leads.
fn group_stats(group: &Group) -> GroupStats {
    let status = group.status();
    let indexes = status
        .members
        .iter()
        .map(|member| member.match_index.unwrap_or(0));
    let highest = indexes.clone().max().unwrap_or(0);
    let lowest = indexes.min().unwrap_or(0);
    let outboxes = group.view().outboxes.borrow();
    GroupStats {
        has_leader: 1,
        lag_entries: highest - lowest,
        waiting: group.load().waiting() as u64,
        outbox: outboxes.values().map(Outbox::rows).sum(),
        ..GroupStats::default()
    }
}

/// The reports of all members, by node; `None` for an unreachable one.
pub(crate) async fn reports(node: &Node) -> BTreeMap<u64, Option<Report>> {
    let here = node.options().node;
    let members = node.membership().members.get();
    let others = members.keys().copied().filter(|member| *member != here);
    let requests = others.map(|member| async move { (member, report_of(node, member).await) });
    let mut reports: BTreeMap<_, _> = join_all(requests).await.into_iter().collect();
    reports.insert(here, Some(own_report(node).await));
    reports
}

async fn report_of(node: &Node, member: u64) -> Option<Report> {
    let before = platform::time_of_day_ms();
    let request = if node.catalog().has(Feature::FieldChanges) {
        Request::FullReport
    } else {
        Request::Report
    };
    let (mut report, forwarded) = match ask(node, member, &request).await? {
        Reply::Report(report) => (report, Vec::new()),
        Reply::FullReport(report, forwarded) => (report, forwarded),
        _ => return None,
    };
    for (topic, events) in forwarded {
        report.counts.topics.entry(topic).or_default().forwarded = events;
    }

    let after = platform::time_of_day_ms();
    report.node.clock_offset = apart(report.at.0, before, after) * 1_000;
    Some(*report)
}

/// The minimum offset between this clock and another one, which read `at` at some moment between
/// `before` and `after`.
fn apart(at: u64, before: u64, after: u64) -> u64 {
    before.saturating_sub(at).max(at.saturating_sub(after))
}

/// The result of a query that other members may not understand yet: they count as unreachable.
fn local_only<T>(node: &Node, local: T) -> BTreeMap<u64, Option<T>> {
    let members = node.membership().members.get();
    let mut results: BTreeMap<_, _> = members.keys().map(|member| (*member, None)).collect();
    results.insert(node.options().node, Some(local));
    results
}

/// Sends `request` to all other members, and `read`s each response. The result for this node is
/// `local`, and `None` for a member that is unreachable or responds with something else.
async fn collect_from_members<T>(
    node: &Node,
    local: T,
    request: Request,
    read: fn(Reply) -> Option<T>,
) -> BTreeMap<u64, Option<T>> {
    let here = node.options().node;
    let mut results = BTreeMap::from([(here, Some(local))]);
    let members = node.membership().members.get();
    let others = members.keys().copied().filter(|member| *member != here);
    let requests = others.map(|member| {
        let request = &request;
        async move { (member, ask(node, member, request).await.and_then(read)) }
    });
    results.extend(join_all(requests).await);
    results
}

pub(crate) async fn ask(node: &Node, member: u64, request: &Request) -> Option<Reply> {
    if !node.peers().reaches(member) {
        return None;
    }
    let deadline = Instant::now() + RESPONSE_MAX;
    let response = forward::send_read(node.peers(), member, request, deadline);
    response.await.ok().map(|(reply, _)| reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_response_gives_a_less_precise_clock_offset() {
        assert_eq!(apart(1_000, 900, 1_100), 0);
        assert_eq!(apart(1_000, 1_300, 1_400), 300);
        assert_eq!(apart(1_000, 0, 400), 600);
    }
}
