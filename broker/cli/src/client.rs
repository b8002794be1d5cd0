//! The HTTP client, and everything that commands need to talk to a broker: connection options,
//! profiles, typed responses and waiting for jobs.
//!
//! A client keeps one connection open, and fails over to another node only if that cannot apply a
//! request twice. May use `output` and `failure`.
//!
//! `args`, `profile` and `servers` select the broker, and `connection` and `failover` reach it. A
//! request is an `endpoint` with a `payload`, and `response` has the typed results. `job`, `steps`
//! and `repair` follow long operations. `local` and `process` provide a broker in this process or a
//! child.

pub mod address;
mod args;
mod compiling;
mod connection;
mod download;
mod endpoint;
mod failover;
pub(crate) mod hints;
mod http_response;
pub mod job;
pub(crate) mod jq_version;
mod local;
pub(crate) mod lookups;
mod payload;
pub mod plugin_cache;
pub mod process;
pub(crate) mod profile;
pub(crate) mod repair;
pub mod response;
#[cfg(test)]
pub(crate) mod scripted;
pub(crate) mod servers;
pub(crate) mod shipped;
pub(crate) mod steps;
pub mod test_clock;

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use http_body_util::BodyExt;
use hyper::client::conn::http1::SendRequest;
use hyper::header::{AUTHORIZATION, HOST};
use hyper::{Method, Request, Uri};
use millrace_trust::{ClientTls, Proxy};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{sleep, timeout};

pub use args::ClientArgs;
pub(crate) use args::{Group, first_token};
pub use download::Download;
pub use endpoint::Endpoint;
pub(crate) use hints::Hints;
pub use http_response::HttpResponse;
pub use local::LocalHandler;
pub use payload::Payload;
use servers::Servers;

use crate::failure::{Problem, Usage};
use crate::output::Verbatim;

/// How long a response may take, unless a plugin is compiled: the longest long poll is 30 seconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// A client of one broker. It connects at the first request, and sends one request at a time.
pub struct Client {
    /// `host:port`, for the connection and the `host` header.
    authority: String,
    /// The other nodes, in the order in which they are tried if the current one fails.
    alternatives: VecDeque<String>,
    /// Set for `https`.
    tls: Option<ClientTls>,
    proxy: Proxy,
    /// The value of the `Authorization` header.
    authorization: Option<String>,
    /// The account to work in, if that is not the client's own.
    account: Option<String>,
    connection: Option<SendRequest<Payload>>,
    /// Handles the requests in process, instead of a connection.
    local: Option<LocalHandler>,
    /// Formats commands that reach the same broker as this client.
    pub(crate) hints: Hints,
}

impl Client {
    /// Creates a client for `http://HOST[:PORT]`, `https://HOST[:PORT]` or `HOST:PORT`, or a
    /// comma-separated list of them. It does not connect yet.
    ///
    /// # Errors
    /// [`Usage`] for another form of URL.
    pub fn new(server: &str) -> Result<Self, Usage> {
        Self::trusting(server, None)
    }

    /// Makes the client present a certificate. The PEM `file` holds the certificate and its key.
    ///
    /// # Errors
    /// [`Usage`] when the file cannot be used, or the server's URL is not `https`.
    pub fn with_certificate(mut self, file: &Path) -> Result<Self, Usage> {
        let Some(tls) = self.tls.take() else {
            let why = "--cert: client certificates require an https:// server";
            return Err(Usage::new(why));
        };
        let tls = tls.with_certificate(file);
        self.tls = Some(tls.map_err(|why| Usage::new(format!("--cert {why}")))?);
        Ok(self)
    }

    /// Makes the client send this bearer token.
    #[must_use]
    pub fn with_token(mut self, token: Option<&str>) -> Self {
        self.authorization = token.map(|token| format!("Bearer {token}"));
        self
    }

    /// Makes the client work in this account.
    #[must_use]
    pub fn with_account(mut self, account: Option<&str>) -> Self {
        self.account = account.map(str::to_owned);
        self
    }

    /// Returns the account that the flags, the environment or the profile have selected.
    pub(crate) fn account(&self) -> Option<&str> {
        self.account.as_deref()
    }

