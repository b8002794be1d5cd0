//! SNS: topics, subscriptions and publishing (`broker/docs/migrate/sns.md`).
//!
//! An SNS subscription is a native subscription, named by the last part of its ARN. That name is
//! derived from the topic, protocol and endpoint, so subscribing twice gives one subscription.
//! Attributes without a native equivalent are stored in labels (`labels`). Each HTTP endpoint has
//! its own push queue (`endpoint`), and receives no messages until it confirms.

mod arn;
mod attributes;
mod catalog;
mod certificate;
mod confirm;
mod credentials;
mod delivery;
mod endpoint;
mod fault;
mod filter;
mod labels;
mod list;
mod message;
mod permissions;
mod phones;
mod publish;
mod redrive;
mod settings;
mod strict;
mod subscribe;
mod subscriptions;
mod tags;
mod topics;

use millrace_service::Service;

use crate::aws::action::Action;

/// Builds a table of actions from pairs of name and handler.
macro_rules! actions {
    ($($name:literal => $run:path,)*) => {
        &[$(Action {
            name: concat!("sns:", $name),
            run: |call| Box::pin(async move { $run(call).await.map_err(fault::translate) }),
        }),*]
    };
}

/// The SNS actions. Lists of phones and mobile apps are always empty, and data protection is not
/// supported.
pub(crate) const ACTIONS: &[Action] = actions! {
    "AddPermission" => permissions::add,
    "CheckIfPhoneNumberIsOptedOut" => phones::is_opted_out,
    "ConfirmSubscription" => confirm::confirm,
    "CreateTopic" => topics::create,
    "DeleteTopic" => topics::delete,
    "GetEndpointAttributes" => phones::endpoint,
    "GetPlatformApplicationAttributes" => phones::app,
    "GetSubscriptionAttributes" => subscriptions::get_attributes,
    "GetTopicAttributes" => topics::get_attributes,
    "ListEndpointsByPlatformApplication" => phones::app,
    "ListPhoneNumbersOptedOut" => phones::opted_out,
    "ListPlatformApplications" => phones::apps,
    "ListSubscriptions" => subscriptions::list,
    "ListSubscriptionsByTopic" => subscriptions::list_of_topic,
    "ListTagsForResource" => tags::list,
    "ListTopics" => topics::list,
    "OptInPhoneNumber" => phones::opt_in,
    "Publish" => publish::publish,
    "PublishBatch" => publish::publish_batch,
    "RemovePermission" => permissions::remove,
    "SetSubscriptionAttributes" => subscriptions::set_attributes,
    "SetTopicAttributes" => topics::set_attributes,
    "Subscribe" => subscribe::subscribe,
    "TagResource" => tags::add,
    "Unsubscribe" => confirm::unsubscribe,
    "UntagResource" => tags::remove,
};

/// Returns whether `path` is that of a certificate for verifying notifications.
pub(crate) fn is_certificate(path: &str) -> bool {
    certificate::id(path).is_some()
}

/// Returns the PEM certificate at `path`, if there is one.
pub(crate) async fn certificate(service: &Service, path: &str) -> Option<String> {
    endpoint::certificate_pem(service, certificate::id(path)?).await
}

/// The actions that can be called through a link. A token in the link authorizes them.
pub(crate) const LINKS: [&str; 2] = ["sns:ConfirmSubscription", "sns:Unsubscribe"];
