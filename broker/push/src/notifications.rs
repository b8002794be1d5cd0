//! Sends notifications of alarms to notifiers.
//!
//! The node that leads the catalog sends them, with one task for each notifier that has pending
//! notifications: a notifier that hangs or fails delays no other. Deliveries are noted in the
//! catalog. So a new leader sends the rest, under the same ids, and maybe the last one again.

mod alone;
mod form;
mod mail;
mod origin;
mod progress;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use http::{Method, Uri};
use millrace_model::config::push::Secret;
use millrace_model::config::subscription::Destination;
use millrace_model::observe::alarm::{AlarmLogEntry, NewsKind, Slack, Target, Webhook};
use millrace_model::{Event, Name, limit};
use millrace_service::{Leadership, Service, ServiceError, Stop, Supervisor};
use millrace_trust::{open, webhook};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::answer::{self, PushResult};
use crate::health::FailureCause;
use crate::mailer::Mailer;
use crate::notifications::alone::QuorumLossState;
use crate::notifications::origin::Origin;
use crate::notifications::progress::Progress;
use crate::outgoing::Outgoing;
use crate::post::PushClient;

/// How often the node checks for new notifications.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long an endpoint may take to respond.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The first and the longest pause between two tries. Each is twice as long as the one before.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// How long a node tries to deliver a notification of its own, in milliseconds.
const ALERT_MS_MAX: u64 = 3_600_000;

/// The settings of a node for all its notifications.
#[derive(Debug)]
pub struct NotificationSettings {
    /// What notifications call the cluster, in addition to its id.
    pub cluster_name: Option<String>,
    /// Whether the node discards all notifications instead of sending them.
    pub is_muted: bool,
}

/// Sends notifications to this broker's notifiers.
pub struct NotificationSender {
    service: Service,
    client: PushClient,
    mailer: Option<Mailer>,
    settings: NotificationSettings,
    told: Counts,
}

/// Counters of tries, by outcome.
type Counts = Family<[(&'static str, &'static str); 1], Counter>;

/// A notifier, and the number of the record if the task sends a test notification. A test has its
/// own task, so it waits for no other record.
type Task = (Name, Option<u64>);

/// Why a record could not be delivered to a notifier.
struct Failure {
    reason: String,
    /// Whether another try is of no use.
    is_final: bool,
    /// The likely cause. Unless it is the endpoint, later records are still tried.
    blame: FailureCause,
}

impl Failure {
    fn last(reason: &str) -> Self {
        Self {
            reason: reason.to_owned(),
            is_final: true,
            blame: FailureCause::Endpoint,
        }
    }
}

impl NotificationSender {
    /// A sender that is not running yet. E-mails go through `mailer`. The metrics are added to
    /// `registry`.
    #[must_use]
    pub fn new(
        service: &Service,
        outgoing: &Outgoing,
        mailer: Option<Mailer>,
        settings: NotificationSettings,
        registry: &mut Registry,
    ) -> Self {
        let told = Counts::default();
        for outcome in ["told", "failed", "given_up"] {
            drop(told.get_or_create(&[("outcome", outcome)]));
        }
        let about = "Attempts to send alarm notifications, by outcome";
        registry.register("millrace_alarm_notifications", about, told.clone());
        Self {
            service: service.clone(),
            client: PushClient::new(outgoing.route()),
            mailer,
            settings,
            told,
        }
    }

    /// Sends notifications until the supervisor stops. The next leader repeats unfinished ones.
    pub fn run(self, supervisor: &Supervisor) {
        let sender = Arc::new(self);
        if sender.settings.is_muted {
            tracing::warn!("--no-notifications: this node sends no alarms or heartbeats");
        } else {
            supervisor.spawn("heartbeats", Arc::clone(&sender), run_alerts);
        }
        let wanted = |leadership: &Leadership| {
            let pending = leadership.pending_notifications();
            let tasks = pending.map(|(notifier, record)| (notifier.clone(), trial(record)));
            tasks.map(|task| (task.clone(), task)).collect()
        };
        let run = move |task, _| run_notifier(Arc::clone(&sender), task);
        supervisor.spawn_each("notifications", Stop::Cancel, wanted, run);
    }
}

