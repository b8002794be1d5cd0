//! The route table, from which routing, metric labels and the OpenAPI document are generated.

use std::sync::LazyLock;

use millrace_gateway::http::metrics::FORMATS;
use millrace_gateway::http::page::Page;
use millrace_gateway::http::query::{PAGE, SUBSCRIPTION_PAGE};
use millrace_gateway::http::route::{READ_ERRORS, Route, WRITE_ERRORS, delete, get, post, put};
use millrace_gateway::http::router::Router;
use millrace_model::auth::access::{PolicyConfig, ResourcePolicyConfig};
use millrace_model::catalog::{Named, Queue, Topic};
use millrace_model::config::lookup::TableShape;
use millrace_model::messaging::erasure::{ErasureRequest, ErasureStep};
use millrace_model::observe::alarm::AlarmConfig;
use millrace_model::rollout::backtest::Backtest;
use millrace_model::rollout::change::{ChangeRedo, ChangeRedoStep};
use millrace_model::rollout::deployment::{Candidate, Deploy, Permissions};
use millrace_model::rollout::impact::ChangeImpact;
use millrace_model::rollout::resend::{ResendRequest, ResendStep};
use millrace_model::rollout::trial::Trial;
use millrace_model::{SubscriptionConfig, for_each_named};

use crate::api::auth::audit::{self, RecordView};
use crate::api::auth::policy::{self, ConvertBody};
use crate::api::auth::resource_policy::{self, ResourcePolicyView};
use crate::api::auth::session::{self, SessionView};
use crate::api::auth::user::{self, AccessAnswer, KeyBody, KeyView, MeView, NewKeyView};
use crate::api::catalog::dry_run::{self, DryRunBody, DryRunResponse};
use crate::api::catalog::lookup::{self, LookupVersionView, LookupView};
use crate::api::catalog::plugin::{self, CheckView, PluginView, StoredView, VersionView};
use crate::api::catalog::resource::{CHANGE, DELETE, READ, routes};
use crate::api::catalog::subscription::{self, SubscriptionView};
use crate::api::cluster::backup;
use crate::api::cluster::members::{self, AddBody, Cluster, TransferBody};
use crate::api::cluster::moving::{self, MoveAnswer, MoveBody};
use crate::api::cluster::placement::{self, BalancingBody, ClusterPlan};
use crate::api::cluster::scrub;
use crate::api::jobs::cursor::{self, CursorView, ReplayBody};
use crate::api::jobs::erase;
use crate::api::jobs::parked::{
    self, ParkedPurgeAnswer, ParkedPurgeBody, ParkedRedriveAnswer, ParkedRedriveBody, ParkedView,
};
use crate::api::jobs::plugin_state::{self, PluginStateBody, PluginStateSize, PluginStateView};
use crate::api::jobs::redrives::{self, RedriveView, StartRedriveBody};
use crate::api::observe::alarm::notifier::{self, NotifierTest};
use crate::api::observe::alarm::state::{self, AlarmRecordView, StatesPage};
use crate::api::observe::alarm::{self, AlarmCheck};
use crate::api::observe::dead_letters::{
    self, LetterCounts, LetterRedrive, LetterSearch, LettersProcessed,
};
use crate::api::observe::events::{self, EventView};
use crate::api::observe::exits::{self, ExitsPage};
use crate::api::observe::health::{self, Health};
use crate::api::observe::history::{self, Diagnosis, HistoryView, SeriesList};
use crate::api::observe::live::{self, LiveView};
use crate::api::observe::object_metrics;
use crate::api::observe::plugin_log::{self, LogAnswer};
use crate::api::observe::push_attempts::{self, PushAttempts};
use crate::api::observe::search::{self, FoundEvents, FoundMessages, QueueSearch, TopicSearch};
use crate::api::observe::webhook_refusals::{self, WebhookRefusals};
use crate::api::rollout::backtest::{self, BacktestView};
use crate::api::rollout::change::open::OpenChangeBody;
use crate::api::rollout::change::view::ChangeView;
use crate::api::rollout::change::{self, ChangeReason};
use crate::api::rollout::deployment::{self, DeploymentView, ReasonBody};
use crate::api::rollout::preview::{self, PreviewView};
use crate::api::rollout::redo::{self, ConsumedView, RedoBody, RedoView};
use crate::api::rollout::resend;
use crate::api::rollout::trial::{self, TrialAnswer};
use crate::api::rollout::version::{self, VersionsView};
use crate::openapi;
use crate::web::{console, docs, front};

