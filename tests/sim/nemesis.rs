//! Fault injection. Nodes stop, or crash and lose or tear unsynced writes, and then restart. Links
//! slow down or are cut: one way, singly or in a ring. Disks fill up, slow down and flip bits.
//! Clocks are skewed, or are days off at a start, and leadership is transferred.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use millrace_model::ports::MemberChange;
use millrace_store::simulation::{self, Loss};
use turmoil::Sim;

use crate::client::{below, percent};
use crate::finite::Disks;
use crate::growth::Risk;
use crate::node::{FULL_DISK_BYTES, USED_UP_DISK_BYTES, host};
use crate::scene::{Phase, SimulationState};
use crate::schedules::POWER_MS;

/// The longest time between two faults.
const PAUSE_MS: u64 = 2_500;

/// The longest duration of a fault.
const FAULT_MS: u64 = 4_000;

/// The minimum duration of a degradation, so that the nodes detect it and react.
const SICKNESS_MS: u64 = 7_000;

/// The approximate duration of a move.
const MOVE_MS: u64 = 300;

/// The maximum clock skew.
const SKEW_MS_MAX: u64 = 20_000;

/// The errors of a clock at a start. A day ends the retention of topics, and five that of queues.
const WRONG_CLOCK_HOURS: [i64; 4] = [-120, -8, 30, 120];

/// Injects faults, and ends them when they are due.
pub(crate) struct Nemesis {
    scene: Rc<SimulationState>,
    next_ms: u64,
    /// When each node that is down restarts.
    down: BTreeMap<u64, u64>,
    /// When the network partition heals.
    cut_until: Option<u64>,
    slow_until: Option<u64>,
    /// The node with a very slow disk, and when it recovers.
    crawling: Option<(u64, u64)>,
    /// The one node whose old records get damaged, so that each has a good copy.
    rotting: Option<u64>,
    /// The one node that may start with a wrong clock, so that the others are a majority.
    mistimed: Option<u64>,
    /// When each full disk gets free space again.
    full: BTreeMap<u64, u64>,
    latency: Duration,
    /// The nodes that are running or will restart.
    hosts: BTreeSet<u64>,
    /// The node that is being replaced, and its replacement.
    replacing: Option<(u64, u64)>,
    pub(crate) faults: u64,
}

impl Nemesis {
    pub(crate) fn new(scene: &Rc<SimulationState>, latency: Duration) -> Self {
        let nemesis = Self {
            scene: Rc::clone(scene),
            next_ms: 0,
            down: BTreeMap::new(),
            cut_until: None,
            slow_until: None,
            crawling: None,
            rotting: None,
            mistimed: None,
            full: BTreeMap::new(),
            latency,
            hosts: (1..=scene.nodes).collect(),
            replacing: None,
            faults: 0,
        };

        // Crash some nodes during their first start, which may leave any partial state.
        let some = nemesis.hosts.iter().filter(|_| percent(30));
        some.for_each(|node| {
            let _ = nemesis.crash_soon(*node);
        });
        nemesis
    }

    /// Starts and ends the faults that are due after one step of the simulation.
    pub(crate) fn step(&mut self, sim: &mut Sim<'_>, now_ms: u64) {
        self.go_on(sim);
        self.retire(sim);
        self.bury(sim, now_ms);
        self.empty(now_ms);
        if self.scene.disks_run_out() {
            self.scene.log("the disks have run out");
            for node in &self.hosts {
                simulation::limit_free_space(*node, Some(USED_UP_DISK_BYTES));
                self.full.insert(*node, now_ms);
            }
        }
        self.heal(sim, now_ms);

        // Faults matter most during a move, so often schedule the next one inside it.
        if self.scene.move_began.take() && percent(50) {
            self.next_ms = self.next_ms.min(now_ms + below(MOVE_MS));
        }
        if self.scene.phase.get() == Phase::Load && now_ms >= self.next_ms {
            self.next_ms = now_ms + 200 + below(PAUSE_MS);
            self.harm(sim, now_ms);
        }
    }

