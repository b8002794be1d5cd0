//! `/v1/links`.

use crate::api::catalog::resource::Endpoint;
use crate::api::catalog::usage::Counters;
use crate::api::catalog::view::Kind;
use crate::api::reply::Reply;
use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::Query;
use millrace_gateway::http::shape::Shape;
use millrace_gateway::http::{etag, json};
use millrace_gateway::prepare_remote;
use millrace_gateway::problem::Failure;
use millrace_model::Name;
use millrace_model::catalog::Link;
use millrace_model::config::link::{LinkConfig, LinkCounters};
use millrace_service::Span;
use std::borrow::Cow;
use std::sync::Arc;

impl Kind for LinkConfig {
    const NAME: &'static str = "Link";

    fn counters() -> Option<Shape> {
        Some(Shape::of::<LinkCounters>())
    }

    fn shown(&self) -> Cow<'_, Self> {
        let mut shown = self.clone();
        shown.remote.hide_secrets();
        Cow::Owned(shown)
    }
}

impl Endpoint for Link {
    const COLLECTION: &'static str = "links";
    const BODY_REQUIRED: bool = true;

    async fn read_config(call: &mut Call, name: &Name) -> Result<LinkConfig, Failure> {
        let mut config: LinkConfig = super::resource::read_config(call, name).await?;
        prepare_remote(call.service(), &mut config.remote)?;
        Ok(config)
    }

    async fn count(
        call: &Call,
        span: Span<'_>,
        listed: &[Arc<Self>],
    ) -> Result<Vec<Option<Counters>>, Failure> {
        let counters = call
            .service()
            .observe()
            .link_usage(call.principal, span, listed)
            .await?;
        Ok(counters
            .into_iter()
            .map(|counters| counters.map(Counters::Link))
            .collect())
    }

    /// Adds the counters, unless the response is 304.
    async fn show(&self, call: &Call, _: &Query) -> Reply {
        if etag::is_not_modified(&call.head.headers, self.settings.version)? {
            return Ok(json::not_modified(self.settings.version));
        }
        let counters = call
            .service()
            .observe()
            .link_counters(call.principal, Arc::new(self.clone()))
            .await?;
        Ok(self
            .view(call)
            .await
            .counted(counters.map(Counters::Link))
            .response(StatusCode::OK))
    }
}
