//! The diagnosis of a whole account: what needs attention, ranked over all resources.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::observe::finding::{Diagnosis, ResourceFinding, Severity, Summary};
use millrace_model::observe::metric::Object;
use millrace_model::{Catalog, GroupId, limit};

use super::Relations;
use super::findings::{BEHIND_MIN, WAITED_MIN};
use crate::auth::access::{Action, Resource};
use crate::observe::survey::{QueueRow, Survey};
use crate::{Observe, Principal, ServiceError};

/// Most resources of each kind that one diagnosis examines.
pub(super) const EXAMINED_MAX: usize = 25;

/// Most full queues whose findings name the topics that they block: each needs a catalog scan.
const TRACED_MAX: usize = 3;

/// How long one resource may take. Its group may just have lost its leader.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(3);

/// What the parts of a diagnosis share.
#[derive(Clone, Copy)]
pub(super) struct DiagnosisContext<'s> {
    pub(super) principal: Principal,
    pub(super) catalog: &'s Catalog,
    pub(super) survey: &'s Survey,
    /// Their resources are not examined: the finding of the group covers them.
    pub(super) leaderless: &'s BTreeSet<GroupId>,
    /// In seconds since 1970.
    pub(super) now: u64,
}

/// The findings of one kind of resource, and how many suspects were not examined.
pub(super) type ExaminedFindings = (Vec<ResourceFinding>, usize);

impl Observe<'_> {
    /// Ranks what needs attention among the resources that the caller may see. It needs no quorum.
    ///
    /// # Errors
    /// `forbidden`, unless the caller may list some queues or read the cluster.
    pub async fn diagnose_account(self, principal: Principal) -> Result<Diagnosis, ServiceError> {
        let auth = self.auth();
        let sees_cluster = auth.may_get(principal, Resource::Cluster);
        // A refusal waits for the catalog's leader, so ask for a right that the caller has.
        let (action, resource) = if sees_cluster {
            (Action::Get, Resource::Cluster)
        } else {
            (Action::List, Resource::Queue(""))
        };
        auth.authorize_some(principal, action, resource).await?;

        let status = self.state.cluster.cluster_status().await;
        let leaderless = status.groups.iter().filter(|group| group.leader.is_none());
        let leaderless: BTreeSet<_> = leaderless.map(|group| group.id).collect();
        let has_catalog = !leaderless.contains(&GroupId::CATALOG);
        if has_catalog {
            // This node's copy will do if the leader has just been lost.
            let fresh = tokio::time::timeout(WAIT_MAX, self.context.fresh());
            let _ = tokio::join!(fresh, self.update_early_drops());
        }

        let catalog = self.context.log().catalog();
        let survey = self.survey().await?;
        let scope = DiagnosisContext {
            principal,
            catalog: &catalog,
            survey: &survey,
            leaderless: &leaderless,
            now: self.context.clock().now().0 / 1_000,
        };

        let mut findings = self.examine_cluster(&status, sees_cluster);
        if sees_cluster {
            let placement = self.examine_placement(scope, &findings).await;
            findings.extend(placement);
        }
        findings.extend(self.account_full());

        let (resource_findings, mut unexamined) = self.examine_resources(scope).await;
        findings.extend(resource_findings);

        // Plugins and alarms come last, so that they do not repeat other findings.
        findings.extend(self.failing_plugins(scope, &findings));
        if has_catalog {
            let (alarm_findings, skipped) = self.firing_alarms(principal, &findings).await;
            findings.extend(alarm_findings);
            unexamined += skipped;
        }

        findings.sort_by_key(|entry| (entry.finding.severity, entry.finding.code));
        Ok(Diagnosis {
            findings,
            unexamined: unexamined as u64,
            partial: !self.sees_all_resources(principal),
            summary: self.summary(scope),
        })
    }

    /// Runs the examinations of the account's resources. Those that wait for groups run
    /// concurrently.
    async fn examine_resources(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let awaited = tokio::join!(
            self.examine_queues(scope),
            self.examine_subscriptions(scope),
            self.examine_links(scope),
            self.examine_deliveries(scope),
            self.examine_lookups(scope),
            self.examine_requests(scope),
            self.examine_retention(scope),
        );
        let immediate = [
            self.examine_topics(scope),
            self.examine_early_drops(scope),
            self.examine_fields(scope),
            self.examine_webhooks(scope),
            self.examine_admissions(scope),
            self.examine_filters(scope),
            self.examine_selects(scope),
            self.examine_changes(scope),
            self.examine_keys(scope),
        ];

        let mut findings = Vec::new();
        let mut unexamined = 0;
        for (new_findings, skipped) in <[ExaminedFindings; 7]>::from(awaited)
            .into_iter()
            .chain(immediate)
        {
            findings.extend(new_findings);
            unexamined += skipped;
        }
        (findings, unexamined)
    }

    fn sees_all_resources(self, principal: Principal) -> bool {
        let resources = [
            Resource::Queue("*"),
            Resource::Subscription("*", "*"),
            Resource::Link("*"),
            Resource::Plugin("*"),
            Resource::Alarm("*"),
        ];
        resources
            .into_iter()
            .all(|resource| self.auth().may_get(principal, resource))
    }

    /// The queues in use that the caller may see, without the buffers of links.
    fn visible_queues<'s>(self, scope: DiagnosisContext<'s>) -> Vec<&'s QueueRow> {
        let may_get = |name| self.auth().may_get(scope.principal, Resource::Queue(name));
        let sees_all = may_get("*");
        let rows = scope.survey.queues.values().filter(|row| {
            let name = row.queue.name.as_str();
            // A `deny` can exclude single queues from those of `*`.
            (sees_all && !scope.principal.who.is_user() || may_get(name))
                && row.queue.owner.is_none()
        });
        rows.collect()
    }

    /// Examines the queues that are most likely in trouble, concurrently.
    async fn examine_queues(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let mut suspects: Vec<_> = self
            .visible_queues(scope)
            .into_iter()
            .filter(|row| !scope.leaderless.contains(&row.queue.group))
            .filter_map(|row| Some((suspicion(row, scope)?, row)))
            .collect();
        suspects.sort_unstable_by_key(|&(suspicion, row)| (suspicion, &row.queue.name));

        let mut examinations = Vec::new();
        let mut traced = 0;
        for (_, row) in suspects.iter().take(EXAMINED_MAX) {
            let has_feeds = row.now.state.fill >= FULL && traced < TRACED_MAX;
            if has_feeds {
                traced += 1;
            }
            examinations.push(self.examine_queue(scope, row, has_feeds));
        }

        let mut findings = Vec::new();
        let mut unexamined = suspects.len();
        for queue_findings in join_all(examinations).await.into_iter().flatten() {
            findings.extend(queue_findings);
            unexamined -= 1;
        }
        (findings, unexamined)
    }

    /// Returns the warnings and worse findings for one queue, or `None` if that takes too long.
    async fn examine_queue(
        self,
        scope: DiagnosisContext<'_>,
        row: &QueueRow,
        has_feeds: bool,
    ) -> Option<Vec<ResourceFinding>> {
        // A survey can be older than the catalog.
        let Some(queue) = scope.catalog.queues.get(&row.queue.name) else {
            return Some(Vec::new());
        };

        let sources = scope.survey.letter_sources.get(&queue.name);
        let relations = Relations {
            sources: sources.map_or(&[], Vec::as_slice),
            has_feeds,
        };
        let diagnosis = self.findings_with(Some(scope.principal), queue, relations);
        let findings = tokio::time::timeout(WAIT_MAX, diagnosis).await.ok()?;

        let serious = findings
            .into_iter()
            .filter(|finding| finding.severity <= Severity::Warn)
            .map(|finding| finding.about(Object::Queue, queue.name.as_str()));
        Some(serious.collect())
    }

    /// Counts dead letters and parked events, and finds the queue with the oldest ready message.
    fn summary(self, scope: DiagnosisContext<'_>) -> Summary {
        let mut summary = Summary::default();
        let mut oldest = None;
        for row in self.visible_queues(scope) {
            let state = row.now.state;
            let name = &row.queue.name;
            if state.ready == 0 {
                continue;
            }
            if scope.survey.letter_sources.contains_key(name) {
                summary.dead_letters += state.ready;
                summary.dead_letter_queues += 1;
            } else if state.oldest > 0 && oldest.is_none_or(|oldest| (state.oldest, name) < oldest)
            {
                oldest = Some((state.oldest, name));
            }
        }
        summary.oldest_queue = oldest.map(|(_, name)| name.to_string());
        summary.oldest_seconds = oldest.map(|(at, _)| scope.now.saturating_sub(at));

        for row in self.visible_subscriptions(scope) {
            summary.parked += row.parked;
            if row.parked > 0 {
                summary.parked_subscriptions += 1;
            }
        }
        summary
    }
}

