//! `DeliveryPolicy`: the retries and the rate limit of deliveries to an HTTP endpoint.

use millrace_model::document::{self, JsonDocument};
use millrace_model::{TopicConfig, limit};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::labels::label;

pub(super) const NAME: &str = "DeliveryPolicy";

/// The default media type of notifications.
const DEFAULT_MEDIA_TYPE: &str = "text/plain; charset=UTF-8";

const RETRIES_MAX: u32 = 100;

const DELAY_SECONDS_MAX: u32 = 3_600;

/// The number of retries that get their own delay in a queue's `retry_seconds`.
const DELAYS_MAX: usize = 31;

/// The delay between attempts after the policy's retries are used up. SNS would drop the message
/// instead.
const EXHAUSTED_DELAY_SECONDS: u64 = 512;

/// A retry policy as the client set it. SNS returns omitted fields as null.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RetryPolicy {
    min_delay_target: Option<u32>,
    max_delay_target: Option<u32>,
    num_retries: Option<u32>,
    num_max_delay_retries: Option<u32>,
    num_no_delay_retries: Option<u32>,
    num_min_delay_retries: Option<u32>,
    backoff_function: Option<Backoff>,
}

/// A retry policy with the defaults filled in.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Retries {
    min_delay_target: u32,
    max_delay_target: u32,
    num_retries: u32,
    num_max_delay_retries: u32,
    num_no_delay_retries: u32,
    num_min_delay_retries: u32,
    backoff_function: Backoff,
}

/// How delays grow. The broker treats all of these as linear.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Backoff {
    Linear,
    Arithmetic,
    Geometric,
    Exponential,
}

/// The rate limit of deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Throttle {
    max_receives_per_second: Option<u32>,
}

/// The format of the requests to the endpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    header_content_type: Option<String>,
}

/// The policy of a subscription.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Policy {
    healthy_retry_policy: Option<RetryPolicy>,
    /// This field and `guaranteed` are deprecated in SNS. They are stored but have no effect.
    sickly_retry_policy: Option<JsonDocument>,
    throttle_policy: Option<Throttle>,
    request_policy: Option<Request>,
    guaranteed: Option<JsonDocument>,
}

/// The policy of a topic, which applies to subscriptions without their own.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct OfTopic {
    http: Option<Defaults>,
}

/// A topic's policy for its HTTP subscriptions.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Defaults {
    default_healthy_retry_policy: Option<RetryPolicy>,
    default_throttle_policy: Option<Throttle>,
    default_request_policy: Option<Request>,
    disable_subscription_overrides: Option<bool>,
}

impl Defaults {
    fn policy(self) -> Policy {
        Policy {
            healthy_retry_policy: self.default_healthy_retry_policy,
            throttle_policy: self.default_throttle_policy,
            request_policy: self.default_request_policy,
            ..Policy::default()
        }
    }
}

impl Retries {
    fn check(self) -> Result<(), String> {
        let phase_retries = [
            self.num_max_delay_retries,
            self.num_no_delay_retries,
            self.num_min_delay_retries,
        ];
        let phase_retries = phase_retries.into_iter().fold(0, u32::saturating_add);

        let min = self.min_delay_target;
        let max = self.max_delay_target;
        if self.num_retries > RETRIES_MAX || phase_retries > self.num_retries {
            return Err(format!(
                "numRetries must be at most {RETRIES_MAX}, and at least the sum of the other \
                 retry counts"
            ));
        }
        if min == 0 || min > max || max > DELAY_SECONDS_MAX {
            return Err(format!(
                "minDelayTarget must be at least 1, and maxDelayTarget between that and \
                 {DELAY_SECONDS_MAX}"
            ));
        }
        Ok(())
    }

    /// Returns the delay in seconds before each retry. SNS has four phases: no delay, the minimum
    /// delay, a growing delay, and the maximum delay.
    fn delays(self) -> Vec<u64> {
        let min_delay = self.min_delay_target;
        let max_delay = self.max_delay_target;
        let early_retries = self.num_no_delay_retries + self.num_min_delay_retries;
        let growing_retries = self.num_retries - early_retries - self.num_max_delay_retries;

        let delay = |retry: u32| match retry {
            retry if retry < self.num_no_delay_retries => 0,
            retry if retry < early_retries => min_delay,
            retry if retry < early_retries + growing_retries => {
                let steps = growing_retries.saturating_sub(1).max(1);
                min_delay + (max_delay - min_delay) * (retry - early_retries) / steps
            }
            _ => max_delay,
        };
        let delays = (0..self.num_retries).map(|retry| delay(retry).into());
        delays.take(DELAYS_MAX).collect()
    }
}

