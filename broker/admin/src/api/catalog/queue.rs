//! `/v1/queues`.

use std::borrow::Cow;
use std::sync::Arc;

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::{Param, Query, ranked_page};
use millrace_gateway::http::shape::Shape;
use millrace_gateway::http::{etag, json};
use millrace_gateway::prepare_push;
use millrace_gateway::problem::Failure;
use millrace_model::catalog::Queue;
use millrace_model::config::queue::QueueCounters;
use millrace_model::{Name, QueueConfig};
use millrace_service::{Precondition, Ranking, ServiceError, Span};

use crate::api::catalog::resource::Endpoint;
use crate::api::catalog::usage::Counters;
use crate::api::catalog::view::{Kind, View};
use crate::api::cluster::moving::MoveView;
use crate::api::param;
use crate::api::reply::Reply;

impl Kind for QueueConfig {
    const NAME: &'static str = "Queue";
    const OWN_FIELDS: &'static [&'static str] = &["fifo", "partitioning"];
    const PLACED: bool = true;
    const GUARDED: bool = true;

    fn counters() -> Option<Shape> {
        Some(Shape::of::<QueueCounters>())
    }

    fn shown(&self) -> Cow<'_, Self> {
        let mut shown = Cow::Borrowed(self);
        if self.push.is_some()
            && let Some(push) = &mut shown.to_mut().push
        {
            push.hide_secrets();
        }
        shown
    }
}

/// Refuses a push that lacks `url`. An empty one is reported as invalid, with the other problems.
fn check_has_url(body: &[u8]) -> Result<(), ServiceError> {
    let fields: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    if fields.pointer("/push/url").is_some() {
        return Ok(());
    }
    let detail = "missing field `url`: a push needs an endpoint, or a `topic`";
    Err(ServiceError::problem("/push/url", "missing_field", detail))
}

impl Endpoint for Queue {
    const COLLECTION: &'static str = "queues";
    const LIST_PARAMS: Option<&'static [Param]> = Some(&ranked_page(Ranking::QUEUE_ORDERS));
    const DELETE_PARAMS: &'static [Param] = &[param::flag(
        "if_empty",
        "Delete the queue only if it has no messages.",
    )];

    async fn read_config(call: &mut Call, name: &Name) -> Result<QueueConfig, Failure> {
        let body = json::read(call).await?;
        let mut config: QueueConfig = json::parse_config(&body, name, &QueueConfig::read_only())?;
        json::deprecated::check_fifo(&body)?;
        if let Some(push) = &mut config.push {
            if push.url.is_empty() && push.topic.is_none() {
                check_has_url(&body)?;
            }
            prepare_push(call.service(), push)?;
        }
        Ok(config)
    }

    async fn view<'a>(&'a self, _: &'a Call) -> View<'a, QueueConfig> {
        View::of_queue(self, MoveView::of(self))
    }

    async fn listed(call: &Call, query: &Query) -> Result<Vec<Arc<Self>>, Failure> {
        let Some(ranking) = super::resource::ranking(query) else {
            return super::resource::by_name(call, query).await;
        };
        let observe = call.service().observe();
        Ok(observe
            .ranked_queues(call.principal, query.span(), ranking)
            .await?)
    }

    async fn count(
        call: &Call,
        span: Span<'_>,
        listed: &[Arc<Self>],
    ) -> Result<Vec<Option<Counters>>, Failure> {
        let catalog = call.service().catalog();
        let usage = catalog.queue_usage(call.principal, span, listed).await?;
        Ok(usage
            .into_iter()
            .map(|counters| counters.map(Into::into))
            .collect())
    }

    /// Adds the counters, unless the response is 304.
    async fn show(&self, call: &Call, _: &Query) -> Reply {
        if etag::is_not_modified(&call.head.headers, self.settings.version)? {
            return Ok(json::not_modified(self.settings.version));
        }

        let catalog = call.service().catalog();
        let counted = catalog
            .counted_queue(call.principal, self.name.as_str())
            .await?;
        let moving = MoveView::of(&counted.queue).map(|view| view.counted(counted.entries_left));
        let view = View::of_queue(&counted.queue, moving).counted(Some(counted.counters));
        Ok(view.response(StatusCode::OK))
    }

    async fn remove(
        call: &Call,
        query: &Query,
        name: Name,
        precondition: &Precondition,
    ) -> Result<(), Failure> {
        let catalog = call.service().catalog();
        let principal = call.principal;
        if query.flag("if_empty") {
            return Ok(catalog
                .delete_empty_queue(principal, name, precondition)
                .await?);
        }
        Ok(catalog
            .delete::<Self>(principal, name, precondition)
            .await?)
    }
}