/// Never returns, since a record can arrive before the supervisor notices that none was left.
async fn run_notifier(sender: Arc<NotificationSender>, task: Task) {
    loop {
        sender.send_pending(&task).await;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Sends heartbeats and emergencies. A newer one replaces one that still waits for its notifier.
async fn run_alerts(sender: Arc<NotificationSender>) {
    let mut quorum_loss = QuorumLossState::default();
    let mut tasks = JoinSet::new();
    let mut latest_by_notifier = BTreeMap::new();
    while !sender.service.context().is_stopping() {
        for (notifier, record) in quorum_loss.alerts(&sender.service) {
            let sender = Arc::clone(&sender);
            let name = notifier.clone();
            let task = tasks.spawn(async move { sender.alert(&name, &record).await });
            if let Some(replaced) = latest_by_notifier.insert(notifier, task) {
                replaced.abort();
            }
        }

        while tasks.try_join_next().is_some() {}
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The number of the record, if it is a test notification.
fn trial(record: &AlarmLogEntry) -> Option<u64> {
    (record.transition.kind == NewsKind::Test).then_some(record.number)
}

impl NotificationSender {
    /// Sends a notifier its pending notifications, in order, until none is left.
    async fn send_pending(&self, (notifier, test): &Task) {
        let pending = || {
            let leadership = self.service.context().leadership();
            leadership
                .pending_notifications()
                .filter(|(name, record)| *name == notifier && trial(record) == *test)
                .map(|(_, record)| Arc::clone(record))
                .collect::<Vec<_>>()
        };
        let newest =
            |records: &[Arc<AlarmLogEntry>]| records.iter().map(|record| record.number).max();

        let mut pause = PAUSE_MIN;
        let mut progress = Progress::default();
        loop {
            let mut records = pending();
            if records.is_empty() {
                return;
            }

            progress.begin_round(&mut records);
            if self.send_records(notifier, &records, &mut progress).await {
                pause = PAUSE_MIN;
                continue;
            }

            // A new notification does not wait for the backoff of an old one.
            let until = Instant::now() + pause;
            tokio::time::sleep(progress.retry_after.max(PAUSE_MIN)).await;
            while Instant::now() < until && newest(&pending()) <= newest(&records) {
                tokio::time::sleep_until(until.min(Instant::now() + PAUSE_MIN)).await;
            }
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Sends these records to a notifier. Returns false if one of them has to be tried again.
    async fn send_records(
        &self,
        notifier: &Name,
        records: &[Arc<AlarmLogEntry>],
        progress: &mut Progress,
    ) -> bool {
        let mut is_done = true;
        for record in records {
            let mut failure = None;
            if !progress.ended.contains_key(&record.number)
                && let Err(failed) = self.tell(notifier, record, progress).await
            {
                let age = self.service.context().clock().now().since(record.at);
                let is_late = trial(record).is_some() || age > limit::ALARM_TOLD_MS_MAX;
                if !failed.is_final && !is_late {
                    self.count("failed");
                    let reason = &failed.reason;
                    tracing::warn!(%notifier, reason, "cannot send alarm notification; retrying");
                    is_done = false;
                    if failed.blame == FailureCause::Endpoint {
                        *progress.failures.entry(record.alarm.clone()).or_default() += 1;
                        return false;
                    }
                    continue;
                }
                failure = Some(failed.reason);
            }

            progress.failures.remove(&record.alarm);
            // If the catalog was not reached the first time, the first outcome still holds.
            let failure = progress.ended.entry(record.number).or_insert_with(|| {
                self.count(failure.as_ref().map_or("told", |_| "given_up"));
                failure
            });
            let failure = failure.clone();
            let ended = self
                .service
                .observe()
                .end_notification(record.number, notifier, failure);
            is_done &= ended.await.is_ok();
        }
        is_done
    }

    /// Sends a notification that is not in the log of alarms, and retries for an hour.
    async fn alert(&self, notifier: &Name, record: &AlarmLogEntry) {
        let mut pause = PAUSE_MIN;
        let mut progress = Progress::default();
        while let Err(failure) = self.tell(notifier, record, &mut progress).await {
            let age = self.service.context().clock().now().since(record.at);
            let reason = failure.reason;
            tracing::warn!(%notifier, reason, "cannot send heartbeat or emergency notification");
            if failure.is_final || age > ALERT_MS_MAX {
                return self.count("given_up");
            }

            self.count("failed");
            progress.deferred.clear();
            tokio::time::sleep(pause.max(std::mem::take(&mut progress.retry_after))).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
        self.count("told");
    }

    fn origin(&self) -> Origin {
        let context = self.service.context();
        Origin {
            id: context.cluster_tag().ok(),
            name: self.settings.cluster_name.clone(),
            is_held: context.leadership().is_held(),
        }
    }

    fn count(&self, outcome: &'static str) {
        self.told.get_or_create(&[("outcome", outcome)]).inc();
    }

    async fn tell(
        &self,
        notifier: &Name,
        record: &AlarmLogEntry,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        if self.settings.is_muted {
            return Err(Failure::last("the node runs with --no-notifications"));
        }

        let known = self.service.observe().known_notifier(notifier);
        let known = known.ok_or_else(|| Failure::last("the notifier was deleted"))?;
        match known.settings.config.target() {
            Some(Target::Webhook(webhook)) => self.post_event(webhook, record, progress).await,
            Some(Target::Slack(slack)) => self.post_text(slack, record, progress).await,
            Some(Target::Email(email)) => self.write_to(email, record, progress).await,
            Some(Target::Inside(to)) => self.announce(&to, record).await,
            None => Err(Failure::last("the notifier has no target")),
        }
    }

    async fn announce(&self, to: &Destination, record: &AlarmLogEntry) -> Result<(), Failure> {
        let event = Event::from_json(form::event(record, &self.origin()).to_string().into());
        let event = event.map_err(|_| Failure::last("the notification is not a valid event"))?;
        let announced = self.service.observe().announce_alarm(to, event).await;
        announced.map_err(|denied| Failure {
            reason: denied.to_string(),
            is_final: false,
            blame: match denied {
                ServiceError::Unavailable(_) => FailureCause::Endpoint,
                _ => FailureCause::Message,
            },
        })
    }

    async fn post_event(
        &self,
        webhook: &Webhook,
        record: &AlarmLogEntry,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let sealing = self.service.auth().sealing_keys();
        let secrets = webhook.secrets.iter().flatten();
        let keys = secrets.map(|secret: &Secret| {
            let key = secret.key();
            key.or_else(|sealed| unsealed(&sealing, &sealed))
        });
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let body = form::event(record, &self.origin()).to_string();
        let media_type = "application/cloudevents+json; charset=utf-8";
        self.post(&webhook.url, media_type, (record, body, &keys), progress)
            .await
    }

    async fn post_text(
        &self,
        slack: &Slack,
        record: &AlarmLogEntry,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let no_url = || Failure::last("the notifier has no URL");
        let url = match slack.url.as_ref().ok_or_else(no_url)?.text() {
            Ok(url) => url.to_owned(),
            Err(sealed) => {
                let url = unsealed(&self.service.auth().sealing_keys(), &sealed)?;
                String::from_utf8(url).map_err(|_| no_url())?
            }
        };
        let body = form::slack(record, &self.origin()).to_string();
        self.post(&url, "application/json", (record, body, &[]), progress)
            .await
    }

    async fn post(
        &self,
        url: &str,
        media_type: &'static str,
        (record, body, keys): (&AlarmLogEntry, String, &[Vec<u8>]),
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let url: Uri = url
            .parse()
            .map_err(|_| Failure::last("the notifier's URL is invalid"))?;
        let id = self.origin().notification_id(record);
        let headers = headers(media_type, id, &body, keys);

        let request = self
            .client
            .send(Method::POST, &url, headers, Bytes::from(body), TIMEOUT);
        let (reason, blame, is_final) = match request.await {
            Err(reason) => (reason, FailureCause::Endpoint, false),
            Ok(response) => match answer::read(response, false, &[]).await.0 {
                PushResult::Taken => return Ok(()),
                PushResult::Refused {
                    blame,
                    reason,
                    retry_after,
                } => {
                    progress.retry_after = retry_after.unwrap_or_default();
                    (reason, blame, false)
                }
                PushResult::Silent(reason) => (reason, FailureCause::Endpoint, false),
                PushResult::Rejected(reason) => (reason, FailureCause::Message, true),
                PushResult::Gone => (
                    "the endpoint answered 410 Gone".into(),
                    FailureCause::Endpoint,
                    true,
                ),
            },
        };

        Err(Failure {
            reason,
            is_final,
            blame,
        })
    }
}

/// Decrypts a secret with the keys that the nodes share.
fn unsealed(keys: &[[u8; 32]], sealed: &[u8]) -> Result<Vec<u8>, Failure> {
    let opened = keys.iter().find_map(|key| open(key, sealed));
    opened.ok_or_else(|| Failure {
        reason: "the node lacks the shared secret that encrypted the notifier's secret: start it \
                 with --shared-secrets FILE"
            .to_owned(),
        is_final: false,
        blame: FailureCause::Endpoint,
    })
}

/// The headers with the id and the signature of a notification.
fn headers(media_type: &'static str, id: String, body: &str, keys: &[Vec<u8>]) -> HeaderMap {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.unwrap_or_default().as_secs();
    let media_type = HeaderValue::from_static(media_type);
    let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, media_type)]);
    let mut add = |name: &'static str, value: String| {
        let value = HeaderValue::try_from(value).expect("letters, digits and marks");
        headers.insert(HeaderName::from_static(name), value);
    };
    if !keys.is_empty() {
        let signature = webhook::signature(keys, &id, now, body.as_bytes());
        add("webhook-signature", signature);
    }
    add("webhook-id", id);
    add("webhook-timestamp", now.to_string());
    headers
}
