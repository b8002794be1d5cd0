//! The names of topics and subscriptions.

use millrace_model::Name;

use super::fault;
use crate::aws::call::Call;
use crate::aws::fault::Fault;

/// The number of parts in the ARN of a topic.
const PARTS: usize = 6;

impl Call {
    /// The ARN of a topic.
    pub(super) fn topic_arn(&self, name: &str) -> String {
        let (region, account) = (&self.asked.region, &self.settings.account);
        format!("arn:aws:sns:{region}:{account}:{name}")
    }

    /// The ARN of a subscription.
    pub(super) fn subscription_arn(&self, topic: &str, name: &str) -> String {
        format!("{}:{name}", self.topic_arn(topic))
    }

    /// The topic that a parameter names.
    ///
    /// # Errors
    /// `InvalidParameter`, or `NotFound` when the topic is of somebody else.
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

    /// Topic and name of the subscription that a request names; `None` when it cannot be one of
    /// ours.
    ///
    /// # Errors
    /// `InvalidParameter`.
    pub(super) fn subscription_of(&self, arn: Option<&str>) -> Result<Option<(Name, Name)>, Fault> {
        let own = match parts("SubscriptionArn", arn)?[..] {
            [_, _, _, _, _, _] => return Err(fault::parameter("SubscriptionId")),
            ["arn", _, "sns", _, account, topic, name] if account == self.settings.account => {
                Name::new(topic).ok().zip(Name::new(name).ok())
            }
            _ => None,
        };
        Ok(own)
    }
}

/// The parts of an ARN.
///
/// # Errors
/// `InvalidParameter`.
pub(super) fn parts<'a>(parameter: &str, arn: Option<&'a str>) -> Result<Vec<&'a str>, Fault> {
    let Some(arn) = arn else {
        let what = format!("{parameter} Reason: no value for required parameter");
        return Err(fault::parameter(what));
    };
    let parts: Vec<_> = arn.split(':').collect();
    if parts.len() < PARTS {
        let count = parts.len();
        let what =
            format!("{parameter} Reason: An ARN must have at least {PARTS} elements, not {count}");
        return Err(fault::parameter(what));
    }
    Ok(parts)
}
