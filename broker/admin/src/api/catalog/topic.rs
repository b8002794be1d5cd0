//! `/v1/topics`.

use std::borrow::Cow;
use std::sync::Arc;

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_gateway::http::query::{COUNTED, DORMANT, Param, Query, ranked_page};
use millrace_gateway::http::shape::Shape;
use millrace_gateway::prepare_webhook;
use millrace_gateway::problem::Failure;
use millrace_model::auth::access::{Action, Resource};
use millrace_model::catalog::Topic;
use millrace_model::{Name, TopicConfig};
use millrace_service::{Precondition, Ranking, Span};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::api::catalog::resource::Endpoint;
use crate::api::catalog::usage::{Counters, TopicCounters};
use crate::api::catalog::view::{Kind, View};
use crate::api::param;
use crate::api::reply::Reply;

impl Kind for TopicConfig {
    const NAME: &'static str = "Topic";
    const PLACED: bool = true;
    const GUARDED: bool = true;
    const OWN_FIELDS: &'static [&'static str] = &["webhook_secrets", "change", "dormant"];

    fn counters() -> Option<Shape> {
        Some(Shape::of::<TopicCounters>())
    }

    fn shown(&self) -> Cow<'_, Self> {
        let mut shown = Cow::Borrowed(self);
        if self.webhook.is_some()
            && let Some(webhook) = &mut shown.to_mut().webhook
        {
            webhook.secrets = None;
        }
        shown
    }
}

impl Endpoint for Topic {
    const COLLECTION: &'static str = "topics";
    const LIST_PARAMS: Option<&'static [Param]> = Some(&{
        let [prefix, limit, after, visible, usage, contains, sort] =
            ranked_page(Ranking::TOPIC_ORDERS);
        [
            prefix, limit, after, visible, usage, contains, sort, DORMANT,
        ]
    });
    const GET_PARAMS: &'static [Param] = COUNTED;
    const DELETE_PARAMS: &'static [Param] = &[param::flag(
        "cascade",
        "Delete the topic's subscriptions too.",
    )];

    async fn read_config(call: &mut Call, name: &Name) -> Result<TopicConfig, Failure> {
        let body = json::read(call).await?;
        let mut config = json::parse_config(&body, name, &TopicConfig::read_only())?;
        json::deprecated::translate_retention(&mut config, &body)?;

        if let Some(webhook) = &mut config.webhook {
            // Setting a secret needs the right to publish, even if it equals the stored secret.
            // Otherwise the response would confirm a guess.
            if webhook.secrets.is_some() {
                let topic = Resource::Topic(name.as_str());
                let auth = call.service().auth();
                auth.authorize(call.principal, Action::Publish, topic)
                    .await?;
            }

            let messaging = call.service().messaging();
            let existing = messaging.topic_for_webhook(name.as_str()).await?;
            prepare_webhook(call.service(), existing.as_deref(), webhook)?;

            if let Some(retries) = webhook.scheme.retry_seconds()
                && takes_window_of_sender(&body, existing.as_deref())?
            {
                config.deduplication_seconds = retries;
            }
        }
        Ok(config)
    }

    async fn view<'a>(&'a self, call: &'a Call) -> View<'a, TopicConfig> {
        View::of_topic(self, call)
    }

    async fn listed(call: &Call, query: &Query) -> Result<Vec<Arc<Self>>, Failure> {
        let Some(ranking) = super::resource::ranking(query) else {
            return super::resource::by_name(call, query).await;
        };
        let observe = call.service().observe();
        Ok(observe
            .ranked_topics(call.principal, query.span(), ranking)
            .await?)
    }

    async fn count(
        call: &Call,
        span: Span<'_>,
        listed: &[Arc<Self>],
    ) -> Result<Vec<Option<Counters>>, Failure> {
        let catalog = call.service().catalog();
        let usage = catalog.topic_usage(call.principal, span, listed).await?;
        let observe = call.service().observe();
        let counted = listed.iter().zip(usage);
        Ok(counted
            .map(|(topic, usage)| Some(Counters::of_topic(observe, topic, usage?, None)))
            .collect())
    }

    async fn show(&self, call: &Call, query: &Query) -> Reply {
        let view = View::of_topic(self, call);
        if !query.flag("usage") {
            return view.conditional_response(call);
        }

        let catalog = call.service().catalog();
        let usage = catalog
            .counted_topic(call.principal, self.name.as_str())
            .await?;
        let observe = call.service().observe();
        let cut_seconds = observe.cut_retention(self).await?;
        let counters = Counters::of_topic(observe, self, usage, cut_seconds);
        Ok(view.counted(Some(counters)).response(StatusCode::OK))
    }

    async fn remove(
        call: &Call,
        query: &Query,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), Failure> {
        let catalog = call.service().catalog();
        let principal = call.principal;
        if query.flag("cascade") {
            return Ok(catalog
                .delete_topic_cascading(principal, name, precondition)
                .await?);
        }
        Ok(catalog
            .delete::<Self>(principal, name, precondition)
            .await?)
    }
}

/// Whether the sender's retry period is the default of `deduplication_seconds`. An existing topic
/// with the ordinary default keeps it.
fn takes_window_of_sender(body: &[u8], existing: Option<&Topic>) -> Result<bool, Failure> {
    #[derive(Deserialize)]
    struct Given {
        deduplication_seconds: Option<IgnoredAny>,
    }

    let ordinary = TopicConfig::default().deduplication_seconds;
    let keeps_ordinary =
        existing.is_some_and(|topic| topic.settings.config.deduplication_seconds == ordinary);
    Ok(!keeps_ordinary && json::parse::<Given>(body)?.deduplication_seconds.is_none())
}
