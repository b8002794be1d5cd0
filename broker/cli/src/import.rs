//! `millrace import`: copies a running Millrace of any release into this broker.
//!
//! [`source`] only reads, and returns the types of [`item`]. [`target`] only writes. [`plan`]
//! decides what to create, and [`transfer`] copies one queue or parked list. [`cloud`] is
//! separate: it turns the resources of SQS, SNS or CMQ into a configuration file. May use `config`.

mod cloud;
mod item;
mod lookups;
mod plan;
mod report;
mod request;
mod source;
mod target;
mod transfer;

use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Args;

use crate::client::profile::{Profile, Profiles};
use crate::client::{ClientArgs, first_token, servers};
use crate::failure::Usage;
use crate::output;
use cloud::{Cloud, CloudArgs};
use item::{Inventory, PluginId};
use plan::Plan;
use report::Report;
use source::Source;
use target::Target;

const SOURCE: &str = "Source";

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  millrace import --from http://127.0.0.1:7450
  millrace import --from https://old.example:7440 --from-token-file old.token --profile new
  millrace import --from aws --region eu-west-1 > aws.json
  millrace import --from cmq --region ap-guangzhou --data-endpoint URL > cmq.json

The source is not modified. The exit code is 1 if the import is incomplete.

From Millrace: stop the source's publishers and consumers first. After an interruption or
failure, run the command again: no message is copied twice.

From SQS, SNS or CMQ: prints a file for `config apply` with a paused link for each queue,
and lists what has no equivalent on standard error. Credentials are read from
AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, or the profile AWS_PROFILE;
or from TENCENTCLOUD_SECRET_ID, TENCENTCLOUD_SECRET_KEY and TENCENTCLOUD_SESSION_TOKEN,
or ~/.tencentcloud/credentials.")]
pub struct ImportArgs {
    #[command(flatten)]
    client: ClientArgs,
    /// URL of the source broker, or sqs, sns, aws (both) or cmq
    #[arg(long, value_name = "SOURCE", help_heading = SOURCE)]
    from: String,
    /// Saved profile with the credentials for the source
    #[arg(long, value_name = "NAME", help_heading = SOURCE)]
    from_profile: Option<String>,
    /// File containing a token for the source; or set MILLRACE_FROM_TOKEN to the token itself
    #[arg(long, value_name = "FILE", help_heading = SOURCE)]
    from_token_file: Option<PathBuf>,
    /// CA certificate for verifying the source (PEM) [default: system roots]
    #[arg(long, value_name = "FILE", help_heading = SOURCE)]
    from_ca: Option<PathBuf>,
    /// Client certificate and key (PEM) for the source, instead of a token
    #[arg(long, value_name = "FILE", help_heading = SOURCE)]
    from_cert: Option<PathBuf>,
    /// Copy only this account of the source [default: all that the token can list]
    #[arg(long, value_name = "NUMBER", help_heading = SOURCE)]
    from_account: Option<String>,
    /// Keep the target's settings for resources that already exist with different ones
    #[arg(long)]
    keep_existing: bool,
    #[command(flatten)]
    cloud: CloudArgs,
}

impl ImportArgs {
    /// Returns the options for a cloud; `None` if the source is a broker.
    fn cloud(&self) -> Result<Option<cloud::Options<'_>>> {
        let Some(cloud) = Cloud::named(&self.from) else {
            if self.cloud == CloudArgs::default() {
                return Ok(None);
            }
            let why = "--region, --prefix, --endpoint and --data-endpoint require --from aws, \
                       sqs, sns or cmq";
            return Err(Usage::new(why).into());
        };

        let broker_flags = [
            ("--from-profile", self.from_profile.is_some()),
            ("--from-token-file", self.from_token_file.is_some()),
            ("--from-cert", self.from_cert.is_some()),
            ("--from-account", self.from_account.is_some()),
            ("--keep-existing", self.keep_existing),
        ];
        if let Some((flag, _)) = broker_flags.iter().find(|(_, is_given)| *is_given) {
            let why = format!("{flag} applies only to an import from another Millrace");
            return Err(Usage::new(why).into());
        }

