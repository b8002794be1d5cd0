//! A client for the management APIs of SQS, SNS and TDMQ: signatures, retries and paging.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::{Request, Uri};
use jiff::Timestamp;
use millrace_trust::{HttpClient, cause, sigv4, tc3};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::response::{self, Fault, items, text};
use crate::credentials::Credentials;
use crate::failure;

const RESPONSE_BYTES_MAX: usize = 4 << 20;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Attempts of a request that is throttled or meets a server error.
const ATTEMPTS: u32 = 9;
/// Attempts without a response. They are few, so that a wrong endpoint fails quickly.
const UNREACHABLE_ATTEMPTS: u32 = 3;
/// The longest wait after the first attempt. It doubles with each further one.
const BACKOFF: Duration = Duration::from_millis(200);

/// Limits of one listing, which end it if the source never does.
const PAGES_MAX: usize = 2_000;
const LISTING_BYTES_MAX: usize = 32 << 20;

/// The largest `Limit` of TDMQ's listings.
const TDMQ_PAGE: usize = 50;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Service {
    Sqs,
    Sns,
    /// The control plane of CMQ.
    Tdmq,
}

impl Service {
    /// The name in signatures and host names.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Sqs => "sqs",
            Self::Sns => "sns",
            Self::Tdmq => "tdmq",
        }
    }
}

pub(super) struct Api {
    pub(super) service: Service,
    pub(super) url: Uri,
    pub(super) region: String,
    pub(super) credentials: Credentials,
    pub(super) http: HttpClient,
}

/// A request got no complete response.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Unreachable(String);

impl Api {
    /// Runs an action. For SNS, `input` is a flat object of strings.
    ///
    /// # Errors
    /// A [`Fault`] if the service returns an error.
    pub(super) async fn call(&self, action: &str, input: &Value) -> Result<Value> {
        let mut attempts = 0;
        loop {
            let error = match timeout(RESPONSE_TIMEOUT, self.attempt(action, input)).await {
                Ok(Ok(output)) => return Ok(output),
                Ok(Err(error)) => error,
                Err(_) => Unreachable(format!("no response in {RESPONSE_TIMEOUT:?}")).into(),
            };
            let allowed = match error.downcast_ref::<Fault>() {
                Some(fault) if fault.is_transient() => ATTEMPTS,
                None if error.is::<Unreachable>() => UNREACHABLE_ATTEMPTS,
                _ => 1,
            };
            let jitter = 0.5 + f64::from(uuid::Uuid::new_v4().as_bytes()[0]) / 512.0;
            let wait = (BACKOFF * (1 << attempts)).mul_f64(jitter);
            attempts += 1;
            if attempts >= allowed {
                return Err(error.context(format!("{action} at {}", self.url)));
            }
            if wait.as_secs() > 0 {
                failure::note(&format!("retrying {action} in {wait:.0?}: {error}"));
            }
            sleep(wait).await;
        }
    }