impl Policy {
    /// Parses and validates the policy of a subscription.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let invalid = |error: serde_json::Error| format!("failed to parse JSON. {error}");
        document::check_values(text.as_bytes()).map_err(invalid)?;
        let policy: Self = serde_json::from_str(text).map_err(invalid)?;
        policy.retries().check()?;
        Ok(policy)
    }

    /// Checks the rate and media type, which the push queue would refuse if invalid. This is
    /// separate from `parse`, which must accept stored policies.
    pub(super) fn check_requests(&self) -> Result<(), String> {
        let max = limit::EVENTS_PER_SECOND_MAX;
        let rate = self.per_second();
        if rate.is_some_and(|rate| rate == 0 || rate > max) {
            return Err(format!("maxReceivesPerSecond must be 1 to {max}"));
        }

        let is_header = |text: &str| {
            (1..=limit::PUSH_URL_BYTES_MAX).contains(&text.len())
                && text
                    .bytes()
                    .all(|byte| byte == b' ' || byte.is_ascii_graphic())
        };
        if self.content_type().is_some_and(|text| !is_header(&text)) {
            return Err("headerContentType must be a media type".to_owned());
        }
        Ok(())
    }

    /// Returns the retry policy, with SNS's defaults for omitted fields.
    fn retries(&self) -> Retries {
        let policy = self.healthy_retry_policy.unwrap_or_default();
        Retries {
            min_delay_target: policy.min_delay_target.unwrap_or(20),
            max_delay_target: policy.max_delay_target.unwrap_or(20),
            num_retries: policy.num_retries.unwrap_or(3),
            num_max_delay_retries: policy.num_max_delay_retries.unwrap_or(0),
            num_no_delay_retries: policy.num_no_delay_retries.unwrap_or(0),
            num_min_delay_retries: policy.num_min_delay_retries.unwrap_or(0),
            backoff_function: policy.backoff_function.unwrap_or(Backoff::Linear),
        }
    }

    /// Returns the effective policy, by merging this subscription policy with the topic's defaults.
    pub(super) fn with_topic_defaults(self, topic: &TopicConfig) -> Self {
        let defaults = defaults(topic);
        if defaults.disable_subscription_overrides == Some(true) {
            return defaults.policy();
        }
        let defaults = defaults.policy();
        Self {
            healthy_retry_policy: self.healthy_retry_policy.or(defaults.healthy_retry_policy),
            throttle_policy: self.throttle_policy.or(defaults.throttle_policy),
            request_policy: self.request_policy.or(defaults.request_policy),
            ..self
        }
    }

    /// Returns the push queue's `retry_seconds`.
    pub(super) fn retry_seconds(&self) -> Vec<u64> {
        let mut delays = self.retries().delays();
        delays.push(EXHAUSTED_DELAY_SECONDS);
        delays
    }

    /// Returns the number of delivery attempts, including the first.
    pub(super) fn attempts(&self) -> u32 {
        self.retries().num_retries + 1
    }

    /// Returns the maximum deliveries per second.
    pub(super) fn per_second(&self) -> Option<u32> {
        self.throttle_policy?.max_receives_per_second
    }

    pub(super) fn content_type(&self) -> Option<String> {
        self.request_policy.as_ref()?.header_content_type.clone()
    }

    /// Returns the request policy with the default media type filled in.
    fn request(&self) -> Request {
        Request {
            header_content_type: self
                .content_type()
                .or_else(|| Some(DEFAULT_MEDIA_TYPE.to_owned())),
        }
    }

    fn document(&self) -> Value {
        let guaranteed = self.guaranteed.as_ref();
        json!({
            "healthyRetryPolicy": self.healthy_retry_policy,
            "sicklyRetryPolicy": self.sickly_retry_policy,
            "throttlePolicy": self.throttle_policy,
            "requestPolicy": self.request_policy,
            "guaranteed": guaranteed.is_some_and(|value| value.0 == true),
        })
    }

    /// Returns the subscription attribute `DeliveryPolicy`.
    pub(super) fn to_attribute(&self) -> String {
        self.document().to_string()
    }

    /// Returns the subscription attribute `EffectiveDeliveryPolicy`, which includes the defaults.
    pub(super) fn to_effective_attribute(&self) -> String {
        let mut document = self.document();
        document["healthyRetryPolicy"] = json!(self.retries());
        document["requestPolicy"] = json!(self.request());
        document.to_string()
    }
}

