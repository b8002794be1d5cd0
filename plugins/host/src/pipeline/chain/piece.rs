//! [`StageOutput`]: an event between two stages. It stays parsed, and shares unchanged data.

use std::borrow::Cow;

use millrace_model::Name;
use millrace_model::event::{Attribute, Event};

use crate::output::check::check_delay;
use crate::output::edit;
use crate::output::targets;
use crate::piece_id::{SubscriptionPath, piece_id};
use crate::runtime::contract::{AttributeEdit, Output, Payload};
use crate::runtime::failure::Failure;

/// The context attributes that a plugin can change.
const EDITABLE: [&str; 6] = [
    "source",
    "type",
    "subject",
    "time",
    "datacontenttype",
    "dataschema",
];

/// The subscription that a version runs for, with its destinations.
#[derive(Clone)]
pub(crate) struct SubscriptionContext {
    pub(crate) topic: Name,
    /// For an admission plugin, the topic again.
    pub(crate) subscription: Name,
    /// The names by which plugins know the destinations, sorted.
    pub(crate) destinations: Vec<String>,
}

/// An output of a stage, with the choices of all stages so far.
#[derive(Clone)]
pub(super) struct StageOutput<'e> {
    pub(super) event: Cow<'e, Event>,
    /// Whether a stage has replaced the data.
    is_replaced: bool,
    /// Empty until a stage names destinations.
    to: Vec<String>,
    delay_ms: Option<u64>,
}

impl<'e> StageOutput<'e> {
    /// The input of the first stage.
    pub(super) fn of(event: &'e Event) -> Self {
        Self {
            event: Cow::Borrowed(event),
            is_replaced: false,
            to: Vec::new(),
            delay_ms: None,
        }
    }

    /// Applies an output of a stage that is not the last. Destinations and a delay carry over
    /// unless the output has its own.
    ///
    /// # Errors
    /// The failure that the output would have if this stage were the last.
    pub(super) fn apply(
        &self,
        mut output: Output,
        site: &SubscriptionContext,
    ) -> Result<Self, Failure> {
        check_delay(output.delay_ms)?;

        let mut to = std::mem::take(&mut output.to);
        let is_unknown = |name: &&String| site.destinations.binary_search(name).is_err();
        if let Some(name) = to.iter().find(is_unknown) {
            return Err(targets::unknown(name));
        }
        if to.is_empty() {
            to.clone_from(&self.to);
        }

        Ok(Self {
            is_replaced: self.is_replaced || matches!(output.payload, Payload::Replaced(_)),
            to,
            delay_ms: self.delay_after(&output),
            event: if edit::is_untouched(&output) {
                self.event.clone()
            } else {
                Cow::Owned(edit::edited(&self.event, output, None)?)
            },
        })
    }

    /// Whether a stage has chosen destinations or a delay.
    pub(super) fn has_choice(&self) -> bool {
        !self.to.is_empty() || self.delay_ms.is_some()
    }

    /// The delay of an output. One that edits `deliverat` has chosen its own time.
    fn delay_after(&self, output: &Output) -> Option<u64> {
        if output.delay_ms.is_some() {
            return output.delay_ms;
        }

        let inherited = self.delay_ms?;
        let has_own_time = output
            .attributes
            .iter()
            .any(|edit| edit.name == "deliverat");
        if has_own_time { None } else { Some(inherited) }
    }

    /// Gives the piece the id that it would have as output number `place` (one-based) of `count`.
    pub(super) fn number(
        &mut self,
        original: &Event,
        site: &SubscriptionContext,
        place: usize,
        count: usize,
    ) {
        let is_original = matches!(self.event, Cow::Borrowed(_));
        let id = if count > 1 && !(place == 1 && is_original) {
            let path = SubscriptionPath::of(&site.topic, &site.subscription);
            piece_id(original, path, place)
        } else if self.event.id != original.id {
            original.id.clone()
        } else {
            return;
        };

        let event = self.event.to_mut();
        event.id = id;
        event.text = None;
    }

    /// Turns an output of the last stage into an output for the original event.
    pub(super) fn compose(&self, original: &Event, mut output: Output) -> Output {
        output.delay_ms = self.delay_after(&output);
        if let Cow::Owned(event) = &self.event {
            output.attributes.splice(..0, changes(original, event));
        }
        if self.is_replaced && matches!(output.payload, Payload::Same) {
            output.payload = Payload::Replaced(self.event.data.bytes().to_vec());
        }
        if output.to.is_empty() {
            output.to.clone_from(&self.to);
        }
        output
    }

    /// The bytes that the next stage may have to copy.
    pub(super) fn bytes(&self) -> usize {
        let shared_data = if self.is_replaced {
            0
        } else {
            self.event.data.bytes().len()
        };
        self.own_bytes() + shared_data
    }

    /// Approximate bytes that it holds in addition to the original event.
    pub(super) fn own_bytes(&self) -> usize {
        let names = self.to.iter().map(|name| size_of::<String>() + name.len());
        let bytes = size_of::<Self>() + names.sum::<usize>();
        let Cow::Owned(event) = &self.event else {
            return bytes;
        };

        let context = EDITABLE.iter().filter_map(|name| event.attribute(name));
        let extensions = event.extensions.iter().map(|(name, value)| match value {
            Attribute::Text(text) => name.len() + text.len(),
            _ => name.len(),
        });
        let texts = context.map(|text| text.len()).chain(extensions);
        let data = if self.is_replaced {
            event.data.bytes().len()
        } else {
            0
        };
        bytes + event.id.len() + size_of_val(&*event.extensions) + texts.sum::<usize>() + data
    }
}

/// The edits that turn the attributes of `from` into those of `to`. Removals come first, so that
/// the number of extensions never exceeds that of either event.
fn changes(from: &Event, to: &Event) -> Vec<AttributeEdit> {
    let edit = |name: &str| AttributeEdit {
        name: name.to_owned(),
        value: to.attribute(name).map(Cow::into_owned),
    };
    let is_changed = |name: &&str| from.attribute(name) != to.attribute(name);
    let old = from.extensions.iter().map(|(name, _)| name.as_str());
    let removed = old.filter(|name| to.attribute(name).is_none());
    let set = to
        .extensions
        .iter()
        .filter(|extension| !from.extensions.contains(extension));
    let context = EDITABLE.into_iter().filter(is_changed);
    let names = context.chain(removed).chain(set.map(|(name, _)| &**name));
    names.map(edit).collect()
}
