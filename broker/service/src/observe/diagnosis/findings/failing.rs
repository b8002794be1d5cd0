//! Findings for repeatedly redelivered messages.

use millrace_model::Advice;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};

use super::super::throughput::number;
use super::{Facts, counted, finding};

/// The receive count from which an unacked message is reported as `poison`.
const RECEIVES_MIN: u32 = 5;

/// Leases seem too short when redeliveries reach both this share of receives and this count.
const AGAIN: (f64, u64) = (0.2, 10);

impl Facts<'_> {
    pub(super) fn again(&self) -> Option<Finding> {
        let (lately, _) = self.flow.recent()?;
        let ratio = number(lately.redelivered) / number(lately.received.max(1));
        // Transaction queries are redelivered by design.
        let has_transactions = self.queue.settings.config.transactions.is_some();
        if ratio < AGAIN.0 || lately.redelivered < AGAIN.1 || has_transactions {
            return None;
        }
        let percent = (ratio * 100.0).round();
        let text = format!(
            "{percent} % of recent deliveries were redeliveries: consumers nack messages, or \
             leases expire before the messages are acked."
        );
        let evidence = Evidence {
            ratio: Some(ratio),
            ..counted(lately.redelivered)
        };
        let seconds = self.queue.settings.config.visibility_seconds;
        let fix = format!(
            "Check the consumers for errors. If they are only slow, raise the queue's \
             `visibility_seconds` (currently {seconds}), extend leases, or receive fewer messages."
        );
        Some(finding(Cause::LeasesEndTooSoon, Severity::Warn, text, evidence).with(fix))
    }

    pub(super) fn poison(&self) -> Option<Finding> {
        let sequence = self.most_received.sequence;
        let times = self.most_received.receives;
        if times < RECEIVES_MIN {
            return None;
        }

        let config = &self.queue.settings.config;
        let text = match config.transactions {
            Some(_) => {
                format!("Transaction {sequence} was queried {times} times without a result.")
            }
            None => format!("Message {sequence} was received {times} times and never acked."),
        };

        let template = if config.transactions.is_some() {
            "Inspect it with {}, and commit it or roll it back."
        } else if config.dead_letter.is_some() || self.has_letters {
            "Inspect it with {}."
        } else {
            "Inspect it with {}, and give the queue a `dead_letter` queue."
        };
        let only_this = format!("--after {} --limit 1", sequence.saturating_sub(1));
        let peek = self.command("peek", &self.queue.name).options(&only_this);
        let poison = finding(Cause::Poison, Severity::Warn, text, counted(times.into()));
        Some(poison.with(Advice::new(template, [peek])))
    }
}
