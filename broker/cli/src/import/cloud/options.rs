//! Where a cloud's APIs are and how to sign for them: from flags, else from the vendor's variables.

use std::path::Path;

use anyhow::Result;
use clap::Args;
use hyper::Uri;
use millrace_trust::{ClientTls, Guard, HttpClient, Proxy, Route};

use super::api::{Api, Credentials, Service};
use crate::failure::Usage;

/// A value of `--from` that is not a URL.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cloud {
    /// SQS and SNS.
    Aws,
    Sqs,
    Sns,
    Cmq,
}

impl Cloud {
    pub(crate) fn named(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "aws" => Some(Self::Aws),
            "sqs" => Some(Self::Sqs),
            "sns" => Some(Self::Sns),
            "cmq" => Some(Self::Cmq),
            _ => None,
        }
    }
}

const CLOUD: &str = "SQS, SNS and CMQ";

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct CloudArgs {
    /// Region to read [default: AWS_REGION, AWS_DEFAULT_REGION or TENCENTCLOUD_REGION]
    #[arg(long, value_name = "NAME", help_heading = CLOUD)]
    region: Option<String>,
    /// Read only queues and topics whose names start with this text
    #[arg(long, value_name = "TEXT", help_heading = CLOUD)]
    prefix: Option<String>,
    /// URL of the vendor's API [default: AWS_ENDPOINT_URL, or the public endpoint]
    #[arg(long, value_name = "URL", help_heading = CLOUD)]
    endpoint: Option<String>,
    /// URL at which CMQ consumers receive messages; required with --from cmq
    #[arg(long, value_name = "URL", help_heading = CLOUD)]
    data_endpoint: Option<String>,
}

pub(crate) struct Options<'a> {
    pub(crate) cloud: Cloud,
    pub(crate) args: &'a CloudArgs,
    /// The CA certificate of the source.
    pub(crate) ca: Option<&'a Path>,
    /// The broker that the file is for. SNS notifications contain its URL.
    pub(crate) broker_url: String,
}

