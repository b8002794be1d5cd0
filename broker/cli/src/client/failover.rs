//! Continues with another node when one fails, without ever applying a request twice.

use std::time::Duration;

use anyhow::{Result, bail};
use hyper::{Method, Request, StatusCode};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Client, Endpoint, HttpResponse, Payload};
use crate::failure::{Problem, Usage};

/// How long a node may take to report its readiness. A frozen one still accepts connections.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a request is retried after its first failure. This covers several elections.
const RETRY_MAX: Duration = Duration::from_secs(6);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

impl Client {
    /// Sends a request, and repeats it on the next node if that cannot apply it twice.
    pub(super) async fn exchange_with_failover(
        &mut self,
        method: Method,
        endpoint: Endpoint,
        headers: &[(&str, &str)],
        mut body: Payload,
    ) -> Result<HttpResponse> {
        let mut deadline = None;
        let bytes = body.remaining_bytes();
        let has_key = headers
            .iter()
            .any(|(name, _)| name.eq_ignore_ascii_case("idempotency-key"));

        loop {
            self.select_node().await?;
            // An idempotency key protects only within the deduplication window, so its deadline
            // starts with the first attempt.
            if has_key && deadline.is_none() {
                deadline = Some(Instant::now() + RETRY_MAX);
            }
            let result = self
                .exchange_once(method.clone(), endpoint.clone(), headers, body)
                .await;

            let is_safe = has_key || is_read(&method, &endpoint);
            let may_retry = match &result {
                Ok(response) => may_retry_after(response, &endpoint, is_safe),
                Err(error) if error.is::<Usage>() => false,
                Err(error) if !is_safe => {
                    bail!("{error:#}\n  The request may have taken effect, so it was not repeated")
                }
                Err(_) => true,
            };
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + RETRY_MAX);
            if !may_retry || Instant::now() >= deadline {
                return result;
            }

            self.rotate();
            body = Payload::bytes(bytes.clone());
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Unless a connection is open, selects the first node that is ready, or else the first that
    /// responds: it can still report the cluster's status.
    pub(super) async fn select_node(&mut self) -> Result<()> {
        let is_connected = self
            .connection
            .as_ref()
            .is_some_and(|connection| !connection.is_closed());
        if self.alternatives.is_empty() || is_connected {
            return Ok(());
        }

        let mut first_unready = None;
        let mut failures = Vec::new();
        for position in 0..=self.alternatives.len() {
            let probe = self.readiness_request()?;
            match self.round_trip(probe, PROBE_TIMEOUT).await {
                Ok(response) if response.status.is_success() => return Ok(()),
                Ok(_) => first_unready = first_unready.or(Some(position)),
                Err(error) => failures.extend(error.to_string().lines().next().map(str::to_owned)),
            }
            self.rotate();
        }

        let Some(position) = first_unready else {
            bail!("no node responds:\n  {}", failures.join("\n  "))
        };
        (0..position).for_each(|_| self.rotate());
        Ok(())
    }

    /// Selects a node, and turns failover off. A diagnosis describes one node's view, and must not
    /// wait for an election on every request.
    pub(crate) async fn keep_node(&mut self) -> Result<()> {
        if let Some(authority) = self.probe_all().await? {
            self.authority = authority;
        } else {
            self.select_node().await?;
        }
        self.alternatives.clear();
        Ok(())
    }

    /// Probes all nodes concurrently. Returns the first one in the list that is ready, or else the
    /// first that responds.
    async fn probe_all(&self) -> Result<Option<String>> {
        if self.alternatives.is_empty() {
            return Ok(Some(self.authority.clone()));
        }

        let mut probes = JoinSet::new();
        let authorities = std::iter::once(&self.authority).chain(&self.alternatives);
        for (position, authority) in authorities.enumerate() {
            let mut node = Self {
                tls: self.tls.clone(),
                proxy: self.proxy.clone(),
                ..Self::new(authority)?
            };
            let probe = node.readiness_request()?;
            probes.spawn(async move {
                let response = node.round_trip(probe, PROBE_TIMEOUT).await.ok()?;
                let is_unready = !response.status.is_success();
                // The least of these tuples is the best node.
                Some((is_unready, position, node.authority))
            });
        }

        let mut responses = Vec::new();
        let mut deadline = Instant::now() + PROBE_TIMEOUT;
        while let Ok(Some(response)) = timeout_at(deadline, probes.join_next()).await {
            if let Ok(Some(response)) = response {
                responses.push(response);
                // Once a node has responded, wait only briefly for a better one.
                deadline = deadline.min(Instant::now() + RETRY_INTERVAL);
            }
        }
        Ok(responses.into_iter().min().map(|(.., authority)| authority))
    }

    fn readiness_request(&self) -> Result<Request<Payload>> {
        let endpoint = Endpoint::of(["readyz"]);
        self.request(Method::GET, &endpoint, &[], Payload::empty())
    }

    /// Moves on to the next node.
    fn rotate(&mut self) {
        if let Some(next) = self.alternatives.pop_front() {
            self.alternatives
                .push_back(std::mem::replace(&mut self.authority, next));
        }
        self.connection = None;
    }
}

/// Returns whether another node should get the request. `is_safe` means that repeating it has no
/// second effect.
fn may_retry_after(response: &HttpResponse, endpoint: &Endpoint, is_safe: bool) -> bool {
    if !response.status.is_server_error() || endpoint.as_str() == "/readyz" {
        return false;
    }
    let is_gateway_error =
        [StatusCode::BAD_GATEWAY, StatusCode::GATEWAY_TIMEOUT].contains(&response.status);
    let problem = Problem::read(response.status.as_u16(), &response.body);
    match problem.code.as_str() {
        "no_quorum" | "not_ready" => is_safe || !commits_in_steps(endpoint),
        _ => is_safe && is_gateway_error,
    }
}

/// Returns whether a request only reads. A receive counts as a read, because lost leases expire and
/// its acks can be repeated.
fn is_read(method: &Method, endpoint: &Endpoint) -> bool {
    let reads = ["/search", "/dead-letters/count", "/receive"];
    method == Method::GET
        || (method == Method::POST
            && reads
                .iter()
                .any(|suffix| endpoint.as_str().ends_with(suffix)))
}

/// Returns whether a request commits several times, and so can fail after it has had an effect.
fn commits_in_steps(endpoint: &Endpoint) -> bool {
    ["/purge", "/redrive", "/retry", "/rewind"]
        .iter()
        .any(|suffix| endpoint.as_str().ends_with(suffix))
}
