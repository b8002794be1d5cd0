//! Derives the symptoms of nodes and replicas from the facts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::packets::LossyLinks;
use super::{Condition, GroupFacts, NodeFacts, Phase, ReplicaProblem, Role, Symptom, Vitals};
use crate::GroupId;

/// The most entries that a replica may lack when it is promoted to voter, or chosen to lead.
pub const LAG_MAX: u64 = 256;

/// Each publish waits for a sync, so longer ones are worth a warning.
pub const SLOW_SYNC: Duration = Duration::from_millis(50);

/// With longer syncs, a node holds up elections.
pub const VERY_SLOW_SYNC: Duration = Duration::from_millis(300);

/// The deadlines of elections and writes grow with the duration of a sync, up to this one.
pub const TOLERATED_SYNC: Duration = Duration::from_secs(2);

/// A slow disk matters for leadership if another node syncs this many times faster.
const SLOWER_FACTOR: u32 = 4;

/// A disk write counts as late after this time.
pub const LATE_WRITE: Duration = Duration::from_secs(1);

/// A busy machine can delay a write or a poll, but not for this long.
const STALL: Duration = Duration::from_secs(5);

/// All nodes notice within this time that another one has stopped or started.
const CONNECTIONS_SETTLE: Duration = Duration::from_secs(4);

/// The evictions of plugin instances per minute at which a node is reported.
const CONSTANT_EVICTIONS: u64 = 60;

/// The facts about a cluster.
pub(super) struct Facts<'a> {
    nodes: &'a BTreeMap<u64, NodeFacts>,
    groups: &'a BTreeMap<GroupId, GroupFacts>,
    /// For each node, the running nodes from which it is cut off in at least one direction.
    cut_peers: BTreeMap<u64, BTreeSet<u64>>,
    lossy_links: LossyLinks,
}

fn symptom(condition: Condition, text: String) -> Symptom {
    Symptom {
        condition,
        group: None,
        text,
        amount: None,
    }
}

impl<'a> Facts<'a> {
    pub(super) fn new(
        nodes: &'a BTreeMap<u64, NodeFacts>,
        groups: &'a BTreeMap<GroupId, GroupFacts>,
    ) -> Self {
        let mut facts = Self {
            nodes,
            groups,
            cut_peers: BTreeMap::new(),
            lossy_links: LossyLinks::default(),
        };
        facts.lossy_links = LossyLinks::new(facts.reports());

        let settled: BTreeMap<_, _> = facts
            .reports()
            .filter(|(_, vitals)| vitals.connected_for >= CONNECTIONS_SETTLE)
            .collect();
        for (node, vitals) in &settled {
            for (peer, unreached_for) in &vitals.unreached {
                // A TLS handshake needs large packets, so their loss also looks like a cut.
                let is_cut = *unreached_for >= CONNECTIONS_SETTLE
                    && !facts.lossy_links.contains(*node, *peer);
                if is_cut && settled.contains_key(peer) {
                    facts.cut_peers.entry(*node).or_default().insert(*peer);
                    facts.cut_peers.entry(*peer).or_default().insert(*node);
                }
            }
        }
        facts
    }