/// The fill of a full and of a nearly full queue, in millionths.
const FULL: u64 = 980_000;
const NEARLY_FULL: u64 = 800_000;

/// Sorts the queue that is most likely in trouble first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Suspicion {
    /// 0 is the most severe.
    level: u8,
    /// The age of the oldest message, in seconds.
    age: Reverse<u64>,
}

/// For a queue whose stats suggest a finding: a key that sorts the likely worst first.
fn suspicion(row: &QueueRow, scope: DiagnosisContext<'_>) -> Option<Suspicion> {
    let state = row.now.state;
    let totals = row.now.totals;
    let receivers = row.now.receivers;
    let is_push = row.queue.settings.config.push.is_some();
    let is_paused = row.queue.settings.config.paused;
    let has_letters = scope.survey.letter_sources.contains_key(&row.queue.name);
    let has_entries = state.ready + state.leased + state.delayed > 0;
    let age = match state.oldest {
        0 => 0,
        oldest => scope.now.saturating_sub(oldest),
    };

    let is_stuck = row.recent.acked == 0 && totals.received > totals.acked;
    let is_unattended = age >= WAITED_MIN && state.leased == 0 && row.recent.received == 0;
    // A queue with recent acks can still have a failing message that is being retried.
    let may_be_failing =
        state.delayed > 0 && totals.redelivered > 0 || has_entries && row.recent.redelivered > 0;

    // The first condition that holds gives the level.
    let levels = [
        receivers.push_fails > 0,
        state.fill >= FULL,
        is_push && is_stuck && (has_entries || row.recent.dead_lettered > 0),
        is_unattended && !has_letters || state.leased >= limit::QUEUE_LEASED_MAX,
        has_letters && state.ready > 0,
        row.recent.dead_lettered > 0
            || row.recent.expired > row.recent.acked
            || receivers.again > 0
            || state.fill >= NEARLY_FULL,
        age >= BEHIND_MIN || is_push && has_entries || is_paused && state.ready > 0,
        is_stuck && (has_entries && totals.redelivered > 0 || is_push) || may_be_failing,
    ];
    let level = (0..).zip(levels).find(|(_, holds)| *holds)?.0;
    Some(Suspicion {
        level,
        age: Reverse(age),
    })
}
