//! The commands with which the two teams edit their routing.

use std::collections::{BTreeMap, BTreeSet};

use millrace_tests::{Client, Cluster, scene};
use serde_json::{Value, json};

use super::rules::{
    ENTRY, FEEDER, INNER_TOPICS, Members, Routing, STAMPED_KIND, Subscription, Team, replaced,
};
use crate::counts::{number, rows};
use crate::operator::Operator;
use crate::traffic::TIMEOUT;

const TABLE: &str = "table";
const JQ_VERSION: &str = "1.2.0";

/// A mistake may take all events from a queue.
const SWITCH: &str = "--now --wait 120 --accept outage";

pub(super) struct Projects {
    /// The prefix of the history's names, since seeds share brokers.
    scope: String,
    client: Client,
    pub(super) operator: Operator,
    /// The broker's number of each change in the timeline.
    pub(super) numbers: Vec<usize>,
    /// The teams with edits by hand that their file lacks.
    drifting: BTreeSet<Team>,
    tokens: BTreeMap<Team, String>,
}

impl Projects {
    pub(super) fn new(scope: &str, cluster: &Cluster) -> Self {
        Self {
            scope: scope.to_owned(),
            client: cluster.client(1),
            operator: Operator::new(cluster),
            numbers: Vec::new(),
            drifting: BTreeSet::new(),
            tokens: BTreeMap::new(),
        }
    }

    /// Drops the connections to a killed process.
    pub(super) fn reconnect(&mut self, cluster: &Cluster) {
        self.client = cluster.client(1);
    }

    pub(super) fn create(&mut self, routing: &Routing) {
        if let Some(reader) = routing.values().find(|reader| reader.reads_table()) {
            let line = self.push_line(reader);
            self.operator.run(&line).exits(0);
        }
        for team in Team::ALL {
            self.apply_file(team, routing);
        }
    }

    pub(super) fn apply(&mut self, team: Team, before: &Routing, members: &Members) {
        // `apply` deletes only what its project has adopted.
        if self.drifting.remove(&team) {
            self.apply_file(team, before);
        }

        let previous = self.latest_number();
        self.apply_file(team, &replaced(before, members));
        self.register_change(previous, members);
    }

    pub(super) fn push_table(&mut self, members: &Members) {
        let reader = members.values().flatten().next().expect("a reader");
        let line = format!("{} --deploy {SWITCH}", self.push_line(reader));

        let previous = self.latest_number();
        self.operator.run(&line).exits(0);
        self.register_change(previous, members);
    }

    pub(super) fn edit_by_hand(&mut self, before: &Routing, members: &Members) {
        for (name, new) in members {
            let old = before.get(name);
            let known = old.or(new.as_ref()).expect("a member exists on one side");
            let path = self.path(name, known);
            self.drifting.insert(known.team);

            match (old, new) {
                (_, None) => {
                    self.operator.note(&format!("DELETE {path}"));
                    self.client.delete(&path).expect(204);
                }
                (Some(old), Some(new)) if old.kinds == new.kinds && old.high == new.high => {
                    self.deploy(name, new);
                }
                (_, Some(new)) => self.put(name, new),
            }
        }
    }

    pub(super) fn roll_back(&mut self, change: usize) {
        let number = self.numbers[change];
        let line = format!("rollback {number} --accept outage --accept guard_exceeded");
        self.operator.run(&line).exits(0);
        self.await_close(number);
    }

    /// The rolled-back changes that the broker counts as attempts at this one.
    pub(super) fn attempts(&self, change: usize) -> BTreeSet<usize> {
        let described = self.read_change(self.numbers[change]);
        let listed = described["attempts"].as_array().into_iter().flatten();

        let mut attempts = BTreeSet::new();
        for attempt in listed.map(number) {
            let earlier = self.read_change(attempt);

            // A table push has no project.
            let is_related = earlier["project"] == described["project"]
                || !member_names(&earlier).is_disjoint(&member_names(&described));
            assert!(
                earlier["state"] == "rolled_back" && is_related,
                "invariant 1: change {attempt} is no attempt at {described}"
            );

            let mut earlier_numbers = self.numbers[..change].iter();
            let index = earlier_numbers.position(|&known| known == attempt);
            attempts.insert(index.expect("invariant 1: an attempt is an earlier change"));
        }
        attempts
    }

