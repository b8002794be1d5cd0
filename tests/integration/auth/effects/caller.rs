//! [`Caller`]: sends requests as an operator or a user, in one account.

use millrace_tests::{Broker, Client, TestResponse};
use serde_json::{Value, json};

pub(super) const DEFAULT: &str = "000000000000";

/// A client with credentials.
#[derive(Clone)]
pub(super) struct Caller {
    client: Client,
    account: Option<String>,
    pub(super) token: Option<String>,
}

/// A statement that allows actions on resources, both separated by spaces.
pub(super) fn allow(actions: &str, resources: &str) -> Value {
    let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    json!({"actions": words(actions), "resources": words(resources)})
}

/// The same with the effect `deny`.
pub(super) fn deny(actions: &str, resources: &str) -> Value {
    let mut statement = allow(actions, resources);
    statement["effect"] = json!("deny");
    statement
}

impl Caller {
    /// A caller without a token in the default account, which an open broker lets do everything.
    pub(super) fn operator(broker: &Broker) -> Self {
        Self {
            client: broker.client(),
            account: None,
            token: None,
        }
    }

    /// Creates an account, and returns the same caller in it.
    pub(super) fn new_account(&self, number: &str, config: &Value) -> Self {
        self.create(&format!("/v1/accounts/{number}"), config);
        Self {
            account: Some(number.to_owned()),
            ..self.clone()
        }
    }

    /// Creates a user with a policy of these statements.
    pub(super) fn user(&self, name: &str, statements: &[Value]) -> Self {
        let policy = json!({ "statements": statements });
        self.create(&format!("/v1/policies/of-{name}"), &policy);
        let config = json!({"policies": [format!("of-{name}")]});
        self.create(&format!("/v1/users/{name}"), &config);
        let key = self.post(&format!("/v1/users/{name}/keys"), &json!({}));
        Self {
            client: self.client.clone(),
            account: None,
            token: key.with(201).json()["token"].as_str().map(str::to_owned),
        }
    }

    pub(super) fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> TestResponse {
        let bearer = self.token.as_ref().map(|token| format!("Bearer {token}"));
        let mut headers = headers.to_vec();
        headers.extend(bearer.as_deref().map(|it| ("authorization", it)));
        headers.extend(self.account.as_deref().map(|it| ("millrace-account", it)));
        let response = self.client.call(method, path, &headers, body);
        response.expect("a response")
    }

    /// A request of the native API. `null` stands for no body.
    pub(super) fn call(&self, method: &str, path: &str, body: &Value) -> TestResponse {
        let body = (!body.is_null()).then(|| body.to_string());
        let headers = [("content-type", "application/json")];
        self.send(method, path, &headers, body.as_deref().map(str::as_bytes))
    }

    pub(super) fn get(&self, path: &str) -> TestResponse {
        self.call("GET", path, &Value::Null)
    }

    pub(super) fn delete(&self, path: &str) -> TestResponse {
        self.call("DELETE", path, &Value::Null)
    }

    pub(super) fn put(&self, path: &str, body: &Value) -> TestResponse {
        self.call("PUT", path, body)
    }

    pub(super) fn post(&self, path: &str, body: &Value) -> TestResponse {
        self.call("POST", path, body)
    }

    /// A `PUT` that must create a resource.
    #[track_caller]
    pub(super) fn create(&self, path: &str, body: &Value) {
        self.put(path, body).expect(201);
    }

    /// The body of a `GET` that must succeed.
    #[track_caller]
    pub(super) fn read(&self, path: &str) -> Value {
        self.get(path).with(200).json()
    }

    /// How many messages of a queue are ready.
    #[track_caller]
    pub(super) fn ready(&self, queue: &str) -> u64 {
        let queue = self.read(&format!("/v1/queues/{queue}"));
        queue["counters"]["ready"].as_u64().expect("a number")
    }

    pub(super) fn sqs(&self, action: &str, body: &Value) -> TestResponse {
        let headers = [
            ("x-amz-target", &*format!("AmazonSQS.{action}")),
            ("content-type", "application/x-amz-json-1.0"),
        ];
        self.send("POST", "/", &headers, Some(body.to_string().as_bytes()))
    }

    /// `parameters` is a form whose values need no escapes.
    pub(super) fn sns(&self, action: &str, parameters: &str) -> TestResponse {
        let form = format!("Action={action}&Version=2010-03-31&{parameters}");
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        self.send("POST", "/", &headers, Some(form.as_bytes()))
    }
}
