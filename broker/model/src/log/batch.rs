//! The body of a log entry: many commands with their payloads.
//!
//! ```text
//! body   = length of header: u32 LE | header | payloads, one after the other
//! header = format: u8 | postcard of (at, items)
//! ```
//! The leader encodes the body once. The log, the wire and memory hold the same bytes, and a
//! payload is referenced by its position in them.

use bytes::{BufMut, Bytes};
use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Serialize, Serializer};

use crate::base::encoding::{self, Extensible};
use crate::base::fault::Fault;
use crate::base::id::PayloadRef;
use crate::base::version;
use crate::log::command::Command;
use crate::time::Timestamp;

/// The format of a body's header.
const FORMAT: u8 = 1;

/// A command on its way to the log, with its payloads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal<C = Command> {
    /// The command.
    pub command: C,
    /// Its payloads, which the command names by ordinal.
    pub payloads: Vec<Bytes>,
}

impl<C> Proposal<C> {
    /// A command without payloads.
    #[must_use]
    pub fn bare(command: C) -> Self {
        Self {
            command,
            payloads: Vec::new(),
        }
    }
}

impl Proposal {
    /// The size in a batch, in bytes: the encoded command and its payloads.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let encoded = postcard::serialized_size(&Extensible(Written::of(self)));
        let encoded = encoded.expect("commands have a binary form");
        encoded + self.payloads.iter().map(Bytes::len).sum::<usize>()
    }
}

impl Command {
    /// Decodes a command that a peer has forwarded. As in the log, its last fields may be missing.
    ///
    /// # Errors
    /// The bytes are corrupt, or have unknown fields.
    pub fn decode(bytes: &[u8]) -> Result<Self, serde::de::value::Error> {
        encoding::from_fields(bytes)
    }
}

/// A decoded batch.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Batch {
    /// The leader's clock when the batch was made. The machine never lets time go back.
    pub at: Timestamp,
    /// The commands, in order.
    #[serde(with = "encoding::list")]
    pub items: Vec<Item>,
}

/// One command of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Item {
    /// The lengths of its payloads.
    pub payload_lens: Vec<u32>,
    /// The command. It is last, so that it can grow.
    pub command: Command,
}

impl Batch {
    /// The maximum bytes of a body in addition to its commands ([`Proposal::bytes`]).
    pub const FRAME_BYTES_MAX: usize = 32;

    /// Makes the body of a log entry. Inverse of [`Batch::decode`].
    #[must_use]
    pub fn encode<'p, I>(at: Timestamp, proposals: I) -> Bytes
    where
        I: IntoIterator<Item = &'p Proposal, IntoIter: Clone>,
    {
        let proposals = proposals.into_iter();
        let bytes = proposals.clone().map(Proposal::bytes).sum();
        Self::encode_sized(at, proposals, bytes)
    }

    /// Like [`Batch::encode`], for a caller that has already summed [`Proposal::bytes`].
    #[must_use]
    pub fn encode_sized<'p, I>(at: Timestamp, proposals: I, bytes: usize) -> Bytes
    where
        I: IntoIterator<Item = &'p Proposal, IntoIter: Clone>,
    {
        let proposals = proposals.into_iter();
        let mut body = Vec::with_capacity(bytes + Self::FRAME_BYTES_MAX);
        body.put_u32_le(0);
        body.put_u8(FORMAT);
        let header = Header {
            at,
            items: Items(proposals.clone()),
        };
        postcard::to_extend(&header, &mut body)
            .expect("commands have a binary form, and memory takes every write");
        let header_len = length(body.len() - size_of::<u32>());
        body[..size_of::<u32>()].copy_from_slice(&header_len.to_le_bytes());
        let payloads = proposals.flat_map(|proposal| &proposal.payloads);
        payloads.for_each(|payload| body.put_slice(payload));
        body.into()
    }

