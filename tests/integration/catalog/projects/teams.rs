//! A team whose rights are by name prefix can use the commands, and sees nothing of other teams.

use std::time::Duration;

use millrace_tests::{Broker, Client, Finished, assert_contains, assert_contains_all, eventually};
use serde_json::{Value, json};

use super::Checkout;
use super::lookups::customers;
use crate::scene::create_token;

/// The policy of a team in the manual.
const MANUAL: &str = include_str!("../../../../broker/docs/operate/security.md");

const RULE: &str = r#".plan = lookup("store-customers"; .customer).plan"#;

const STORE: &str = r#"project: store
topics: {store-orders: {}}
queues: {store-mail: {}, store-spare: {}}
lookups: {store-customers: {file: customers.csv, key: id}}
subscriptions:
  store-orders/mail:
    lookups: [store-customers]
    jq: '.plan = lookup("store-customers"; .customer).plan'
    to: {queue: store-mail}
"#;

/// The other team. Each of its names has `rival` in it, and its rule always fails.
const RIVAL: &str = r#"project: rival
topics: {rival-in: {}}
queues: {rival-full: {max_entries: 1}, rival-out: {}}
lookups: {rival-table: {file: customers.csv, key: id}}
schedules: {rival-tick: {every_seconds: 3600, to: {topic: rival-in}, event: {type: t}}}
subscriptions:
  rival-in/broken:
    lookups: [rival-table]
    jq: 'error("no")'
    on_failure: skip
    to: {queue: rival-out}
"#;

struct Team {
    broker: Broker,
    project: Checkout,
    token: String,
}

impl Team {
    /// A broker with the manual's team, whose project is applied, and the other team.
    fn start() -> Self {
        let broker = Broker::start();
        let (_, rest) = MANUAL.split_once("cat > teams.yaml <<'END'\n").unwrap();
        let (teams, _) = rest.split_once("END\n").unwrap();
        let project = Checkout::new(broker.url(), "");
        project.write("customers.csv", customers(3));
        for file in [teams, RIVAL] {
            project.edit(file);
            project.run("apply").ok();
        }

        let token = create_token(&broker.client(), "sam");
        let team = Self {
            broker,
            project,
            token,
        };
        team.project.edit(STORE);
        team.run("apply").ok();
        team
    }

    /// Runs a command with the team's key, and checks that it names nothing of the other team.
    #[track_caller]
    fn run(&self, line: &str) -> Finished {
        let finished = self.project.command(line).token(Some(&self.token)).run();
        assert!(!finished.text().contains("rival"), "{}", finished.text());
        finished
    }

    /// Gives the team's user further statements.
    fn grant(&self, statements: &Value) {
        let client = self.broker.client();
        client.create("/v1/policies/more", &json!({ "statements": statements }));
        let user = json!({"teams": ["store"], "policies": ["more"]});
        client.update("/v1/users/sam", &user);
    }
}

/// Publishes 120 events, whose ids are `order-0` and so on.
fn publish(client: &Client, topic: &str) {
    let batch = Value::from_iter((0..120).map(|number| {
        let id = format!("order-{number}");
        let data = json!({"customer": "client1"});
        json!({"specversion": "1.0", "id": id, "source": "/", "type": "order", "data": data})
    }));
    let path = format!("/v1/topics/{topic}/messages");
    client.post_batch(&path, &batch).expect(200);
}

