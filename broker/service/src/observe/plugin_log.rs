//! Reads and follows the log of a plugin version across all nodes.

use std::future::Future;
use std::time::Duration;

use millrace_model::observe::plugin_log::{Level, LogPosition, LogQuery};
use millrace_model::{Feature, Name, Unavailable};
use tokio::time::Instant;

use crate::auth::access::{Action, Resource};
use crate::base::feature::check_feature;
use crate::{Observe, PluginLines, Principal, ServiceError};

/// Most readers that wait for new lines at one time.
pub(crate) const READERS_MAX: usize = 64;

/// How long a reader waits for a new line.
const FOLLOW_MAX: Duration = Duration::from_secs(20);

/// How often the nodes are asked meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Which lines of a plugin version are wanted.
#[derive(Clone, Debug)]
pub struct LogRequest<'a> {
    /// Only lines written for subscriptions of this topic.
    pub topic: Option<&'a str>,
    /// Only lines written for subscriptions of this name.
    pub subscription: Option<&'a str>,
    /// Only lines of this level or a more serious one.
    pub level: Level,
    /// The oldest lines behind this position; without one, the newest lines.
    pub since: Option<LogPosition>,
    /// Whether to wait for a line if there is none.
    pub follows: bool,
    /// Most lines.
    pub limit: u32,
}

impl Observe<'_> {
    /// Reads the log lines that the nodes still have, of one version of a plugin or of all. A
    /// request that follows waits for a line, until the node stops or the client has `left`.
    ///
    /// # Errors
    /// `plugin_not_found`, `invalid_version`, `upgrade_first`, `overloaded`, or an availability
    /// error.
    pub async fn plugin_log(
        self,
        principal: Principal,
        name: &Name,
        version: Option<&str>,
        request: LogRequest<'_>,
        left: impl Future<Output = ()>,
    ) -> Result<PluginLines, ServiceError> {
        let plugin = Resource::Plugin(name.as_str());
        self.auth()
            .authorize(principal, Action::Get, plugin)
            .await?;

        self.check_logged(principal, name, version).await?;

        // Lines may quote events of any subscription that uses the plugin.
        let topic = request.topic.unwrap_or("*");
        let subscription = request.subscription.unwrap_or("*");
        let resource = Resource::Subscription(topic, subscription);
        self.auth()
            .authorize(principal, Action::Get, resource)
            .await?;

        let query = LogQuery {
            plugin: Some(format!("{name}@{}", version.unwrap_or_default())),
            topic: request.topic.map(str::to_owned),
            subscription: request.subscription.map(str::to_owned),
            event: None,
            level: request.level,
            after: request.since,
            limit: request.limit,
        };
        if !request.follows {
            return Ok(self.readable(principal, self.messaging().plugin_lines(query).await));
        }

        let _permit = self
            .state
            .log_readers
            .try_acquire()
            .map_err(|_| Unavailable::Overloaded)?;
        let followed = tokio::select! {
            lines = self.follow(query.clone()) => Some(lines),
            () = self.context.stopped() => None,
            // The client may have closed its half of the connection only, and still read.
            () = left => None,
        };
        let lines = match followed {
            Some(lines) => lines,
            None => self.messaging().plugin_lines(query).await,
        };

        // The rights may have ended during the wait.
        self.auth()
            .authorize(principal, Action::Get, plugin)
            .await?;
        self.auth()
            .authorize(principal, Action::Get, resource)
            .await?;
        Ok(self.readable(principal, lines))
    }

    /// Checks that the plugin or its version exists. The catalog's leader is asked only for an
    /// unknown one, since logs matter most in an outage.
    async fn check_logged(
        self,
        principal: Principal,
        name: &Name,
        version: Option<&str>,
    ) -> Result<(), ServiceError> {
        let catalog = self.context.log().catalog();
        if let Some(version) = version {
            if catalog.plugin(name, version).is_none() {
                let api = self.catalog();
                api.plugin_version(principal, name, version).await?;
            }
            return Ok(());
        }

        check_feature(&catalog, Feature::DeclaredVersions, "a log of all versions")?;
        if !catalog.plugins.keys().any(|(stored, _)| stored == name) {
            self.catalog().plugin(principal, name.clone()).await?;
        }
        Ok(())
    }

    /// Omits the lines of links whose events `principal` may not see, since a line can quote one.
    fn readable(self, principal: Principal, mut page: PluginLines) -> PluginLines {
        page.lines.retain(|(_, line)| {
            let names = line.subscription.as_ref();
            names.is_none_or(|(topic, name)| self.auth().may_read_link_log(principal, topic, name))
        });
        page
    }

    /// Polls until there is a line, for [`FOLLOW_MAX`] at most.
    async fn follow(self, mut query: LogQuery) -> PluginLines {
        let until = Instant::now() + FOLLOW_MAX;
        loop {
            let page = self.messaging().plugin_lines(query.clone()).await;
            if !page.lines.is_empty() || Instant::now() >= until {
                return page;
            }
            query.after = Some(page.next);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