impl Options<'_> {
    pub(super) fn prefix(&self) -> &str {
        self.args.prefix.as_deref().unwrap_or_default()
    }

    /// A client for one service of the source.
    pub(super) fn api(&self, service: Service) -> Result<Api, Usage> {
        if self.cloud != Cloud::Cmq && self.args.data_endpoint.is_some() {
            return Err(Usage::new("--data-endpoint requires --from cmq"));
        }
        let region = self.region()?;
        let route = Route {
            guard: Guard::allowing_all(),
            // The vendors' own tools also take the proxy from the environment.
            proxy: Proxy::new("env", "localhost,127.0.0.0/8,::1").map_err(Usage::new)?,
        };
        let tls = match self.ca {
            Some(_) => ClientTls::new(self.ca).map_err(invalid_ca)?,
            None => ClientTls::system(),
        };
        Ok(Api {
            service,
            url: self.endpoint(service, &region)?,
            region,
            credentials: self.credentials()?,
            http: HttpClient::http1(&route, &tls),
        })
    }

    /// The source's CA certificate for the links. A private key must not get into the file.
    pub(super) fn link_ca(&self) -> Result<Option<String>> {
        let pem = self.ca.map(millrace_trust::text::read).transpose()?;
        if let Some(pem) = &pem {
            ClientTls::from_pem(pem).map_err(invalid_ca)?;
        }
        Ok(pem)
    }

    /// CMQ's data endpoint. It depends on the network and the cluster, so it has no default.
    pub(super) fn data_url(&self) -> Result<String, Usage> {
        let missing = "--from cmq requires --data-endpoint: the URL that your consumers use, \
                       such as https://cmq-gz.public.tencenttdmq.com";
        let given = self.args.data_endpoint.as_deref();
        let given = given.ok_or_else(|| Usage::new(missing))?;
        if parse_url("--data-endpoint", given)?.path() != "/" {
            return Err(Usage::new("--data-endpoint must not have a path"));
        }
        Ok(given.trim_end_matches('/').to_owned())
    }

    fn region(&self) -> Result<String, Usage> {
        let (names, example): (&[&str], _) = match self.cloud {
            Cloud::Cmq => (&["TENCENTCLOUD_REGION"], "ap-guangzhou"),
            _ => (&["AWS_REGION", "AWS_DEFAULT_REGION"], "us-east-1"),
        };
        let inherited = || names.iter().copied().find_map(variable);
        let Some(region) = self.args.region.clone().or_else(inherited) else {
            let why = format!("no region: pass --region, or set {}", names[0]);
            return Err(Usage::new(why));
        };
        // The region becomes part of a host name.
        let is_valid = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
        if region.is_empty() || !region.bytes().all(is_valid) {
            let why = format!("invalid region {region:?}: expected a name such as {example}");
            return Err(Usage::new(why));
        }
        Ok(region)
    }

    fn endpoint(&self, service: Service, region: &str) -> Result<Uri, Usage> {
        if let Some(url) = &self.args.endpoint {
            return parse_url("--endpoint", url);
        }
        let names: &[&str] = match service {
            Service::Sqs => &["AWS_ENDPOINT_URL_SQS", "AWS_ENDPOINT_URL"],
            Service::Sns => &["AWS_ENDPOINT_URL_SNS", "AWS_ENDPOINT_URL"],
            Service::Tdmq => &[],
        };
        match names.iter().find_map(|it| Some((it, variable(it)?))) {
            Some((name, url)) => parse_url(name, &url),
            None => parse_url("the region's endpoint", &public_url(service, region)),
        }
    }

    fn credentials(&self) -> Result<Credentials, Usage> {
        let (vendor, id, secret) = match self.cloud {
            Cloud::Cmq => ("TENCENTCLOUD", "SECRET_ID", "SECRET_KEY"),
            _ => ("AWS", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY"),
        };
        let read = |name: &str| match variable(&format!("{vendor}_{name}")) {
            Some(value) if !value.bytes().all(|it| it.is_ascii_graphic()) => Err(Usage::new(
                format!("{vendor}_{name} must be printable ASCII without spaces"),
            )),
            value => Ok(value),
        };
        let missing = format!("no credentials: set {vendor}_{id} and {vendor}_{secret}");
        Ok(Credentials {
            key_id: read(id)?.ok_or_else(|| Usage::new(&missing))?,
            secret: read(secret)?.ok_or_else(|| Usage::new(&missing))?,
            session_token: read("SESSION_TOKEN")?,
        })
    }
}

fn invalid_ca(why: impl std::fmt::Display) -> Usage {
    Usage::new(format!("--from-ca: {why}"))
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    Some(value.trim().to_owned()).filter(|it| !it.is_empty())
}

fn public_url(service: Service, region: &str) -> String {
    let domain = match service {
        Service::Tdmq => "tencentcloudapi.com",
        _ if region.starts_with("cn-") => "amazonaws.com.cn",
        _ => "amazonaws.com",
    };
    format!("https://{}.{region}.{domain}", service.name())
}

/// The error does not quote the URL, which may have a password.
fn parse_url(origin: &str, text: &str) -> Result<Uri, Usage> {
    let url = text.parse::<Uri>().ok().filter(|url| {
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.host().is_some_and(|host| !host.is_empty())
            && !text.contains(['@', '?', '#'])
    });
    url.ok_or_else(|| Usage::new(format!("{origin} must be a URL such as https://HOST:PORT")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_endpoints_depend_on_the_region() {
        for (service, region, domain) in [
            (Service::Sqs, "eu-west-1", "sqs.eu-west-1.amazonaws.com"),
            (
                Service::Sns,
                "cn-north-1",
                "sns.cn-north-1.amazonaws.com.cn",
            ),
            (
                Service::Tdmq,
                "ap-seoul",
                "tdmq.ap-seoul.tencentcloudapi.com",
            ),
        ] {
            assert_eq!(public_url(service, region), format!("https://{domain}"));
        }
    }
}