        let servers = servers::parse(&self.client.merge_with(self.client.saved()?)?.server)?;
        let scheme = if servers.has_tls { "https" } else { "http" };
        Ok(Some(cloud::Options {
            cloud,
            args: &self.cloud,
            ca: self.from_ca.as_deref(),
            broker_url: format!("{scheme}://{}", servers.authorities[0]),
        }))
    }

    /// Returns the source's address and credentials. The target's credentials are never sent to it.
    fn source(&self) -> Result<Profile> {
        let mut saved = Profile::default();
        if let Some(name) = &self.from_profile {
            let profiles = Profiles::read()?;
            saved = (profiles.0.get(name).cloned()).ok_or_else(|| profiles.unknown(name))?;
            if saved.server.trim_end_matches('/') != self.from.trim_end_matches('/') {
                let server = &saved.server;
                let why = format!("profile {name} is for {server}: pass this URL to --from");
                return Err(Usage::new(why).into());
            }
        }

        let token = match &self.from_token_file {
            Some(file) => first_token("--from-token-file", file)?,
            None => std::env::var("MILLRACE_FROM_TOKEN").ok(),
        };

        // A certificate on the command line replaces the profile's token.
        let saved_token = if self.from_cert.is_some() {
            None
        } else {
            saved.token
        };
        Ok(Profile {
            server: self.from.clone(),
            ca: self.from_ca.clone().or(saved.ca),
            cert: self.from_cert.clone().or(saved.cert),
            token: token.or(saved_token),
            account: self.from_account.clone().or(saved.account),
        })
    }
}

/// One account of the source, and the account of the target that it is copied to.
struct Account {
    /// The prefix of its resources in reports; empty for the first account.
    prefix: String,
    source: Source,
    target: Target,
    inventory: Inventory,
    plan: Plan,
}

impl Account {
    /// Reads both brokers, and changes neither.
    async fn survey(from: &Profile, to: &Profile, prefix: String) -> Result<Self> {
        let mut source = Source::new(from)?;
        let mut target = Target::new(to)?;
        let inventory = source.inventory().await?;
        let current = target.inventory().await?;

        let is_same_address = source.authority() == target.authority();
        if (is_same_address && from.account == to.account) || inventory.is_same_as(&current) {
            let why = "the source is the target, or one was restored from a backup of the other: \
                       select the new broker with --server or --profile";
            return Err(Usage::new(why).into());
        }

        Ok(Self {
            plan: Plan::new(&inventory, &current),
            prefix,
            source,
            target,
            inventory,
        })
    }

    /// Returns whether an earlier import has copied something from this source. An empty append
    /// only reads the target's position in a list.
    async fn has_earlier_import(&mut self) -> bool {
        for list in &self.inventory.lists {
            let appended = self.target.append(list, 0, &[]).await;
            if appended.is_ok_and(|appended| appended.position > 0) {
                return true;
            }
        }
        false
    }

    async fn copy_plugins(&mut self, report: &mut Report) -> Result<()> {
        for key @ PluginId { name, version } in &self.plan.plugins {
            let resource = format!("plugin {}{name}@{version}", self.prefix);
            output::eprint_line(&format!("copying {resource}"));
            let upload = async {
                let component = self.source.component(name, version).await?;
                self.target.put_plugin(name, version, component).await
            };
            let Err(error) = upload.await else {
                report.created.push(resource);
                continue;
            };

            // A target that ships the same component needs no upload, and so no signature.
            let target_digest = self.target.plugin_digest(name, version).await;
            if target_digest.as_ref() == self.inventory.plugins.get(key) {
                continue;
            }
            report.fail(resource, error)?;
            // Skip the resources that use the plugin. They would get a shipped plugin of the same
            // name, which would then block the upload.
            let plugin = format!("{name}@{version}");
            for change in self
                .plan
                .changes
                .extract_if(.., |change| change.uses(&plugin))
            {
                let resource = item::resource(&change.kind, &self.prefix, &change.name);
                report.add_failure(resource, format!("its plugin {plugin} was not copied"));
            }
        }
        Ok(())
    }
}

pub(crate) async fn run(args: ImportArgs) -> Result<()> {
    if let Some(options) = args.cloud()? {
        return cloud::run(&options).await;
    }
    let from = args.source()?;
    let to = args.client.merge_with(args.client.saved()?)?;

    let mut report = Report::default();
    let mut accounts = survey(&from, &to, &mut report).await?;
    check_conflicts(&mut accounts, args.keep_existing, &mut report).await?;

    if let Err(error) = copy(&mut accounts, &mut report).await {
        output::eprint_line("the import is incomplete; run the same command to resume");
        return Err(error);
    }

    let failures = report.failed.len();
    report.print(args.client.output())?;
    match failures {
        0 => Ok(()),
        count => bail!(
            "the import is incomplete ({}); run the same command to resume",
            output::count(count as u64, "failure")
        ),
    }
}