    /// A key that can do everything, except to redrive the other team's subscriptions.
    pub(super) fn token(&mut self, team: Team) -> String {
        if let Some(token) = self.tokens.get(&team) {
            return token.clone();
        }

        let others = Team::ALL.into_iter().filter(|other| *other != team);
        let resources = others.map(|other| format!("subscription/*/{}-*", other.name()));
        let denial = json!({
            "effect": "deny",
            "actions": ["subscription:redrive"],
            "resources": Vec::from_iter(resources),
        });
        let policy = json!({"statements": [{"actions": ["*"], "resources": ["*"]}, denial]});

        let name = self.scoped(team.name());
        let user = json!({"policies": [name]});
        self.client.create(&format!("/v1/policies/{name}"), &policy);
        self.client.create(&format!("/v1/users/{name}"), &user);

        let token = scene::create_token(&self.client, &name);
        self.tokens.insert(team, token.clone());
        token
    }

    /// The group of a topic or queue, given as `topics` or `queues` and its name.
    pub(super) fn group(&self, kind: &str, name: &str) -> u64 {
        let resource = self
            .client
            .read(&format!("/v1/{kind}/{}", self.scoped(name)));
        resource["group"].as_u64().expect("it has a group")
    }

    /// The file wins over edits by hand and rollbacks.
    fn apply_file(&mut self, team: Team, routing: &Routing) {
        let mut file = json!({"project": self.scoped(team.name()), "jq_version": JQ_VERSION});
        if team == Team::Platform {
            for topic in INNER_TOPICS.into_iter().chain([ENTRY]) {
                file["topics"][self.scoped(topic)] = json!({});
            }
        }

        let mut flags = SWITCH.to_owned();
        for (name, subscription) in routing {
            if subscription.team == team {
                let full_name = self.full_name(name, subscription);
                flags.push_str(&format!(" --overwrite subscription/{full_name}"));
                file["subscriptions"][full_name] = self.file_entry(name, subscription);
            }
        }

        self.operator.write(&file);
        self.operator.apply(&flags).exits(0);
    }

    fn deploy(&mut self, name: &str, subscription: &Subscription) {
        let expression = self.expression(name, subscription);
        self.operator.write_file("rule.jq", &expression);

        let full_name = self.full_name(name, subscription);
        let line = format!("plugin deploy --on {full_name} --jq-file rule.jq");
        self.operator
            .run(&format!("{line} --jq-version {JQ_VERSION}"))
            .exits(0);
    }

    fn put(&mut self, name: &str, subscription: &Subscription) {
        let path = self.path(name, subscription);
        let config = json!({"expression": self.expression(name, subscription)});
        let mut body = self.filter_and_destinations(name, subscription);
        body["plugin"] = json!({"name": "jq", "version": JQ_VERSION, "config": config});
        if subscription.reads_table() {
            body["plugin"]["lookups"] = self.client.read(&path)["plugin"]["lookups"].take();
        }

        self.operator.note(&format!("PUT {path}"));
        let response = self.client.put(&path, &body);
        assert!(matches!(response.status, 200 | 201), "{}", response.text());
    }

    /// Writes the table that this reader pins, and returns the command that uploads it.
    fn push_line(&self, reader: &Subscription) -> String {
        let table = json!({"limit": reader.limit, STAMPED_KIND: reader.edition});
        self.operator.write_file("table.json", &table.to_string());
        format!("lookup push {} table.json", self.scoped(TABLE))
    }