    async fn attempt(&self, action: &str, input: &Value) -> Result<Value> {
        let sent = self.http.request(self.request(action, input)?).await;
        let (head, body) = sent.map_err(|it| Unreachable(cause(&it)))?.into_parts();
        let body = match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
            Ok(body) => body.to_bytes(),
            Err(error) if error.is::<LengthLimitError>() => {
                bail!("the response exceeds {RESPONSE_BYTES_MAX} bytes")
            }
            Err(error) => return Err(Unreachable(cause(&*error)).into()),
        };
        let mut document = response::parse(&body);
        if let Some(fault) = Fault::of(head.status, &document) {
            // A signature error of AWS quotes the signed headers.
            let token = self.credentials.session_token.as_deref();
            return Err(fault.printable(token).into());
        }
        let output = match self.service {
            // Actions without output may have no body, or no result element.
            Service::Sqs if body.is_empty() => Some(Value::Null),
            Service::Sqs if body.trim_ascii_start().starts_with(b"{") => {
                document.is_object().then_some(document)
            }
            Service::Sqs => None,
            Service::Sns => (document.get(format!("{action}Response")))
                .map(|it| it[format!("{action}Result")].clone()),
            Service::Tdmq => document.get_mut("Response").map(Value::take),
        };
        let service = self.service.name().to_uppercase();
        output.ok_or_else(|| anyhow!("the response is not from {service}: check the endpoint"))
    }

    fn request(&self, action: &str, input: &Value) -> Result<Request<Full<Bytes>>> {
        let now = Timestamp::now();
        let body = match self.service {
            Service::Sns => form(action, input),
            _ => input.to_string(),
        };
        let headers = self.headers(action, now);
        let headers: Vec<_> = headers.iter().map(|it| (it.0, it.1.as_str())).collect();
        let signed = sigv4::Request {
            method: "POST",
            path: self.url.path(),
            query: "",
            headers: &headers,
            body: body.as_bytes(),
        };
        let Credentials { key_id, secret, .. } = &self.credentials;
        let service = self.service.name();
        let authorization = if self.service == Service::Tdmq {
            let day = now.strftime("%Y-%m-%d").to_string();
            tc3::authorization(key_id, secret, (&day, service), signed)
        } else {
            sigv4::authorization(key_id, secret, (&self.region, service), signed)
        };
        let mut request = Request::post(&self.url).header("authorization", authorization);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        Ok(request.body(body.into())?)
    }

    fn headers(&self, action: &str, now: Timestamp) -> Vec<(&'static str, String)> {
        let date = ("x-amz-date", now.strftime("%Y%m%dT%H%M%SZ").to_string());
        let (media_type, mut headers) = match self.service {
            Service::Sqs => (
                "application/x-amz-json-1.0",
                vec![date, ("x-amz-target", format!("AmazonSQS.{action}"))],
            ),
            Service::Sns => ("application/x-www-form-urlencoded", vec![date]),
            Service::Tdmq => (
                "application/json",
                vec![
                    ("x-tc-action", action.to_owned()),
                    ("x-tc-language", "en-US".to_owned()),
                    ("x-tc-region", self.region.clone()),
                    ("x-tc-timestamp", now.as_second().to_string()),
                    ("x-tc-version", "2020-02-17".to_owned()),
                ],
            ),
        };
        let token = match self.service {
            Service::Tdmq => "x-tc-token",
            _ => "x-amz-security-token",
        };
        headers.push(("content-type", media_type.to_owned()));
        headers.extend(self.url.authority().map(|it| ("host", it.to_string())));
        headers.extend(self.credentials.session_token.clone().map(|it| (token, it)));
        headers
    }

    /// All items of an AWS listing. An empty page is not the end: only a missing token is.
    pub(super) async fn list_by_token(
        &self,
        action: &str,
        mut input: Value,
        list: &str,
    ) -> Result<Vec<Value>> {
        let (mut all, mut tokens, mut size) = (Vec::new(), BTreeSet::new(), Size::default());
        loop {
            let page = self.call(action, &input).await?;
            size.add(action, &page)?;
            all.extend_from_slice(items(&page[list]));
            let token = text(&page["NextToken"]);
            if token.is_empty() {
                return Ok(all);
            }
            ensure!(tokens.insert(token.to_owned()), "{action} repeats a page");
            input["NextToken"] = json!(token);
        }
    }

    /// All items of a TDMQ listing, by their field `key`.
    pub(super) async fn list_by_offset(
        &self,
        action: &str,
        mut input: Value,
        list: &str,
        key: &str,
    ) -> Result<BTreeMap<String, Value>> {
        let (mut all, mut first_total, mut size) = (BTreeMap::new(), None, Size::default());
        input["Limit"] = json!(TDMQ_PAGE);
        loop {
            let offset = all.len();
            input["Offset"] = json!(offset);
            let page = self.call(action, &input).await?;
            size.add(action, &page)?;
            let total = page["TotalCount"].as_u64();
            let total = total.with_context(|| format!("{action} returned no TotalCount"))?;
            let items = items(&page[list]);
            all.extend(
                items
                    .iter()
                    .map(|it| (text(&it[key]).to_owned(), it.clone())),
            );
            let is_complete = all.len() as u64 >= total;
            // A deletion shifts the later items, so one of them would be skipped.
            ensure!(
                *first_total.get_or_insert(total) == total
                    && all.len() == offset + items.len()
                    && (is_complete || !items.is_empty()),
                "the result of {action} changed between pages: run the command again"
            );
            if is_complete {
                return Ok(all);
            }
        }
    }
}

/// How much of a listing has been read.
#[derive(Default)]
struct Size {
    pages: usize,
    bytes: usize,
}

impl Size {
    fn add(&mut self, action: &str, page: &Value) -> Result<()> {
        self.pages += 1;
        self.bytes += page.to_string().len();
        ensure!(
            self.pages <= PAGES_MAX && self.bytes <= LISTING_BYTES_MAX,
            "the result of {action} exceeds {PAGES_MAX} pages or {LISTING_BYTES_MAX} bytes"
        );
        Ok(())
    }
}

/// The body of an SNS request.
fn form(action: &str, input: &Value) -> String {
    let mut pairs = vec![format!("Action={action}&Version=2010-03-31")];
    for (name, value) in response::fields(input) {
        let value = utf8_percent_encode(text(value), NON_ALPHANUMERIC);
        pairs.push(format!("{name}={value}"));
    }
    pairs.join("&")
}
