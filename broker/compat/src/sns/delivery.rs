//! `DeliveryPolicy`: the retries and the rate limit of deliveries to an HTTP endpoint.

use millrace_model::document::{self, JsonDocument};
use millrace_model::{TopicConfig, limit};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::labels::label;

/// The attribute.
pub(super) const NAME: &str = "DeliveryPolicy";

/// The media type of requests when no policy names another one.
const TEXT: &str = "text/plain; charset=UTF-8";

/// Most retries.
const RETRIES_MAX: u32 = 100;

/// Longest delay between two tries, in seconds.
const DELAY_SECONDS_MAX: u32 = 3_600;

/// Most retries that get a delay of their own in the `retry_seconds` of a queue.
const DELAYS_MAX: usize = 31;

/// How long an event rests after each try past the retries of its policy, in seconds. SNS drops the
/// event then.
const LATER_SECONDS: u64 = 512;

/// A retry policy as it was set. SNS shows what was left out as null.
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

/// A retry policy with its defaults.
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

/// How delays grow. The broker lets them grow evenly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Backoff {
    Linear,
    Arithmetic,
    Geometric,
    Exponential,
}

/// How fast to post.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Throttle {
    max_receives_per_second: Option<u32>,
}

/// What requests look like.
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
    /// Deprecated in SNS, like `guaranteed`: both are only shown again.
    sickly_retry_policy: Option<JsonDocument>,
    throttle_policy: Option<Throttle>,
    request_policy: Option<Request>,
    guaranteed: Option<JsonDocument>,
}

/// The policy of a topic, for all subscriptions without one of their own.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct OfTopic {
    http: Option<Defaults>,
}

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
        let own = [
            self.num_max_delay_retries,
            self.num_no_delay_retries,
            self.num_min_delay_retries,
        ];
        let own = own.into_iter().fold(0, u32::saturating_add);
        let (least, most) = (self.min_delay_target, self.max_delay_target);
        if self.num_retries > RETRIES_MAX || own > self.num_retries {
            return Err(format!(
                "numRetries must be at most {RETRIES_MAX}, and at least the sum of the other \
                 retry counts"
            ));
        }
        if least == 0 || least > most || most > DELAY_SECONDS_MAX {
            return Err(format!(
                "minDelayTarget must be at least 1, and maxDelayTarget between that and \
                 {DELAY_SECONDS_MAX}"
            ));
        }
        Ok(())
    }

    /// Seconds between the tries.
    fn delays(self) -> Vec<u64> {
        let (least, most) = (self.min_delay_target, self.max_delay_target);
        let early = self.num_no_delay_retries + self.num_min_delay_retries;
        let growing = self.num_retries - early - self.num_max_delay_retries;
        let delay = |at: u32| match at {
            at if at < self.num_no_delay_retries => 0,
            at if at < early => least,
            at if at < early + growing => {
                least + (most - least) * (at - early) / growing.saturating_sub(1).max(1)
            }
            _ => most,
        };
        let delays = (0..self.num_retries).map(|at| delay(at).into());
        delays.take(DELAYS_MAX).collect()
    }
}

impl Policy {
    /// Reads the policy of a subscription.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(super) fn read(text: &str) -> Result<Self, String> {
        let wrong = |error: serde_json::Error| format!("failed to parse JSON. {error}");
        document::check_values(text.as_bytes()).map_err(wrong)?;
        let policy: Self = serde_json::from_str(text).map_err(wrong)?;
        policy.retries().check()?;
        Ok(policy)
    }

    /// Checks what the queue of an endpoint would refuse. Not a part of `read`, which must accept
    /// stored policies.
    ///
    /// # Errors
    /// What is wrong with the rate or the media type.
    pub(super) fn check_requests(&self) -> Result<(), String> {
        let most = limit::EVENTS_PER_SECOND_MAX;
        let rate = self.per_second();
        if rate.is_some_and(|rate| rate == 0 || rate > most) {
            return Err(format!("maxReceivesPerSecond must be 1 to {most}"));
        }
        let is_header = |text: &str| {
            (1..=limit::PUSH_URL_BYTES_MAX).contains(&text.len())
                && text.bytes().all(|it| it == b' ' || it.is_ascii_graphic())
        };
        if self.content_type().is_some_and(|text| !is_header(&text)) {
            return Err("headerContentType must be a media type".to_owned());
        }
        Ok(())
    }

    fn retries(&self) -> Retries {
        let own = self.healthy_retry_policy.unwrap_or_default();
        Retries {
            min_delay_target: own.min_delay_target.unwrap_or(20),
            max_delay_target: own.max_delay_target.unwrap_or(20),
            num_retries: own.num_retries.unwrap_or(3),
            num_max_delay_retries: own.num_max_delay_retries.unwrap_or(0),
            num_no_delay_retries: own.num_no_delay_retries.unwrap_or(0),
            num_min_delay_retries: own.num_min_delay_retries.unwrap_or(0),
            backoff_function: own.backoff_function.unwrap_or(Backoff::Linear),
        }
    }

    /// The effective policy: this policy of a subscription, merged with the topic's defaults.
    pub(super) fn at(self, topic: &TopicConfig) -> Self {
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

    /// Seconds between the tries of an event, and how many tries the policy has.
    pub(super) fn tries(&self) -> (Vec<u64>, u32) {
        let retries = self.retries();
        let mut delays = retries.delays();
        delays.push(LATER_SECONDS);
        (delays, retries.num_retries + 1)
    }

    /// Most events a second.
    pub(super) fn per_second(&self) -> Option<u32> {
        self.throttle_policy?.max_receives_per_second
    }

    /// The media type of requests.
    pub(super) fn content_type(&self) -> Option<String> {
        self.request_policy.as_ref()?.header_content_type.clone()
    }

    /// The request policy with its default.
    fn request(&self) -> Request {
        Request {
            header_content_type: self.content_type().or_else(|| Some(TEXT.to_owned())),
        }
    }

    fn document(&self) -> Value {
        let guaranteed = self.guaranteed.as_ref();
        json!({
            "healthyRetryPolicy": self.healthy_retry_policy,
            "sicklyRetryPolicy": self.sickly_retry_policy,
            "throttlePolicy": self.throttle_policy,
            "requestPolicy": self.request_policy,
            "guaranteed": guaranteed.is_some_and(|it| it.0 == true),
        })
    }

    /// `DeliveryPolicy` of a subscription.
    pub(super) fn shown(&self) -> String {
        self.document().to_string()
    }

    /// `EffectiveDeliveryPolicy` of a subscription: with defaults for what the policy leaves out.
    pub(super) fn shown_complete(&self) -> String {
        let mut document = self.document();
        document["healthyRetryPolicy"] = json!(self.retries());
        document["requestPolicy"] = json!(self.request());
        document.to_string()
    }
}