    /// Selects the account of later requests, and returns the previous selection.
    pub(crate) fn replace_account(&mut self, account: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.account, account)
    }

    /// Like [`Client::new`], but trusts the certificates in the PEM file `ca` instead of the
    /// system's.
    ///
    /// # Errors
    /// [`Usage`] for another form of URL, or a file that cannot be used.
    pub fn trusting(server: &str, ca: Option<&Path>) -> Result<Self, Usage> {
        let Servers {
            has_tls,
            mut authorities,
        } = servers::parse(server)?;
        let tls = has_tls.then(|| ClientTls::new(ca)).transpose();
        let tls = tls.map_err(|why| Usage::new(format!("--ca {why}")))?;
        Ok(Self {
            authority: authorities.pop_front().expect("a split yields an item"),
            alternatives: authorities,
            tls,
            proxy: Proxy::default(),
            authorization: None,
            account: None,
            connection: None,
            local: None,
            hints: Hints::default(),
        })
    }

    /// Returns the URL of the current node.
    pub(crate) fn url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.authority)
    }

    /// Returns the `host:port` of the current node.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// Sends a `GET`, and returns the JSON body.
    ///
    /// # Errors
    /// [`Problem`] when the broker refuses. Other errors when it is unreachable or sends no JSON.
    pub async fn get(&mut self, endpoint: Endpoint) -> Result<Value> {
        self.fetch(endpoint).await?.json()
    }

    /// Like [`Client::get`], but decodes the body as `T`.
    pub(crate) async fn get_as<T: DeserializeOwned>(&mut self, endpoint: Endpoint) -> Result<T> {
        response::decode(&self.get(endpoint).await?)
    }

    /// Like [`Client::get`], but returns the whole response.
    pub(crate) async fn fetch(&mut self, endpoint: Endpoint) -> Result<HttpResponse> {
        self.send(Method::GET, endpoint, &[], Payload::empty())
            .await
    }

    /// Sends a `GET` for a top-level path such as `readyz`, and accepts any status.
    pub(crate) async fn probe(&mut self, path: &str) -> Result<HttpResponse> {
        let endpoint = Endpoint::of([path]);
        self.exchange(Method::GET, endpoint, &[], Payload::empty())
            .await
    }

    /// Sends a `GET`, and returns the body as text.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get_text(&mut self, endpoint: Endpoint) -> Result<String> {
        Ok(String::from_utf8_lossy(&self.fetch(endpoint).await?.body).into_owned())
    }

    /// Like [`Client::get`], for a response that contains event data.
    pub(crate) async fn get_events(&mut self, endpoint: Endpoint) -> Result<Verbatim> {
        self.fetch(endpoint).await?.verbatim()
    }

    /// Posts `body` as JSON, and returns the JSON response.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn post(&mut self, to: Endpoint, body: &impl Serialize) -> Result<Value> {
        self.post_json(to, body).await?.json()
    }

    /// Like [`Client::post`], but returns the whole response.
    pub(crate) async fn post_json(
        &mut self,
        to: Endpoint,
        body: &impl Serialize,
    ) -> Result<HttpResponse> {
        let body = Payload::bytes(serde_json::to_vec(body)?);
        self.send(Method::POST, to, &JSON, body).await
    }

    /// Puts `body` as JSON. With `if_match`, the resource must still have that entity tag.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn put(
        &mut self,
        endpoint: Endpoint,
        body: &Value,
        if_match: Option<&str>,
    ) -> Result<HttpResponse> {
        let mut headers = JSON.to_vec();
        headers.extend(if_match.map(|etag| ("if-match", etag)));
        self.send(Method::PUT, endpoint, &headers, Payload::json(body))
            .await
    }

    /// Creates a resource with a `PUT`. Returns `None`, and changes nothing, if it already exists.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn create(
        &mut self,
        endpoint: Endpoint,
        body: &Value,
    ) -> Result<Option<HttpResponse>> {
        let mut headers = JSON.to_vec();
        headers.push(("if-none-match", "*"));
        let body = Payload::json(body);
        let response = self.exchange(Method::PUT, endpoint, &headers, body).await?;
        match response.status.as_u16() {
            412 => Ok(None),
            200..=299 => Ok(Some(response)),
            status => Err(Problem::read(status, &response.body).into()),
        }
    }

    /// Sends a `DELETE`.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn delete(&mut self, endpoint: Endpoint) -> Result<HttpResponse> {
        self.send(Method::DELETE, endpoint, &[], Payload::empty())
            .await
    }

    /// Sends any request. A status other than 2xx is an error.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn send(
        &mut self,
        method: Method,
        endpoint: Endpoint,
        headers: &[(&str, &str)],
        body: Payload,
    ) -> Result<HttpResponse> {
        let response = self.exchange(method, endpoint, headers, body).await?;
        if response.status.is_success() {
            return Ok(response);
        }
        Err(Problem::read(response.status.as_u16(), &response.body).into())
    }

    /// Sends any request, and accepts any status. Waits while the broker compiles a plugin.
    ///
    /// # Errors
    /// When the broker cannot be reached, or a header is malformed.
    pub async fn exchange(
        &mut self,
        method: Method,
        endpoint: Endpoint,
        headers: &[(&str, &str)],
        body: Payload,
    ) -> Result<HttpResponse> {
        if self.alternatives.is_empty() {
            return self.exchange_once(method, endpoint, headers, body).await;
        }
        Box::pin(self.exchange_with_failover(method, endpoint, headers, body)).await
    }

    /// Like [`Client::exchange`], but only with the current node.
    async fn exchange_once(
        &mut self,
        method: Method,
        endpoint: Endpoint,
        headers: &[(&str, &str)],
        body: Payload,
    ) -> Result<HttpResponse> {
        let bytes = body.remaining_bytes();
        let upload = body.progress_bar();
        let request = self.request(method.clone(), &endpoint, headers, body)?;
        if let Some(handler) = &self.local {
            return Ok(local::exchange(handler, request).await);
        }

        let response = if compiling::may_compile(&method, &endpoint, &bytes) {
            let response = self.round_trip(request, compiling::TIMEOUT);
            compiling::with_progress(&endpoint, upload, response).await?
        } else {
            self.round_trip(request, RESPONSE_TIMEOUT).await?
        };
        if !compiling::is_still_compiling(&response) {
            return Ok(response);
        }

        // The broker is still compiling a plugin, so repeat the request until that has finished.
        let repeated = async {
            loop {
                sleep(compiling::RETRY_INTERVAL).await;
                let body = Payload::bytes(bytes.clone());
                let request = self.request(method.clone(), &endpoint, headers, body)?;
                let response = self.round_trip(request, compiling::TIMEOUT).await?;
                if !compiling::is_still_compiling(&response) {
                    return Ok(response);
                }
            }
        };
        compiling::with_progress(&endpoint, None, repeated).await
    }

    async fn round_trip(
        &mut self,
        request: Request<Payload>,
        limit: Duration,
    ) -> Result<HttpResponse> {
        let mut connection = self.connected().await?;
        let exchange = async {
            let response = connection.send_request(request).await?;
            let (head, body) = response.into_parts();
            Ok::<_, hyper::Error>(HttpResponse::new(&head, body.collect().await?.to_bytes()))
        };
        let seconds = limit.as_secs();
        let timed_out = || format!("{} did not respond within {seconds} seconds", self.url());
        let response = timeout(limit, exchange).await.with_context(timed_out)?;
        self.connection = Some(connection);
        response.with_context(|| {
            let advice = match self.tls {
                None => "; if the broker uses TLS, use https://",
                Some(_) => "",
            };
            format!("the connection to {} was lost{advice}", self.url())
        })
    }

    /// Sends a `POST`, and streams the response.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn download(&mut self, endpoint: Endpoint) -> Result<Download> {
        self.select_node().await?;
        let request = self.request(Method::POST, &endpoint, &[], Payload::empty())?;
        let mut connection = self.connected().await?;
        let response = timeout(RESPONSE_TIMEOUT, connection.send_request(request)).await;
        let response = response.with_context(|| format!("{} did not respond", self.url()))??;
        let (head, body) = response.into_parts();
        if head.status.is_success() {
            return Ok(Download::new(connection, body));
        }
        let text = body.collect().await?.to_bytes();
        Err(Problem::read(head.status.as_u16(), &text).into())
    }

    fn request(
        &self,
        method: Method,
        endpoint: &Endpoint,
        headers: &[(&str, &str)],
        body: Payload,
    ) -> Result<Request<Payload>> {
        let broker: Uri = self.url().parse()?;
        let mut target = endpoint.as_str().to_owned();
        if self.proxy.forwards(&broker) {
            target.insert_str(0, &self.url());
        }

        let mut builder = Request::builder()
            .method(method)
            .uri(target)
            .header(HOST, &self.authority);
        if let Some(headers) = builder.headers_mut() {
            self.proxy.authorize(&broker, headers);
        }
        if let Some(authorization) = &self.authorization {
            builder = builder.header(AUTHORIZATION, authorization);
        }
        if let Some(account) = &self.account {
            builder = builder.header("millrace-account", account);
        }
        for (name, value) in headers {
            builder = builder.header(*name, value.as_bytes());
        }

        builder
            .body(body)
            .map_err(|error| Usage::new(format!("invalid header: {error}")).into())
    }
}

