//! Serves forwarded client requests, and the peers' own requests for reports, placement and
//! backups.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use millrace_model::log::command::Receive;
use millrace_model::log::outcome::Lease;
use millrace_model::ports::LeasedEvent;
use millrace_model::rollout::backtest::BacktestsWanted;
use millrace_model::{Command, GroupId, Proposal, Query, Revision, Unavailable, base::row};
use tokio::time::Instant;

use super::PeerPort;
use crate::group::members::GroupChange;
use crate::hosting::comparison::own_digests;
use crate::node::Node;
use crate::node::exchange;
use crate::peer::message::{self, cut, length};
use crate::raft::leadership::Leader;
use crate::routing::forward::placement::{PlacementReply, PlacementRequest};
use crate::routing::forward::{Reply, Request, WireQueryResponse};
use crate::{
    admin::version, backup, hosting, node::leaders, observe::mirror, observe::node_reports,
    placement::controller, transfer::delivery_wait, transfer::reservation,
};

/// Upper limit on the wait time of a forwarded receive.
const WAIT_MAX: Duration = Duration::from_secs(millrace_model::limit::WAIT_SECONDS_MAX as u64);

/// Serves a peer's request, and returns the parts of the response.
pub(crate) async fn answer(port: &PeerPort, body: Bytes) -> Vec<Bytes> {
    let served = match message::open::<Request>(&body) {
        Ok((request, follows)) => serve(port, request, follows).await,
        Err(error) => Err(Unavailable::NotReady(error.to_string())),
    };
    let (reply, follows) =
        served.unwrap_or_else(|unavailable| (Reply::Unavailable(unavailable.into()), Vec::new()));
    let mut parts = vec![message::head(&reply)];
    parts.extend(follows);
    parts
}

type Served = Result<(Reply, Vec<Bytes>), Unavailable>;

async fn serve(port: &PeerPort, request: Request, follows: Bytes) -> Served {
    let node = &*port.node;
    let bare = |reply| Ok((reply, Vec::new()));
    match request {
        Request::Commit { group, commands } => commit(node, group, commands, follows).await,
        #[rustfmt::skip]
        Request::Receive { group, receive, wait_ms }
        | Request::ReceivePerKey { group, receive, wait_ms } => {
            lease(node, group, receive, Duration::from_millis(wait_ms)).await
        },
        #[rustfmt::skip]
        Request::SettleAndReceive { group, receive, settle, will_wait }
        | Request::SettleAndReceivePerKey { group, receive, settle, will_wait } => {
            let (outcome, messages) =
                exchange::as_leader(leads(node, group)?, group, settle, receive, will_wait).await?;
            Ok(with_events(messages, |leases, lengths| {
                Reply::SettledAndReceived(outcome, leases, lengths)
            }))
        }
        Request::Query { group, query } => bare(run_query(node, group, query).await?),
        Request::Payloads { group, places } => {
            let events = node.payloads_for_peer(group, &places).await?;
            Ok((Reply::Payloads(events.iter().map(length).collect()), events))
        }
        Request::ReadIndex { group } => bare(read_index(node, group).await?),
        Request::Status { group } => bare(Reply::Status(node.group(group)?.status())),
        Request::Change { group, change } => bare(change_group(node, group, change).await?),
        Request::Prepare { version } => {
            node.membership().formats.record(version)?;
            bare(Reply::Prepared)
        }
        // Boxed, to keep the future small for forwarded events.
        Request::Placement(request) => Box::pin(placement(port, request)).await,
        Request::DiskShortfall => bare(disk_shortfall(node)?),
        Request::PluginLog(query) => bare(Reply::PluginLog(node_reports::own_log(node, &query))),
        Request::Report => bare(Reply::Report(node_reports::own_report(node).await.into())),
        Request::FullReport => bare(node_reports::own_full_report(node).await),
        Request::Halted => bare(Reply::Halted(node_reports::own_halted(node))),
        Request::LacksPlugins(digests) => bare(node_reports::own_lack(node, &digests)),
        Request::Vitals {
            last_mark,
            unreached,
        } => bare(node.respond_to_poll(last_mark, &unreached)),
        Request::BriefVitals => bare(node.respond_briefly()),
        Request::Echo => Ok((Reply::Echo, vec![follows])),
        Request::PostponeChanges(time) => {
            node.postponement.extend(time);
            bare(Reply::Postponed)
        }
        Request::RowDigests { group, release } => bare(own_digests(node, group, &release)),
        Request::Space => bare(Reply::Space(node.remainder())),
        Request::Reserve { revision, bytes } => bare(reserve(node, revision, bytes).await?),
        Request::Links => bare(node_reports::own_links(node)),
        Request::PushAttempts(queue) => bare(node_reports::own_push_attempts(node, queue)),
        Request::PushedEvents(queue) => bare(node_reports::own_pushed_events(node, queue)),
        Request::ResumePushes(queue) => bare(node_reports::resume_own_pushes(node, queue)),
        Request::Refusals => bare(Reply::Refusals(node_reports::own_request_refusals(node))),
        Request::KeyUses => bare(Reply::KeyUses(node.options().key_uses.latest())),
        Request::ChangeScore(step) => bare(node_reports::own_change_score(node, step)),
        Request::MemberScores(step) => bare(node_reports::own_member_scores(node, step)),
        Request::GuardScore(deployment) => bare(node_reports::own_guard_score(node, deployment)),
        Request::WebhookRefusals(topic) => bare(Reply::WebhookRefusals(
            node_reports::own_webhook_refusals(node, topic),
        )),
        Request::Backtests(wanted) => bare(backtests(node, &wanted)),
        Request::FullScore(deployment) => bare(node_reports::own_full_score(node, deployment)),
        Request::Score(deployment) => bare(Reply::Score(node_reports::own_score(node, deployment))),
    }
}

