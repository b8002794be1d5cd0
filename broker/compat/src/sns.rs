//! SNS: topics, subscriptions and messages to topics (`broker/docs/migrate/sns.md`).
//!
//! An SNS subscription is a subscription of the broker, named by the last part of its ARN. Settings
//! that the broker does not act on are kept in labels (`settings`). An HTTP endpoint has a push
//! queue of its own (`endpoint`).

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

/// Shorthand for the table.
macro_rules! actions {
    ($($name:literal => $run:path,)*) => {
        &[$(Action {
            name: concat!("sns:", $name),
            run: |call| Box::pin(async move { $run(call).await.map_err(fault::told) }),
        }),*]
    };
}

/// The actions of SNS. Lists of phones and mobile apps are empty, and data protection is not
/// served.
pub(crate) const ACTIONS: &[Action] = actions! {
    "AddPermission" => permissions::add,
    "CheckIfPhoneNumberIsOptedOut" => phones::is_opted_out,
    "ConfirmSubscription" => confirm::confirm,
    "CreateTopic" => topics::create,
    "DeleteTopic" => topics::delete,
    "GetEndpointAttributes" => phones::endpoint,
    "GetPlatformApplicationAttributes" => phones::app,
    "GetSubscriptionAttributes" => subscriptions::show,
    "GetTopicAttributes" => topics::show,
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
    "SetSubscriptionAttributes" => subscriptions::change,
    "SetTopicAttributes" => topics::change,
    "Subscribe" => subscribe::subscribe,
    "TagResource" => tags::add,
    "Unsubscribe" => confirm::unsubscribe,
    "UntagResource" => tags::remove,
};

/// Whether a path is that of a certificate by which notifications are checked.
pub(crate) fn is_certificate(path: &str) -> bool {
    certificate::id(path).is_some()
}

/// The certificate (PEM) at a path, if there is one.
pub(crate) async fn certificate(service: &Service, path: &str) -> Option<String> {
    endpoint::certificate_pem(service, certificate::id(path)?).await
}

/// The actions that links call. Such a request needs no key: a token in the link authorizes it.
pub(crate) const LINKS: [&str; 2] = ["sns:ConfirmSubscription", "sns:Unsubscribe"];