/// The header of a JSON body.
const JSON: [(&str, &str); 1] = [("content-type", "application/json")];

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::scripted::{Scripted, reply};
    use super::*;

    #[tokio::test]
    async fn one_connection_serves_many_requests_and_a_closed_one_is_made_again() {
        let close =
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}".to_owned();
        let server = Scripted::start(vec![reply(200, "{}"), close, reply(200, "{}")]).await;
        let mut client = Client::new(&server.url).expect("a URL");
        for _ in 0..3 {
            client
                .get(Endpoint::of(["livez"]))
                .await
                .expect("the script has a response");
        }
        assert_eq!(server.requests().len(), 3);
        assert_eq!(server.connections(), 2);
    }

    #[tokio::test]
    async fn a_refusal_is_a_problem_with_its_code() {
        let body = r#"{"code":"topic_not_found","detail":"There is no topic x.","status":404}"#;
        let server = Scripted::start(vec![reply(404, body)]).await;
        let mut client = Client::new(&server.url).expect("a URL");
        let error = client
            .post(Endpoint::of(["v1"]), &json!({}))
            .await
            .expect_err("refused");
        let problem = error.downcast_ref::<Problem>().expect("a problem");
        assert_eq!(
            (problem.status, problem.code.as_str()),
            (404, "topic_not_found")
        );
    }

    #[tokio::test]
    async fn a_connection_error_names_the_url_and_a_remedy() {
        // Bound and not listening, so the port is ours and refuses connections.
        let closed = tokio::net::TcpSocket::new_v4().expect("a socket");
        closed.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let url = format!("http://{}", closed.local_addr().expect("its address"));
        let mut client = Client::new(&url).expect("a URL");
        let error = client
            .get(Endpoint::of(["livez"]))
            .await
            .expect_err("the port is closed");
        for part in [&url, "millrace serve", "MILLRACE_SERVER"] {
            assert!(format!("{error:#}").contains(part), "{part}: {error:#}");
        }
    }

    #[test]
    fn other_urls_are_refused() {
        for url in [
            "ftp://a",
            "http://a/path",
            "http://a?x",
            "a/path",
            ":7440",
            "",
            "http://",
            "localhost:74400",
            "http://a:744o",
            "a:",
            "[::1]:74400",
        ] {
            assert!(Client::new(url).is_err(), "{url}");
        }
        for (url, authority) in [
            ("http://a", "a:80"),
            ("https://a", "a:443"),
            ("http://[::1]", "[::1]:80"),
            ("localhost:7440", "localhost:7440"),
            ("http://[::1]:7440/", "[::1]:7440"),
        ] {
            let client = Client::new(url).expect(url);
            assert_eq!(client.authority, authority);
        }
    }
}
