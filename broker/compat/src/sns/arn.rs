//! Formats and parses the ARNs of topics and subscriptions.

use millrace_model::Name;

use super::fault;
use crate::aws::call::Call;
use crate::aws::fault::Fault;

/// The number of parts in the ARN of a topic.
const PARTS: usize = 6;

/// The names in the ARN of a subscription.
#[derive(Clone)]
pub(super) struct SubscriptionArn {
    pub(super) topic: Name,
    pub(super) name: Name,
}

impl Call {
    pub(super) fn topic_arn(&self, name: &str) -> String {
        let region = &self.head.region;
        let account = &self.settings.account;
        format!("arn:aws:sns:{region}:{account}:{name}")
    }

    pub(super) fn subscription_arn(&self, topic: &str, name: &str) -> String {
        format!("{}:{name}", self.topic_arn(topic))
    }

    /// Returns the topic name in `arn`. `parameter` is the name to use in errors. Fails with
    /// `InvalidParameter`, or `NotFound` if the topic belongs to another account.
    pub(super) fn topic_of<'a>(
        &self,
        parameter: &str,
        arn: Option<&'a str>,
    ) -> Result<&'a str, Fault> {
        match parts(parameter, arn)?[..] {
            ["arn", _, "sns", _, account, name] if account == self.settings.account => Ok(name),
            ["arn", _, "sns", ..] => Err(fault::no_topic()),
            _ => Err(fault::parameter(parameter)),
        }
    }

    /// Parses the ARN of a subscription. Returns `None` if it cannot exist in the caller's account.
    pub(super) fn subscription_of(
        &self,
        arn: Option<&str>,
    ) -> Result<Option<SubscriptionArn>, Fault> {
        let names = match parts("SubscriptionArn", arn)?[..] {
            [_, _, _, _, _, _] => return Err(fault::parameter("SubscriptionId")),
            ["arn", _, "sns", _, account, topic, name] if account == self.settings.account => {
                Name::new(topic).ok().zip(Name::new(name).ok())
            }
            _ => None,
        };
        Ok(names.map(|(topic, name)| SubscriptionArn { topic, name }))
    }
}

/// Splits an ARN at its colons.
pub(super) fn parts<'a>(parameter: &str, arn: Option<&'a str>) -> Result<Vec<&'a str>, Fault> {
    let Some(arn) = arn else {
        let reason = format!("{parameter} Reason: no value for required parameter");
        return Err(fault::parameter(reason));
    };
    let parts: Vec<_> = arn.split(':').collect();
    if parts.len() < PARTS {
        let count = parts.len();
        let reason =
            format!("{parameter} Reason: An ARN must have at least {PARTS} elements, not {count}");
        return Err(fault::parameter(reason));
    }
    Ok(parts)
}
