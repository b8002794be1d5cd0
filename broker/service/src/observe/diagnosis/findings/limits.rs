//! The findings for a queue whose own settings keep its messages from consumers.

use millrace_model::Advice;
use millrace_model::QueueKind;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};

use super::{Facts, WAITED_MIN, are, counted, finding, time};

impl Facts<'_> {
    /// More consumers would not help here, so this replaces the findings that ask for them.
    pub(super) fn flow_control(&self) -> Option<Finding> {
        self.queue_paused().or_else(|| self.limited())
    }

    /// The start of an advice. It holds even if the backlog has expired, and so meets no limit now.
    pub(super) fn way_to_consume_more(&self) -> Advice {
        let config = &self.queue.settings.config;
        if config.paused {
            return Advice::new(
                "Resume it with {}",
                [self.command("resume", &self.queue.name)],
            );
        }
        let limits = match (config.max_leased, config.max_leased_per_key) {
            (None, None) => return "Run more consumers".into(),
            (Some(_), None) => "`max_leased`",
            (None, Some(_)) => "`max_leased_per_key`",
            (Some(_), Some(_)) => "`max_leased` and `max_leased_per_key`",
        };
        format!("Run more consumers and allow them more leases with {limits}").into()
    }

    fn queue_paused(&self) -> Option<Finding> {
        let ready = self.counters.ready;
        let severity = if ready > 0 {
            Severity::Warn
        } else {
            Severity::Info
        };
        let text = format!("The queue is paused: {} waiting.", are(ready));
        let evidence = Evidence {
            seconds: Some(self.age()),
            ..counted(ready)
        };
        let fix = Advice::new(
            "Resume it with {}.",
            [self.command("resume", &self.queue.name)],
        );
        let found = finding(Cause::QueuePaused, severity, text, evidence).with(fix);
        self.queue.settings.config.paused.then_some(found)
    }

    fn limited(&self) -> Option<Finding> {
        let config = &self.queue.settings.config;
        let ready = self.counters.ready;
        let is_reached = |max: u32| ready > 0 && self.counters.leased >= u64::from(max);
        let (code, setting, why) = if let Some(max) = config.max_leased
            && is_reached(max)
        {
            let why = format!("the queue has reached its limit of {max} leased");
            (Cause::QueueLimited, "max_leased", why)
        } else if let Some(max) = config.max_leased_per_key
            && is_reached(max)
            && self.are_keys_full
        {
            let why = format!("each of their keys has reached the limit of {max} leased");
            (Cause::KeysLimited, "max_leased_per_key", why)
        } else {
            return None;
        };

        let age = self.age();
        let idle = self.flow.idle_seconds();
        let severity = if age >= WAITED_MIN {
            Severity::Warn
        } else {
            Severity::Info
        };

        let fix = if age.min(idle) >= WAITED_MIN {
            format!(
                "None was received for {}. Check whether the consumers hang. If their work is \
                 just slow, raise `{setting}` of the queue.",
                time(idle)
            )
        } else {
            format!("To process more messages at once, raise `{setting}` of the queue.")
        };
        let is_queue_limit = code == Cause::QueueLimited;
        let fix = match (config.kind, config.max_leased_per_key) {
            (QueueKind::Fifo, _) => {
                format!("{fix} Messages behind a leased one with the same key wait in any case.")
            }
            (_, Some(max)) if is_queue_limit => {
                format!("{fix} Each key also has `max_leased_per_key`, which is {max}.")
            }
            _ => fix,
        };

        let text = format!("{} waiting, because {why}.", are(ready));
        let evidence = Evidence {
            seconds: Some(age),
            ..counted(ready)
        };
        Some(finding(code, severity, text, evidence).with(fix))
    }
}
