//! The client commands of `millrace`. Each turns its arguments into requests to the HTTP API, and
//! prints the responses as a table or as JSON.
//!
//! No crate of the broker is linked here, so the commands also work with older and newer brokers.
//! Each folder's root file says what it owns and may use. The other commands of the program share
//! the [`client`], the [`output`] and the errors in [`failure`].

mod admin;
mod auth;
mod authoring;
mod catalog;
pub mod client;
mod config;
pub mod failure;
mod import;
mod input;
mod jobs;
mod lookup;
mod messaging;
mod observe;
pub mod output;
mod plugin;
mod resource;
mod rollout;
#[cfg(test)]
mod testing;

use anyhow::Result;
use clap::Subcommand;

pub use client::{ClientArgs, job, process, response};
pub use config::{AppliedConfig, ApplyError, ConfigVerb, StartupConfig, print_project_schema};
pub use input::values::JsonArg;

use admin::{cluster, doctor};
use auth::{account, audit, collaborator, key, login, policy, team, user};
use catalog::{erase, find, queue, resend, retry, subscription, topic};
use client::Group;
use jobs::{link, schedule};
use messaging::{parked, publish, receive, settle};
use observe::{alarm, explain, notifier, silence, top};
use resource::ResourceArgs;

/// The API paths of the named resources that `config` and `import` cover. Each kind follows those
/// that it refers to.
const KINDS: [&str; 12] = [
    "accounts",
    "policies",
    "teams",
    "users",
    "collaborators",
    "queues",
    "topics",
    "schedules",
    "notifiers",
    "alarms",
    "links",
    "silences",
];

/// A client command. All but `test` and those for plugin authors talk to a broker.
#[derive(Debug, Subcommand)]
#[expect(private_interfaces, reason = "other crates only parse and run it")]
pub enum Command {
    /// Show what a project file would change, and its impact on events
    Plan(config::PlanArgs),
    /// Apply a project file, and roll changes out with a guard
    Apply(config::ApplyArgs),
    /// Run the tests of a project file, without a running broker
    Test(config::TestArgs),
    /// List the changes of routing, or show one
    Changes(config::ChangesArgs),
    /// End the trial of a change, and give all events its new routing
    Promote(config::EndChangeArgs),
    /// Restore the routing from before a change, on trial or promoted
    Rollback(config::RollbackArgs),
    /// Correct the events that a bad or replaced routing handled
    Redo(config::RedoArgs),
    /// Send events to a queue again, after a consumer's mistake
    Resend(resend::ResendArgs),
    /// Retry waiting messages, dead letters or parked events
    Retry(retry::RetryArgs),
    /// Manage topics, which events are published to
    Topic(ResourceArgs<topic::TopicConfig, topic::TopicVerb>),
    /// Manage queues, which hold events for consumers
    Queue(ResourceArgs<queue::QueueConfig, queue::QueueVerb>),
    /// Manage subscriptions, which route events to queues
    Subscription(ResourceArgs<subscription::SubscriptionConfig, subscription::SubscriptionVerb>),
    /// Manage links to other clusters, SQS and CMQ
    Link(ResourceArgs<link::LinkConfig, link::LinkVerb>),
    /// Manage schedules, which publish events at set times
    Schedule(ResourceArgs<schedule::ScheduleConfig>),
    /// Manage alarms on queue, plugin and node metrics
    Alarm(ResourceArgs<alarm::AlarmConfig, alarm::AlarmVerb>),
    /// Manage notifiers, which deliver alarm notifications
    Notifier(ResourceArgs<notifier::NotifierConfig, notifier::NotifierVerb>),
    /// Manage silences, which suppress alarm notifications
    Silence(ResourceArgs<silence::SilenceConfig>),
    /// Publish an event to a topic
    Publish(publish::PublishArgs),
    /// Send an event directly to a queue
    Send(publish::SendArgs),
    /// Receive events from a queue
    Receive(receive::ReceiveArgs),
    /// Acknowledge received events, which deletes them
    Ack(settle::AckArgs),
    /// Return received events to the queue
    Nack(settle::NackArgs),
    /// Return received events that were not tried; the receive does not count
    Release(settle::ReleaseArgs),
    /// Dead-letter received events that cannot be processed
    Reject(settle::RejectArgs),
    /// Extend the leases of received events
    Extend(settle::ExtendArgs),
    /// Find events in all topics, and show what became of each
    ///
    /// Also shows the events that pushes made from them, and those that they were made from. Exits
    /// with 1 if no event matches.
    Find(find::FindArgs),
    /// Delete one person's events for good, with all messages that were made from them
    ///
    /// Selects as `find` does, shows what it would delete, and asks. What only mentions the text is
    /// listed, with the command that removes it. Exits with 3 if anything is left or was not
    /// searched. Run it again to finish an interrupted erasure.
    Erase(erase::EraseArgs),
    /// Show how a retained event was routed and delivered
    Explain(explain::ExplainArgs),
    /// Show a live view of the busiest queues
    Top(top::TopArgs),
    /// Build, deploy and manage WebAssembly plugins
    Plugin(Group<plugin::PluginVerb>),
    /// Manage lookups: the tables and secret keys that stages use
    Lookup(Group<lookup::LookupVerb>),
    /// Inspect or discard events that a plugin failed on
    Parked(Group<parked::ParkedVerb>),
    /// Save a broker address and token as a profile
    #[command(after_help = login::EXAMPLES)]
    Login(login::LoginArgs),
    /// Delete a saved profile
    ///
    /// The token remains valid; revoke it with `millrace key delete`.
    Logout(login::LoginArgs),
    /// Show the current broker and user
    Whoami(login::LoginArgs),
    /// Manage accounts, which isolate queues, topics and users
    Account(ResourceArgs<account::AccountConfig>),
    /// Manage access for users of other accounts
    Collaborator(ResourceArgs<collaborator::CollaboratorConfig>),
    /// Manage users
    User(ResourceArgs<user::UserConfig, user::UserVerb>),
    /// Manage teams, which share policies among users
    Team(ResourceArgs<team::TeamConfig>),
    /// Manage the tokens and access keys of users
    Key(Group<key::KeyVerb>),
    /// Manage access policies
    Policy(ResourceArgs<policy::PolicyConfig, policy::PolicyVerb>),
    /// Show the audit log, newest first
    Audit(audit::AuditArgs),
    /// Show and change the nodes of the cluster
    Cluster(Group<cluster::ClusterVerb>),
    /// Diagnose problems in a cluster and its queues
    Doctor(doctor::DoctorArgs),
    /// Import from another Millrace, or from SQS, SNS or CMQ
    Import(import::ImportArgs),
}

