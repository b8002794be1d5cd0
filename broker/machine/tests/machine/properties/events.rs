//! The events of random commands, with their plans.

use bytes::Bytes;
use millrace_model::log::command::{Concluded, Delivery, Park, Replanned, Routed};
use millrace_model::{SubscriptionId, TopicId};

use super::Run;
use crate::plans;
use crate::steps::{Event, event_options};

impl Run {
    /// The first event goes to a topic, the others straight to queues.
    pub(super) fn concluded(&self, events: &[Event], payloads: &mut Vec<Bytes>) -> Vec<Concluded> {
        let topics = std::iter::once(Some(TopicId(1))).chain(std::iter::repeat(None));
        let event = |(topic, event)| Concluded {
            topic,
            event: self.routed(event, payloads),
        };
        topics.zip(events).map(event).collect()
    }

    pub(super) fn routed(
        &self,
        (deliveries, parks, asked): &Event,
        payloads: &mut Vec<Bytes>,
    ) -> Routed {
        payloads.push("published".into());
        let before = payloads.len() as u32 - 1;
        let (deliveries, parked) = self.plan(deliveries, parks, payloads, before);
        Routed {
            is_tried: false,
            payloads: payloads.len() as u32 - before,
            decisions: plans::decisions(SubscriptionId(0), &deliveries, &parked),
            deliveries,
            parked,
            options: event_options(*asked),
            id_crc: [0; 4],
        }
    }

    pub(super) fn replanned(
        &self,
        subscription: SubscriptionId,
        sequence: u64,
        (deliveries, parks, _): &Event,
        payloads: &mut Vec<Bytes>,
    ) -> Replanned {
        let before = payloads.len() as u32;
        // Ordinal 0 is the parked event itself, which is no payload of the proposal.
        payloads.push("form".into());
        let (deliveries, parked) = self.plan(deliveries, parks, payloads, before);
        payloads.remove(before as usize);
        Replanned {
            sequence,
            payloads: payloads.len() as u32 - before,
            decisions: plans::decisions(subscription, &deliveries, &parked),
            deliveries,
            parked,
            writes: vec![],
            timers: None,
        }
    }

    fn plan(
        &self,
        deliveries: &[(u32, Option<u64>, bool)],
        parks: &[u32],
        payloads: &mut Vec<Bytes>,
        before: u32,
    ) -> (Vec<Delivery>, Vec<Park>) {
        let mut delivery = |(queue, delay_ms, changed): &(u32, Option<u64>, bool)| {
            if *changed {
                payloads.push("changed".into());
            }
            Delivery {
                queue: self.queue(*queue),
                payload: payloads.len() as u32 - 1 - before,
                delay_ms: *delay_ms,
                marks: self.marks(payloads.len() as u64),
                partition: None,
            }
        };
        let deliveries = deliveries.iter().map(&mut delivery).collect();
        let park = |subscription: &u32| Park {
            subscription: self.subscription(*subscription),
            payload: 0,
            code: "paused".to_owned(),
            detail: format!("subscription {subscription}"),
            plugin: None,
            fuel: 0,
        };
        (deliveries, parks.iter().map(park).collect())
    }
}
