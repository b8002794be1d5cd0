//! A stateless routing, and its project file.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

/// The variant of events that a schema refuses.
const LARGE: usize = 4;

/// The topic that events are published to. Every other topic has one feeding subscription.
pub(crate) const ENTRY: &str = "in";
/// Queues that any subscription may feed.
pub(crate) const SHARED_QUEUES: [&str; 3] = [ORDERED, "left", "right"];
/// A FIFO queue, if events have keys.
pub(crate) const ORDERED: &str = "ordered";
/// Likewise. Only cursors feed it, so a limit makes them lag and refuses no publish.
pub(crate) const SLOW: &str = "slow";
/// A subscription that is the same in all files, and its queue.
pub(crate) const BYSTANDER: &str = "bystander";
/// The bystander's queue after an edit by hand.
pub(crate) const EDITED: &str = "edited";

/// The lookup that several stages pin.
pub(crate) const TIERS: &str = "tiers";

pub(crate) fn queues() -> impl Iterator<Item = &'static str> {
    SHARED_QUEUES.into_iter().chain([SLOW, BYSTANDER, EDITED])
}

/// How a subscription chooses its events.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Selector {
    Filter,
    Jq,
    Unmatched,
}

#[derive(Clone, PartialEq)]
pub(crate) enum Target {
    Queue(&'static str),
    Topic(String),
}

#[derive(Clone)]
pub(crate) struct Subscription {
    pub(crate) topic: String,
    pub(crate) name: String,
    pub(crate) selector: Selector,
    pub(crate) types: BTreeSet<usize>,
    pub(crate) target: Target,
    pub(crate) is_cursor: bool,
    /// Whether it computes with the price, and adds its name to the field `via`.
    pub(crate) is_reader: bool,
    /// The variants of events on which its expression fails.
    pub(crate) fails_on: BTreeSet<usize>,
    pub(crate) skips_failures: bool,
}

#[derive(Clone)]
pub(crate) struct Routing {
    /// Also the prefix of its topics and queues, since seeds share brokers.
    pub(crate) project: String,
    pub(crate) has_keys: bool,
    /// Otherwise the readers remove the card number.
    pub(crate) admission_redacts: bool,
    /// Whether the admission renames the price from `total` to `amount`.
    pub(crate) admission_renames: bool,
    pub(crate) has_schema: bool,
    /// The values of a lookup by the kind of event. If there are any, all readers pin it.
    pub(crate) tiers: Vec<&'static str>,
    /// Whether the admission pins it too.
    pub(crate) admission_has_tiers: bool,
    pub(crate) subscriptions: Vec<Subscription>,
}

impl Routing {
    /// The name of a topic or queue in the broker.
    pub(crate) fn scoped(&self, name: &str) -> String {
        format!("{}-{name}", self.project)
    }

    /// `TOPIC/NAME`, as files and commands have it.
    pub(crate) fn full_name(&self, subscription: &Subscription) -> String {
        format!("{}/{}", self.scoped(&subscription.topic), subscription.name)
    }

    pub(crate) fn topic_path(&self, topic: &str) -> String {
        format!("/v1/topics/{}", self.scoped(topic))
    }

    pub(crate) fn path(&self, subscription: &Subscription) -> String {
        let topic = self.topic_path(&subscription.topic);
        format!("{topic}/subscriptions/{}", subscription.name)
    }

    /// The API paths of its topics and subscriptions.
    pub(crate) fn paths(&self) -> BTreeSet<String> {
        self.subscriptions
            .iter()
            .flat_map(|subscription| {
                [
                    self.topic_path(&subscription.topic),
                    self.path(subscription),
                ]
            })
            .collect()
    }

    pub(crate) fn cursors(&self) -> impl Iterator<Item = &Subscription> {
        self.subscriptions
            .iter()
            .filter(|subscription| subscription.is_cursor)
    }

    /// Whether neither the subscription nor one upstream of it is a cursor.
    pub(crate) fn runs_at_publish(&self, subscription: &Subscription) -> bool {
        let topic = Target::Topic(subscription.topic.clone());
        let feeder = self
            .subscriptions
            .iter()
            .find(|other| other.target == topic);
        !subscription.is_cursor && feeder.is_none_or(|feeder| self.runs_at_publish(feeder))
    }

    /// The project file, without a rollout.
    pub(crate) fn file(&self) -> Value {
        let mut file = json!({"project": self.project});
        for queue in queues() {
            file["queues"][self.scoped(queue)] = self.queue(queue);
        }
        for subscription in &self.subscriptions {
            file["topics"][self.scoped(&subscription.topic)] = json!({});
            file["subscriptions"][self.full_name(subscription)] = self.subscription(subscription);
        }

        let entry = self.scoped(ENTRY);
        file["subscriptions"][format!("{entry}/{BYSTANDER}")] = self.bystander(BYSTANDER);
        file["topics"][entry] = self.entry_topic();

        if !self.tiers.is_empty() {
            let rows = self.tiers.iter().enumerate();
            let rows = Value::from_iter(rows.map(|(kind, tier)| (kind.to_string(), *tier)));
            file["lookups"][self.scoped(TIERS)] = json!({ "rows": rows });
        }
        file
    }

