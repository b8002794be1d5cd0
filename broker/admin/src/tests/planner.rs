//! A router without a sandbox: filters are real, and plugins are scripted by their configuration.

use std::sync::Arc;

use bytes::Bytes;
use millrace_model::catalog::{Catalog, Subscription};
use millrace_model::config::plugin::{Description, Wishes, World};
use millrace_model::config::subscription::{DestinationRef, PluginBinding};
use millrace_model::document::JsonDocument;
use millrace_model::event::Attribute;
use millrace_model::log::command::{Delivery, Park};
use millrace_model::messaging::decision::{Decision, Verdict};
use millrace_model::observe::printout::Printouts;
use millrace_model::rollout::trial::{PluginAnswer, TrialOutcome, TrialRequest, TrialRun};
use millrace_model::router::{
    Admitted, ConfigureError, Explained, Inspection, InvalidComponent, Plan, PlanError,
    PlanRequest, PlanScope, Rejection, TopicRules,
};
use millrace_model::{BoxFuture, Event, Filter, PluginVersion, Problem, Router, base::digest};
use serde_json::json;

/// Delivers to every destination. The configuration of a plugin may hold `"do": "park" | "reject" |
/// "defer" | "panic" | "refuse" | "remember"`. A component that ends with `admission` is a plugin
/// of that world; it gives events a key, and fails on them where others defer. A backtest of one
/// that defers has no end.
pub(super) struct TestPlanner;

impl Router for TestPlanner {
    fn plan(&self, request: PlanRequest) -> BoxFuture<'_, Result<Vec<Plan>, PlanError>> {
        // Only a backtest traces a redrive.
        if let PlanScope::Redrive(version) = &request.scope
            && let [plugin] = version.settings.config.stages()
            && plugin.config.0["do"] == "defer"
            && request.side.is_traced
        {
            return Box::pin(std::future::pending());
        }

        let plan = |event| {
            let mut plan = Plan::default();
            for subscription in request.route.subscriptions.values() {
                let subscription = match &request.scope {
                    PlanScope::Topic if subscription.is_asynchronous() => continue,
                    PlanScope::Topic => subscription,
                    PlanScope::Redrive(only)
                    | PlanScope::Follow(only)
                    | PlanScope::Repeat(only)
                        if only.id == subscription.id =>
                    {
                        only
                    }
                    PlanScope::Redrive(_) | PlanScope::Follow(_) | PlanScope::Repeat(_) => continue,
                };
                follow(&request, subscription, event, &mut plan);
            }
            plan
        };
        let plans = request.events.iter().map(plan).collect();
        Box::pin(async move { Ok(plans) })
    }

    fn admit(
        &self,
        request: PlanRequest,
        _: Option<Arc<dyn TopicRules>>,
    ) -> BoxFuture<'_, Result<Vec<Admitted>, PlanError>> {
        let plugin = &request.route.topic.settings.config.stages()[0];
        let order = plugin.config.0["do"].as_str().unwrap_or_default();
        let admit = |event: &Event| match order {
            "reject" => {
                let problem = Problem::new("/data/total", "no_total", "an order has a total");
                Err(Rejection::ByAdmission(problem))
            }
            "defer" => Err(Rejection::AdmissionFailed {
                code: "plugin_trap".to_owned(),
                detail: "for the test".to_owned(),
            }),
            _ => {
                let key = ("partitionkey".to_owned(), Attribute::Text("k".to_owned()));
                let mut event = Event {
                    text: None,
                    ..event.clone()
                };
                event.extensions.push(key);
                Ok(Some(event))
            }
        };
        let admitted = request.events.iter().map(admit).collect();
        Box::pin(async move { Ok(admitted) })
    }

    fn isolated(&self, _: Printouts) -> Arc<dyn Router> {
        Arc::new(Self)
    }

    fn trial(&self, request: TrialRequest) -> BoxFuture<'_, Result<TrialRun, PlanError>> {
        let remembers = request.config.0["do"] == "remember";
        let keep = |_| TrialOutcome {
            answer: PluginAnswer::Keep(true),
            alone: remembers.then_some(PluginAnswer::Keep(false)),
            cost: None,
        };
        let tried = TrialRun {
            outcomes: request.events.iter().map(keep).collect(),
            setup: None,
        };
        Box::pin(async { Ok(tried) })
    }

    fn inspect(
        &self,
        _: millrace_model::Account,
        component: Bytes,
    ) -> BoxFuture<'_, Result<Inspection, InvalidComponent>> {
        Box::pin(async move {
            if !component.starts_with(b"\0asm\x0d") {
                return Err(InvalidComponent::Invalid("not a component".to_owned()));
            }
            Ok(Inspection {
                digest: format!("sha256:{}", digest::of(&component)),
                name: "own-name".to_owned(),
                version: "9.9.9".to_owned(),
                description: Description {
                    world: match component.ends_with(b"admission") {
                        true => World::Admission,
                        false => World::Router,
                    },
                    imports: Vec::new(),
                    description: "For tests.".to_owned(),
                    config_schema: JsonDocument(json!({
                        "type": "object",
                        "properties": {"do": {"enum": [
                            "park", "reject", "defer", "panic", "refuse", "remember",
                        ]}},
                        "additionalProperties": false,
                    })),
                    destinations: Vec::new(),
                    migrates: false,
                },
            })
        })
    }

    fn configure(
        &self,
        _: Arc<PluginVersion>,
        binding: PluginBinding,
        _: Vec<String>,
    ) -> BoxFuture<'_, Result<Wishes, ConfigureError>> {
        Box::pin(async move {
            if binding.config.0["do"] != "refuse" {
                return Ok(Wishes {
                    attributes: vec!["type".to_owned()],
                    data: binding.version != "1.0.0",
                });
            }
            let problem = Problem::new("/do", "refused_by_plugin", "not today");
            Err(ConfigureError::Refused(vec![problem]))
        })
    }

    fn loading(&self, _: &Catalog) -> Vec<String> {
        Vec::new()
    }
}