impl Command {
    /// Runs the command, and prints its result on standard output.
    ///
    /// # Errors
    /// [`failure::Usage`] when the arguments are wrong, [`failure::Problem`] when the broker
    /// refuses, or any other error that stopped the command.
    pub fn run(self) -> Result<()> {
        start(self.dispatch())
    }

    async fn dispatch(self) -> Result<()> {
        match self {
            Self::Plan(args) => args.run().await,
            Self::Apply(args) => args.run().await,
            Self::Test(args) => args.run().await,
            Self::Changes(args) => args.run().await,
            Self::Promote(args) => args.promote().await,
            Self::Redo(args) => args.run().await,
            Self::Resend(args) => args.run().await,
            Self::Retry(args) => args.run().await,
            Self::Rollback(args) => args.run().await,
            Self::Topic(args) => args.run().await,
            Self::Queue(args) => args.run().await,
            Self::Subscription(args) => args.run().await,
            Self::Link(args) => args.run().await,
            Self::Schedule(args) => args.run().await,
            Self::Alarm(args) => args.run().await,
            Self::Notifier(args) => args.run().await,
            Self::Silence(args) => args.run().await,
            Self::Publish(args) => publish::publish(args).await,
            Self::Send(args) => publish::send(args).await,
            Self::Receive(args) => receive::run(args).await,
            Self::Ack(args) => settle::ack(args).await,
            Self::Nack(args) => settle::nack(args).await,
            Self::Release(args) => settle::release(args).await,
            Self::Reject(args) => settle::reject(args).await,
            Self::Extend(args) => settle::extend(args).await,
            Self::Find(args) => args.run().await,
            Self::Erase(args) => args.run().await,
            Self::Explain(args) => explain::run(args).await,
            Self::Top(args) => top::run(args).await,
            Self::Plugin(args) => plugin::run(args).await,
            Self::Lookup(args) => lookup::run(args).await,
            Self::Parked(args) => parked::run(args).await,
            Self::Login(args) => login::login(args).await,
            Self::Logout(args) => login::logout(&args),
            Self::Whoami(args) => login::whoami(args).await,
            Self::Account(args) => args.run().await,
            Self::Collaborator(args) => args.run().await,
            Self::User(args) => args.run().await,
            Self::Team(args) => args.run().await,
            Self::Key(args) => key::run(args).await,
            Self::Policy(args) => args.run().await,
            Self::Audit(args) => audit::run(args).await,
            Self::Cluster(args) => cluster::run(args).await,
            Self::Doctor(args) => doctor::run(args).await,
            Self::Import(args) => import::run(args).await,
        }
    }
}

/// Runs a command to completion. One thread is enough, since commands send one request at a time.
///
/// # Errors
/// Those of the command.
pub fn start<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(command)
}