/// Refusals of what each node answers by itself.
const LOOK: &[u16] = &[400, 429, 500];
/// Refusals of what a node has or has not.
const FIND: &[u16] = &[400, 404, 429, 500];
/// Refusals of questions about the past.
const PAST: &[u16] = &[400, 404, 422, 429, 500, 503];
/// Refusals of a change of the members.
const MEMBERS: &[u16] = &[400, 404, 408, 409, 413, 415, 422, 429, 500, 503];
/// Refusals of the removal of a member.
const REMOVE: &[u16] = &[400, 404, 409, 429, 500, 503];
/// Refusals of a check of a component.
const CHECK: &[u16] = &[400, 408, 413, 415, 422, 429, 500, 503];
/// Refusals of a read that needs a format feature.
const GATED_READ: &[u16] = &[400, 404, 409, 429, 500, 503];
/// Refusals of a dry run as a whole.
const DRY_RUN: &[u16] = &[400, 404, 408, 409, 413, 415, 422, 429, 500, 503];
/// Refusals of readiness.
const READY: &[u16] = &[400, 500, 503];

#[rustfmt::skip]
fn table() -> Vec<Route> {
    vec![
        get("/v1/topics/{topic}/events", "list_events", events::list).query(events::LIST).returns::<Page<EventView<'_>>>(200).errors(READ_ERRORS),
        get("/v1/topics/{topic}/webhook/refusals", "list_webhook_refusals", webhook_refusals::list).returns::<WebhookRefusals>(200).errors(READ_ERRORS),
        post("/v1/topics/{topic}/search", "search_topic", search::topic).takes::<TopicSearch>(false).returns::<FoundEvents<'_>>(200).errors(WRITE_ERRORS),
        get("/v1/topics/{topic}/events/{sequence}", "get_event", events::show).query(events::SHOW).returns::<EventView<'_>>(200).errors(READ_ERRORS),

        get("/v1/topics/{topic}/subscriptions", "list_subscriptions", subscription::list).query(SUBSCRIPTION_PAGE).returns::<Page<SubscriptionView<'_>>>(200).errors(READ),
        get("/v1/subscriptions", "list_all_subscriptions", subscription::list).query(SUBSCRIPTION_PAGE).returns::<Page<SubscriptionView<'_>>>(200).errors(READ),
        get("/v1/topics/{topic}/subscriptions/{subscription}", "get_subscription", subscription::show).versioned().returns::<SubscriptionView<'_>>(200).errors(READ),
        put("/v1/topics/{topic}/subscriptions/{subscription}", "put_subscription", subscription::put).versioned().takes::<SubscriptionConfig>(true).returns::<SubscriptionView<'_>>(200).returns::<SubscriptionView<'_>>(201).errors(CHANGE),
        delete("/v1/topics/{topic}/subscriptions/{subscription}", "delete_subscription", subscription::delete).versioned().returns_nothing(204).errors(DELETE),

        get("/v1/queues/{queue}/redrives", "list_redrives", redrives::list).returns::<Page<RedriveView>>(200).errors(READ_ERRORS),
        get("/v1/queues/{queue}/redrives/{sequence}", "get_redrive", redrives::show).returns::<RedriveView>(200).errors(READ_ERRORS),
        post("/v1/queues/{queue}/redrives", "start_redrive", redrives::start).keyed().takes::<StartRedriveBody>(false).returns::<RedriveView>(202).errors(WRITE_ERRORS),
        delete("/v1/queues/{queue}/redrives/{sequence}", "stop_redrive", redrives::stop).returns::<RedriveView>(200).errors(READ_ERRORS),
        post("/v1/erase", "erase", erase::step).takes::<ErasureRequest>(true).returns::<ErasureStep>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/search", "search_queue", search::queue).takes::<QueueSearch>(false).returns::<FoundMessages<'_>>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/dead-letters/count", "count_dead_letters", dead_letters::count).takes::<LetterSearch>(false).returns::<LetterCounts>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/dead-letters/redrive", "redrive_dead_letters", dead_letters::redrive).takes::<LetterRedrive>(false).returns::<LettersProcessed>(200).errors(WRITE_ERRORS),
        post("/v1/queues/{queue}/dead-letters/purge", "purge_dead_letters", dead_letters::purge).takes::<LetterSearch>(false).returns::<LettersProcessed>(200).errors(WRITE_ERRORS),
        get("/v1/queues/{queue}/history", "list_exits", exits::list).query(exits::LIST).returns::<ExitsPage>(200).errors(CHANGE),
        post("/v1/queues/{queue}/resend", "resend", resend::step).takes::<ResendRequest>(true).returns::<ResendStep>(200).errors(CHANGE),
        get("/v1/queues/{queue}/attempts", "list_push_attempts", push_attempts::list).returns::<PushAttempts>(200).errors(READ_ERRORS),
        get("/v1/queues/{queue}/diagnosis", "diagnose", history::diagnose).returns::<Diagnosis>(200).errors(READ_ERRORS),

        get("/v1/diagnosis", "diagnose_all", history::diagnose_all).returns::<millrace_model::observe::finding::Diagnosis>(200).errors(READ_ERRORS),
        get("/v1/series", "list_series", history::series).returns::<SeriesList>(200).errors(LOOK),
        get("/v1/history", "get_history", history::show).query(history::HISTORY).returns::<HistoryView>(200).errors(PAST),
        get("/v1/live", "get_live", live::show).query(live::LIVE).returns::<LiveView>(200).or_returns_stream().errors(READ),

        get("/v1/plugins", "list_plugins", plugin::list).query(PAGE).returns::<plugin::ListView<'_>>(200).errors(READ),
        get("/v1/plugins/{plugin}", "get_plugin", plugin::show).returns::<PluginView<'_>>(200).errors(READ),
        get("/v1/plugins/{plugin}/versions/{version}", "get_plugin_version", plugin::show_version).query(plugin::SHOW).returns::<VersionView<'_>>(200).or_returns_component().errors(READ_ERRORS),
        get("/v1/plugins/{plugin}/versions/{version}/logs", "get_plugin_logs", plugin_log::read).always_admitted().query(plugin_log::READ).returns::<LogAnswer<'_>>(200).errors(READ),
        get("/v1/plugins/{plugin}/logs", "get_all_plugin_logs", plugin_log::read_all)
            .always_admitted().query(plugin_log::READ)
            .returns::<LogAnswer<'_>>(200).errors(READ),
        post("/v1/plugins/{plugin}/versions/{version}/try", "try_plugin", trial::run).takes::<Trial>(true).returns::<TrialAnswer<'_>>(200).errors(WRITE_ERRORS),
        put("/v1/plugins/{plugin}/versions/{version}", "put_plugin_version", plugin::put_version).takes_component().returns::<StoredView<'_>>(200).returns::<StoredView<'_>>(201).errors(CHANGE),
        delete("/v1/plugins/{plugin}/versions/{version}", "delete_plugin_version", plugin::delete).returns_nothing(204).errors(DELETE),
        post("/v1/plugins/check", "check_plugin", plugin::check).takes_component().returns::<CheckView<'_>>(200).errors(CHECK),

        get("/v1/lookups", "list_lookups", lookup::list).query(PAGE).returns::<Page<LookupView<'_>>>(200).errors(READ),
        get("/v1/lookups/{lookup}", "get_lookup", lookup::show).returns::<LookupView<'_>>(200).errors(READ),
        get("/v1/lookups/{lookup}/versions/{version}", "get_lookup_version", lookup::show_version).query(lookup::SHOW).returns::<LookupVersionView<'_>>(200).or_returns_rows().errors(READ_ERRORS),
        get("/v1/lookups/{lookup}/versions/{version}/shape", "get_lookup_shape", lookup::show_shape).returns::<TableShape>(200).errors(READ_ERRORS),
        put("/v1/lookups/{lookup}/versions/{version}", "put_lookup_version", lookup::put_version).query(lookup::PUT).takes_rows().returns::<LookupVersionView<'_>>(200).returns::<LookupVersionView<'_>>(201).errors(CHANGE),
        delete("/v1/lookups/{lookup}/versions/{version}", "delete_lookup_version", lookup::delete).returns_nothing(204).errors(DELETE),
    ]
}