fn backtests(node: &Node, wanted: &BacktestsWanted) -> Reply {
    Reply::Backtests(row::encode_json(&node_reports::own_backtests(node, wanted)))
}

fn disk_shortfall(node: &Node) -> Result<Reply, Unavailable> {
    let lacking = node.log().shortfall()?.to_target;
    Ok(Reply::DiskShortfall { lacking })
}

async fn run_query(node: &Node, group: GroupId, query: Query) -> Result<Reply, Unavailable> {
    let answer = WireQueryResponse::of(leads(node, group)?.query(group, query).await?);
    let not_forwardable =
        || Unavailable::NotReady("each node handles this query itself".to_owned());
    Ok(Reply::Answer(answer.ok_or_else(not_forwardable)?))
}

async fn change_group(
    node: &Node,
    group: GroupId,
    change: GroupChange,
) -> Result<Reply, Unavailable> {
    let group = leads(node, group)?.group(group)?;
    let changed = version::change_members(node, &group, change).await;
    Ok(Reply::Changed(changed))
}

async fn read_index(node: &Node, group: GroupId) -> Result<Reply, Unavailable> {
    let deadline = node.commit_deadline();
    let index = leads(node, group)?.group(group)?.linear(deadline).await?;
    Ok(Reply::Index(index))
}

async fn placement(port: &PeerPort, request: PlacementRequest) -> Served {
    use PlacementRequest as R;
    let node = &*port.node;
    let mut follows = Vec::new();
    let reply = match request {
        R::Claims { seen } => leaders::claims(node, seen).await,
        R::Survey => PlacementReply::Survey(controller::survey(node).await),
        R::Control(control) => port.controller.serve(control).await?,
        R::Excludes { group, node: other } => hosting::excludes(node, group, other).await?,
        R::Flush { group, to } => delivery_wait::flush_as_leader(node, group, &to).await?,
        R::Statistics { group, after } => mirror::page(leads(node, group)?.route(group)?, after),
        R::PauseRelays { group, is_paused } => backup::pause_relays(node.route(group)?, is_paused),
        R::OpenExport { group } => port.exports.open(node, group).await?,
        R::OpenCopy { group, at_least } => port.exports.open_copy(node, group, at_least).await?,
        R::ReadExport(id) => {
            follows.extend(port.exports.read(id).await?);
            PlacementReply::Done
        }
        R::CloseExport(id) => {
            port.exports.close(id);
            PlacementReply::Done
        }
    };
    Ok((Reply::Placement(reply), follows))
}

/// The node, if it leads `group`.
fn leads(node: &Node, group: GroupId) -> Result<&Node, Unavailable> {
    match node.group(group)?.leader() {
        Leader::Local | Leader::SoleVoter => Ok(node),
        Leader::At(_) | Leader::Unknown => Err(Unavailable::NoQuorum),
    }
}

/// Proposes all commands before awaiting any outcome, so that they share one batch.
async fn commit(node: &Node, group: GroupId, commands: Vec<Vec<u32>>, follows: Bytes) -> Served {
    let proposals = proposals(commands, follows);
    let proposals = proposals.map_err(|error| Unavailable::NotReady(error.to_string()))?;

    let node = leads(node, group)?;
    let proposed = proposals.into_iter();
    let proposed: Vec<_> = proposed
        .map(|proposal| node.commit_here(group, proposal))
        .collect();

    let mut outcomes = Vec::with_capacity(proposed.len());
    for outcome in proposed {
        outcomes.push(outcome.await.map_err(Into::into));
    }
    let revision = *node.meta().view().revision.borrow();
    Ok((Reply::Outcomes(outcomes, revision), Vec::new()))
}

/// The commands, each with its payloads.
fn proposals(commands: Vec<Vec<u32>>, follows: Bytes) -> io::Result<Vec<Proposal>> {
    let counts: Vec<_> = commands.iter().map(Vec::len).collect();
    let mut parts = cut(follows, commands.into_iter().flatten())?.into_iter();
    let proposal = |count: usize| {
        // Each command has `count` parts: its encoding, and then its payloads.
        let command = match parts.next() {
            Some(command) if count > 0 => command,
            _ => return Err(io::ErrorKind::InvalidData.into()),
        };

        let command = Command::decode(&command).map_err(io::Error::other)?;
        let payloads = parts.by_ref().take(count - 1).collect();
        Ok(Proposal { command, payloads })
    };
    counts.into_iter().map(proposal).collect()
}

async fn lease(node: &Node, group: GroupId, receive: Receive, wait: Duration) -> Served {
    let until = Instant::now() + wait.min(WAIT_MAX);
    match leads(node, group)?.receive(group, receive, until).await? {
        Err(refusal) => Ok((Reply::Refused(refusal), Vec::new())),
        Ok(messages) => Ok(with_events(messages, Reply::Received)),
    }
}

fn with_events(
    messages: Vec<LeasedEvent>,
    reply: impl FnOnce(Vec<Lease>, Vec<u32>) -> Reply,
) -> (Reply, Vec<Bytes>) {
    let (leases, events): (Vec<_>, Vec<_>) = messages
        .into_iter()
        .map(|message| (message.lease, message.event))
        .unzip();
    (reply(leases, events.iter().map(length).collect()), events)
}

async fn reserve(node: &Node, revision: Revision, bytes: u64) -> Result<Reply, Unavailable> {
    Box::pin(reservation::grant(node, revision, bytes)).await?;
    Ok(Reply::Reserved)
}
