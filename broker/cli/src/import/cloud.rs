//! Turns the queues, topics and subscriptions of a cloud into a configuration file.
//!
//! [`sqs`], [`sns`] and [`cmq`] read definitions from the vendor, and create them through the same
//! API in a [`scratch`] broker, whose export becomes the file. The mapping of the vendors' settings
//! thus exists only in the protocol adapters. Settings that they reject become [`findings`].
//!
//! The source is only read, and the links in the file are paused.

mod api;
mod aws;
mod cmq;
mod findings;
mod options;
mod response;
mod scratch;
mod sns;
mod sqs;

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use millrace_trust::cloud::Service;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

pub(super) use options::{Cloud, CloudArgs, Options};

use crate::config::Resources;
use crate::output::{self, count};
use findings::Findings;
use scratch::Scratch;

/// The most links that a broker accepts.
const LINKS_MAX: usize = 1_000;

/// The `remote` of each link, by the name of its queue.
type Remotes = BTreeMap<String, Value>;

/// The converted resources, and the source queues that need a link.
struct Conversion {
    file: Resources,
    remotes: Remotes,
}

/// Prints the file on standard output, and the findings on standard error.
pub(super) async fn run(options: &Options<'_>) -> Result<()> {
    let mut findings = Findings::default();
    let mut terminate = signal(SignalKind::terminate())?;
    // Signals are caught so that destructors stop the scratch broker and delete its directory.
    let mut file = tokio::select! {
        file = Box::pin(convert(options, &mut findings)) => file?,
        _ = tokio::signal::ctrl_c() => bail!("the import was interrupted"),
        _ = terminate.recv() => bail!("the import was interrupted"),
    };
    let [queues, topics, subscriptions, links] = ["queue", "topic", "subscription", "link"]
        .map(|kind| count(file[&format!("{kind}s")].len() as u64, kind));
    file.retain(|_, resources| !resources.is_empty());
    output::write_json(&file)?;
    output::eprint_line(&format!(
        "the file has {queues}, {topics}, {subscriptions} and {links}"
    ));
    if file.is_empty() {
        findings.advise("check the region, the credentials' account and --prefix");
    }
    if file.contains_key("links") {
        findings.advise(
            "after `millrace config apply FILE`, the links are paused: start them with \
             `millrace link resume NAME... --credentials-from-env`",
        );
    }
    findings.print()
}

async fn convert(options: &Options<'_>, findings: &mut Findings) -> Result<Resources> {
    let ca = options.link_ca()?;
    let (kind, Conversion { mut file, remotes }) = match options.cloud {
        Cloud::Cmq => ("cmq", convert_cmq(options, findings).await?),
        _ => ("sqs", convert_aws(options, findings).await?),
    };

    let mut links = BTreeMap::new();
    for (queue, mut remote) in remotes {
        if !file["queues"].contains_key(&queue) {
            continue;
        }
        if links.len() == LINKS_MAX {
            let why = format!("no link: the limit is {LINKS_MAX}; move in parts with --prefix");
            findings.fail(&format!("queue {queue}"), why);
            continue;
        }

        remote["kind"] = json!(kind);
        let has_tls = response::text(&remote["urls"][0]).starts_with("https:");
        if has_tls && let Some(ca) = &ca {
            remote["ca"] = json!(ca);
        }
        // Paused, because a running link takes messages away from the source's consumers.
        let link = json!({
            "direction": "inbound", "local": { "queue": queue }, "remote": remote, "paused": true,
        });
        links.insert(format!("{kind}-{queue}"), link);
    }

    file.insert("links".to_owned(), links);
    Ok(file)
}

async fn convert_aws(options: &Options<'_>, findings: &mut Findings) -> Result<Conversion> {
    let source = options.api(Service::Sqs)?;
    let prefix = options.prefix();
    let mut queues = sqs::Queues::default();
    let mut topics = sns::Topics::default();
    if options.cloud != Cloud::Sns {
        queues.read(&source, prefix, findings).await?;
    }
    if options.cloud != Cloud::Sqs {
        let source = options.api(Service::Sns)?;
        topics.read(&source, prefix, findings).await?;
    }
    let remotes = queues.remotes(&source);
    queues
        .read_referenced(&source, topics.queue_names(), findings)
        .await?;

    let account = queues.account().or(topics.account());
    if let Some(account) = account {
        let is_number = account.len() == 12 && account.bytes().all(|byte| byte.is_ascii_digit());
        ensure!(is_number, "the source has an invalid account {account:?}");
        findings.advise(format!(
            "run the broker with `--aws-account {account}`, so that ARNs stay valid"
        ));
    }
    let scratch = Scratch::start(account, &source.region).await?;
    queues.create(&scratch.api(Service::Sqs)?, findings).await?;
    let ids = topics.create(&scratch.api(Service::Sns)?, findings).await?;
    let mut file = scratch.export().await?;
    sns::relocate(&mut file, &ids, scratch.url(), &options.broker_url);
    Ok(Conversion { file, remotes })
}

async fn convert_cmq(options: &Options<'_>, findings: &mut Findings) -> Result<Conversion> {
    let source = options.api(Service::Tdmq)?;
    let data_url = options.data_url()?;
    let resources = cmq::Resources::read(&source, options.prefix(), findings).await?;

    let scratch = Scratch::start(None, &source.region).await?;
    let target = scratch.api(Service::Tdmq)?;
    resources.create(&target, findings).await?;

    let remotes = resources.remotes(options.prefix(), &data_url);
    let file = scratch.export().await?;
    Ok(Conversion { file, remotes })
}