fn defaults(topic: &TopicConfig) -> Defaults {
    let policy = topic.labels.get(&label(NAME));
    let policy = policy.and_then(|text| serde_json::from_str::<OfTopic>(text).ok());
    policy.and_then(|policy| policy.http).unwrap_or_default()
}

/// Validates the policy of a topic, and returns it as AWS would.
pub(super) fn parse_topic_policy(text: &str) -> Result<String, String> {
    let invalid = |error: serde_json::Error| format!("failed to parse JSON. {error}");
    let mut normalized = document::parameter(text.as_bytes()).map_err(invalid)?;
    let policy: OfTopic = serde_json::from_str(text).map_err(invalid)?;
    let policy = policy.http.unwrap_or_default().policy();
    policy.retries().check()?;
    policy.check_requests()?;
    if let Some(http) = normalized.get_mut("http").and_then(Value::as_object_mut) {
        http.retain(|_, value| !value.is_null());
        let overrides = http.entry("disableSubscriptionOverrides");
        overrides.or_insert(false.into());
    }
    Ok(normalized.to_string())
}

/// Returns the topic attribute `EffectiveDeliveryPolicy`.
pub(super) fn effective_topic_policy(topic: &TopicConfig) -> String {
    let defaults = defaults(topic);
    let overrides_disabled = defaults.disable_subscription_overrides == Some(true);
    let policy = defaults.policy();
    let mut http = json!({
        "defaultHealthyRetryPolicy": policy.retries(),
        "disableSubscriptionOverrides": overrides_disabled,
        "defaultRequestPolicy": policy.request(),
    });
    if let Some(throttle) = policy.throttle_policy {
        http["defaultThrottlePolicy"] = json!(throttle);
    }
    json!({ "http": http }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays(retries: &serde_json::Value) -> Vec<u64> {
        let policy = json!({ "healthyRetryPolicy": retries }).to_string();
        Policy::parse(&policy).expect("a policy").retry_seconds()
    }

    #[test]
    fn delays_follow_the_policy_and_continue_after_it() {
        assert_eq!(Policy::default().retry_seconds(), [20, 20, 20, 512]);
        assert_eq!(Policy::default().attempts(), 4);
        let all = json!({"numRetries": 6, "numNoDelayRetries": 1, "numMinDelayRetries": 1,
            "numMaxDelayRetries": 1, "minDelayTarget": 1, "maxDelayTarget": 5});
        assert_eq!(delays(&all), [0, 1, 1, 3, 5, 5, 512]);
        assert_eq!(delays(&json!({"numRetries": 0})), [512]);
        assert_eq!(delays(&json!({"numRetries": 100})).len(), 32);
        for invalid in [
            json!({"numRetries": 101}),
            json!({"numRetries": 1, "numMaxDelayRetries": 2}),
            json!({"numRetries": 1, "numMaxDelayRetries": u32::MAX, "numNoDelayRetries": 1}),
            json!({"minDelayTarget": 30}),
            json!({"minDelayTarget": 0}),
        ] {
            let policy = json!({ "healthyRetryPolicy": invalid }).to_string();
            assert!(Policy::parse(&policy).is_err(), "{policy}");
        }
    }

    #[test]
    fn a_delay_of_more_than_an_hour_is_refused() {
        for (max, is_good) in [(3_600, true), (3_601, false), (u32::MAX, false)] {
            let retries = json!({ "maxDelayTarget": max });
            let policy = json!({ "healthyRetryPolicy": retries }).to_string();
            assert_eq!(Policy::parse(&policy).is_ok(), is_good, "{policy}");
            let topic = json!({"http": {"defaultHealthyRetryPolicy": retries}}).to_string();
            assert_eq!(parse_topic_policy(&topic).is_ok(), is_good, "{topic}");
        }
    }

    #[test]
    fn the_policy_of_the_topic_holds_where_the_subscription_has_none() {
        let mut topic = TopicConfig::default();
        let document_text =
            r#"{"http": {"defaultRequestPolicy": {"headerContentType": "application/json"}}}"#;
        let normalized = parse_topic_policy(document_text).expect("a policy");
        assert!(
            normalized.contains("\"disableSubscriptionOverrides\":false"),
            "{normalized}"
        );
        topic.labels.0.insert(label(NAME), document_text.to_owned());
        let throttled = Policy::parse(r#"{"throttlePolicy": {"maxReceivesPerSecond": 7}}"#);
        let policy = throttled.expect("a policy").with_topic_defaults(&topic);
        assert_eq!(policy.per_second(), Some(7));
        assert_eq!(policy.content_type().as_deref(), Some("application/json"));
        assert!(effective_topic_policy(&topic).contains("application/json"));
    }
}
