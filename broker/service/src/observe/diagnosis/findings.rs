//! The rules that turn the facts about a queue into findings.

mod failing;
mod limits;
mod push;
mod stuck;

use millrace_model::catalog::Queue;
use millrace_model::config::queue::{Overflow, QueueCounters};
use millrace_model::jobs::cursor::BlockReason;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::push_status::PushHistory;
use millrace_model::{Account, Advice, CliCommand, Name, Timestamp, limit};

use super::most_received::MostReceived;
use super::throughput::{Throughput, number};

/// After messages have waited this many seconds, the queue counts as having no consumer.
pub(super) const WAITED_MIN: u64 = 45;

/// Consumers are behind if messages wait this many seconds; shorter waves are usual.
pub(super) const BEHIND_MIN: u64 = 10;

/// Slower changes are not reported, in messages a second.
const GROWTH_MIN: f64 = 0.5;

/// A queue is nearly full from this share of a limit on.
const NEARLY_FULL: f64 = 0.8;

/// The size of the next event is unknown, so a byte limit counts as reached at this share.
const BYTES_FULL: f64 = 0.98;

const MAKE_SPACE: &str = "Consume messages, or raise `max_entries` or `max_bytes` of the queue.";

/// What is known of a queue.
pub(super) struct Facts<'q> {
    pub(super) queue: &'q Queue,
    /// The account that short names belong to.
    pub(super) account: Account,
    pub(super) counters: QueueCounters,
    /// The counters of each partition.
    pub(super) partitions: Vec<QueueCounters>,
    pub(super) most_received: MostReceived,
    /// Whether the queue has `max_leased_per_key`, and no key below it has a ready message.
    pub(super) are_keys_full: bool,
    /// Whether dead letters come here.
    pub(super) has_letters: bool,
    /// Whether other messages have come here too.
    pub(super) has_others: bool,
    /// The queues that they come from, as far as the caller may see them.
    pub(super) letters_of: Vec<String>,
    /// The subscriptions that bring much more than before.
    pub(super) jumped: Vec<String>,
    /// The subscriptions that are blocked or throttled.
    pub(super) stalled: Vec<(String, BlockReason)>,
    /// The topics that refuse what the queue refuses, as far as the caller may see them.
    pub(super) refusing: Vec<String>,
    pub(super) flow: Throughput,
    pub(super) pushes: PushHistory,
    pub(super) now: Timestamp,
}

/// The finding of a queue whose group is unavailable.
pub(super) fn no_leader(queue: &Queue) -> Finding {
    let group = queue.group;
    let text = format!(
        "Group {group}, which holds the queue, is unavailable: a majority of its replicas cannot \
         be reached. Messages can be neither sent nor received."
    );
    let evidence = Evidence {
        names: vec![group.to_string()],
        ..Evidence::default()
    };
    let status = CliCommand::new("cluster status");
    let fix = Advice::new("{} shows which nodes are missing.", [status]);
    finding(Cause::NoLeader, Severity::Bad, text, evidence).with(fix)
}