/// The routes about what subscriptions make of events, and about the plugins that decide that.
#[rustfmt::skip]
fn subscribing() -> Vec<Route> {
    vec![
        get("/v1/topics/{topic}/subscriptions/{subscription}/parked", "list_parked", parked::list).query(parked::LIST).returns::<Page<ParkedView<'_>>>(200).errors(READ_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/parked/redrive", "redrive_parked", parked::redrive).keyed().takes::<ParkedRedriveBody>(false).returns::<ParkedRedriveAnswer>(200).errors(WRITE_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/parked/purge", "purge_parked", parked::purge).keyed().takes::<ParkedPurgeBody>(false).returns::<ParkedPurgeAnswer>(200).errors(WRITE_ERRORS),
        get("/v1/topics/{topic}/subscriptions/{subscription}/parked/{sequence}", "get_parked", parked::show_one).returns::<ParkedView<'_>>(200).errors(READ_ERRORS),
        delete("/v1/topics/{topic}/subscriptions/{subscription}/parked/{sequence}", "delete_parked", parked::delete).returns_nothing(204).errors(READ_ERRORS),
        get("/v1/topics/{topic}/subscriptions/{subscription}/cursor", "get_cursor", cursor::show).returns::<CursorView<'_>>(200).errors(READ_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/replay", "replay", cursor::replay).keyed().takes::<ReplayBody>(true).returns::<CursorView<'_>>(200).errors(WRITE_ERRORS),
        get("/v1/topics/{topic}/subscriptions/{subscription}/state", "get_state", plugin_state::list).query(plugin_state::LIST).returns::<PluginStateView<'_>>(200).errors(READ_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/state", "set_state", plugin_state::set).takes::<PluginStateBody>(false).returns::<PluginStateSize>(200).errors(WRITE_ERRORS),
        get("/v1/topics/{topic}/subscriptions/{subscription}/deployments", "list_deployments", deployment::list).returns::<Page<DeploymentView<'_>>>(200).errors(READ),
        get("/v1/topics/{topic}/subscriptions/{subscription}/versions", "list_versions", version::list).returns::<VersionsView<'_>>(200).errors(READ_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/permissions", "show_permissions", deployment::permissions).query(deployment::PERMISSIONS).takes::<Candidate>(true).returns::<Permissions>(200).errors(WRITE_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/deployments", "deploy", deployment::deploy).versioned().takes::<Deploy>(true).returns::<DeploymentView<'_>>(201).errors(CHANGE),
        get("/v1/topics/{topic}/subscriptions/{subscription}/deployments/{deployment}", "get_deployment", deployment::show).returns::<DeploymentView<'_>>(200).or_returns_stream().errors(READ_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/deployments/{deployment}/promote", "promote", deployment::promote).versioned().takes::<ReasonBody>(false).returns::<DeploymentView<'_>>(200).errors(CHANGE),
        post("/v1/topics/{topic}/subscriptions/{subscription}/deployments/{deployment}/rollback", "roll_back", deployment::roll_back).versioned().takes::<ReasonBody>(false).returns::<DeploymentView<'_>>(200).errors(CHANGE),
        post("/v1/topics/{topic}/subscriptions/{subscription}/preview", "preview", preview::run).takes::<Backtest>(true).returns::<PreviewView<'_>>(200).errors(WRITE_ERRORS),
        get("/v1/topics/{topic}/subscriptions/{subscription}/backtests", "list_backtests", backtest::list).returns::<Page<BacktestView<'_>>>(200).errors(READ_ERRORS),
        get("/v1/topics/{topic}/subscriptions/{subscription}/backtests/{sequence}", "get_backtest", backtest::show).returns::<BacktestView<'_>>(200).or_returns_stream().errors(READ_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/backtests", "start_backtest", backtest::start).takes::<Backtest>(true).returns::<BacktestView<'_>>(202).errors(WRITE_ERRORS),
        delete("/v1/topics/{topic}/subscriptions/{subscription}/backtests/{sequence}", "stop_backtest", backtest::stop).returns::<BacktestView<'_>>(200).errors(READ_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/redo", "redo", redo::start).keyed().takes::<RedoBody>(true).returns::<RedoView<'_>>(202).errors(WRITE_ERRORS),
        get("/v1/topics/{topic}/subscriptions/{subscription}/redo", "get_redo", redo::show).returns::<RedoView<'_>>(200).errors(READ_ERRORS),
        get("/v1/topics/{topic}/subscriptions/{subscription}/redo/consumed", "list_redo_consumed", redo::consumed).query(redo::CONSUMED).returns::<Page<ConsumedView<'_>>>(200).errors(READ_ERRORS),
        post("/v1/topics/{topic}/subscriptions/{subscription}/redo/steps", "redo_subscription", change::redo_subscription).takes::<ChangeRedo>(true).returns::<ChangeRedoStep>(200).errors(CHANGE),
        delete("/v1/topics/{topic}/subscriptions/{subscription}/redo", "stop_redo", redo::stop).returns::<RedoView<'_>>(200).errors(READ_ERRORS),
    ]
}