    fn reports(&self) -> impl Iterator<Item = (u64, &'a Vitals)> + use<'a> {
        let nodes = self.nodes.iter();
        nodes.filter_map(|(node, facts)| Some((*node, facts.vitals.as_ref()?)))
    }

    fn vitals(&self, node: u64) -> Option<&Vitals> {
        self.nodes.get(&node)?.vitals.as_ref()
    }

    fn address(&self, node: u64) -> &str {
        self.nodes
            .get(&node)
            .map_or("its address", |facts| &facts.address)
    }

    /// The symptoms that concern all replicas of a node.
    pub(super) fn of_node(&self, node: u64) -> Vec<Symptom> {
        let Some(vitals) = self.vitals(node) else {
            return vec![
                self.blocked_port(node)
                    .unwrap_or_else(|| self.silence(node)),
            ];
        };

        let mut symptoms = self.cut_links(node);
        for (condition, text) in self.lossy_links.symptoms(node) {
            symptoms.push(symptom(condition, text));
        }
        symptoms.extend(self.slow_disk(node, vitals));
        symptoms.extend(pending_write(node, vitals));

        let mut add = |condition, predicate: &str| {
            symptoms.push(symptom(condition, format!("node {node} {predicate}")));
        };
        match vitals.phase {
            Phase::Serving => {}
            Phase::Loading => add(Condition::Loading, "is loading plugins"),
            Phase::Stopping => add(Condition::Stopping, "is stopping"),
            Phase::RolledBack => add(
                Condition::RolledBack,
                "is fenced off because its log went backwards: it runs on an older copy of its \
                 data",
            ),
        }
        if vitals.is_full {
            add(
                Condition::FullDisk,
                "is rejecting events because its disk is full",
            );
        }
        if vitals.plugin_evictions >= CONSTANT_EVICTIONS {
            let predicate = format!(
                "keeps restarting plugins: it drops {} instances a minute for lack of memory",
                vitals.plugin_evictions
            );
            add(Condition::PluginRestarts, &predicate);
        }
        let is_intact = vitals
            .replicas
            .values()
            .all(|replica| replica.damage.is_none());
        if vitals.repairs > 0 && is_intact {
            add(
                Condition::Repaired,
                "has found and repaired damaged data since its start",
            );
        }

        symptoms.extend(self.recent_trouble(node, vitals));
        symptoms
    }

    /// The symptoms that come from a node's past.
    fn recent_trouble(&self, node: u64, vitals: &Vitals) -> Vec<Symptom> {
        let mut symptoms = Vec::new();
        let mut add = |condition, predicate: &str| {
            symptoms.push(symptom(condition, format!("node {node} {predicate}")));
        };
        if vitals.has_resigned {
            add(
                Condition::Resigned,
                "recently gave up a group, because its entries did not reach the other nodes",
            );
        }
        if self
            .reports()
            .any(|(_, other)| other.failed_transfers.contains(&node))
        {
            add(
                Condition::FailedTransfer,
                "recently failed to take over a group",
            );
        }

        let NodeFacts {
            gaps,
            is_on_probation,
            ..
        } = self.nodes[&node];
        if is_on_probation {
            add(Condition::Probation, "has only just recovered");
        }
        if gaps > 1 {
            let predicate = format!("stopped responding {gaps} times, although it is running");
            add(Condition::Unsteady, &predicate);
        }
        symptoms
    }

    /// A node that nobody can poll shows by its own requests that it runs.
    fn blocked_port(&self, node: u64) -> Option<Symptom> {
        let has_settled = |since: Option<&Duration>| since >= Some(&CONNECTIONS_SETTLE);
        let (witness, _) = self.reports().find(|(_, vitals)| {
            has_settled(vitals.unreached.get(&node)) && has_settled(vitals.callers.get(&node))
        })?;

        let text = format!(
            "node {node} is running and connects to node {witness}, but node {witness} cannot \
             connect to node {node} at {}",
            self.address(node)
        );
        Some(symptom(Condition::Unreachable, text))
    }

    /// A node without a report may still acknowledge the heartbeats of its leaders.
    fn silence(&self, node: u64) -> Symptom {
        let groups = self.groups.values();
        let heartbeats = groups.filter_map(|group| group.members.get(&node)?.is_heard);
        let is_heard_by_all = heartbeats.min() == Some(true);
        let silent_for = self.nodes.get(&node).map(|facts| facts.silent_for);

        if !is_heard_by_all {
            let address = self.address(node);
            let text = format!("node {node} is unreachable from the other nodes at {address}");
            symptom(Condition::Silent, text)
        } else if silent_for >= Some(STALL) {
            let text = format!("node {node} does not respond, although it is running");
            symptom(Condition::Unresponsive, text)
        } else {
            symptom(
                Condition::Late,
                format!("node {node} has not reported its health"),
            )
        }
    }

    fn cut_links(&self, node: u64) -> Vec<Symptom> {
        let Some(peers) = self.cut_peers.get(&node) else {
            return Vec::new();
        };
        let reaches = |from, to| {
            self.vitals(from)
                .is_some_and(|vitals| !vitals.unreached.contains_key(&to))
        };
        let one_way = |from, to| {
            format!(
                "node {from} cannot connect to node {to} at {}",
                self.address(to)
            )
        };

        let mut symptoms = Vec::new();
        for &peer in peers {
            let text = if reaches(peer, node) {
                one_way(node, peer)
            } else if reaches(node, peer) {
                one_way(peer, node)
            } else {
                format!(
                    "nodes {} and {} cannot reach each other",
                    node.min(peer),
                    node.max(peer)
                )
            };
            // One badly connected node must not take all its peers out of service.
            let condition = if self.cut_peers[&peer].len() > peers.len() {
                Condition::MissesPeer
            } else {
                Condition::CutOff
            };
            symptoms.push(symptom(condition, text));
        }
        symptoms
    }

    fn slow_disk(&self, node: u64, vitals: &Vitals) -> Option<Symptom> {
        let sync_time = vitals.sync_time;
        if sync_time <= SLOW_SYNC {
            return None;
        }

        let fastest = self
            .reports()
            .filter_map(|(_, other)| Some(other.last_sync?.max(other.sync_time)))
            .min();
        let condition = if fastest.is_none_or(|fastest| fastest > sync_time / SLOWER_FACTOR) {
            Condition::SlowSyncs
        } else if sync_time < VERY_SLOW_SYNC {
            Condition::SlowDisk
        } else {
            Condition::VerySlowDisk
        };

        let ms = sync_time.as_millis();
        let text = format!("node {node} waits {ms} ms for its disk at each publish");
        Some(symptom(condition, text))
    }

    /// The symptoms that concern only one replica.
    pub(super) fn of_replica(&self, id: GroupId, node: u64) -> Vec<Symptom> {
        let mut symptoms = Vec::new();
        symptoms.extend(self.missing_vote(id, node));
        symptoms.extend(
            self.cut_from_leader(id, node)
                .or_else(|| self.lag(id, node)),
        );

        if let Some(replica) = self
            .vitals(node)
            .and_then(|vitals| vitals.replicas.get(&id))
        {
            if replica.is_halted {
                let text = match replica.damage {
                    Some(_) => format!("node {node} has stopped group {id} at damaged data"),
                    None => format!("group {id} has halted on node {node}"),
                };
                symptoms.push(symptom(Condition::Halted, text));
            }
            match (&replica.damage, &replica.repair_failure) {
                (None, _) => {}
                (Some(damage), None) => {
                    let text = format!("node {node} is repairing damaged data ({damage})");
                    symptoms.push(symptom(Condition::Damaged, text));
                }
                (Some(damage), Some(failure)) => {
                    let text = format!(
                        "node {node} cannot repair damaged data of group {id}: {failure} ({damage})"
                    );
                    symptoms.push(symptom(Condition::Unrepaired, text));
                }
            }
        }

        for symptom in &mut symptoms {
            symptom.group = Some(id);
        }
        symptoms
    }

    fn missing_vote(&self, id: GroupId, node: u64) -> Option<Symptom> {
        let group = &self.groups[&id];
        let members = group.members.values();
        let voters = members.filter(|member| member.role == Role::Voter).count();

        match group.members[&node].role {
            Role::Voter => None,
            Role::Learner if voters < group.wanted_voters => {
                let text = format!(
                    "node {node} is still getting its copy of group {id}, which has {voters} of {} \
                     voters",
                    group.wanted_voters
                );
                Some(symptom(Condition::Joining, text))
            }
            Role::Learner | Role::Observer => {
                let text = format!("node {node} does not vote in group {id}");
                Some(symptom(Condition::NoVote, text))
            }
        }
    }

    fn cut_from_leader(&self, id: GroupId, node: u64) -> Option<Symptom> {
        let group = &self.groups[&id];
        let leader = group.leader?;
        let is_cut_off = self.cut_peers.get(&node)?.contains(&leader)
            && group.members[&node].is_heard == Some(false);

        let text = format!("node {node} is cut off from the leader, node {leader}");
        is_cut_off.then(|| symptom(Condition::Behind, text))
    }

    /// A replica measures its own lag in time, which also covers few but large entries. The
    /// leader's count is more recent, and is all there is for a node of an older release.
    fn lag(&self, id: GroupId, node: u64) -> Option<Symptom> {
        let group = &self.groups[&id];
        let member = group.members[&node];
        let reported = self.vitals(node)?.replicas.get(&id);

        let leader = group.leader.and_then(|leader| group.members.get(&leader));
        let is_counted =
            member.role == Role::Voter && leader.is_some_and(|leader| leader.lag.is_some());
        let lacks_many = is_counted && member.lag.is_none_or(|lag| lag > LAG_MAX);
        let problem = match reported {
            Some(replica) => replica.lapse,
            None => lacks_many.then_some(ReplicaProblem::Behind(member.lag)),
        };

        match problem {
            Some(ReplicaProblem::NoAppends) => {
                let text = format!(
                    "group {id} gets no entries from its leader on node {node}: check that the \
                     other nodes can connect to it at {}",
                    self.address(node)
                );
                Some(symptom(Condition::NoAppends, text))
            }
            Some(ReplicaProblem::Behind(amount)) => {
                let lag = amount
                    .map(|lag| format!(": {lag} entries behind"))
                    .unwrap_or_default();
                let text = format!("group {id} is catching up on node {node}{lag}");
                Some(Symptom {
                    amount,
                    ..symptom(Condition::Behind, text)
                })
            }
            None if lacks_many || (is_counted && member.is_heard == Some(false)) => {
                let text = format!("node {node} lags behind the leader of group {id}");
                Some(symptom(Condition::Late, text))
            }
            None => None,
        }
    }
}

fn pending_write(node: u64, vitals: &Vitals) -> Option<Symptom> {
    // On a slow disk, it is normal for a write to wait for a sync or two.
    let late_after = LATE_WRITE + 2 * vitals.sync_time.min(TOLERATED_SYNC);

    // A write also waits when the disk is full, and then that is the cause.
    let condition = if vitals.writing_for >= STALL && !vitals.is_full {
        Condition::StalledDisk
    } else if vitals.writing_for >= late_after {
        Condition::Late
    } else {
        return None;
    };

    let seconds = vitals.writing_for.as_secs();
    let text = format!("the disk of node {node} has not completed a write for {seconds} s");
    Some(Symptom {
        amount: Some(seconds),
        ..symptom(condition, text)
    })
}
