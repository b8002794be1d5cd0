//! Gives the numbers in a plugin's JSON the digits that they were read with.
//!
//! Plugins see doubles, which cannot tell 1.0 from 1, or a 64-bit id from its neighbours. So the
//! text that was read is kept, and each number that is written looks for its original there: one
//! with the same value and name. Since this compares texts, it does not matter how the plugin
//! copied its objects.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::document::{Document, NO_NAME, Number, is_distinctive, may_change, value_bits};
use crate::matching::{Occurrence, Originals};

/// JSON that is kept for one event, or for the configuration. Only a scan of state reads more.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// What a kept text is charged beyond its length, for its index.
const OVERHEAD_BYTES: usize = 256;

/// How many texts are searched for one that is read again, such as the event's data.
const REPEATED_TEXTS_MAX: usize = 16;

/// The bits of a number's value, and the hash of its name.
type Key = (u64, u64);

#[derive(Default)]
pub(crate) struct Digits {
    configuration: Sources,
    event: Sources,
    event_number: u32,
    /// The originals that earlier outputs needed, so that splitting an event takes linear time.
    originals: BTreeMap<Key, Originals>,
}

/// JSON that was read. It is only analysed once the plugin writes JSON.
#[derive(Default)]
struct Sources {
    kept_bytes: usize,
    unread: Vec<Vec<u8>>,
    documents: Vec<Rc<Document>>,
    /// The values that JavaScript may write with other digits, sorted.
    changing_values: Vec<u64>,
    /// The numbers of the first `indexed_documents`, sorted: key, document and position.
    index: Vec<(Key, usize, usize)>,
    indexed_documents: usize,
}

impl Digits {
    pub(crate) fn remember(&mut self, json: &[u8], event: u32) {
        self.enter(event);
        self.originals.clear();

        let sources = if event == 0 {
            &mut self.configuration
        } else {
            &mut self.event
        };
        sources.add(json);
    }

    /// Analyses what was read, before an output of this event is restored.
    pub(crate) fn prepare(&mut self, event: u32) {
        self.enter(event);
        self.configuration.read();
        self.event.read();
    }

    /// Whether a number that was read is too large for a double, such as 1e400.
    pub(crate) fn has_infinities(&self) -> bool {
        self.may_change(f64::INFINITY.to_bits()) || self.may_change(f64::NEG_INFINITY.to_bits())
    }

    fn may_change(&self, value: u64) -> bool {
        self.event.may_change(value) || self.configuration.may_change(value)
    }

    pub(crate) fn restore(&mut self, json: Vec<u8>) -> Vec<u8> {
        if self.configuration.changing_values.is_empty() && self.event.changing_values.is_empty() {
            return json;
        }

        self.configuration.update_index();
        self.event.update_index();
        let output = Rc::new(Document::new(json));
        let originals = self.find_originals(&output);

        let mut restored = Vec::with_capacity(output.json.len() + output.numbers.len());
        let mut copied = 0;
        for (number, original) in output.numbers.iter().zip(&originals) {
            let digits = match original {
                Some(original) => original.digits(),
                // An infinity that the plugin computed is written as JavaScript writes it.
                None if matches!(output.digits(number), b"1e999" | b"-1e999") => b"null",
                None => continue,
            };
            restored.extend_from_slice(&output.json[copied..number.span.start]);
            restored.extend_from_slice(digits);
            copied = number.span.end;
        }
        restored.extend_from_slice(&output.json[copied..]);
        restored
    }

    /// Forgets the previous event, so that no result depends on it.
    fn enter(&mut self, event: u32) {
        if event != self.event_number {
            self.event_number = event;
            self.event = Sources::default();
            self.originals.clear();
        }
    }