/// Changes of routing.
#[rustfmt::skip]
fn changing() -> Vec<Route> {
    vec![
        get("/v1/changes", "list_routing_changes", change::list).query(change::LIST).returns::<Page<ChangeView<'_>>>(200).errors(GATED_READ),
        post("/v1/changes", "open_change", |call| change::open::open(call, router())).takes::<OpenChangeBody<'_>>(true).returns::<ChangeView<'_>>(201).errors(CHANGE),
        get("/v1/changes/{change}", "get_change", change::show).query(change::SHOW).returns::<ChangeView<'_>>(200).errors(READ),
        post("/v1/changes/{change}/promote", "promote_change", change::promote).takes::<ChangeReason>(false).returns::<ChangeView<'_>>(200).errors(CHANGE),
        post("/v1/changes/{change}/rollback", "roll_back_change", change::roll_back).takes::<ChangeReason>(false).returns::<ChangeView<'_>>(200).errors(CHANGE),
        get("/v1/changes/{change}/impact", "get_change_impact", change::impact).returns::<ChangeImpact>(200).errors(READ),
        post("/v1/changes/{change}/redo", "redo_change", change::redo).takes::<ChangeRedo>(false).returns::<ChangeRedoStep>(200).errors(CHANGE),
        post("/v1/changes/{change}/close", "close_change", change::close).returns::<ChangeView<'_>>(200).errors(CHANGE),
    ]
}