    /// Ends all faults. In half of the runs, all nodes then lose power for about two minutes, which
    /// the simulation skips.
    pub(crate) fn end(&mut self, sim: &mut Sim<'_>, now_ms: u64) {
        self.heal(sim, now_ms);
        if percent(50) {
            for node in &self.hosts {
                let loss = self.crash_soon(*node);
                simulation::crash(*node, loss);
            }
            self.bury(sim, now_ms);
            self.scene.log("the power is off for minutes");
            self.scene.off_ms.set(POWER_MS - now_ms);
        }
        let (from_ms, _) = self.scene.scheduled_ms.get();
        let until_ms = now_ms + self.scene.off_ms.get();
        self.scene.scheduled_ms.set((from_ms, until_ms));
    }

    /// Marks the nodes that have stopped, or whose disks have died, as down for a random time.
    fn bury(&mut self, sim: &mut Sim<'_>, now_ms: u64) {
        for node in self.hosts.clone() {
            if self.down.contains_key(&node) {
                continue;
            }
            if simulation::is_dead(node) {
                self.scene.log(format!("node {node} is dead"));
                sim.crash(host(node).as_str());
            } else if !self.has_stopped(sim, node) {
                continue;
            }
            self.down.insert(node, now_ms + 50 + below(FAULT_MS));
        }
    }

    /// Whether the node has completed a requested stop. Nodes never stop on their own.
    fn has_stopped(&self, sim: &mut Sim<'_>, node: u64) -> bool {
        self.scene.stopping.borrow().contains(&node) && !sim.is_host_running(host(node).as_str())
    }

    fn heal(&mut self, sim: &mut Sim<'_>, now_ms: u64) {
        let peace = self.scene.phase.get() == Phase::Drain;
        if peace {
            for node in &self.hosts {
                simulation::set_slow(*node, 0);
                simulation::set_skew(*node, 0);
            }
        }

        let is_due = |until: u64| peace || now_ms >= until;
        if self.cut_until.is_some_and(is_due) {
            self.cut_until = None;
            self.scene.log("the network is whole");
            self.pairs(|one, other| sim.repair(one, other));
        }
        if let Some((node, _)) = self.crawling.take_if(|(_, until)| is_due(*until)) {
            simulation::set_slow(node, 0);
        }
        if self.slow_until.is_some_and(is_due) {
            self.slow_until = None;
            let latency = self.latency;
            self.pairs(|one, other| sim.set_link_max_message_latency(one, other, latency));
        }

        let due: Vec<_> = self
            .down
            .iter()
            .filter(|(_, until)| is_due(**until))
            .map(|(node, _)| *node)
            .collect();
        for node in due {
            self.down.remove(&node);
            self.scene
                .stopping
                .borrow_mut()
                .retain(|other| *other != node);
            if !peace {
                self.mistime(node);
            }
            simulation::revive(node);
            self.scene.log(format!("node {node} starts"));
            sim.bounce(host(node).as_str());
        }
    }

    /// Sometimes sets the clock of a node that is about to start hours or days wrong.
    fn mistime(&mut self, node: u64) {
        if self.scene.nodes < 3 || percent(50) || *self.mistimed.get_or_insert(node) != node {
            return;
        }
        let choice = usize::try_from(below(WRONG_CLOCK_HOURS.len() as u64)).unwrap();
        let hours = WRONG_CLOCK_HOURS[choice];
        self.scene
            .log(format!("the clock of node {node} is {hours} h off"));
        simulation::set_skew(node, hours * 3_600_000);
    }

    /// Frees space on the full disks whose fault has ended.
    fn empty(&mut self, now_ms: u64) {
        if self.scene.disks.get().are_full() {
            return;
        }
        let peace = self.scene.phase.get() == Phase::Drain;
        let is_due = |_: &u64, until: &mut u64| peace || now_ms >= *until;
        for (node, _) in self.full.extract_if(.., is_due) {
            self.scene
                .log(format!("the disk of node {node} has room again"));
            simulation::limit_free_space(node, None);
        }
    }

    fn fill(&mut self, node: u64, now_ms: u64) {
        if self.scene.disks.get().are_full() {
            return;
        }
        self.scene.log(format!("the disk of node {node} is full"));
        simulation::limit_free_space(node, Some(FULL_DISK_BYTES));
        self.full.insert(node, now_ms + 1_000 + below(2 * FAULT_MS));
    }