    /// Returns the original of each number of `output` whose digits may have changed.
    fn find_originals(&mut self, output: &Rc<Document>) -> Vec<Option<Occurrence>> {
        let mut originals = vec![None; output.numbers.len()];
        let mut undecided: BTreeMap<Key, Vec<Occurrence>> = BTreeMap::new();

        for (position, number) in output.numbers.iter().enumerate() {
            let value = value_bits(output.digits(number));
            if !self.may_change(value) {
                continue;
            }

            let key = (value, output.name_hash(number));
            if let Some(original) = self.only_original(key) {
                originals[position] = Some(original);
            } else {
                let copy = Occurrence {
                    document: Rc::clone(output),
                    position,
                };
                undecided.entry(key).or_default().push(copy);
            }
        }

        for (key, copies) in undecided {
            if !self.originals.contains_key(&key) {
                let candidates = self.candidates(key, output, copies[0].number());
                self.originals.insert(key, Originals::new(candidates));
            }
            for (copy, original) in copies
                .iter()
                .zip(self.originals[&key].match_copies(&copies))
            {
                originals[copy.position] = original;
            }
        }
        originals
    }

    /// Decides the common case, in which one number was read with this value and name.
    fn only_original(&self, key: Key) -> Option<Occurrence> {
        let mut namesakes = self.occurrences(key, key);
        let first = namesakes.next()?;
        (key.1 != NO_NAME && namesakes.next().is_none()).then_some(first)
    }

    /// The numbers from which a copy may stem. A short number must have kept its name, or a
    /// computed count of 1 would become 1.0 because of some weight.
    fn candidates(&self, key: Key, output: &Document, copy: &Number) -> Vec<Occurrence> {
        let (value, name) = key;
        let namesakes: Vec<_> = self.occurrences(key, key).collect();

        let has_namesakes = name != NO_NAME && !namesakes.is_empty();
        if has_namesakes || !is_distinctive(output.digits(copy)) {
            return namesakes;
        }
        self.occurrences((value, u64::MIN), (value, u64::MAX))
            .collect()
    }

    fn occurrences(&self, first: Key, last: Key) -> impl Iterator<Item = Occurrence> {
        let configured = self.configuration.occurrences(first, last);
        configured.chain(self.event.occurrences(first, last))
    }
}

impl Sources {
    fn add(&mut self, json: &[u8]) {
        let analysed = self.documents.iter().map(|document| &document.json);
        let mut texts = analysed.chain(&self.unread).take(REPEATED_TEXTS_MAX);
        if self.kept_bytes > KEPT_BYTES_MAX || texts.any(|text| text == json) {
            return;
        }

        self.kept_bytes += json.len() + OVERHEAD_BYTES;
        self.unread.push(json.to_vec());
    }

    /// Finds the numbers of the unread texts.
    fn read(&mut self) {
        let known_values = self.changing_values.len();
        for json in self.unread.drain(..) {
            let document = Document::new(json);
            let digits = document
                .numbers
                .iter()
                .map(|number| document.digits(number));
            self.changing_values
                .extend(digits.filter(|digits| may_change(digits)).map(value_bits));
            self.documents.push(Rc::new(document));
        }

        if self.changing_values.len() > known_values {
            // A stable sort takes linear time for the part that is already sorted.
            self.changing_values.sort();
        }
    }

    fn update_index(&mut self) {
        let known_numbers = self.index.len();
        for (at, document) in self
            .documents
            .iter()
            .enumerate()
            .skip(self.indexed_documents)
        {
            let entries = document
                .numbers
                .iter()
                .enumerate()
                .map(|(position, number)| {
                    let key = (
                        value_bits(document.digits(number)),
                        document.name_hash(number),
                    );
                    (key, at, position)
                });
            self.index.extend(entries);
        }
        self.indexed_documents = self.documents.len();

        if self.index.len() > known_numbers {
            self.index.sort_by_key(|(key, ..)| *key);
        }
    }

    fn may_change(&self, value: u64) -> bool {
        self.changing_values.binary_search(&value).is_ok()
    }

    fn occurrences(&self, first: Key, last: Key) -> impl Iterator<Item = Occurrence> {
        let start = self.index.partition_point(|(key, ..)| *key < first);
        let entries = self.index[start..]
            .iter()
            .take_while(move |(key, ..)| *key <= last);
        entries.map(|&(_, document, position)| Occurrence {
            document: Rc::clone(&self.documents[document]),
            position,
        })
    }
}