/// The deployments and backtests of a topic's admission plugin.
#[rustfmt::skip]
fn admission() -> Vec<Route> {
    vec![
        get("/v1/topics/{topic}/admission/deployments", "list_admission_deployments", deployment::list).returns::<Page<DeploymentView<'_>>>(200).errors(READ),
        get("/v1/topics/{topic}/admission/versions", "list_admission_versions", version::list).returns::<VersionsView<'_>>(200).errors(READ_ERRORS),
        post("/v1/topics/{topic}/admission/permissions", "show_admission_permissions", deployment::permissions).takes::<Candidate>(true).returns::<Permissions>(200).errors(WRITE_ERRORS),
        post("/v1/topics/{topic}/admission/deployments", "deploy_admission", deployment::deploy).versioned().takes::<Deploy>(true).returns::<DeploymentView<'_>>(201).errors(CHANGE),
        get("/v1/topics/{topic}/admission/deployments/{deployment}", "get_admission_deployment", deployment::show).returns::<DeploymentView<'_>>(200).or_returns_stream().errors(READ_ERRORS),
        post("/v1/topics/{topic}/admission/deployments/{deployment}/promote", "promote_admission", deployment::promote).versioned().takes::<ReasonBody>(false).returns::<DeploymentView<'_>>(200).errors(CHANGE),
        post("/v1/topics/{topic}/admission/deployments/{deployment}/rollback", "roll_back_admission", deployment::roll_back).versioned().takes::<ReasonBody>(false).returns::<DeploymentView<'_>>(200).errors(CHANGE),
        post("/v1/topics/{topic}/admission/preview", "preview_admission", preview::run).takes::<Backtest>(true).returns::<PreviewView<'_>>(200).errors(WRITE_ERRORS),
        get("/v1/topics/{topic}/admission/backtests", "list_admission_backtests", backtest::list).returns::<Page<BacktestView<'_>>>(200).errors(READ_ERRORS),
        get("/v1/topics/{topic}/admission/backtests/{sequence}", "get_admission_backtest", backtest::show).returns::<BacktestView<'_>>(200).or_returns_stream().errors(READ_ERRORS),
        post("/v1/topics/{topic}/admission/backtests", "start_admission_backtest", backtest::start).takes::<Backtest>(true).returns::<BacktestView<'_>>(202).errors(WRITE_ERRORS),
        delete("/v1/topics/{topic}/admission/backtests/{sequence}", "stop_admission_backtest", backtest::stop).returns::<BacktestView<'_>>(200).errors(READ_ERRORS),
    ]
}

