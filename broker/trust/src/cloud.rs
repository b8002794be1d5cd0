//! Builds and signs requests to SQS, SNS and TDMQ, for links, imports and benchmarks. Callers send
//! the requests themselves, because their address guards, limits and retries differ.

use http::Uri;
use http::request::Builder;
use jiff::Timestamp;

use crate::{sigv4, tc3};

type Header = (&'static str, String);

/// A cloud API.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// SQS, in its JSON protocol.
    Sqs,
    /// SNS, in the query protocol: the body names the action.
    Sns,
    /// The control plane of CMQ.
    Tdmq,
}

impl Service {
    /// Returns the name in signatures and host names.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Sqs => "sqs",
            Self::Sns => "sns",
            Self::Tdmq => "tdmq",
        }
    }
}

/// The scope and credentials of requests. They stay unsigned without `key_id` or `secret`.
pub struct Signer<'a> {
    /// Selects the headers and the signature scheme.
    pub service: Service,
    /// A region such as `us-east-1`.
    pub region: &'a str,
    /// The public part of the access key.
    pub key_id: Option<&'a str>,
    /// The private part of the access key.
    pub secret: Option<&'a str>,
    /// Accompanies temporary credentials.
    pub session_token: Option<&'a str>,
}

impl Signer<'_> {
    /// Builds the head of a request for `action`, to `path` at the host of `url`.
    pub fn post(&self, url: &Uri, path: &str, action: &str, body: &[u8]) -> Builder {
        let target = format!("AmazonSQS.{action}");
        let headers: &[_] = match self.service {
            Service::Sqs => &[
                ("content-type", "application/x-amz-json-1.0"),
                ("x-amz-target", &*target),
            ],
            Service::Sns => &[("content-type", "application/x-www-form-urlencoded")],
            Service::Tdmq => &[
                ("content-type", "application/json"),
                ("x-tc-action", action),
                ("x-tc-language", "en-US"),
                ("x-tc-region", self.region),
                ("x-tc-version", "2020-02-17"),
            ],
        };

        let scheme = url.scheme_str().unwrap_or_default();
        let host = url.authority().map_or("", |authority| authority.as_str());
        let headers = [&[("host", host)], headers].concat();
        let signed = self.sign(path, &headers, body);
        let signed = signed.iter().map(|(name, value)| (*name, value.as_str()));

        let request = http::Request::post(format!("{scheme}://{host}{path}"));
        let headers = headers.into_iter().chain(signed);
        headers.fold(request, |request, (name, value)| {
            request.header(name, value)
        })
    }

    /// Returns the headers that authenticate a `POST` now. `headers` must include `host`.
    #[must_use]
    pub fn sign(&self, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Vec<Header> {
        let now = Timestamp::now();
        let service = self.service.name();
        let is_tencent = self.service == Service::Tdmq;
        let (time, token_header) = if is_tencent {
            let seconds = now.as_second().to_string();
            (("x-tc-timestamp", seconds), "x-tc-token")
        } else {
            let date = now.strftime("%Y%m%dT%H%M%SZ").to_string();
            (("x-amz-date", date), "x-amz-security-token")
        };
        let mut added = vec![time];
        added.extend(
            self.session_token
                .map(|token| (token_header, token.to_owned())),
        );

        let Some((key_id, secret)) = self.key_id.zip(self.secret) else {
            return added;
        };

        let mut headers = headers.to_vec();
        headers.extend(added.iter().map(|(name, value)| (*name, value.as_str())));
        let request = sigv4::Request {
            method: "POST",
            path,
            query: "",
            headers: &headers,
            body,
        };
        let authorization = if is_tencent {
            let day = now.strftime("%Y-%m-%d").to_string();
            tc3::authorization(key_id, secret, (&day, service), request)
        } else {
            sigv4::authorization(key_id, secret, (self.region, service), request)
        };
        added.push(("authorization", authorization));
        added
    }
}