    /// Decodes the header of a body, and returns it with the offset of the payloads.
    ///
    /// # Errors
    /// A [`Fault`] if the body is damaged or has a newer format.
    pub fn decode(body: &[u8]) -> Result<(Self, u32), Fault> {
        let fault = |reason: &str| Fault::new("decode a batch", reason);
        let (length, rest) = body.split_first_chunk().ok_or_else(|| fault("too short"))?;
        let header_len = u32::from_le_bytes(*length);
        let header = rest
            .get(..header_len as usize)
            .ok_or_else(|| fault("header past the end"))?;
        let (&format, header) = header.split_first().ok_or_else(|| fault("no format"))?;
        if format != FORMAT {
            return Err(fault(&version::newer("it", format, FORMAT)));
        }
        let batch: Self =
            postcard::from_bytes(header).map_err(|error| fault(&error.to_string()))?;
        let start = header_len + 4;
        let payload_bytes: u64 = batch
            .items
            .iter()
            .flat_map(|item| &item.payload_lens)
            .map(|len| u64::from(*len))
            .sum();
        if u64::from(start) + payload_bytes != body.len() as u64 {
            return Err(fault("payloads do not fill the body"));
        }
        Ok((batch, start))
    }

    /// The positions of all payloads in item order, for a body whose payloads begin at `start`.
    pub fn payloads(&self, index: u64, start: u32) -> impl Iterator<Item = PayloadRef> + '_ {
        let mut offset = start;
        let lens = self.items.iter().flat_map(|item| &item.payload_lens);
        lens.map(move |&len| {
            let place = PayloadRef { index, offset, len };
            offset += len;
            place
        })
    }
}

/// The serialized form of a [`Batch`], which borrows its commands.
#[derive(Serialize)]
struct Header<I: Serialize> {
    at: Timestamp,
    items: I,
}

/// Its items.
struct Items<I>(I);

/// One [`Item`].
#[derive(Serialize)]
struct Written<'p> {
    payload_lens: Lengths<'p>,
    command: &'p Command,
}

impl<'p> Written<'p> {
    fn of(Proposal { command, payloads }: &'p Proposal) -> Self {
        Self {
            payload_lens: Lengths(payloads),
            command,
        }
    }
}

struct Lengths<'p>(&'p [Bytes]);

impl<'p, I: Iterator<Item = &'p Proposal> + Clone> Serialize for Items<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The encoding begins with the count, which an iterator need not know.
        let mut items = serializer.serialize_seq(Some(self.0.clone().count()))?;
        for proposal in self.0.clone() {
            items.serialize_element(&Extensible(Written::of(proposal)))?;
        }
        items.end()
    }
}