impl Facts<'_> {
    /// All findings, the worst first. There is always one.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let delivery = match &self.queue.settings.config.push {
            Some(push) => self.push_findings(push),
            None => self.consumer_findings(),
        };
        let general = [
            self.full_partition().or_else(|| self.capacity()),
            self.letters(),
            self.dying(),
            self.expiring(),
            self.stalled(),
            self.jumped(),
            self.moving(),
        ];

        let mut findings: Vec<_> = general.into_iter().flatten().chain(delivery).collect();
        findings.sort_by_key(|finding| (finding.severity, finding.code));
        if findings.is_empty() {
            findings.push(self.calm());
        }
        findings
    }

    /// The findings about the consumers of a queue that does not push.
    fn consumer_findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();

        // If a setting holds messages back, the consumers are not to blame for the backlog.
        if let Some(limited) = self.flow_control() {
            findings.push(limited);
        } else {
            findings.extend(self.blocked_keys().or_else(|| self.receivers()));
            findings.extend(self.leased_limit().or_else(|| self.holding()));
            findings.extend(self.growing());
        }

        findings.extend(self.again());
        findings.extend(self.poison());
        findings
    }

    /// Builds `millrace queue VERB` for a queue, which may belong to another account.
    fn command(&self, verb: &str, queue: &Name) -> CliCommand {
        self.command_line(&format!("queue {verb}"), queue)
    }

    fn command_line(&self, words: &str, queue: &Name) -> CliCommand {
        let (account, name) = Account::split(queue.as_str());
        CliCommand::new(words)
            .account(account.unwrap_or(self.account))
            .operands(&[name])
    }

    /// How long the oldest ready message has waited, without the time that it was delayed.
    fn age(&self) -> u64 {
        let age = self.counters.oldest_ready_age_seconds.unwrap_or(0);
        age.min(self.flow.ready_seconds().unwrap_or(age))
    }

    /// A partition has only its share of the limits, so it can be full while the queue is not.
    fn full_partition(&self) -> Option<Finding> {
        let count = self.partitions.len() as u64;
        if count <= 1 {
            return None;
        }

        let config = &self.queue.settings.config;
        let reaches = |used: u64, queue_max: Option<u64>, share: f64| {
            queue_max.is_some_and(|max| number(used) >= share * number(max.div_ceil(count)))
        };
        let index = self.partitions.iter().position(|partition| {
            reaches(partition.entries(), config.max_entries, 1.0)
                || reaches(partition.bytes, config.max_bytes, BYTES_FULL)
        })?;

        let text = format!("Partition {index} is full: it has 1/{count} of the queue's limits.");
        Some(finding(Cause::Full, Severity::Bad, text, Evidence::default()).with(MAKE_SPACE))
    }

    /// Reports a queue that is full or nearly full, and what then happens to new events.
    fn capacity(&self) -> Option<Finding> {
        let config = &self.queue.settings.config;
        let share = |used: u64, max: Option<u64>| max.map_or(0.0, |max| number(used) / number(max));
        let entries_share = share(self.counters.entries(), config.max_entries);
        let bytes_share = share(self.counters.bytes, config.max_bytes);
        let ratio = entries_share.max(bytes_share);
        if ratio < NEARLY_FULL {
            return None;
        }

        let mut evidence = Evidence {
            ratio: Some(ratio),
            ..Evidence::default()
        };
        let is_full = entries_share >= 1.0 || bytes_share >= BYTES_FULL;
        let (code, severity, text) = if !is_full {
            let percent = (ratio * 100.0).floor();
            let text = format!("The queue is {percent} % full.");
            (Cause::NearlyFull, Severity::Warn, text)
        } else if config.overflow == Overflow::DropOldest {
            let text = "The queue is full: each new event deletes the oldest message.";
            (Cause::DropsOldest, Severity::Warn, text.to_owned())
        } else if let Some(target) = self.overflow_target() {
            evidence.names = vec![target.to_string()];
            let text = format!(
                "The queue is full: new deliveries go to its dead-letter queue {target}, and \
                 sends are refused."
            );
            (Cause::Overflows, Severity::Warn, text)
        } else {
            evidence.names.clone_from(&self.refusing);
            (Cause::Full, Severity::Bad, self.refusal_text(entries_share))
        };
        Some(finding(code, severity, text, evidence).with(MAKE_SPACE))
    }

    /// Describes a full queue that refuses events.
    fn refusal_text(&self, entries_share: f64) -> String {
        let names = self.refusing.join(", ");
        let topics = if !names.is_empty() {
            format!(" These topics deliver to it and refuse events too: {names}.")
        } else if entries_share > 1.0 && !self.has_letters {
            " It is over its limit, which does not stop topics in other groups, or the rest of a \
             split body."
                .to_owned()
        } else {
            String::new()
        };
        format!("The queue is full and refuses new events.{topics}")
    }

    fn overflow_target(&self) -> Option<&Name> {
        let config = &self.queue.settings.config;
        let rule = config.dead_letter.as_ref()?;
        (config.overflow == Overflow::DeadLetter).then_some(&rule.queue)
    }

    /// Whether messages have been ready for a while, and none was received.
    fn is_unattended(&self) -> bool {
        self.counters.ready > 0
            && self.counters.leased == 0
            && self.age().min(self.flow.idle_seconds()) >= WAITED_MIN
            && !self.has_letters
    }

    /// Reports that no consumer receives the ready messages.
    fn receivers(&self) -> Option<Finding> {
        if !self.is_unattended() {
            return None;
        }

        let ready = self.counters.ready;
        let age = self.age();
        // The samples can reach back before the queue's creation.
        let lifetime = self.now.since(self.queue.settings.created_at) / 1_000;
        let idle = self.flow.idle_seconds().min(lifetime);

        let evidence = Evidence {
            seconds: Some(age),
            ..counted(ready)
        };
        let text = format!(
            "No consumer is receiving: {} ready, the oldest for {}, and none was received for {}.",
            are(ready),
            time(age),
            time(idle)
        );
        let fix = Advice::new(
            "Start a consumer, or inspect the messages with {}.",
            [self.command("peek", &self.queue.name)],
        );
        Some(finding(Cause::NoReceivers, Severity::Bad, text, evidence).with(fix))
    }

    fn leased_limit(&self) -> Option<Finding> {
        let leased = self.counters.leased;
        if leased < limit::QUEUE_LEASED_MAX {
            return None;
        }

        let text = format!(
            "{} leased, which is the limit: no more can be received.",
            are(leased)
        );
        let fix = "Consumers must ack or nack the messages that they hold.";
        Some(finding(Cause::LeasedLimit, Severity::Bad, text, counted(leased)).with(fix))
    }

    /// Reports the dead letters that wait in this queue.
    fn letters(&self) -> Option<Finding> {
        let ready = self.counters.ready;
        if !self.has_letters || ready == 0 {
            return None;
        }

        let from = match self.letters_of.join(" or ") {
            names if names.is_empty() => names,
            names => format!(" from {names}"),
        };
        let text = if self.has_others {
            format!(
                "Unhandled: up to {}{from}, or other messages.",
                letters(ready)
            )
        } else {
            format!("Unhandled: {}{from}.", letters(ready))
        };

        let evidence = Evidence {
            names: self.letters_of.clone(),
            ..counted(ready)
        };
        let fix = Advice::new(
            "Find out why they failed with {}, then retry them with {}.",
            [
                self.command("dead-letters", &self.queue.name),
                self.command_line("retry --dead", &self.queue.name),
            ],
        );
        Some(finding(Cause::DeadLetters, Severity::Warn, text, evidence).with(fix))
    }

    /// Reports the messages of this queue that have recently become dead letters.
    fn dying(&self) -> Option<Finding> {
        let (recent, seconds) = self
            .flow
            .recent()
            .filter(|(recent, _)| recent.dead_lettered > 0)?;
        let rule = self.queue.settings.config.dead_letter.as_ref()?;
        let count = recent.dead_lettered;

        let text = format!("{} within {}.", became(count), time(seconds));
        let evidence = Evidence {
            seconds: Some(seconds),
            names: vec![rule.queue.to_string()],
            ..counted(count)
        };
        let fix = Advice::new(
            "{} shows them with the reasons, unless a retry or redo has removed them since.",
            [self.command("peek", &rule.queue)],
        );
        Some(finding(Cause::DeadLettersGrow, Severity::Warn, text, evidence).with(fix))
    }

    /// Reports a backlog that grows although consumers receive.
    fn growing(&self) -> Option<Finding> {
        let growth = self.flow.growth();
        let (recent, _) = self.flow.recent()?;
        if growth <= GROWTH_MIN || self.age() < BEHIND_MIN || recent.received == 0 {
            return None;
        }

        let text = format!(
            "Messages arrive faster than they are acked: the queue grows by {growth:.1} per \
             second."
        );
        let evidence = Evidence {
            per_second: Some(growth),
            ..Evidence::default()
        };
        let too_slow = finding(Cause::ReceiversSlower, Severity::Warn, text, evidence);
        Some(
            too_slow.with(match self.queue.settings.config.flow_control() {
                Some(_) => "Run more consumers, or raise the queue's limit on leased messages.",
                None => "Run more consumers, or let each receive more messages at once.",
            }),
        )
    }

    fn stalled(&self) -> Option<Finding> {
        let ((first, block_reason), others) = self.stalled.split_first()?;

        let others = match others.len() {
            0 => String::new(),
            count => format!(" Other subscriptions that are held up: {count}."),
        };
        let BlockReason { code, detail, .. } = block_reason;
        let text = format!("Subscription {first} is held up ({code}): {detail}.{others}");
        let evidence = Evidence {
            names: self.stalled.iter().map(|(name, _)| name.clone()).collect(),
            ..Evidence::default()
        };
        let stalled = finding(Cause::FeedStalled, Severity::Warn, text, evidence);

        let names = Vec::from_iter(first.splitn(2, '/'));
        let cursor = CliCommand::new("subscription cursor")
            .account(self.account)
            .separated_operands(&names);
        let fix = Advice::new("{} shows the backlog and what blocks it.", [cursor]);
        Some(stalled.with(fix))
    }

    fn jumped(&self) -> Option<Finding> {
        if self.jumped.is_empty() || self.flow.growth() <= GROWTH_MIN {
            return None;
        }
        let text = format!("Traffic has risen sharply from {}.", self.jumped.join(", "));
        let evidence = Evidence {
            names: self.jumped.clone(),
            ..Evidence::default()
        };
        Some(finding(Cause::FeedJumped, Severity::Info, text, evidence))
    }

    fn moving(&self) -> Option<Finding> {
        let moving = self.queue.moving?;
        let from = moving.from;
        let to = moving.to;
        let text =
            format!("The queue is moving from group {from} to group {to}. It remains usable.");
        let evidence = Evidence {
            names: vec![from.to_string(), to.to_string()],
            ..Evidence::default()
        };
        Some(finding(Cause::Moving, Severity::Info, text, evidence))
    }

    /// Describes a queue for which no other rule has a finding.
    fn calm(&self) -> Finding {
        let entries = self.counters.entries();
        let growth = self.flow.growth();
        let mut evidence = counted(entries);
        if entries == 0 {
            let text = "The queue is empty.".to_owned();
            return finding(Cause::Empty, Severity::Good, text, evidence);
        }

        if self.counters.delayed == entries {
            let text = format!("{} delayed until later.", are(entries));
            return finding(Cause::AllDelayed, Severity::Info, text, evidence);
        }

        if growth < -GROWTH_MIN {
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "a time"
            )]
            let seconds = (number(entries) / -growth) as u64;
            evidence.seconds = Some(seconds);
            evidence.per_second = Some(growth);
            let text = format!("The queue will be empty in about {}.", time(seconds));
            return finding(Cause::Drains, Severity::Good, text, evidence);
        }

        evidence.seconds = Some(self.age());
        if growth > GROWTH_MIN && self.age() >= BEHIND_MIN {
            evidence.per_second = Some(growth);
            let text = format!(
                "{} in the queue, which grows by {growth:.1} per second.",
                are(entries)
            );
            return finding(Cause::Grows, Severity::Info, text, evidence);
        }

        let text = format!("{} in the queue, and the backlog is steady.", are(entries));
        finding(Cause::Steady, Severity::Good, text, evidence)
    }
}

pub(super) fn finding(
    code: Cause,
    severity: Severity,
    text: String,
    evidence: Evidence,
) -> Finding {
    Finding {
        code,
        severity,
        text,
        evidence,
        fix: None,
        commands: Vec::new(),
    }
}

pub(super) fn counted(messages: u64) -> Evidence {
    Evidence {
        messages: Some(messages),
        ..Evidence::default()
    }
}

fn are(messages: u64) -> String {
    match messages {
        1 => "1 message is".to_owned(),
        _ => format!("{messages} messages are"),
    }
}

fn letters(count: u64) -> String {
    match count {
        1 => "1 dead letter".to_owned(),
        _ => format!("{count} dead letters"),
    }
}

fn became(messages: u64) -> String {
    match messages {
        1 => "1 message became a dead letter".to_owned(),
        _ => format!("{messages} messages became dead letters"),
    }
}

/// A time in its largest unit.
fn time(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}
