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
mod edit;
mod event;
mod explain;
pub mod failure;
mod header;
mod import;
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
mod resource_policy;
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
    /// Topics: events are published to them
    Topic(topic::TopicArgs),
    /// Queues: events wait in them until they are received
    Queue(queue::QueueArgs),
    /// Subscriptions: they carry events from a topic to queues
    Subscription(subscription::SubscriptionArgs),
    /// Schedules: events that the broker publishes at set times
    Schedule(schedule::ScheduleArgs),
    /// Alarms: rules on what queues, plugins and nodes look like
    Alarm(alarm::AlarmArgs),
    /// Notifiers: who is told of alarms
    Notifier(notifier::NotifierArgs),
    /// Silences: times in which nobody is told of alarms
    Silence(silence::SilenceArgs),
    /// Publish an event to a topic
    Publish(publish::PublishArgs),
    /// Send an event straight to a queue
    Send(publish::SendArgs),
    /// Receive events from a queue
    Receive(receive::ReceiveArgs),
    /// Acknowledge received events: the queue deletes them
    Ack(settle::AckArgs),
    /// Give received events back to the queue
    Nack(settle::NackArgs),
    /// Make received events dead letters: they can never be processed
    Reject(settle::RejectArgs),
    /// Keep received events leased for longer
    Extend(settle::ExtendArgs),
    /// Show what became of an event that a topic keeps
    Explain(explain::ExplainArgs),
    /// Show the busiest queues, again and again
    Top(top::TopArgs),
    /// Plugins: components that filter, route and transform
    Plugin(plugin::PluginArgs),
    /// Events that a plugin failed on, and what to do with them
    Parked(parked::ParkedArgs),
    /// Save the address of a broker and your token for later commands
    #[command(after_help = login::EXAMPLES)]
    Login(login::LoginArgs),
    /// Forget what `login` has saved
    ///
    /// The token stays good: `millrace key delete` ends it.
    Logout(login::LoginArgs),
    /// Show which broker the commands ask, and as whom
    Whoami(login::LoginArgs),
    /// Accounts: each has queues, topics and users of its own
    Account(account::AccountArgs),
    /// Collaborators: users of other accounts who work in this one
    Collaborator(collaborator::CollaboratorArgs),
    /// Users: people and programs that have a token
    User(user::UserArgs),
    /// Teams: users who may do the same
    Team(team::TeamArgs),
    /// Keys: each is a token of a user
    Key(key::KeyArgs),
    /// Policies: what users may do
    Policy(policy::PolicyArgs),
    /// List who changed what, the newest first
    Audit(audit::AuditArgs),
    /// Show and change the nodes of the cluster
    Cluster(cluster::ClusterArgs),
    /// Say what is wrong with a cluster and its queues, and what to do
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
