//! A temporary broker that translates the resources of SQS, SNS and CMQ into Millrace's own.
//!
//! The broker never contacts an endpoint, because it gets no messages to push and no SNS
//! subscriptions to confirm.

use std::ffi::OsStr;

use anyhow::{Context, Result};
use millrace_trust::cloud::Service;
use millrace_trust::{ClientTls, Guard, HttpClient, Proxy, Route};
use tempfile::TempDir;

use super::api::Api;
use crate::client::Client;
use crate::client::process::{Process, wait_until_ready};
use crate::config::{self, Resources};
use crate::input::credentials::Credentials;

/// The kinds of resources that the vendors' APIs create.
const KINDS: [&str; 5] = [
    "queues",
    "queue_policies",
    "topics",
    "topic_policies",
    "subscriptions",
];

/// A running scratch broker. Dropping it kills the process, and then deletes the data.
pub(super) struct Scratch {
    process: Process,
    region: String,
    _data: TempDir,
}

impl Scratch {
    /// Starts a broker whose ARNs have the source's account and region.
    pub(super) async fn start(account: Option<&str>, region: &str) -> Result<Self> {
        let data = tempfile::tempdir().context("cannot create a temporary directory")?;
        let flags = [
            "serve",
            "--listen=127.0.0.1:0",
            "--peer-listen=127.0.0.1:0",
            // The real broker decides which endpoints it allows.
            "--push-allow=0.0.0.0/0,::/0",
        ];
        let mut arguments = flags.map(OsStr::new).to_vec();
        arguments.extend([OsStr::new("--data"), data.path().as_os_str()]);
        if let Some(account) = account {
            arguments.extend(["--aws-account", account].map(OsStr::new));
        }
        let process = Process::start(&arguments).await?;
        wait_until_ready(&mut Client::new(process.url())?).await?;
        Ok(Self {
            process,
            region: region.to_owned(),
            _data: data,
        })
    }

    pub(super) fn url(&self) -> &str {
        self.process.url()
    }

    pub(super) fn api(&self, service: Service) -> Result<Api> {
        let route = Route {
            guard: Guard::allowing_all(),
            proxy: Proxy::default(),
        };
        Ok(Api {
            service,
            url: self.url().parse()?,
            region: self.region.clone(),
            // The broker accepts any key, but takes the region from the signature.
            credentials: Credentials {
                key_id: "AKID".to_owned(),
                secret: "any".to_owned(),
                session_token: None,
                expiration: None,
            },
            http: HttpClient::http1(&route, &ClientTls::system()),
        })
    }

    pub(super) async fn export(&self) -> Result<Resources> {
        let mut resources = config::all(&mut Client::new(self.url())?).await?;
        resources.retain(|kind, _| KINDS.contains(&kind.as_str()));
        Ok(resources)
    }
}