    fn harm(&mut self, sim: &mut Sim<'_>, now_ms: u64) {
        self.faults += 1;
        let node = self.any();
        self.grow(sim);
        match below(17) {
            15..=16 => self.rot(node),
            14 => self.cut_one_link(sim, node, now_ms),
            13 => self.crawl(node, now_ms),
            12 if percent(20) => {
                let all = self.hosts.clone();
                all.into_iter().for_each(|node| self.fill(node, now_ms));
            }
            12 => self.fill(node, now_ms),
            10 => {
                let ms = if percent(50) { 0 } else { below(150) };
                self.scene
                    .log(format!("each sync of node {node} takes {ms} ms more"));
                simulation::set_slow(node, ms);
            }
            11 => self.replace(sim, node),
            0..=2 => self.crash(node),
            3 => self.hosts.iter().for_each(|node| self.crash(*node)),
            4 => {
                self.scene.log(format!("node {node} is to stop"));
                self.scene.stopping.borrow_mut().push(node);
            }
            5..=6 => self.cut(sim, now_ms),
            7 => self.slow(sim, now_ms),
            8 => {
                // A group's time never goes back, so no lease expires until the clock catches up.
                let ms = i64::try_from(below(2 * SKEW_MS_MAX)).unwrap() - SKEW_MS_MAX.cast_signed();
                self.scene
                    .log(format!("the clock of node {node} is {ms} ms off"));
                simulation::set_skew(node, ms);
            }
            _ => self.transfer(node),
        }
    }

    /// With balancing on, sometimes starts a node that joins, or destroys a disk.
    fn grow(&mut self, sim: &mut Sim<'_>) {
        let Some(risk) = self.scene.growth.borrow().risk else {
            return;
        };
        let (node, is_intact) = (self.any(), self.scene.growth.borrow().dead.is_none());
        if self.hosts.len() < 9 && percent(10) {
            let new = self.scene.next_number.get();
            self.scene.next_number.set(new + 1);
            self.scene.log(format!("node {new} joins"));
            self.scene.growth.borrow_mut().joiners.insert(new);
            self.hosts.insert(new);
            crate::run::add_host(sim, &self.scene, new);
        } else if risk == Risk::DeadDisk && is_intact && percent(20) && self.scene.may_lose(node) {
            let mut growth = self.scene.growth.borrow_mut();
            growth.dead = Some(node);
            growth.gone.insert(node);
        }
    }

    /// Shuts down the hosts of drained nodes and dead disks.
    fn retire(&mut self, sim: &mut Sim<'_>) {
        let gone = &self.scene.growth.borrow().gone & &self.hosts;
        for node in gone {
            self.scene.log(format!("node {node} is gone"));
            self.hosts.remove(&node);
            self.down.remove(&node);
            sim.crash(host(node).as_str());
        }
    }

    fn any(&self) -> u64 {
        let nodes = self.hosts.len() as u64;
        let at = usize::try_from(below(nodes)).unwrap();
        *self.hosts.iter().nth(at).unwrap()
    }

    /// Starts to replace a member permanently with a new node.
    fn replace(&mut self, sim: &mut Sim<'_>, node: u64) {
        let is_member = self.scene.members.borrow().contains(&node);
        if self.replacing.is_some() || !is_member || self.scene.change.borrow().is_some() {
            return;
        }
        // A new node whose disk is full before it has the data could never take over.
        if self.scene.disks.get() != Disks::Ample {
            return;
        }
        let risk = self.scene.growth.borrow().risk;
        if risk.is_some_and(|it| it != Risk::Eviction || !self.scene.may_lose(node)) {
            return;
        }

        let new = self.scene.next_number.get();
        self.scene.next_number.set(new + 1);
        self.scene
            .log(format!("node {new} is to take the place of node {node}"));
        self.replacing = Some((node, new));
        *self.scene.change.borrow_mut() = Some(MemberChange::Remove { node });
        self.hosts.insert(new);
        crate::run::add_host(sim, &self.scene, new);
    }

    /// Continues a replacement: once the old node is removed, stops its host and adds the new node.
    fn go_on(&mut self, sim: &mut Sim<'_>) {
        let Some((old, new)) = self.replacing else {
            return;
        };
        if self.scene.change.borrow().is_some() {
            return;
        }
        self.replacing = None;
        self.hosts.remove(&old);
        self.down.remove(&old);
        sim.crash(host(old).as_str());
        self.scene.log(format!("node {old} is gone"));
        let address = format!("{}:7441", host(new));
        *self.scene.change.borrow_mut() = Some(MemberChange::Add { node: new, address });
    }

