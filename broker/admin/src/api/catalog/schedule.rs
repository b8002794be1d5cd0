//! `/v1/schedules`.

use http::StatusCode;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::query::Query;
use millrace_model::catalog::Schedule;
use millrace_model::config::schedule::ScheduleConfig;

use crate::api::catalog::resource::Endpoint;
use crate::api::catalog::view::{Kind, View};
use crate::api::reply::Reply;

impl Kind for ScheduleConfig {
    const NAME: &'static str = "Schedule";
    const TIMED: bool = true;
}

impl Endpoint for Schedule {
    const COLLECTION: &'static str = "schedules";
    const BODY_REQUIRED: bool = true;

    async fn view<'a>(&'a self, call: &'a Call) -> View<'a, ScheduleConfig> {
        let next = call.service().catalog().next_run(&self.settings.config);
        View::new(&self.name, &self.settings).due(next.await)
    }

    /// Never 304, because `next_at` changes without a new version.
    async fn show(&self, call: &Call, _: &Query) -> Reply {
        Ok(self.view(call).await.response(StatusCode::OK))
    }
}
