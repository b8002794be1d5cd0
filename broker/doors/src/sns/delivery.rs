//! `DeliveryPolicy`: the retries and the rate limit of deliveries to an HTTP endpoint.

use millrace_model::TopicConfig;
use millrace_model::document;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::attributes::label;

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

/// How often to try again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Policy {
    healthy_retry_policy: Option<Retries>,
    throttle_policy: Option<Throttle>,
    request_policy: Option<Request>,
}

/// The policy of a topic, for all subscriptions without one of their own.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct OfTopic {
    http: Defaults,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Defaults {
    default_healthy_retry_policy: Option<Retries>,
    default_throttle_policy: Option<Throttle>,
    default_request_policy: Option<Request>,
    disable_subscription_overrides: bool,
}

impl Default for Retries {
    fn default() -> Self {
        Self {
            min_delay_target: 20,
            max_delay_target: 20,
            num_retries: 3,
            num_max_delay_retries: 0,
            num_no_delay_retries: 0,
            num_min_delay_retries: 0,
            backoff_function: Backoff::Linear,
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
                "numRetries must be at most {RETRIES_MAX}, and at least the sum of all others"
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
        let policy: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        policy.healthy_retry_policy.map_or(Ok(()), Retries::check)?;
        Ok(policy)
    }

    /// The effective policy: this policy of a subscription, merged with the topic's defaults.
    pub(super) fn at(self, topic: &TopicConfig) -> Self {
        let defaults = defaults(topic);
        let own = match defaults.disable_subscription_overrides {
            true => Self::default(),
            false => self,
        };
        let request = own.request_policy.or(defaults.default_request_policy);
        let retries = own.healthy_retry_policy;
        Self {
            healthy_retry_policy: retries.or(defaults.default_healthy_retry_policy),
            throttle_policy: own.throttle_policy.or(defaults.default_throttle_policy),
            request_policy: request,
        }
    }

    /// Seconds between the tries of an event, and how many tries the policy has.
    pub(super) fn tries(&self) -> (Vec<u64>, u32) {
        let retries = self.healthy_retry_policy.unwrap_or_default();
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

    /// The policy with defaults for the parts that it leaves out.
    pub(super) fn complete(self) -> Self {
        let content_type = self.content_type().unwrap_or_else(|| TEXT.to_owned());
        Self {
            healthy_retry_policy: Some(self.healthy_retry_policy.unwrap_or_default()),
            request_policy: Some(Request {
                header_content_type: Some(content_type),
            }),
            ..self
        }
    }

    /// The policy as AWS shows it.
    pub(super) fn shown(&self) -> String {
        let shown = json!({
            "healthyRetryPolicy": self.healthy_retry_policy,
            "sicklyRetryPolicy": null,
            "throttlePolicy": self.throttle_policy,
            "requestPolicy": self.request_policy,
            "guaranteed": false,
        });
        shown.to_string()
    }
}

fn defaults(topic: &TopicConfig) -> Defaults {
    let own = topic.labels.get(&label(NAME));
    let own = own.and_then(|text| serde_json::from_str::<OfTopic>(text).ok());
    own.unwrap_or_default().http
}

/// Checks the policy of a topic, and gives it as AWS shows it.
///
/// # Errors
/// What is wrong with it.
pub(super) fn read_topic(text: &str) -> Result<String, String> {
    let wrong = |error: serde_json::Error| error.to_string();
    let policy: OfTopic = serde_json::from_str(text).map_err(wrong)?;
    let retries = policy.http.default_healthy_retry_policy;
    retries.map_or(Ok(()), Retries::check)?;
    let mut shown = document::parameter(text.as_bytes()).map_err(wrong)?;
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
    let request = defaults.default_request_policy;
    let content_type = request.and_then(|request| request.header_content_type);
    let mut http = json!({
        "defaultHealthyRetryPolicy": defaults.default_healthy_retry_policy.unwrap_or_default(),
        "disableSubscriptionOverrides": defaults.disable_subscription_overrides,
        "defaultRequestPolicy": {
            "headerContentType": content_type.as_deref().unwrap_or(TEXT),
        },
    });
    if let Some(throttle) = defaults.default_throttle_policy {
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
