//! Resolves the endpoint, region and credentials of a cloud from flags and the vendor's variables.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;
use hyper::Uri;
use millrace_trust::cloud::Service;
use millrace_trust::{ClientTls, Guard, HttpClient, Proxy, Route};

use super::api::Api;
use crate::failure::Usage;
use crate::input::credentials::{self, variable};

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
    /// Region to read [default: AWS_REGION, AWS_DEFAULT_REGION, the AWS profile's, or
    /// TENCENTCLOUD_REGION]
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

    /// Creates a client for one service of the source.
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
        let tls = match self.ca() {
            Some(ca) => ClientTls::new(Some(&ca)).map_err(invalid_ca)?,
            None => ClientTls::system(),
        };
        Ok(Api {
            service,
            url: self.endpoint(service, &region)?,
            region,
            credentials: match self.cloud {
                Cloud::Cmq => credentials::tencent()?,
                _ => credentials::aws()?,
            },
            http: HttpClient::http1(&route, &tls),
        })
    }

    /// Reads the source's CA certificate for the links. It is validated, so that no private key
    /// gets into the file.
    pub(super) fn link_ca(&self) -> Result<Option<String>> {
        let pem = self.ca.map(millrace_trust::text::read).transpose()?;
        if let Some(pem) = &pem {
            ClientTls::from_pem(pem).map_err(invalid_ca)?;
        }
        Ok(pem)
    }

    /// Returns CMQ's data endpoint. It depends on the network and the cluster, so it has no
    /// default.
    pub(super) fn data_url(&self) -> Result<String, Usage> {
        let missing = "--from cmq requires --data-endpoint: the URL that your consumers use, \
                       such as https://cmq-gz.public.tencenttdmq.com";
        let url = self.args.data_endpoint.as_deref();
        let url = url.ok_or_else(|| Usage::new(missing))?;
        if parse_url("--data-endpoint", url)?.path() != "/" {
            return Err(Usage::new("--data-endpoint must not have a path"));
        }
        Ok(url.trim_end_matches('/').to_owned())
    }

    fn region(&self) -> Result<String, Usage> {
        let (names, example): (&[&str], _) = match self.cloud {
            Cloud::Cmq => (&["TENCENTCLOUD_REGION"], "ap-guangzhou"),
            _ => (&["AWS_REGION", "AWS_DEFAULT_REGION"], "us-east-1"),
        };
        let from_variables = || names.iter().copied().find_map(variable);
        let region = self.args.region.clone().or_else(from_variables);
        let Some(region) = region.or_else(|| self.profile_setting("region")) else {
            let why = format!("no region: pass --region, or set {}", names[0]);
            return Err(Usage::new(why));
        };

        // The region becomes part of a host name.
        let is_valid =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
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
        match names.iter().find_map(|name| Some((name, variable(name)?))) {
            Some((name, url)) => parse_url(name, &url),
            None => parse_url("the region's endpoint", &public_url(service, region)),
        }
    }

    /// Returns `--from-ca`, or else the CA that the AWS tools would trust.
    fn ca(&self) -> Option<PathBuf> {
        if self.ca.is_some() || self.cloud == Cloud::Cmq {
            return self.ca.map(Path::to_owned);
        }
        let bundle = variable("AWS_CA_BUNDLE").or_else(|| self.profile_setting("ca_bundle"));
        bundle.map(PathBuf::from)
    }

    /// Returns a setting of the AWS profile. CMQ has no such profile.
    fn profile_setting(&self, setting: &str) -> Option<String> {
        if self.cloud == Cloud::Cmq {
            return None;
        }
        credentials::aws_profile().ok()?.remove(setting)
    }
}

fn invalid_ca(why: impl std::fmt::Display) -> Usage {
    Usage::new(format!("--from-ca: {why}"))
}

fn public_url(service: Service, region: &str) -> String {
    let domain = match service {
        Service::Tdmq => "tencentcloudapi.com",
        _ if region.starts_with("cn-") => "amazonaws.com.cn",
        _ if region.starts_with("eusc-") => "amazonaws.eu",
        _ if region.starts_with("us-iso-") => "c2s.ic.gov",
        _ if region.starts_with("us-isob-") => "sc2s.sgov.gov",
        _ if region.starts_with("us-isof-") => "csp.hci.ic.gov",
        _ if region.starts_with("eu-isoe-") => "cloud.adc-e.uk",
        _ => "amazonaws.com",
    };
    format!("https://{}.{region}.{domain}", service.name())
}

/// Parses an endpoint URL. The error does not quote it, because it may contain a password.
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
            (Service::Sqs, "eu-west-1", "amazonaws.com"),
            (Service::Sns, "cn-north-1", "amazonaws.com.cn"),
            (Service::Sqs, "eusc-de-east-1", "amazonaws.eu"),
            (Service::Tdmq, "ap-seoul", "tencentcloudapi.com"),
        ] {
            let prefix = match service {
                Service::Sqs => "sqs",
                Service::Sns => "sns",
                Service::Tdmq => "tdmq",
            };
            let expected = format!("https://{prefix}.{region}.{domain}");
            assert_eq!(public_url(service, region), expected);
        }
    }
}