    fn crash(&self, node: u64) {
        if self.down.contains_key(&node) {
            return;
        }
        let loss = self.crash_soon(node);
        if percent(30) {
            simulation::crash(node, loss);
        }
    }

    /// Makes the disk of `node` die at one of its next writes. Returns the kind of data loss.
    fn crash_soon(&self, node: u64) -> Loss {
        let loss = match below(4) {
            0 => Loss::Nothing,
            1 => Loss::Everything,
            _ => Loss::Torn,
        };
        let changes = if percent(30) { 0 } else { below(60) };
        self.scene.log(format!(
            "node {node} is to die after {changes} changes, losing {loss:?}"
        ));
        simulation::crash_after(node, changes, loss);
        loss
    }

    fn cut(&mut self, sim: &mut Sim<'_>, now_ms: u64) {
        if self.cut_until.is_some() {
            return;
        }
        self.cut_until = Some(now_ms + 300 + below(FAULT_MS));
        let alone = self.any();
        let others = self.hosts.iter().copied().filter(|node| *node != alone);
        match below(4) {
            0 => {
                self.scene.log(format!("node {alone} is cut off"));
                others.for_each(|other| sim.partition(host(alone).as_str(), host(other).as_str()));
            }
            1 => {
                self.scene.log(format!("node {alone} is not heard"));
                others.for_each(|other| {
                    sim.partition_oneway(host(alone).as_str(), host(other).as_str())
                });
            }
            2 => {
                self.scene.log(format!("node {alone} hears nothing"));
                others.for_each(|other| {
                    sim.partition_oneway(host(other).as_str(), host(alone).as_str())
                });
            }
            _ => {
                self.scene.log("each node is not heard by the next one");
                let nexts = self.hosts.iter().cycle().skip(1);
                for (node, next) in self.hosts.iter().zip(nexts) {
                    sim.partition_oneway(host(*node).as_str(), host(*next).as_str());
                }
            }
        }
    }

    fn cut_one_link(&mut self, sim: &mut Sim<'_>, node: u64, now_ms: u64) {
        let other = self.any();
        if self.cut_until.is_some() || other == node {
            return;
        }
        self.cut_until = Some(now_ms + SICKNESS_MS + below(FAULT_MS));
        self.scene
            .log(format!("nodes {node} and {other} cannot reach each other"));
        sim.partition(host(node).as_str(), host(other).as_str());
    }

    fn crawl(&mut self, node: u64, now_ms: u64) {
        if self.crawling.is_some() {
            return;
        }
        let ms = 600 + below(2_400);
        self.crawling = Some((node, now_ms + SICKNESS_MS + below(FAULT_MS)));
        self.scene
            .log(format!("each sync of node {node} takes up to {ms} ms"));
        simulation::set_slow(node, ms);
    }

    fn rot(&mut self, node: u64) {
        if self.scene.growth.borrow().risk == Some(Risk::SingleReplica) {
            return;
        }
        let node = *self.rotting.get_or_insert(node);
        self.scene
            .log(format!("a bit of an old record flips on node {node}"));
        simulation::rot(node);
    }

    fn slow(&mut self, sim: &mut Sim<'_>, now_ms: u64) {
        let (node, ms) = (self.any(), 30 + below(400));
        self.slow_until = Some(now_ms + FAULT_MS);
        self.scene
            .log(format!("the links of node {node} take up to {ms} ms"));
        let latency = Duration::from_millis(ms);
        for other in self.hosts.iter().copied().filter(|other| *other != node) {
            sim.set_link_max_message_latency(host(node).as_str(), host(other).as_str(), latency);
        }
    }

    fn transfer(&self, node: u64) {
        self.scene.log(format!("node {node} is to lead"));
        self.scene.leader_wanted.set(Some(node));
    }

    fn pairs(&self, mut call: impl FnMut(&str, &str)) {
        for one in &self.hosts {
            for other in self.hosts.range(one + 1..) {
                call(&host(*one), &host(*other));
            }
        }
    }
}
