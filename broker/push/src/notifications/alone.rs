//! Notifications that a node sends without a record in the catalog: the loss of the majority, when
//! nothing can be recorded, and heartbeats, which would fill the log.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::observe::alarm::{AlarmChanges, AlarmLogEntry, Fired, NewsKind, ObjectValue};
use millrace_model::{Name, Timestamp};
use millrace_service::Service;
use tokio::time::Instant;

/// Notifiers are alerted when there has been no majority for so long.
const LOST_MAX: Duration = Duration::from_secs(30);

/// A notification, and the notifier that gets it.
pub(super) type Alert = (Name, Arc<AlarmLogEntry>);

/// The state behind the notifications about the majority and the heartbeats.
#[derive(Debug, Default)]
pub(super) struct QuorumLossState {
    /// Since when there is no majority.
    lost: Option<(Instant, Timestamp)>,
    /// The notification about the lost majority.
    told: Option<AlarmLogEntry>,
    /// The notifiers that it went to. A node without its catalog knows none.
    notified: Vec<Name>,
    /// The time of the last check for due heartbeats.
    looked_at: Option<Timestamp>,
}

impl QuorumLossState {
    /// The notifications that became due since the last call.
    pub(super) fn alerts(&mut self, service: &Service) -> Vec<Alert> {
        let now = service.context().clock().now();
        if let Some(record) = self.emergency(service.observe().without_majority(), now) {
            return self.address(record, service.observe().emergency_notifiers());
        }
        let before = self.looked_at.replace(now).unwrap_or(now);
        let beats = service.observe().heartbeats(before, now).into_iter();
        let beats = beats.map(|(notifier, beat)| {
            let news = AlarmChanges::new(NewsKind::Heartbeat, false, Vec::new());
            let record = AlarmLogEntry::unlogged(notifier.clone(), beat, now, news);
            (notifier, Arc::new(record))
        });
        beats.collect()
    }

    /// The end of an emergency goes only to the notifiers that were sent its beginning.
    fn address(&mut self, record: AlarmLogEntry, mut notifiers: Vec<Name>) -> Vec<Alert> {
        match record.transition.kind {
            NewsKind::Cleared => notifiers.retain(|notifier| self.notified.contains(notifier)),
            _ => self.notified.clone_from(&notifiers),
        }
        let record = Arc::new(record);
        let notifiers = notifiers.into_iter();
        notifiers
            .map(|notifier| (notifier, Arc::clone(&record)))
            .collect()
    }

    /// The notification that the majority is lost or back, if one is due. `lost` is the last entry
    /// of the catalog while there is no majority.
    fn emergency(&mut self, lost: Option<u64>, now: Timestamp) -> Option<AlarmLogEntry> {
        let Some(last) = lost else {
            self.lost = None;
            let mut cleared = self.told.take()?;
            cleared.at = now;
            cleared.transition.kind = NewsKind::Cleared;
            for object in &mut cleared.transition.objects {
                object.value = 1.into();
            }
            return Some(cleared);
        };

        let (began, since) = *self.lost.get_or_insert_with(|| (Instant::now(), now));
        if self.told.is_some() || began.elapsed() < LOST_MAX {
            return None;
        }

        let fired = Fired {
            since,
            value: 0.into(),
            notified_at: None,
        };
        let news = AlarmChanges::new(NewsKind::Firing, false, vec![ObjectValue::new("0", &fired)]);
        let alarm = Name::new("no-majority").expect("letters and a hyphen");
        self.told = Some(AlarmLogEntry::unlogged(alarm, last, now, news));
        self.told.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lost_majority_and_its_end_are_each_notified_once() {
        let (mut alone, mut said) = (QuorumLossState::default(), Vec::new());
        for second in 0..50 {
            let lost = (10..45).contains(&second).then_some(7);
            let record = alone.emergency(lost, Timestamp(second * 1_000));
            said.extend(record.map(|record| (second, record.id())));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        let expected = [(40, "firing"), (45, "cleared")];
        let expected = expected.map(|(at, word)| (at, format!("alarm_no-majority_7_{word}")));
        assert_eq!(said, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_notifier_that_was_sent_the_loss_is_sent_its_end() {
        let [old, new] = ["old", "new"].map(|it| Name::new(it).unwrap());
        let mut alone = QuorumLossState::default();
        assert!(alone.emergency(Some(7), Timestamp(0)).is_none());
        tokio::time::advance(LOST_MAX).await;
        let firing = alone.emergency(Some(7), Timestamp(1)).unwrap();
        assert_eq!(alone.address(firing, vec![old.clone()]).len(), 1);
        let cleared = alone.emergency(None, Timestamp(2)).unwrap();
        let alerts = alone.address(cleared, vec![new, old.clone()]);
        assert_eq!(Vec::from_iter(alerts.into_iter().map(|it| it.0)), [old]);
    }
}
