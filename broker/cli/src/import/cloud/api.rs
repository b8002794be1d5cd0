//! A client for the management APIs of SQS, SNS and TDMQ, with retries and paging.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::{Request, Uri};
use millrace_trust::cloud::{Service, Signer};
use millrace_trust::{HttpClient, cause};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::response::{self, Fault, items, text};
use crate::failure;
use crate::input::credentials::Credentials;

const RESPONSE_BYTES_MAX: usize = 4 << 20;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Attempts of a request that is throttled or meets a server error.
const ATTEMPTS: u32 = 9;
/// Attempts without a response. They are few, so that a wrong endpoint fails quickly.
const UNREACHABLE_ATTEMPTS: u32 = 3;
/// The longest wait after the first attempt. It doubles with each further one.
const BACKOFF: Duration = Duration::from_millis(200);

/// The page and byte limits stop a listing that the source never ends.
const PAGES_MAX: usize = 2_000;
const LISTING_BYTES_MAX: usize = 32 << 20;

/// The largest `Limit` of TDMQ's listings.
const TDMQ_PAGE: usize = 50;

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
            let attempts_max = match error.downcast_ref::<Fault>() {
                Some(fault) if fault.is_transient() => ATTEMPTS,
                None if error.is::<Unreachable>() => UNREACHABLE_ATTEMPTS,
                _ => 1,
            };
            // A random factor from 0.5 to 1.
            let jitter = 0.5 + f64::from(uuid::Uuid::new_v4().as_bytes()[0]) / 512.0;
            let wait = (BACKOFF * (1 << attempts)).mul_f64(jitter);
            attempts += 1;
            if attempts >= attempts_max {
                return Err(error.context(format!("{action} at {}", self.url)));
            }
            if wait.as_secs() > 0 {
                failure::note(&format!("retrying {action} in {wait:.0?}: {error}"));
            }
            sleep(wait).await;
        }
    }

    async fn attempt(&self, action: &str, input: &Value) -> Result<Value> {
        let response = self.http.request(self.request(action, input)?).await;
        let (head, body) = response
            .map_err(|error| Unreachable(cause(&error)))?
            .into_parts();
        let body = match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
            Ok(body) => body.to_bytes(),
            Err(error) if error.is::<LengthLimitError>() => {
                bail!("the response exceeds {RESPONSE_BYTES_MAX} bytes")
            }
            Err(error) => return Err(Unreachable(cause(&*error)).into()),
        };

        let mut document = response::parse(&body);
        if let Some(fault) = Fault::from_response(head.status, &document) {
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
                .map(|response| response[format!("{action}Result")].clone()),
            Service::Tdmq => document.get_mut("Response").map(Value::take),
        };
        let service = self.service.name().to_uppercase();
        output.ok_or_else(|| anyhow!("the response is not from {service}: check the endpoint"))
    }

    fn request(&self, action: &str, input: &Value) -> Result<Request<Full<Bytes>>> {
        let body = match self.service {
            Service::Sns => encode_form(action, input),
            _ => input.to_string(),
        };
        let signer = Signer {
            service: self.service,
            region: &self.region,
            key_id: Some(&self.credentials.key_id),
            secret: Some(&self.credentials.secret),
            session_token: self.credentials.session_token.as_deref(),
        };
        let request = signer.post(&self.url, self.url.path(), action, body.as_bytes());
        Ok(request.body(body.into())?)
    }

    /// Returns all items of an AWS listing. Only a missing token ends it, not an empty page.
    pub(super) async fn list_by_token(
        &self,
        action: &str,
        mut input: Value,
        list_field: &str,
    ) -> Result<Vec<Value>> {
        let mut listed_items = Vec::new();
        let mut tokens = BTreeSet::new();
        let mut size = ListingSize::default();
        loop {
            let page = self.call(action, &input).await?;
            size.add(action, &page)?;
            listed_items.extend_from_slice(items(&page[list_field]));
            let token = text(&page["NextToken"]);
            if token.is_empty() {
                return Ok(listed_items);
            }
            ensure!(tokens.insert(token.to_owned()), "{action} repeats a page");
            input["NextToken"] = json!(token);
        }
    }

    /// Returns the items in `list_field` of all pages of a TDMQ listing, by their `key_field`.
    pub(super) async fn list_by_offset(
        &self,
        action: &str,
        mut input: Value,
        list_field: &str,
        key_field: &str,
    ) -> Result<BTreeMap<String, Value>> {
        let mut items_by_key = BTreeMap::new();
        let mut first_total = None;
        let mut size = ListingSize::default();
        input["Limit"] = json!(TDMQ_PAGE);
        loop {
            let offset = items_by_key.len();
            input["Offset"] = json!(offset);
            let page = self.call(action, &input).await?;
            size.add(action, &page)?;
            let total = page["TotalCount"].as_u64();
            let total = total.with_context(|| format!("{action} returned no TotalCount"))?;

            let page_items = items(&page[list_field]);
            for item in page_items {
                items_by_key.insert(text(&item[key_field]).to_owned(), item.clone());
            }

            let is_complete = items_by_key.len() as u64 >= total;
            // A deletion shifts the later items, so one of them would be skipped.
            let has_same_total = *first_total.get_or_insert(total) == total;
            let has_no_repeats = items_by_key.len() == offset + page_items.len();
            let ends_early = !is_complete && page_items.is_empty();
            ensure!(
                has_same_total && has_no_repeats && !ends_early,
                "the result of {action} changed between pages: run the command again"
            );
            if is_complete {
                return Ok(items_by_key);
            }
        }
    }
}

/// The pages and bytes of a listing that have been read so far.
#[derive(Default)]
struct ListingSize {
    pages: usize,
    bytes: usize,
}

impl ListingSize {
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

/// Encodes the body of an SNS request.
fn encode_form(action: &str, input: &Value) -> String {
    let mut pairs = vec![format!("Action={action}&Version=2010-03-31")];
    for (name, value) in response::fields(input) {
        let value = utf8_percent_encode(text(value), NON_ALPHANUMERIC);
        pairs.push(format!("{name}={value}"));
    }
    pairs.join("&")
}
