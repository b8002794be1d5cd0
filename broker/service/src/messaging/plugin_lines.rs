//! Collects the log lines of plugins from all nodes, and merges them by time.

use std::collections::BTreeMap;

use millrace_model::Timestamp;
use millrace_model::observe::plugin_log::{LogLine, LogPosition, LogQuery, NodeLog};

use crate::Messaging;

/// The merged log lines of several nodes.
#[derive(Debug, Default)]
pub struct PluginLines {
    /// Each line with the number of its node, ordered by the nodes' timestamps.
    pub lines: Vec<(u64, LogLine)>,
    /// The position at which the next page starts.
    pub next: LogPosition,
    /// The nodes that did not respond, and whose lines are missing.
    pub missing: Vec<u64>,
}

impl Messaging<'_> {
    /// Queries all nodes once, without waiting for new lines.
    pub(crate) async fn plugin_lines(self, query: LogQuery) -> PluginLines {
        let now = self.context.clock().now();
        let logs = self
            .context
            .logs_by_node(&*self.state.reports, query.clone());
        merge(&query, now, logs.await)
    }
}

/// Sorts the lines of all nodes, cuts them to the query's limit, and computes the next position.
fn merge(query: &LogQuery, now: Timestamp, logs: BTreeMap<u64, Option<NodeLog>>) -> PluginLines {
    let before = query.after.clone();
    let mut next = before.clone().unwrap_or_else(|| LogPosition::before(now));
    let mut lines = Vec::new();
    let mut missing = Vec::new();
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
        // The first page has the newest lines.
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
    use millrace_model::observe::plugin_log::Level;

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
    fn paging_returns_each_line_once() {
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
                // Each node applies the query's limit.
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