    /// The file's topics and subscriptions, by `KIND/NAME`. Those that pin the table have its rows.
    pub(crate) fn resources(&self) -> BTreeMap<String, Value> {
        let file = self.file();
        let mut resources = BTreeMap::new();
        for kind in ["topic", "subscription"] {
            for (name, config) in file[format!("{kind}s")].as_object().expect("a map") {
                let mut config = config.clone();
                for stage in ["", "/admission"] {
                    if let Some(pins) = config.pointer_mut(&format!("{stage}/lookups")) {
                        *pins = json!(self.tiers);
                    }
                }
                resources.insert(format!("{kind}/{name}"), config);
            }
        }
        resources
    }

    pub(crate) fn is_fifo(&self, queue: &str) -> bool {
        self.has_keys && [ORDERED, SLOW].contains(&queue)
    }

    pub(crate) fn queue(&self, queue: &str) -> Value {
        json!({"kind": if self.is_fifo(queue) { "fifo" } else { "standard" }})
    }

    pub(crate) fn bystander(&self, queue: &str) -> Value {
        json!({"filter": filter(&BTreeSet::from([0])), "to": {"queue": self.scoped(queue)}})
    }

    fn price_field(&self) -> &'static str {
        if self.admission_renames {
            "amount"
        } else {
            "total"
        }
    }

    /// Readers and the admission record it, so an event that meets both tables matches no side.
    fn tier(&self) -> String {
        format!("lookup(\"{}\"; .kind)", self.scoped(TIERS))
    }

    fn has_tiers(&self, subscription: &Subscription) -> bool {
        subscription.is_reader && !self.tiers.is_empty()
    }

    pub(crate) fn entry_topic(&self) -> Value {
        let mut steps = Vec::new();
        if self.admission_redacts {
            steps.push("del(.card)");
        }
        if self.admission_renames {
            steps.push(".amount = .total | del(.total)");
        }

        let tier_step = format!(".tier = {}", self.tier());
        if self.admission_has_tiers {
            steps.push(&tier_step);
        }

        let mut topic = json!({});
        if !steps.is_empty() {
            topic["admission"] = json!({"jq": steps.join(" | ")});
        }
        if self.admission_has_tiers {
            topic["admission"]["lookups"] = json!([self.scoped(TIERS)]);
        }
        if self.has_schema {
            let properties = json!({"variant": {"exclusiveMaximum": LARGE}});
            topic["schema"] = json!({"required": [self.price_field()], "properties": properties});
        }
        topic
    }

    fn subscription(&self, subscription: &Subscription) -> Value {
        let mut config = match &subscription.target {
            Target::Queue(queue) => json!({"to": {"queue": self.scoped(queue)}}),
            Target::Topic(topic) => json!({"to": {"topic": self.scoped(topic)}}),
        };
        match subscription.selector {
            Selector::Filter => config["filter"] = filter(&subscription.types),
            Selector::Jq => {}
            Selector::Unmatched => {
                config["unmatched"] = json!(true);
                return config;
            }
        }

        if let Some(expression) = self.expression(subscription) {
            config["jq"] = json!(expression);
        }
        if self.has_tiers(subscription) {
            config["lookups"] = json!([self.scoped(TIERS)]);
        }
        if subscription.is_cursor {
            config["run"] = json!("from_events");
        }
        if subscription.skips_failures {
            config["on_failure"] = json!("skip");
        }
        config
    }

    fn expression(&self, subscription: &Subscription) -> Option<String> {
        let mut steps = Vec::new();
        if subscription.selector == Selector::Jq {
            let tests = subscription
                .types
                .iter()
                .map(|kind| format!(".kind == {kind}"));
            steps.push(format!("select({})", Vec::from_iter(tests).join(" or ")));
        }
        for variant in &subscription.fails_on {
            steps.push(format!(
                "if .variant == {variant} then error(\"flawed\") else . end"
            ));
        }
        if subscription.is_reader {
            steps.push(format!(".gross = .{} + 1", self.price_field()));
            steps.push(format!(".via += \"/{}\"", subscription.name));
            if !self.admission_redacts {
                steps.push("del(.card)".to_owned());
            }
        }
        if self.has_tiers(subscription) {
            steps.push(format!(".tiers += {}", self.tier()));
        }
        (!steps.is_empty()).then(|| steps.join(" | "))
    }
}

fn filter(types: &BTreeSet<usize>) -> Value {
    let names = Vec::from_iter(types.iter().map(|kind| format!("t{kind}")));
    json!({"match": {"type": names}})
}