fn follow(request: &PlanRequest, subscription: &Subscription, event: &Event, plan: &mut Plan) {
    let config = &subscription.settings.config;
    let filter = config
        .filter
        .as_ref()
        .map(|filter| Filter::compile(filter).expect("checked at the door"));
    let takes = filter.is_none_or(|filter| filter.matches(event));
    let plugin = config.plugin.as_ref();
    let order = plugin.map_or("", |plugin| plugin.config.0["do"].as_str().unwrap_or(""));
    let outcome = match order {
        _ if !takes => Verdict::Filtered,
        "panic" => panic!("the plugin host has a bug"),
        "park" => Verdict::Parked,
        "reject" | "defer" => Verdict::Rejected,
        _ if config.paused => Verdict::Parked,
        _ => Verdict::Delivered,
    };
    let mut to = Vec::new();
    match outcome {
        Verdict::Delivered => deliver(&request.catalog, subscription, plan, &mut to),
        Verdict::Parked => plan.parked.push(Park {
            subscription: subscription.id,
            payload: 0,
            code: "plugin_trap".to_owned(),
            detail: "for the test".to_owned(),
            plugin: plugin.map(|plugin| format!("{}@{}", plugin.name, plugin.version)),
            fuel: 0,
        }),
        Verdict::Rejected => {
            plan.rejection = Some(Rejection::ByPlugin {
                subscription: subscription.name.to_string(),
                code: "no".to_owned(),
                detail: "for the test".to_owned(),
                may_succeed: order == "defer",
            });
        }
        _ => {}
    }
    if matches!(outcome, Verdict::Delivered | Verdict::Parked) {
        plan.decisions.push(Decision {
            subscription: subscription.id,
            outcome,
            deliveries: to.len() as u32,
            topics: Vec::new(),
            fuel: 0,
            edited: None,
            reason: None,
        });
    }
    if request.explain {
        plan.explained.push(Explained {
            config_digest: None,
            lookups: Vec::new(),
            topic: None,
            name: subscription.name.to_string(),
            outcome,
            forms: vec![(0, None); to.len()],
            fuel: 0,
            to,
            plugin: None,
            reason: None,
        });
    }
}

fn deliver(catalog: &Catalog, subscription: &Subscription, plan: &mut Plan, to: &mut Vec<String>) {
    for (_, destination) in subscription.settings.config.to.iter() {
        let DestinationRef::Queue(name) = destination else {
            continue;
        };
        plan.deliveries.push(Delivery {
            queue: catalog.queues[name].id,
            payload: 0,
            delay_ms: None,
            marks: millrace_model::EntryMetadata::default(),
            partition: None,
        });
        to.push(name.to_string());
    }
}