    /// The last command must have made one change, of these members.
    fn register_change(&mut self, previous: usize, members: &Members) {
        let number = self.latest_number();
        assert_eq!(number, previous + 1, "an edit makes one change");

        let change = self.await_close(number);
        assert_eq!(change["member_count"], members.len(), "{change}");
        self.numbers.push(number);
    }

    fn latest_number(&self) -> usize {
        let page = self.client.read("/v1/changes?limit=1");
        number(&rows(&page["items"])[0]["number"])
    }

    fn await_close(&self, number: usize) -> Value {
        TIMEOUT.value("the change to close", || {
            let change = self.read_change(number);
            if change["open"] == false {
                Ok(change)
            } else {
                Err(change)
            }
        })
    }

    fn read_change(&self, number: usize) -> Value {
        self.client.read(&format!("/v1/changes/{number}"))
    }
}

/// Subscriptions as the broker has them.
impl Projects {
    fn scoped(&self, name: &str) -> String {
        format!("{}-{name}", self.scope)
    }

    /// `TOPIC/NAME`. The name begins with the team's, for the policies.
    fn full_name(&self, name: &str, subscription: &Subscription) -> String {
        let topic = self.scoped(subscription.topic);
        format!("{topic}/{}-{name}", subscription.team.name())
    }

    fn path(&self, name: &str, subscription: &Subscription) -> String {
        let full_name = self.full_name(name, subscription);
        format!("/v1/topics/{}", full_name.replace('/', "/subscriptions/"))
    }

    fn file_entry(&self, name: &str, subscription: &Subscription) -> Value {
        let mut entry = self.filter_and_destinations(name, subscription);
        entry["jq"] = json!(self.expression(name, subscription));
        if subscription.reads_table() {
            entry["lookups"] = json!([self.scoped(TABLE)]);
        }
        entry
    }

    fn filter_and_destinations(&self, name: &str, subscription: &Subscription) -> Value {
        let mut destinations = json!({});
        if name == FEEDER {
            // It names both topics, so that they stay connected and an apply makes one change.
            for topic in INNER_TOPICS {
                destinations[topic] = json!({"topic": self.scoped(topic)});
            }
        } else {
            for queue in [&subscription.low, &subscription.high] {
                destinations[queue] = json!({"queue": self.scoped(queue)});
            }
        }

        // A filter needs at least one type.
        let types = Vec::from_iter(subscription.kinds.iter().chain(&["unused"]));
        json!({"filter": {"match": {"type": types}}, "to": {"destinations": destinations}})
    }

    fn expression(&self, name: &str, subscription: &Subscription) -> String {
        let table = self.scoped(TABLE);
        let is_large = match subscription.limit {
            None => r#"any(.trail[]; . == "large")"#.to_owned(),
            Some(_) if subscription.reads_table() => {
                format!(r#".total > lookup("{table}"; "limit")"#)
            }
            Some(limit) => format!(".total > {limit}"),
        };
        let mut steps = vec![format!("({is_large}) as $is_large")];

        if subscription.is_slim {
            steps.push(".trail = []".to_owned());
        }
        steps.push(format!(".trail += {}", json!(subscription.marks())));
        if subscription.reads_table() {
            steps.push(format!(r#".trail += [lookup("{table}"; .kind) // empty]"#));
        }

        if name == FEEDER {
            steps.push(r#".trail += [if $is_large then "large" else "small" end]"#.to_owned());
        } else {
            steps.push(format!(r#".label = "{}""#, subscription.label));
        }
        if let Some(seconds) = subscription.delay_seconds {
            steps.push(format!("delay({seconds})"));
        }

        let Subscription { low, high, .. } = subscription;
        steps.push(format!(
            r#"to(if $is_large then "{high}" else "{low}" end)"#
        ));
        steps.join(" | ")
    }
}

fn member_names(change: &Value) -> BTreeSet<&str> {
    let members = change["members"]
        .as_array()
        .expect("a change has members")
        .iter();
    members
        .map(|member| member["name"].as_str().expect("a member has a name"))
        .collect()
}
