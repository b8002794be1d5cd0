//! A redo in a history: the command, what disturbs it, and its repeat.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};

use millrace_tests::{Finished, cli};
use serde_json::Value;

use super::Run;
use crate::counts::number;
use crate::histories::case::Invariant;
use crate::histories::generator::Redo;
use crate::histories::judge::{Observation, judge};
use crate::histories::ledger::Sighting;
use crate::histories::queues::Listing;
use crate::histories::rules::ENTRY;
use crate::histories::timeline::Role;
use crate::repair::left;

/// A binary that lacks a flag runs without it, and so is judged by what it does.
static HELP: LazyLock<String> = LazyLock::new(|| cli("redo --help").ok());

/// About how many messages a consumer takes during a redo.
const RECEIVES: u32 = 8;

struct Command {
    line: String,
    token: Option<String>,
}

/// What a dry run shows about the redo that is to be disturbed.
struct Forecast {
    corrections: usize,
    queues: Vec<String>,
    duration: Duration,
}

impl Run<'_> {
    pub(super) fn redo(&mut self, redo: Redo) {
        self.redos_to_come -= 1;
        let command = self.command(&redo);
        let before = self.read_unaltered_queues();

        let (finished, taken) = self.run_with_disturbances(&command, &redo);
        let after = self.queues.list();
        self.totals.add("redos", 1);

        // A command that fails must keep the other invariants too.
        let report = finished.is_ok().then(|| finished.json());
        if report.is_none() {
            let fault = format!("the redo failed: {}", finished.stderr.trim());
            self.report(vec![(Invariant::Counted, fault)]);
        }

        let seen = Observation {
            redo,
            attempts: self.attempts(&redo),
            fifo_queues: self.queues.fifo_queues(),
            waiting_before: before.messages,
            taken,
            waiting_after: after.messages.clone(),
            counts: report.as_ref().map(left).unwrap_or_default(),
        };
        let violations = judge(&seen, &self.timeline, &mut self.ledger, &mut self.totals);
        self.report(violations);
        for (reason, count) in &seen.counts {
            self.totals.add(format!("reported as {reason}"), *count);
        }

        if report.is_some() {
            self.check_repeat(&command, &redo, &after);
        }
    }

    fn command(&mut self, redo: &Redo) -> Command {
        let number = self.projects.numbers[redo.target.change];
        let mut line = format!("redo {number} --wait 120 --output json");

        let change = &self.timeline.changes[redo.target.change];
        let flag = match redo.target.role {
            Role::Mistake => " --mistake",
            Role::Fix => " --fix",
        };
        let needs_flag = !change.is_rolled_back() && self.timeline.was_edited(change);
        if needs_flag && HELP.contains("--mistake") {
            line.push_str(flag);
        }
        if redo.includes_consumed {
            line.push_str(" --include-consumed");
        }

        if let Some(team) = redo.caller {
            self.note(&format!("with the key of {}", team.name()));
            self.totals.add("redos with the key of one team", 1);
        }
        let token = redo.caller.map(|team| self.projects.token(team));
        Command { line, token }
    }

    fn attempts(&self, redo: &Redo) -> BTreeSet<usize> {
        let mut attempts = BTreeSet::from_iter(redo.attempt);
        if redo.target.role == Role::Fix {
            attempts.extend(self.projects.attempts(redo.target.change));
        }
        attempts
    }

    /// Returns the command's result, and what a consumer took meanwhile.
    ///
    /// No consumer runs while a node is killed, since it may then get both messages.
    fn run_with_disturbances(
        &mut self,
        command: &Command,
        redo: &Redo,
    ) -> (Finished, Vec<Sighting>) {
        let is_cluster = self.cluster.numbers().len() > 1;
        let may_kill = is_cluster && (!self.has_killed || self.random.u8(..4) == 0);
        if !may_kill && !redo.has_consumer {
            return (self.run(command, ""), Vec::new());
        }

        let forecast = self.forecast(command);
        let has_work = forecast.corrections > 0;
        let is_last_chance = !self.has_killed && self.redos_to_come == 0;
        if may_kill && (has_work || is_last_chance) {
            (self.run_with_kill(command, forecast), Vec::new())
        } else if redo.has_consumer && has_work {
            self.run_with_consumer(command, forecast)
        } else {
            (self.run(command, ""), Vec::new())
        }
    }

    fn forecast(&mut self, command: &Command) -> Forecast {
        let began = Instant::now();
        let finished = self.run(command, " --dry-run");
        let mut forecast = Forecast {
            corrections: 0,
            queues: Vec::new(),
            duration: began.elapsed(),
        };

        if finished.is_ok() {
            let report = finished.json();
            forecast.corrections = number(&report["changed"]);
            forecast.queues = self.queues.named_in(&report);
        }
        forecast
    }

    /// A redo of so few events is one step. Half of the disturbed ones get a rate that makes them
    /// take several, and at least a second. Returns the flag for that.
    fn maybe_slow_down(&mut self, forecast: &mut Forecast) -> String {
        if forecast.corrections < 2 || !HELP.contains("--per-second") || self.random.bool() {
            return String::new();
        }

        forecast.duration += Duration::from_secs(1);
        format!(" --per-second {}", forecast.corrections / 2)
    }

    fn run_with_consumer(
        &mut self,
        command: &Command,
        mut forecast: Forecast,
    ) -> (Finished, Vec<Sighting>) {
        let line = format!("{}{}", command.line, self.maybe_slow_down(&mut forecast));
        let operator = &mut self.projects.operator;
        let mut random = self.random.fork();
        let mut taken = Vec::new();

        let finished = thread::scope(|scope| {
            let running = scope.spawn(|| operator.run_as(command.token.as_deref(), &line));
            for _ in 0..2 * RECEIVES {
                thread::sleep(forecast.duration / RECEIVES);
                if running.is_finished() {
                    break;
                }
                if let Some(queue) = random.choice(&forecast.queues) {
                    taken.extend(self.queues.take(queue, 1));
                }
            }
            running.join().expect("the command can be run")
        });

        for Sighting { event, output } in &taken {
            self.note(&format!(
                "meanwhile, a consumer took event {event}: {output}"
            ));
        }
        self.totals.add("messages taken during a redo", taken.len());
        (finished, taken)
    }

    fn run_with_kill(&mut self, command: &Command, mut forecast: Forecast) -> Finished {
        let line = format!("{}{}", command.line, self.maybe_slow_down(&mut forecast));
        let delay = forecast.duration.mul_f32(self.random.f32());
        let leader = self.choose_leader(&forecast.queues);
        let operator = &mut self.projects.operator;

        let finished = thread::scope(|scope| {
            let running = scope.spawn(|| operator.run_as(command.token.as_deref(), &line));
            thread::sleep(delay);
            let moment = if running.is_finished() {
                "after"
            } else {
                "during"
            };

            self.cluster.node(leader).kill_and_restart();
            self.totals
                .add(format!("leaders killed {moment} a redo"), 1);
            running.join().expect("the command can be run")
        });
        self.has_killed = true;
        self.queues.connect(self.cluster);
        self.projects.reconnect(self.cluster);

        // It may end in any way, as long as one repeat finishes.
        if finished.is_ok() {
            return finished;
        }
        self.totals.add("redos that a kill interrupted", 1);
        self.run(command, "")
    }

    /// The node that leads the catalog, the entry topic, or one of these queues.
    fn choose_leader(&mut self, queues: &[String]) -> u64 {
        let group = match (self.random.u8(..5), self.random.choice(queues)) {
            (0, _) => 0,
            (1 | 2, Some(queue)) => self.projects.group("queues", queue),
            _ => self.projects.group("topics", ENTRY),
        };

        let leader = self
            .cluster
            .wait("a leader", |cluster| cluster.leader(group));
        self.note(&format!(
            "killing node {leader}, the leader of group {group}"
        ));
        leader
    }

    fn check_repeat(&mut self, command: &Command, redo: &Redo, before: &Listing) {
        let finished = self.run(command, "");
        let report = serde_json::from_str::<Value>(&finished.stdout).unwrap_or_default();
        let after = self.queues.list();

        let fault = if after != *before {
            "a repeat altered the queues"
        } else if !finished.is_ok() {
            "a repeat failed"
        } else if report["changed"] != 0 {
            "a repeat counts corrections"
        } else {
            return;
        };
        self.report(vec![(Invariant::Repeat, fault.to_owned())]);

        let differences = self.ledger.compare(&[], &after.messages, &self.timeline);
        self.ledger
            .update(differences, redo.target, self.timeline.revision());
    }

    fn run(&mut self, command: &Command, flags: &str) -> Finished {
        let line = format!("{}{flags}", command.line);
        self.projects
            .operator
            .run_as(command.token.as_deref(), &line)
    }
}
