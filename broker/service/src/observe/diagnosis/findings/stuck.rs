//! The findings for a queue whose backlog looks steady although its messages are not consumed.

use millrace_model::Advice;
use millrace_model::QueueKind;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};

use super::{Facts, WAITED_MIN, are, counted, finding, time};

impl Facts<'_> {
    /// A short retention or time to live keeps the queue small and its messages young.
    pub(super) fn expiring(&self) -> Option<Finding> {
        let (recent, seconds) = self.flow.recent()?;
        let expired = recent.expired;
        let acked = recent.acked;
        if expired <= acked {
            return None;
        }

        let text = format!(
            "Messages expire before they are consumed: {expired} expired within {}, and {acked} \
             were acked.",
            time(seconds)
        );
        let evidence = Evidence {
            seconds: Some(seconds),
            ..counted(expired)
        };
        let fix = self
            .way_to_consume_more()
            .followed_by(", or raise the queue's `ttl_seconds` or `retention_seconds`.");
        Some(finding(Cause::MessagesExpire, Severity::Warn, text, evidence).with(fix))
    }

    /// Consumers ask, but each ready message is behind a delayed one with its key.
    pub(super) fn blocked_keys(&self) -> Option<Finding> {
        let is_polled = self
            .flow
            .since(WAITED_MIN)
            .is_some_and(|(recent, _)| recent.polls > 0);
        let is_fifo = self.queue.settings.config.kind == QueueKind::Fifo;
        if !is_fifo || !is_polled || self.counters.delayed == 0 || !self.is_unattended() {
            return None;
        }

        let text = format!(
            "{} waiting behind earlier messages with the same key, which are delayed.",
            are(self.counters.ready)
        );
        let fix = Advice::new(
            "Inspect the delayed messages with {}, or shorten `retry_seconds`.",
            [self.command("peek", &self.queue.name)],
        );
        let evidence = counted(self.counters.ready);
        Some(finding(Cause::KeysBlocked, Severity::Warn, text, evidence).with(fix))
    }

    /// Consumers hold messages, and take no further ones although these have waited long.
    pub(super) fn holding(&self) -> Option<Finding> {
        let leased = self.counters.leased;
        let idle = self.flow.idle_seconds();
        if leased == 0 || self.has_letters || self.age().min(idle) < WAITED_MIN {
            return None;
        }

        let text = format!(
            "{} leased and {} ready, but none was received for {}.",
            are(leased),
            self.counters.ready,
            time(idle)
        );
        let evidence = Evidence {
            seconds: Some(idle),
            ..counted(leased)
        };
        let fix = "Check whether the consumers hang. If their work is just slow, run more of them.";
        Some(finding(Cause::ReceiversStalled, Severity::Warn, text, evidence).with(fix))
    }

    /// Pushes wait for responses, and a long timeout has not yet made them fail.
    pub(super) fn unanswered(&self) -> Option<Finding> {
        let leased = self.counters.leased;
        let idle = self.flow.idle_seconds();
        let has_ended_any = self
            .flow
            .since(WAITED_MIN)
            .is_none_or(|(recent, _)| recent.left > 0);
        if leased == 0 || idle < WAITED_MIN || has_ended_any {
            return None;
        }

        let cause = format!("no response for {}", time(idle));
        let text = format!(
            "The endpoint has sent {cause}: {} being pushed.",
            are(leased)
        );
        let evidence = Evidence {
            cause: Some(cause),
            ..counted(self.counters.entries())
        };
        Some(finding(Cause::PushFails, Severity::Bad, text, evidence))
    }
}
