//! Who may read and pin a lookup, and that accounts do not share them.

use millrace_tests::{Broker, closed_address};
use serde_json::json;

use super::{PLAN_OF_CUSTOMER, ROUTE, create_route, put_customers, route, routed_plan, stage};
use crate::scene::{TOKEN, broker_with_tokens, create_token, file_of_tokens, publish};

#[test]
fn every_way_to_run_a_stage_needs_use_on_its_lookups() {
    let (_folder, tokens) = file_of_tokens(TOKEN);
    let broker = broker_with_tokens(&tokens);
    let operator = broker.client().with_token(TOKEN);
    create_route(&operator);
    publish(&operator, "orders", &json!({"customer": "007"}));

    let deny = json!({"effect": "deny", "actions": ["lookup:use"], "resources": ["lookup/cust*"]});
    operator.create("/v1/policies/no-rows", &json!({"statements": [deny]}));
    operator.create(
        "/v1/users/ann",
        &json!({"policies": ["developer", "no-rows"]}),
    );
    let ann = broker.client().with_token(&create_token(&operator, "ann"));

    let pins = json!({"customers": "1"});
    let config = json!({"expression": r#"lookup("customers"; "007")"#});
    // It names no lookup, but would inherit the pins.
    let heir = json!({"name": "jq", "version": "1.2.0", "config": config});
    let link = json!({
        "direction": "outbound",
        "local": {"topic": "orders"},
        "remote": {"urls": [format!("http://{}", closed_address())], "topic": "orders"},
        "plugins": [stage(".", &pins)],
    });
    let attempts = [
        ann.get("/v1/lookups/customers/versions/1?format=rows"),
        ann.put(ROUTE, &route(".", &pins)),
        ann.put(
            "/v1/topics/t",
            &json!({"admission": {"plugin": stage(".", &pins)}}),
        ),
        ann.put("/v1/links/l", &link),
        ann.post(&format!("{ROUTE}/deployments"), &json!({"plugin": heir})),
        ann.post(&format!("{ROUTE}/backtests"), &json!({"plugin": heir})),
        ann.post(&format!("{ROUTE}/preview"), &json!({"plugin": heir})),
        ann.post(&format!("{ROUTE}/permissions"), &heir),
        ann.post(
            &format!("{ROUTE}/redo"),
            &json!({"with": heir, "from": {"sequence": 1}, "dry_run": true}),
        ),
        ann.post(
            "/v1/plugins/jq/versions/1.2.0/try",
            &json!({"config": config, "lookups": pins, "cases": [{"event": {}}]}),
        ),
    ];
    for attempt in attempts {
        let problem = attempt.refused(403, "forbidden").to_string();
        assert!(problem.contains("lookup:use"), "{problem}");
    }
    assert_eq!(ann.read("/v1/lookups/customers")["versions"][0]["rows"], 1);
}

#[test]
fn users_that_the_caller_may_not_see_are_only_counted() {
    let (_folder, tokens) = file_of_tokens(TOKEN);
    let broker = broker_with_tokens(&tokens);
    let operator = broker.client().with_token(TOKEN);
    create_route(&operator);

    let allow = json!({"effect": "allow", "actions": ["lookup:*"], "resources": ["*"]});
    operator.create("/v1/policies/tables", &json!({"statements": [allow]}));
    operator.create("/v1/users/ann", &json!({"policies": ["tables"]}));
    let ann = broker.client().with_token(&create_token(&operator, "ann"));

    let lookup = ann.read("/v1/lookups/customers");
    assert_eq!(lookup["users"], json!([]));
    assert_eq!(lookup["hidden_users"], 1);
    let refusal = ann.delete("/v1/lookups/customers/versions/1");
    assert!(
        !refusal
            .refused(409, "in_use")
            .to_string()
            .contains("orders")
    );
}

#[test]
fn each_account_has_its_own_lookups() {
    const ACCOUNT: &str = "123456789012";
    let broker = Broker::start();
    let home = broker.client();
    home.create(&format!("/v1/accounts/{ACCOUNT}"), &json!({}));
    let shop = home.with_header("millrace-account", ACCOUNT);

    create_route(&home);
    super::create_ends(&shop);
    let config = route(PLAN_OF_CUSTOMER, &json!({"customers": "1"}));
    shop.put(ROUTE, &config).refused(404, "lookup_not_found");
    put_customers(&shop, "1", "shop");
    shop.create(ROUTE, &config);

    assert_eq!(routed_plan(&home), "free");
    assert_eq!(routed_plan(&shop), "shop");
    assert_eq!(
        shop.read("/v1/lookups/customers")["versions"][0]["is_pinned"],
        true
    );

    let foreign = route(".", &json!({format!("{ACCOUNT}:customers"): "1"}));
    assert!(home.put(ROUTE, &foreign).status >= 400);
    assert_eq!(routed_plan(&home), "free");
}
