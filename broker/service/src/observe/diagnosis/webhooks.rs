//! The findings for topics whose incoming webhook accepts nothing, or stores retries again.

use millrace_model::catalog::Topic;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::finding::{Cause, Evidence, Finding, Severity};
use millrace_model::observe::metric::{Object, TopicStats};
use millrace_model::{Advice, CliCommand};

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings};
use super::findings::{counted, finding};
use crate::Observe;
use crate::auth::access::Resource;
use crate::observe::survey::{Interval, RECENT, within};

/// Fewer refusals may be a stranger's probe.
const REFUSED_MIN: u64 = 3;

/// The periods in which refusals are counted, in seconds. Many senders deliver only a few times an
/// hour, and a short period shows a busy one soon after its last success.
const PERIODS: [u64; 3] = [3_600, 600, RECENT];

impl Observe<'_> {
    pub(super) fn examine_webhooks(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let sealing_keys = self.auth().sealing_keys();
        let mut findings = scope.catalog.topics.values().filter_map(|route| {
            let topic = &route.topic;
            let name = topic.name.as_str();
            let webhook = topic.settings.config.webhook.as_ref()?;
            if !self.auth().may_get(scope.principal, Resource::Topic(name)) {
                return None;
            }

            let finding = match webhook.usable_secrets(&sealing_keys) {
                0 => closed(name),
                _ => self
                    .refused_deliveries(topic, scope.now)
                    .or_else(|| short_window(topic))?,
            };
            Some(finding.about(Object::Topic, name))
        });

        let shown = findings.by_ref().take(EXAMINED_MAX).collect();
        (shown, findings.count())
    }

    /// Reports a webhook that has only refused deliveries in one of the [`PERIODS`].
    fn refused_deliveries(self, topic: &Topic, now: u64) -> Option<Finding> {
        let watch = &*self.state.watch;
        let key = StatsKey::Topic(topic.id);
        let (seconds, refused) = PERIODS.into_iter().find_map(|seconds| {
            let Interval {
                before: mut first,
                now: last,
            } = within::<TopicStats>(watch, key, now, seconds)?;

            // The history has no baseline for what came before the node's first sample.
            if topic.settings.created_at.0 / 1_000 + seconds >= now {
                first = TopicStats::default();
            }

            let refused = last.arrivals.refused.saturating_sub(first.arrivals.refused);
            let has_accepted = last.state.published > first.state.published;
            (refused >= REFUSED_MIN && !has_accepted).then_some((seconds, refused))
        })?;

        let name = &topic.name;
        let minutes = seconds / 60;
        let text = format!(
            "topic {name} refused {refused} webhook deliveries within {minutes} min, and accepted \
             none"
        );
        let evidence = Evidence {
            seconds: Some(seconds),
            ..counted(refused)
        };
        let fix = "The nodes' logs and `millrace_webhooks_refused_total` have the error code. For \
                   `invalid_signature`, compare the secret and the scheme with the sender's.";
        Some(finding(Cause::WebhookRefused, Severity::Warn, text, evidence).with(fix))
    }
}

fn closed(name: &str) -> Finding {
    let text = format!("topic {name} refuses all webhooks: it has no usable secret");
    let update = CliCommand::new("topic update")
        .operands(&[name])
        .options("--webhook-secret-file FILE");
    let fix = Advice::new("Run {}.", [update]);
    let evidence = Evidence::default();
    finding(Cause::WebhookClosed, Severity::Bad, text, evidence).with(fix)
}

fn short_window(topic: &Topic) -> Option<Finding> {
    let name = topic.name.as_str();
    let config = &topic.settings.config;
    let retries = config.webhook.as_ref()?.scheme.retry_seconds()?;
    let window = config.deduplication_seconds;
    if window >= retries {
        return None;
    }

    let text = format!(
        "topic {name} can store a webhook twice: its deduplication window is {window} s, and the \
         sender retries for up to {} hours",
        retries / 3_600
    );
    let update = CliCommand::new("topic update")
        .operands(&[name])
        .options(&format!("--deduplication-seconds {retries}"));
    let fix = Advice::new(
        "Run {}, or set `deduplication_seconds` in its project file.",
        [update],
    );
    let evidence = Evidence {
        seconds: Some(retries),
        ..Evidence::default()
    };
    Some(finding(Cause::WebhookWindowShort, Severity::Warn, text, evidence).with(fix))
}