/// Reads the accounts to copy: all that the source lists, unless the command names one on either
/// side.
async fn survey(from: &Profile, to: &Profile, report: &mut Report) -> Result<Vec<Account>> {
    let mut first_account = Account::survey(from, to, String::new()).await?;
    let mut other_numbers = first_account.inventory.names("accounts");

    if from.account.is_some() || to.account.is_some() {
        first_account
            .plan
            .changes
            .retain(|change| change.kind != "accounts");
        for number in other_numbers.drain(..) {
            let why = if from.account.as_ref() == Some(&number) {
                "its own settings, such as limits; only its resources are copied"
            } else {
                "skipped because the command selects one account"
            };
            report.omit(format!("account {number}"), why);
        }
    }

    let mut accounts = vec![first_account];
    for number in other_numbers {
        let in_account = |profile: &Profile| Profile {
            account: Some(number.clone()),
            ..profile.clone()
        };
        match Account::survey(&in_account(from), &in_account(to), format!("{number}:")).await {
            Ok(account) => accounts.push(account),
            Err(error) => report.fail(format!("account {number}"), error)?,
        }
    }
    Ok(accounts)
}

/// Refuses a first import that meets resources with other settings. A repeated one keeps them:
/// they may have been changed since they were copied.
async fn check_conflicts(
    accounts: &mut [Account],
    keeps_existing: bool,
    report: &mut Report,
) -> Result<()> {
    let mut conflicts = Vec::new();
    for account in &*accounts {
        for conflict in &account.plan.conflicts {
            conflicts.push((
                conflict.resource(&account.prefix),
                conflict.difference.clone(),
            ));
        }
    }

    let mut may_continue = keeps_existing || conflicts.is_empty();
    for account in accounts {
        may_continue = may_continue || account.has_earlier_import().await;
    }
    if !may_continue {
        let lines = conflicts
            .iter()
            .map(|(name, difference)| format!("  {name}: {difference}\n"));
        bail!(
            "these resources exist in the target with different settings:\n{}Nothing was \
             imported. Update or delete them, or keep them with --keep-existing.",
            lines.collect::<Vec<_>>().concat()
        );
    }

    for (resource, difference) in conflicts {
        report.omit(resource, format!("the target keeps its own {difference}"));
    }
    Ok(())
}

/// Creates the resources of all accounts, and then copies their messages.
async fn copy(accounts: &mut [Account], report: &mut Report) -> Result<()> {
    // Refused changes get a second attempt after all accounts have had their first, because the
    // first account's subscriptions may lead to queues in the accounts that it creates.
    for is_retry in [false, true] {
        for account in &mut *accounts {
            if !is_retry {
                account.copy_plugins(report).await?;
                let lookups = lookups::LookupTransfer {
                    source: &mut account.source,
                    target: &mut account.target,
                    plan: &mut account.plan,
                    prefix: &account.prefix,
                };
                lookups.run(report).await?;
            }

            let mut refused = account.target.create(&account.plan.changes).await?;
            let changes = std::mem::take(&mut account.plan.changes);
            for (index, change) in changes.into_iter().enumerate() {
                let resource = item::resource(&change.kind, &account.prefix, &change.name);
                match refused.remove(&index) {
                    None => report.created.push(resource),
                    Some(error) if is_retry => report.fail(resource, error)?,
                    Some(_) => account.plan.changes.push(change),
                }
            }
        }
    }

    for account in accounts {
        report.add_gaps(&account.prefix, &account.inventory.gaps);
        report.add_gaps(&account.prefix, &account.plan.gaps);
        for list in &account.inventory.lists {
            let resource = list.resource(&account.prefix);
            let transfer = transfer::Transfer {
                source: &mut account.source,
                target: &mut account.target,
                list,
                resource: &resource,
                plan: &account.plan,
            };
            if let Err(error) = transfer.run(report).await {
                report.fail(resource, error)?;
            }
        }
    }
    Ok(())
}
