//! The commands that speak to a broker: one file a noun, each of which turns its arguments into
//! requests of the HTTP interface, and the answers into a table or JSON.
//!
//! The commands know the broker by that interface alone: no room of the broker is linked here. Next
//! to the commands stands what every command of the program uses: the [`client`], the [`output`],
//! and how a [`failure`] is told.

mod account;
pub mod address;
mod alarm;
mod audit;
mod choice;
pub mod client;
mod client_args;
mod cluster;
mod collaborator;
mod config;
mod doctor;
mod event;
mod explain;
pub mod failure;
mod header;
mod import;
pub mod job;
mod json_file;
mod key;
mod limits;
mod log_line;
mod login;
mod moving;
mod notifier;
pub mod output;
mod parked;
mod plugin;
mod policy;
pub mod process;
mod profile;
mod publish;
mod queue;
mod receive;
mod resource;
mod resource_policy;
pub mod response;
mod schedule;
mod settle;
mod silence;
mod subscription;
mod team;
mod top;
mod topic;
mod user;

use anyhow::Result;
use clap::Subcommand;

pub use choice::JsonArg;
pub use client_args::ClientArgs;
pub use config::{ApplyError, ConfigVerb, StartupConfig};

/// A command that speaks to a broker. `plugin` has some that do not: those of a plugin's author.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Manage topics, which events are published to
    Topic(topic::TopicArgs),
    /// Manage queues, which hold events for consumers
    Queue(queue::QueueArgs),
    /// Manage subscriptions, which route events to queues
    Subscription(subscription::SubscriptionArgs),
    /// Manage schedules, which publish events at set times
    Schedule(schedule::ScheduleArgs),
    /// Manage alarms on queue, plugin and node metrics
    Alarm(alarm::AlarmArgs),
    /// Manage notifiers, which deliver alarm notifications
    Notifier(notifier::NotifierArgs),
    /// Manage silences, which suppress alarm notifications
    Silence(silence::SilenceArgs),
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
    /// Dead-letter received events that cannot be processed
    Reject(settle::RejectArgs),
    /// Extend the leases of received events
    Extend(settle::ExtendArgs),
    /// Show how a retained event was routed and delivered
    Explain(explain::ExplainArgs),
    /// Show a live view of the busiest queues
    Top(top::TopArgs),
    /// Build, deploy and manage WebAssembly plugins
    Plugin(plugin::PluginArgs),
    /// Inspect, redrive or discard events that a plugin failed on
    Parked(parked::ParkedArgs),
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
    Account(account::AccountArgs),
    /// Manage access for users of other accounts
    Collaborator(collaborator::CollaboratorArgs),
    /// Manage users
    User(user::UserArgs),
    /// Manage teams, which share policies among users
    Team(team::TeamArgs),
    /// Manage the tokens and access keys of users
    Key(key::KeyArgs),
    /// Manage access policies
    Policy(policy::PolicyArgs),
    /// Show the audit log, newest first
    Audit(audit::AuditArgs),
    /// Show and change the nodes of the cluster
    Cluster(cluster::ClusterArgs),
    /// Diagnose problems in a cluster and its queues
    Doctor(doctor::DoctorArgs),
    /// Copy configuration, plugins and messages from another Millrace
    Import(import::ImportArgs),
}

impl Command {
    /// Runs the command, and prints its result on standard output.
    ///
    /// # Errors
    /// [`failure::Usage`] when the arguments are wrong, [`failure::Problem`] when the broker
    /// refuses, else what kept the command from being done.
    pub fn run(self) -> Result<()> {
        start(self.dispatch())
    }

    async fn dispatch(self) -> Result<()> {
        match self {
            Self::Topic(args) => topic::run(args).await,
            Self::Queue(args) => queue::run(args).await,
            Self::Subscription(args) => subscription::run(args).await,
            Self::Schedule(args) => schedule::run(args).await,
            Self::Alarm(args) => alarm::run(args).await,
            Self::Notifier(args) => notifier::run(args).await,
            Self::Silence(args) => silence::run(args).await,
            Self::Publish(args) => publish::publish(args).await,
            Self::Send(args) => publish::send(args).await,
            Self::Receive(args) => receive::run(args).await,
            Self::Ack(args) => settle::ack(args).await,
            Self::Nack(args) => settle::nack(args).await,
            Self::Reject(args) => settle::reject(args).await,
            Self::Extend(args) => settle::extend(args).await,
            Self::Explain(args) => explain::run(args).await,
            Self::Top(args) => top::run(args).await,
            Self::Plugin(args) => plugin::run(args).await,
            Self::Parked(args) => parked::run(args).await,
            Self::Login(args) => login::login(args).await,
            Self::Logout(args) => login::logout(&args),
            Self::Whoami(args) => login::whoami(args).await,
            Self::Account(args) => account::run(args).await,
            Self::Collaborator(args) => collaborator::run(args).await,
            Self::User(args) => user::run(args).await,
            Self::Team(args) => team::run(args).await,
            Self::Key(args) => key::run(args).await,
            Self::Policy(args) => policy::run(args).await,
            Self::Audit(args) => audit::run(args).await,
            Self::Cluster(args) => cluster::run(args).await,
            Self::Doctor(args) => doctor::run(args).await,
            Self::Import(args) => import::run(args).await,
        }
    }
}

/// Runs a command to its end, on one thread: a command does one thing at a time.
///
/// # Errors
/// Those of the command.
pub fn start<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(command)
}
