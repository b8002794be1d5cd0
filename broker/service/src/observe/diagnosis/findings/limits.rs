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
        let (ready, leased) = (self.counters.ready, self.counters.leased);
        let is_reached = |most: &u32| ready > 0 && leased >= u64::from(*most);
        let (code, setting, why) = match config.max_leased.filter(is_reached) {
            Some(most) => (
                Cause::QueueLimited,
                "max_leased",
                format!("the queue has reached its limit of {most} leased"),
            ),
            None => {
                let most = config.max_leased_per_key.filter(is_reached);
                let most = most.filter(|_| self.are_keys_full)?;
                let why = format!("each of their keys has reached the limit of {most} leased");
                (Cause::KeysLimited, "max_leased_per_key", why)
            }
        };
        let (age, idle) = (self.age(), self.flow.idle_seconds());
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
            (_, Some(most)) if is_queue_limit => {
                format!("{fix} Each key also has `max_leased_per_key`, which is {most}.")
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
