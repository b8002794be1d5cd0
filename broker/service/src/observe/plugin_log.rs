//! What plugins wrote to their logs, over all nodes.

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use millrace_model::plugin_log::{Level, LogLine, LogPosition, LogQuery, NodeLog};
use millrace_model::{Name, Timestamp, Unavailable};
use tokio::time::Instant;

use crate::auth::access::{Action, Resource};
use crate::{Principal, Service, ServiceError};

/// Most readers that wait for new lines at one time.
pub(crate) const FOLLOWERS_MAX: usize = 64;

/// How long a reader waits for a new line.
const FOLLOW_MAX: Duration = Duration::from_secs(20);

/// How often the nodes are asked meanwhile.
const LOOK_EVERY: Duration = Duration::from_millis(500);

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

/// Lines of several nodes.
#[derive(Debug, Default)]
pub struct PluginLines {
    /// Each with its node, by the time that its node gave it.
    pub lines: Vec<(u64, LogLine)>,
    /// Where to go on.
    pub next: LogPosition,
    /// Nodes that did not answer: their lines are missing.
    pub missing: Vec<u64>,
}

impl Service {
    /// Reads what a plugin version wrote, as far as the nodes still have it. A request that follows
    /// waits for a line while the node runs and the client is there.
    ///
    /// # Errors
    /// `plugin_not_found`, `invalid_version`, `overloaded`, or what keeps the node from telling.
    pub async fn plugin_log(
        &self,
        principal: Principal,
        (name, version): (&Name, &str),
        request: LogRequest<'_>,
        left: impl Future<Output = ()>,
    ) -> Result<PluginLines, ServiceError> {
        let plugin = Resource::Plugin(name.as_str());
        self.authorize(principal, Action::Get, plugin).await?;
        // While the catalog has no leader, logs are wanted more than ever.
        if self.ledger().catalog().plugin(name, version).is_none() {
            self.plugin_version(principal, name, version).await?;
        }
        // Lines may tell of events of any subscription that uses the plugin.
        let any = |named: Option<&str>| named.unwrap_or("*").to_owned();
        let (topic, subscription) = (any(request.topic), any(request.subscription));
        let resource = Resource::Subscription(&topic, &subscription);
        self.authorize(principal, Action::Get, resource).await?;
        let query = LogQuery {
            plugin: Some(format!("{name}@{version}")),
            topic: request.topic.map(str::to_owned),
            subscription: request.subscription.map(str::to_owned),
            event: None,
            level: request.level,
            after: request.since,
            limit: request.limit,
        };
        if !request.follows {
            return Ok(self.plugin_lines(query).await);
        }
        let _place = self.followers().try_acquire();
        let _place = _place.map_err(|_| Unavailable::Overloaded)?;
        let followed = tokio::select! {
            lines = self.follow(query.clone()) => Some(lines),
            () = self.stopped() => None,
            // The client may have closed its half of the connection only, and still read.
            () = left => None,
        };
        let lines = match followed {
            Some(lines) => lines,
            None => self.plugin_lines(query).await,
        };
        // The rights may have ended during the wait.
        self.authorize(principal, Action::Get, plugin).await?;
        self.authorize(principal, Action::Get, resource).await?;
        Ok(lines)
    }

    /// Asks again and again until there is a line, or it took long enough.
    async fn follow(&self, mut query: LogQuery) -> PluginLines {
        let until = Instant::now() + FOLLOW_MAX;
        loop {
            let found = self.plugin_lines(query.clone()).await;
            if !found.lines.is_empty() || Instant::now() >= until {
                return found;
            }
            query.after = Some(found.next);
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Asks all nodes once.
    pub(crate) async fn plugin_lines(&self, query: LogQuery) -> PluginLines {
        let now = self.clock().now();
        merge(&query, now, self.logs_by_node(query.clone()).await)
    }
}

/// Puts the lines of all nodes in order, as many as are wanted, and says where to go on.
fn merge(query: &LogQuery, now: Timestamp, logs: BTreeMap<u64, Option<NodeLog>>) -> PluginLines {
    let before = query.after.clone();
    let mut next = before.clone().unwrap_or_else(|| LogPosition::before(now));
    let (mut lines, mut missing) = (Vec::new(), Vec::new());
    for (node, log) in logs {
        let Some(log) = log else {
            missing.push(node);
            continue;
        };
        next.nodes.insert(node, log.upto_us);
        lines.extend(log.lines.into_iter().map(|line| (node, line)));
    }
    lines.sort_by_key(|(node, line)| (line.at_us, *node));
    let limit = query.limit as usize;
    match before {
        None => drop(lines.drain(..lines.len().saturating_sub(limit))),
        Some(_) => {
            // For each node, the next page begins with its first line that did not fit.
            for (node, line) in lines.drain(limit.min(lines.len())..).rev() {
                next.nodes.insert(node, line.at_us - 1);
            }
        }
    }
    PluginLines {
        lines,
        next,
        missing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(times: &[u64]) -> Option<NodeLog> {
        let line = |at_us: &u64| LogLine {
            at_us: *at_us,
            level: Level::Info,
            text: at_us.to_string(),
            plugin: "r@1".to_owned(),
            subscription: None,
            events: 1,
            event: None,
        };
        Some(NodeLog {
            lines: times.iter().map(line).collect(),
            upto_us: times.last().copied().unwrap_or(0),
        })
    }

    fn times(found: &PluginLines) -> Vec<(u64, u64)> {
        let lines = found.lines.iter();
        lines.map(|(node, line)| (*node, line.at_us)).collect()
    }

    #[test]
    fn the_newest_lines_of_all_nodes_are_in_order() {
        let logs = BTreeMap::from([(1, log(&[10, 30])), (2, log(&[20, 40])), (3, None)]);
        let query = LogQuery {
            limit: 3,
            ..LogQuery::default()
        };
        let found = merge(&query, Timestamp(1), logs);
        assert_eq!(times(&found), [(2, 20), (1, 30), (2, 40)]);
        assert_eq!(found.missing, [3]);
        assert_eq!(found.next.to_string(), "999-1-30-2-40");
    }

    #[test]
    fn whoever_goes_on_misses_no_line_and_sees_none_twice() {
        let all = BTreeMap::from([(1, vec![10, 30, 50]), (2, vec![20, 21, 22])]);
        let mut after = LogPosition::default();
        let mut seen = Vec::new();
        while seen.len() < 6 {
            let query = LogQuery {
                after: Some(after.clone()),
                limit: 2,
                ..LogQuery::default()
            };
            let logs = all.iter().map(|(node, times)| {
                let behind = times.iter().copied().filter(|at| *at > after.of(*node));
                // Each node gives no more than is wanted of it.
                (*node, log(&behind.take(2).collect::<Vec<_>>()))
            });
            let found = merge(&query, Timestamp(0), logs.collect());
            assert!(!found.lines.is_empty(), "{seen:?} behind {after}");
            seen.extend(times(&found));
            after = found.next;
        }
        assert_eq!(seen, [(1, 10), (2, 20), (2, 21), (2, 22), (1, 30), (1, 50)]);
    }
}
