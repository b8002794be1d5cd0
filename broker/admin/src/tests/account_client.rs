//! A test client that works in one account.

use serde_json::{Value, json};

use super::rig::{Node, TestResponse};
use super::unauthenticated::TOKEN;
use super::users::kind;

/// A client that acts in one account, by default that of its token.
pub(super) struct Client<'a> {
    pub(super) node: &'a Node,
    pub(super) token: String,
    pub(super) account: &'static str,
}

impl Client<'_> {
    pub(super) async fn ask(&self, method: &str, path: &str, body: &str) -> TestResponse {
        let bearer = format!("Bearer {}", self.token);
        let mut headers = vec![("authorization", &*bearer)];
        headers.extend(kind(body));
        if !self.account.is_empty() {
            headers.push(("millrace-account", self.account));
        }
        self.node
            .call(method, path, &headers, body.to_owned())
            .await
    }

    pub(super) async fn put(&self, path: &str, body: &Value) -> TestResponse {
        self.ask("PUT", path, &body.to_string()).await
    }

    pub(super) async fn get(&self, path: &str) -> TestResponse {
        self.ask("GET", path, "").await
    }

    pub(super) async fn receive(&self, queue: &str) -> Vec<Value> {
        let path = format!("/v1/queues/{queue}/receive");
        let got = self.ask("POST", &path, "{}").await.with(200).json();
        got["messages"].as_array().expect("messages").clone()
    }

    pub(super) async fn names(&self, path: &str) -> Vec<String> {
        let list = self.get(path).await.with(200).json();
        let items = list["items"].as_array().expect("a list").iter();
        items
            .map(|it| it["name"].as_str().expect("a name").to_owned())
            .collect()
    }
}

/// A client with the node's operator token, acting in an account.
pub(super) fn operator<'a>(node: &'a Node, account: &'static str) -> Client<'a> {
    Client {
        node,
        token: TOKEN.to_owned(),
        account,
    }
}

/// A user of an account, which is made with both.
pub(super) async fn user<'a>(
    node: &'a Node,
    account: &'static str,
    name: &str,
    config: &Value,
) -> Client<'a> {
    let broker = operator(node, "");
    broker
        .put(&format!("/v1/accounts/{account}"), &json!({}))
        .await;
    let operator = operator(node, account);
    operator
        .put(&format!("/v1/users/{name}"), config)
        .await
        .expect(201);
    let keys = format!("/v1/users/{name}/keys");
    let made = operator.ask("POST", &keys, "{}").await.with(201).json();
    Client {
        node,
        token: made["token"].as_str().expect("a token").to_owned(),
        account: "",
    }
}