#[test]
fn a_team_by_prefix_plans_applies_and_deletes() {
    let team = Team::start();
    let client = team.broker.client();
    team.run("plan --check").ok();
    assert_contains(
        &team.run("config export --project store").ok(),
        "store-mail",
    );

    publish(&client, "store-orders");
    team.project.edit(&STORE.replace(RULE, r#"error("no")"#));
    assert_contains(&team.run("plan").exits(3).text(), "120");

    team.project
        .edit(&STORE.replace(RULE, &format!("{RULE} | .seen = true")));
    team.project.write("customers.csv", customers(4));
    team.run("apply --now").ok();
    team.run("plan --check").ok();
    team.run("changes").ok();
    team.run("rollback").ok();

    team.project
        .edit("project: store\nqueues: {store-spare: {}}\n");
    team.run("apply --destroy queue/store-mail --destroy topic/store-orders")
        .ok();
    client.get("/v1/queues/store-mail").expect(404);
    client.get("/v1/topics/store-orders").expect(404);
    client.get("/v1/queues/rival-out").expect(200);
}

#[test]
fn a_team_by_prefix_deletes_nothing_that_a_hidden_subscription_feeds() {
    let team = Team::start();
    let client = team.broker.client();
    let feeder = json!({"to": {"queue": "store-spare"}});
    client.create("/v1/topics/rival-in/subscriptions/feed", &feeder);

    team.project.edit(&STORE.replace(", store-spare: {}", ""));
    for command in ["plan", "apply"] {
        assert_contains(&team.run(command).exits(1).text(), "(hidden)");
    }
    client.get("/v1/queues/store-spare").expect(200);
}

#[test]
fn a_team_by_prefix_is_told_of_a_hidden_source_without_its_events() {
    let team = Team::start();
    let client = team.broker.client();
    let feeder = json!({"to": {"topic": "store-orders"}});
    client.create("/v1/topics/rival-in/subscriptions/feed", &feeder);
    publish(&client, "rival-in");

    team.project.edit(&STORE.replace(RULE, "."));
    let plan = team.run("plan").ok();
    assert_contains_all(
        &plan,
        &["not checked", "resources that you may not read: 1"],
    );
    assert!(!plan.contains(": 120"), "{plan}");
}

#[test]
fn a_team_by_prefix_takes_no_hidden_resource_for_a_new_one() {
    let team = Team::start();
    let client = team.broker.client();
    client.create("/v1/topics/public", &json!({}));
    publish(&client, "public");
    team.grant(&json!([{"actions": ["*"], "resources": ["subscription/public/store-*"]}]));

    let with_rule = |rule: &str| {
        format!("{STORE}  public/store-copy: {{jq: '{rule}', to: {{queue: store-spare}}}}\n")
    };
    team.project.edit(&with_rule("."));
    assert_contains(&team.run("plan").failed(), "topic:get on topic/public");

    // With the right to read the topic, but not to list it, its events are compared.
    let resources = ["topic/public", "subscription/public/store-*"];
    let actions = ["topic:get", "topic:peek", "subscription:*"];
    let policy = json!({"statements": [{"actions": actions, "resources": resources}]});
    client.update("/v1/policies/more", &policy);
    team.run("apply").ok();
    team.project.edit(&with_rule(r#"error("no")"#));
    assert_contains(&team.run("plan").exits(3).text(), "120");
}

#[test]
fn a_team_by_prefix_finds_and_diagnoses_only_its_own() {
    let team = Team::start();
    let client = team.broker.client();
    publish(&client, "store-orders");
    publish(&client, "rival-in");
    client
        .post("/v1/queues/rival-full/messages", &json!(1))
        .expect(200);

    let found = team.run("find order-7").exits(0).text();
    assert_contains_all(
        &found,
        &[
            "store-mail",
            "found 1 event",
            "only the topics that you may list",
        ],
    );
    for kind in ["queue", "topic", "subscription", "lookup"] {
        assert_contains(&team.run(&format!("{kind} list")).ok(), "store-");
    }
    for line in [
        "plugin list",
        "plugin show jq",
        "schedule list",
        "alarm list",
    ] {
        team.run(line).ok();
    }

    // The two teams run the same version of jq.
    eventually("the other team's findings", Duration::from_secs(60), || {
        let diagnosis = client.read("/v1/diagnosis").to_string();
        diagnosis.contains("rival-full") && diagnosis.contains("plugin_fails")
    });
    let report = team.run("doctor").ok();
    assert_contains(
        &report,
        "the resources that you may not read were not checked",
    );
    assert!(!report.contains("jq"), "{report}");

    let limit = json!({"max_entries": 1});
    client.update("/v1/queues/store-spare", &limit);
    client
        .post("/v1/queues/store-spare/messages", &json!(1))
        .expect(200);
    eventually("the team's own finding", Duration::from_secs(60), || {
        team.run("doctor").text().contains("store-spare")
    });
}

#[test]
fn the_keys_for_ci_check_a_rule_with_a_lookup() {
    const GUIDE: &str = include_str!("../../../../broker/docs/guides/projects.md");
    const EXAMPLE: &str = include_str!("../../../../examples/shop/millrace.yaml");
    let team = Team::start();
    let client = team.broker.client();
    publish(&client, "store-orders");

    let mut lines = GUIDE
        .lines()
        .filter_map(|line| line.strip_prefix("millrace "));
    let policy = lines
        .find(|line| line.starts_with("policy create plan-impact"))
        .unwrap();
    for line in [policy, lines.next().unwrap()] {
        team.project.run(&line.replace('\'', "")).ok();
    }
    let (_, from_users) = EXAMPLE.split_once("\nusers:").unwrap();
    let (access, _) = from_users.split_once("\n\n").unwrap();
    team.project.edit(&format!("project: ci\nusers:{access}\n"));
    team.project.run("apply").ok();

    team.project.edit(&STORE.replace(RULE, r#"error("no")"#));
    for user in ["ci-plan", "planner"] {
        let token = create_token(&client, user);
        let plan = team.project.command("plan").token(Some(&token)).run();
        assert_contains(&plan.exits(3).text(), "120");
    }
}
