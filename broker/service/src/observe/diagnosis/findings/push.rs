//! The findings for a push queue, which replace those about consumers.

use millrace_model::Advice;
use millrace_model::Push;
use millrace_model::config::push::oauth::NO_TOKEN;
use millrace_model::config::push::{TOPIC_BLOCKED, UNPUBLISHABLE};
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::push_status::PushAttempt;

use super::{Facts, WAITED_MIN, are, became, counted, finding};

/// After a success, this many failures in a row count as an outage at once.
const OUTAGE_FAILURES_MIN: usize = 3;

/// An endpoint counts as busy for this long after a 429 or 503. The broker tests its limit sooner.
const BUSY_MS: u64 = 120_000;

impl Facts<'_> {
    pub(super) fn push_findings(&self, push: &Push) -> Vec<Finding> {
        if push.paused {
            return Vec::from_iter(self.paused());
        }

        // An outage makes all other findings pointless.
        let fix = self.push_advice(push);
        if let Some(outage) = self
            .outage(push)
            .or_else(|| self.outage_without_attempts())
            .or_else(|| self.unanswered())
            .or_else(|| self.never_succeeded())
        {
            let fix = match self.counters.entries() {
                0 => fix.followed_by(" If it works again, the next message ends this finding."),
                _ => fix,
            };
            return vec![outage.with(fix)];
        }

        let retries = self.again().map(|retries| {
            let percent = (retries.evidence.ratio.unwrap_or_default() * 100.0).round();
            let text = format!(
                "{percent} % of recent pushes were retries.{}",
                self.last_failure()
            );
            finding(Cause::PushRetries, Severity::Warn, text, retries.evidence).with(fix)
        });
        let poison = self.poison().map(|poison| Finding {
            text: format!(
                "Message {} was pushed {} times without success.{}",
                self.most_received.sequence,
                self.most_received.receives,
                self.last_failure()
            ),
            ..poison
        });
        let slow = self.growing().map(|growing| {
            growing.with(if push.topic.is_some() {
                "Raise `push.max_per_second`, or check the topic's limits and its full queues."
            } else if self.is_endpoint_busy() {
                "The endpoint responds with 429 or 503, so the broker sends fewer requests at once \
                 than `push.max_in_flight`. Raise the endpoint's capacity, or use the format `batch`."
            } else {
                "Raise `push.max_in_flight` or `push.max_per_second`, or speed up the endpoint."
            })
        });
        [retries, poison, slow].into_iter().flatten().collect()
    }

    /// The advice for the last failure.
    fn push_advice(&self, push: &Push) -> Advice {
        let last = self.pushes.failures.front();
        let text = match last.map(|failure| (failure.status, &failure.text)) {
            Some((None, text)) if text.starts_with(NO_TOKEN) => {
                "Check `push.oauth` and the token endpoint. {} shows the failures."
            }
            Some((None, text)) if text.starts_with(TOPIC_BLOCKED) => {
                "Make room, or raise that limit of the queue, topic or account. No message loses \
                 an attempt meanwhile. {} shows the failures."
            }
            Some((None, text)) if text.starts_with(UNPUBLISHABLE) => {
                "Check the events against the schema, admission and size limit of the topic that \
                 the push feeds. {} shows the failures. A dead-letter queue gets the details."
            }
            Some((None, text)) if text.contains("--reply-allow") => {
                "The endpoint was not called. Ask the operator to allow its network, or use a \
                 public address. {} shows the failures."
            }
            _ if push.topic.is_some() => "Check the topic. {} shows the failures.",
            Some((Some(401 | 403), _)) if push.oauth.is_some() => {
                "The endpoint refuses fresh tokens too, so they are renewed ever more rarely. Check \
                 `scope`, `audience` and `resource` of `push.oauth`. {} shows the failures."
            }
            Some((Some(429), _)) => {
                "The endpoint limits its requests. Set `push.max_per_second` or \
                 `push.max_in_flight` to its limit. {} shows the failures."
            }
            _ if push.oauth.is_some() || push.headers.is_some() => {
                "Check the endpoint. {} shows its statuses."
            }
            _ => "Check the endpoint. {} shows its responses.",
        };
        Advice::new(text, [self.command("attempts", &self.queue.name)])
    }

    /// Whether the endpoint has recently asked for fewer requests.
    fn is_endpoint_busy(&self) -> bool {
        self.pushes.failures.front().is_some_and(|last| {
            matches!(last.status, Some(429 | 503)) && self.now.since(last.at) < BUSY_MS
        })
    }

    /// Reports the messages that wait while push delivery is paused.
    fn paused(&self) -> Option<Finding> {
        let ready = self.counters.entries();
        if ready == 0 {
            return None;
        }

        let is_gone = self.pushes.failing_since.is_some()
            && self
                .pushes
                .failures
                .front()
                .is_some_and(|failure| failure.status == Some(410));

        let why = if is_gone {
            ", because the endpoint responded with 410 Gone"
        } else {
            ""
        };
        let text = format!("Push delivery is paused{why}: {} waiting.", are(ready));
        let evidence = Evidence {
            seconds: Some(self.age()),
            ..counted(ready)
        };
        let resume = self.command("resume", &self.queue.name);
        let fix = Advice::new("Resume it with {}.", [resume]);
        Some(finding(Cause::PushPaused, Severity::Warn, text, evidence).with(fix))
    }

    /// Reports that all pushes fail, unless the recent failures have a harmless explanation.
    fn outage(&self, push: &Push) -> Option<Finding> {
        let since = self.pushes.failing_since?;
        let last = self.pushes.failures.front()?;
        let failures = self.pushes.failures.iter();
        let streak: Vec<_> = failures.filter(|failure| failure.at >= since).collect();
        let are_few = streak.len() < OUTAGE_FAILURES_MIN;

        // An endpoint that has worked may only refuse one message, or have failed briefly.
        let sequence = |attempt: &PushAttempt| attempt.message.map(|(sequence, _)| sequence);
        let is_one_message = streak.iter().all(|failure| {
            let may_be_message = matches!(failure.status, Some(400 | 413 | 415 | 422 | 500))
                || is_unpublishable(failure);
            sequence(failure) == sequence(last) && may_be_message
        });
        let is_brief = are_few && self.now.since(since) < WAITED_MIN * 1_000;
        if !self.pushes.successes.is_empty() && (is_one_message || is_brief) {
            return None;
        }

        let has_dead_letters = self.queue.settings.config.dead_letter.is_some();
        let are_rejections = streak.iter().all(|failure| match failure.status {
            Some(status) => push.reject_statuses.contains(&status),
            None => has_dead_letters && is_unpublishable(failure),
        });
        if are_few && are_rejections {
            return None;
        }

        // After an update, such as of the URL, an empty queue has had no occasion to succeed.
        let entries = self.counters.entries();
        if entries == 0 && last.at < self.queue.settings.updated_at {
            return None;
        }

        let letters = match self.flow.dead_lettered_since(since.0 / 1_000) {
            0 => String::new(),
            count => format!(" {}.", became(count)),
        };
        let text = format!(
            "Pushes have failed since {since}: {}. {} waiting.{letters}",
            cause(last),
            are(entries)
        );
        let evidence = Evidence {
            cause: Some(cause(last)),
            ..counted(entries)
        };
        Some(finding(Cause::PushFails, Severity::Bad, text, evidence))
    }

    /// Judges by the queue alone, since a restart erases the attempts.
    fn outage_without_attempts(&self) -> Option<Finding> {
        let entries = self.counters.entries();
        let accepts_others = !self.pushes.successes.is_empty()
            || self
                .flow
                .recent()
                .is_some_and(|(recent, _)| recent.left > 0);
        let all_await_retry = self.most_received.receives > 0
            && !accepts_others
            && entries > 0
            && entries == self.counters.delayed;

        if !all_await_retry && !self.is_unattended() {
            return None;
        }

        let is_relay = self
            .queue
            .settings
            .config
            .push
            .as_ref()
            .is_some_and(|push| push.topic.is_some());
        let target = if is_relay { "topic" } else { "endpoint" };
        let text = format!(
            "The {target} accepts no messages: {} waiting for a retry.{}",
            are(entries),
            self.last_failure()
        );
        let evidence = Evidence {
            cause: self.pushes.failures.front().map(cause),
            ..counted(entries)
        };

        Some(finding(Cause::PushFails, Severity::Bad, text, evidence))
    }

    /// After a restart, an empty queue has only its totals. An update may have fixed the endpoint.
    fn never_succeeded(&self) -> Option<Finding> {
        let totals = self.flow.totals();
        let settings = &self.queue.settings;
        let is_unchanged = settings.updated_at == settings.created_at;
        let has_only_failed = totals.acked == 0 && totals.dead_lettered > 0 && totals.received > 0;
        if !has_only_failed || !is_unchanged || !self.pushes.successes.is_empty() {
            return None;
        }

        let text = format!(
            "No push has ever succeeded: {}.",
            became(totals.dead_lettered)
        );
        Some(finding(Cause::PushFails, Severity::Bad, text, counted(0)))
    }

    fn last_failure(&self) -> String {
        self.pushes
            .failures
            .front()
            .map(|failure| format!(" Last failure: {}.", cause(failure)))
            .unwrap_or_default()
    }
}

fn is_unpublishable(attempt: &PushAttempt) -> bool {
    attempt.status.is_none() && attempt.text.starts_with(UNPUBLISHABLE)
}

/// Leaves out the response, which the reader of a diagnosis may not be allowed to see.
fn cause(attempt: &PushAttempt) -> String {
    attempt.status.map_or_else(
        || attempt.text.clone(),
        |status| format!("the endpoint responded with status {status}"),
    )
}