impl Serialize for Lengths<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(|payload| length(payload.len())))
    }
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("limits keep a batch far below 4 GiB")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{QueueId, Revision, SubscriptionId, TopicId};
    use crate::log::command::{
        Delivery, EventOptions, Park, Publish, RemoteTargets, Routed, Send, Settle, SettleVerb,
    };
    use crate::messaging::receipt::Receipt;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn proposals() -> Vec<Proposal> {
        let delayed = EventOptions {
            delay_ms: Some(5),
            ..EventOptions::default()
        };
        let send = Command::Send(Send {
            queue: QueueId(3),
            deduplication: None,
            events: vec![delayed, EventOptions::default()],
            marks: vec![],
            partitions: None,
        });
        let delivery = Delivery {
            queue: QueueId(1),
            payload: 1,
            delay_ms: None,
            marks: crate::EntryMetadata::default(),
            partition: None,
        };
        let routed = Routed {
            is_tried: false,
            payloads: 2,
            deliveries: vec![delivery],
            parked: vec![],
            options: EventOptions::default(),
            id_crc: [0; 4],
            decisions: vec![],
        };
        let publish = Publish {
            topic: TopicId(1),
            revision: Revision(9),
            since: Revision(0),
            elsewhere: RemoteTargets::default(),
            deduplication: None,
            events: vec![routed],
        };
        vec![
            Proposal {
                command: send,
                payloads: vec!["one".into(), "".into()],
            },
            Proposal::bare(Command::Tick),
            Proposal {
                command: Command::Publish(publish),
                payloads: vec!["two".into(), "three".into()],
            },
        ]
    }

    #[test]
    fn decoding_gives_what_was_encoded_and_where_the_payloads_lie() {
        let proposals = proposals();
        let body = Batch::encode(Timestamp(42), &proposals);
        let (batch, start) = Batch::decode(&body).expect("just encoded");
        assert_eq!(batch.at, Timestamp(42));
        let mut places = batch.payloads(7, start);
        for (item, proposal) in batch.items.iter().zip(&proposals) {
            assert_eq!(item.command, proposal.command);
            let own = places.by_ref().take(item.payload_lens.len());
            let bytes: Vec<_> = own
                .map(|at| body.slice(at.offset as usize..(at.offset + at.len) as usize))
                .collect();
            assert_eq!(bytes, proposal.payloads);
        }
        assert_eq!(places.next(), None);
    }

    #[test]
    fn a_batch_of_a_newer_format_is_refused() {
        let mut newer = Batch::encode(Timestamp(42), &proposals()).to_vec();
        newer[4] += 1;
        let refused = Batch::decode(&newer).expect_err("newer").to_string();
        assert!(refused.contains("start the newer broker"), "{refused}");
    }

    fn delivery() -> impl Strategy<Value = Delivery> {
        let delay = proptest::option::of(any::<u64>());
        (any::<u32>(), 0..3_u32, delay).prop_map(|(queue, payload, delay_ms)| Delivery {
            queue: QueueId(queue),
            payload,
            delay_ms,
            marks: crate::EntryMetadata::default(),
            partition: None,
        })
    }

    fn park() -> impl Strategy<Value = Park> {
        let text = || "[a-z]{0,2000}";
        (any::<u32>(), text(), text()).prop_map(|(id, code, detail)| {
            let plugin = Some("router@1.0.0".to_owned());
            Park::new(SubscriptionId(id), 0, code, detail, plugin)
        })
    }

    /// Commands of variable size.
    fn proposal() -> impl Strategy<Value = Proposal> {
        let deliveries = vec(delivery(), 0..40);
        let event = (deliveries, vec(park(), 0..3)).prop_map(|(deliveries, parked)| Routed {
            is_tried: false,
            payloads: 1,
            deliveries,
            parked,
            options: EventOptions::default(),
            id_crc: [0; 4],
            decisions: vec![],
        });
        let publish = vec(event, 0..5).prop_map(|events| {
            Command::Publish(Publish {
                topic: TopicId(1),
                revision: Revision(u64::MAX),
                since: Revision(0),
                elsewhere: RemoteTargets::default(),
                deduplication: None,
                events,
            })
        });
        let receipt = (any::<u64>(), any::<u32>(), any::<u64>());
        let receipt = receipt.prop_map(|(sequence, receive_count, nonce)| Receipt {
            queue: QueueId(7),
            sequence,
            receive_count,
            nonce,
        });
        let ack = vec(receipt, 0..50).prop_map(|receipts| {
            Command::Settle(Settle::all(QueueId(7), receipts, SettleVerb::Ack))
        });
        let command = prop_oneof![publish, ack, Just(Command::Tick)];
        let payload = vec(any::<u8>(), 0..300).prop_map(Bytes::from);
        (command, vec(payload, 0..5)).prop_map(|(command, payloads)| Proposal { command, payloads })
    }

    proptest! {
        #[test]
        fn a_body_has_the_bytes_of_its_commands_and_a_frame(proposals in vec(proposal(), 0..6)) {
            let bytes: usize = proposals.iter().map(Proposal::bytes).sum();
            let body = Batch::encode(Timestamp(u64::MAX), &proposals);
            let frame = body.len() - bytes;
            prop_assert!(frame <= Batch::FRAME_BYTES_MAX, "{frame}");
        }
    }

    #[test]
    fn a_small_publish_has_29_bytes_beside_its_event() {
        let publish = Command::Publish(Publish {
            topic: TopicId(1),
            revision: Revision(9),
            since: Revision(0),
            elsewhere: RemoteTargets::default(),
            deduplication: None,
            events: vec![Routed {
                is_tried: false,
                payloads: 1,
                deliveries: vec![Delivery {
                    queue: QueueId(1),
                    payload: 0,
                    delay_ms: None,
                    marks: crate::EntryMetadata::default(),
                    partition: None,
                }],
                parked: vec![],
                options: EventOptions::default(),
                id_crc: [0; 4],
                decisions: vec![],
            }],
        });
        let proposal = Proposal {
            command: publish,
            payloads: vec![Bytes::from(vec![b'x'; 100])],
        };
        assert_eq!(proposal.bytes(), 100 + 29);
    }

    #[test]
    fn damage_is_a_fault_and_never_a_panic() {
        let body = Batch::encode(Timestamp(42), &proposals());
        for cut in 0..body.len() {
            assert!(Batch::decode(&body[..cut]).is_err(), "cut at {cut}");
        }
        for at in 0..body.len() {
            let mut damaged = body.to_vec();
            damaged[at] ^= 0xff;
            let _ = Batch::decode(&damaged);
        }
    }
}