/// The routes of alarms, and of whoever is told of them.
#[rustfmt::skip]
fn watching() -> Vec<Route> {
    vec![
        post("/v1/alarms/check", "check_alarm", alarm::check).query(alarm::CHECK).takes::<AlarmConfig>(true).returns::<AlarmCheck>(200).errors(CHECK),
        get("/v1/alarm-states", "list_alarm_states", state::list).query(state::STATES_OF).returns::<StatesPage<'_>>(200).errors(READ),
        get("/v1/alarm-log", "list_alarm_log", state::log).query(state::LOG).returns::<Page<AlarmRecordView<'_>>>(200).errors(READ),

        post("/v1/notifiers/{notifier}/test", "test_notifier", notifier::test).returns::<NotifierTest>(200).errors(WRITE_ERRORS),
    ]
}

/// The routes for operators, and the pages for people.
#[rustfmt::skip]
fn operating() -> Vec<Route> {
    vec![
        get("/v1/cluster", "get_cluster", members::show).returns::<Cluster>(200).errors(LOOK),
        post("/v1/cluster/members", "add_member", members::add).always_admitted().takes::<AddBody>(true).returns_nothing(202).errors(MEMBERS),
        delete("/v1/cluster/members/{node}", "remove_member", members::remove).always_admitted().returns_nothing(204).errors(REMOVE),
        get("/v1/cluster/members/{node}/can-stop", "can_stop_member", members::can_stop).always_admitted().returns::<members::CanStop>(200).errors(REMOVE),
        post("/v1/cluster/transfer", "transfer_leadership", members::transfer).always_admitted().takes::<TransferBody>(true).returns_nothing(204).errors(MEMBERS),
        get("/v1/cluster/plan", "get_cluster_plan", placement::show).returns::<ClusterPlan>(200).errors(REMOVE),
        post("/v1/cluster/balancing", "set_balancing", placement::balance).always_admitted().takes::<BalancingBody>(true).returns::<ClusterPlan>(200).errors(MEMBERS),
        post("/v1/cluster/balancing/cancel", "cancel_replica_move", placement::cancel_move).always_admitted().takes::<placement::CancelMoveBody>(true).returns::<ClusterPlan>(200).errors(MEMBERS),
        post("/v1/cluster/members/{node}/drain", "drain_member", placement::drain).always_admitted().returns::<ClusterPlan>(200).errors(REMOVE),
        delete("/v1/cluster/members/{node}/drain", "cancel_drain", placement::cancel_drain).always_admitted().returns::<ClusterPlan>(200).errors(REMOVE),
        post("/v1/cluster/move", "move_queue", moving::start).always_admitted().takes::<MoveBody>(true).returns::<MoveAnswer<'_>>(200).returns::<MoveAnswer<'_>>(202).errors(WRITE_ERRORS),
        delete("/v1/cluster/hold", "end_hold", members::end_hold).always_admitted().returns_nothing(204).errors(REMOVE),
        post("/v1/cluster/sync-time", "sync_time", members::sync_time).always_admitted().returns::<members::SyncedTime>(200).errors(MEMBERS),
        get("/v1/cluster/scrub", "get_scrubs", scrub::show).always_admitted().returns::<scrub::Scrubs>(200).errors(READ),
        post("/v1/cluster/scrub", "order_scrub", scrub::order).always_admitted().takes::<scrub::ScrubBody>(true).returns::<scrub::Scrubs>(200).errors(MEMBERS),
        post("/v1/cluster/backup", "take_backup", backup::take).always_admitted().returns_bytes().errors(READ),
        post("/v1/dry-run", "dry_run", |call| dry_run::run(call, router())).takes::<DryRunBody<'_>>(true).returns::<DryRunResponse>(200).errors(DRY_RUN),
        get("/", "get_front_page", front::show).returns_text(front::FORMS).returns_nothing(307).errors(LOOK),
        get("/console", "find_console", console::lead).returns_nothing(307).errors(FIND),
        get("/console/", "get_console", console::show).returns_text(console::PAGE).returns_nothing(304).errors(FIND),
        get("/console/{file}", "get_console_file", console::file).returns_text(console::FILES).returns_nothing(304).errors(FIND),
        get("/docs", "find_docs", docs::lead).returns_nothing(307).errors(FIND),
        get("/docs/", "get_docs", docs::show).returns_text(docs::PAGE).returns_nothing(304).errors(FIND),
        get("/docs/{file}", "get_docs_file", docs::file).returns_text(docs::FILES).returns_nothing(304).errors(FIND),
        get("/livez", "live", health::live).returns::<Health>(200).errors(LOOK),
        get("/readyz", "ready", health::ready).returns::<Health>(200).errors(READY),
        get("/metrics", "get_metrics", health::metrics).returns_text(FORMATS).errors(LOOK),
        get("/metrics/objects", "get_object_metrics", object_metrics::show).query(object_metrics::OBJECTS_OF).returns_text(FORMATS).errors(LOOK),
        get("/openapi.json", "get_openapi", |call| openapi::show(call, all())).query(openapi::VARIANT).returns_object(200).errors(LOOK),
        get("/v1/audit", "list_changes", audit::list).query(audit::LIST).returns::<Page<RecordView<'_>>>(200).errors(READ_ERRORS),
        get("/v1/me", "get_me", user::me).returns::<MeView<'_>>(200).errors(LOOK),
        post("/v1/session", "begin_session", session::begin).always_admitted().returns::<SessionView>(201).errors(READ),
        delete("/v1/session", "end_session", session::end).always_admitted().returns_nothing(204).errors(LOOK),
    ]
}