fn defaults(topic: &TopicConfig) -> Defaults {
    let own = topic.labels.get(&label(NAME));
    let own = own.and_then(|text| serde_json::from_str::<OfTopic>(text).ok());
    own.and_then(|own| own.http).unwrap_or_default()
}

/// Checks the policy of a topic, and gives it as AWS shows it.
///
/// # Errors
/// What is wrong with it.
pub(super) fn read_topic(text: &str) -> Result<String, String> {
    let wrong = |error: serde_json::Error| format!("failed to parse JSON. {error}");
    let mut shown = document::parameter(text.as_bytes()).map_err(wrong)?;
    let policy: OfTopic = serde_json::from_str(text).map_err(wrong)?;
    let policy = policy.http.unwrap_or_default().policy();
    policy.retries().check()?;
    policy.check_requests()?;
    if let Some(http) = shown.get_mut("http").and_then(Value::as_object_mut) {
        http.retain(|_, value| !value.is_null());
        let overrides = http.entry("disableSubscriptionOverrides");
        overrides.or_insert(false.into());
    }
    Ok(shown.to_string())
}

/// `EffectiveDeliveryPolicy` of a topic.
pub(super) fn of_topic(topic: &TopicConfig) -> String {
    let defaults = defaults(topic);
    let is_binding = defaults.disable_subscription_overrides == Some(true);
    let policy = defaults.policy();
    let mut http = json!({
        "defaultHealthyRetryPolicy": policy.retries(),
        "disableSubscriptionOverrides": is_binding,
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
        Policy::read(&policy).expect("a policy").tries().0
    }

    #[test]
    fn an_event_is_tried_as_the_policy_says_and_now_and_then_later() {
        assert_eq!(Policy::default().tries(), (vec![20, 20, 20, 512], 4));
        let all = json!({"numRetries": 6, "numNoDelayRetries": 1, "numMinDelayRetries": 1,
            "numMaxDelayRetries": 1, "minDelayTarget": 1, "maxDelayTarget": 5});
        assert_eq!(delays(&all), [0, 1, 1, 3, 5, 5, 512]);
        assert_eq!(delays(&json!({"numRetries": 0})), [512]);
        assert_eq!(delays(&json!({"numRetries": 100})).len(), 32);
        for wrong in [
            json!({"numRetries": 101}),
            json!({"numRetries": 1, "numMaxDelayRetries": 2}),
            json!({"numRetries": 1, "numMaxDelayRetries": u32::MAX, "numNoDelayRetries": 1}),
            json!({"minDelayTarget": 30}),
            json!({"minDelayTarget": 0}),
        ] {
            let policy = json!({ "healthyRetryPolicy": wrong }).to_string();
            assert!(Policy::read(&policy).is_err(), "{policy}");
        }
    }

    #[test]
    fn a_delay_of_more_than_an_hour_is_refused() {
        for (most, is_good) in [(3_600, true), (3_601, false), (u32::MAX, false)] {
            let retries = json!({ "maxDelayTarget": most });
            let own = json!({ "healthyRetryPolicy": retries }).to_string();
            assert_eq!(Policy::read(&own).is_ok(), is_good, "{own}");
            let topic = json!({"http": {"defaultHealthyRetryPolicy": retries}}).to_string();
            assert_eq!(read_topic(&topic).is_ok(), is_good, "{topic}");
        }
    }

    #[test]
    fn the_policy_of_the_topic_holds_where_the_subscription_has_none() {
        let mut topic = TopicConfig::default();
        let own =
            r#"{"http": {"defaultRequestPolicy": {"headerContentType": "application/json"}}}"#;
        let shown = read_topic(own).expect("a policy");
        assert!(
            shown.contains("\"disableSubscriptionOverrides\":false"),
            "{shown}"
        );
        topic.labels.0.insert(label(NAME), own.to_owned());
        let throttled = Policy::read(r#"{"throttlePolicy": {"maxReceivesPerSecond": 7}}"#);
        let policy = throttled.expect("a policy").at(&topic);
        assert_eq!(policy.per_second(), Some(7));
        assert_eq!(policy.content_type().as_deref(), Some("application/json"));
        assert!(of_topic(&topic).contains("application/json"));
    }
}