/// The routes about who may do what.
#[rustfmt::skip]
fn rights() -> Vec<Route> {
    vec![
        get("/v1/users/{user}/access", "get_access", user::access).query(user::ACCESS).returns::<AccessAnswer>(200).errors(READ),
        get("/v1/users/{user}/keys", "list_keys", user::keys).returns::<Page<KeyView<'_>>>(200).errors(READ),
        post("/v1/users/{user}/keys", "create_key", user::add_key).takes::<KeyBody>(false).returns::<NewKeyView<'_>>(201).errors(WRITE_ERRORS),
        delete("/v1/users/{user}/keys/{key}", "delete_key", user::delete_key).returns_nothing(204).errors(READ_ERRORS),
        post("/v1/policies/convert", "convert_policy", policy::convert).takes::<ConvertBody>(true).returns::<PolicyConfig>(200).errors(CHECK),
        get("/v1/queues/{queue}/policy", "get_queue_policy", resource_policy::show).versioned().returns::<ResourcePolicyView<'_>>(200).errors(READ),
        put("/v1/queues/{queue}/policy", "put_queue_policy", resource_policy::put).versioned().takes::<ResourcePolicyConfig>(true).returns::<ResourcePolicyView<'_>>(200).returns::<ResourcePolicyView<'_>>(201).errors(CHANGE),
        delete("/v1/queues/{queue}/policy", "delete_queue_policy", resource_policy::delete).versioned().returns_nothing(204).errors(DELETE),
        get("/v1/topics/{topic}/policy", "get_topic_policy", resource_policy::show).versioned().returns::<ResourcePolicyView<'_>>(200).errors(READ),
        put("/v1/topics/{topic}/policy", "put_topic_policy", resource_policy::put).versioned().takes::<ResourcePolicyConfig>(true).returns::<ResourcePolicyView<'_>>(200).returns::<ResourcePolicyView<'_>>(201).errors(CHANGE),
        delete("/v1/topics/{topic}/policy", "delete_topic_policy", resource_policy::delete).versioned().returns_nothing(204).errors(DELETE),
    ]
}

/// The routes of this broker.
pub(crate) fn all() -> &'static [Route] {
    static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
        let groups = [
            routes::<Topic>(),
            routes::<Queue>(),
            millrace_gateway::messaging_routes(),
            table(),
            subscribing(),
            admission(),
            changing(),
            watching(),
            operating(),
            Vec::from_iter(
                for_each_named!(C => routes::<Named<C>>())
                    .into_iter()
                    .flatten(),
            ),
            rights(),
        ];
        let mut routes: Vec<_> = groups.into_iter().flatten().collect();
        (routes.iter_mut().enumerate()).for_each(|(index, route)| route.index = index);
        routes
    });
    &ROUTES
}

/// The routes of this broker, indexed by path.
#[must_use]
pub fn router() -> &'static Router {
    static ROUTER: LazyLock<Router> = LazyLock::new(|| Router::new(all()));
    &ROUTER
}

/// The OpenAPI document of this broker, as JSON text.
#[must_use]
pub fn openapi_text() -> bytes::Bytes {
    openapi::text(all())
}
