//! The reasons that nacks give, and those that the dead letters of [`FOUR`] show.

use std::collections::BTreeMap;

use millrace_model::Receipt;
use millrace_model::messaging::dead_letter::DeadLetterOrigin;

use crate::resources::FOUR;

/// A lease: its entry's sequence, and its receive count.
type Attempt = (u64, u32);

#[derive(Default)]
pub(crate) struct Reasons {
    /// The reason of each nack, and whether the nack was confirmed.
    given: BTreeMap<Attempt, (String, bool)>,
    /// The reason of each dead letter that was received, by its last attempt.
    shown: Vec<(Attempt, Option<String>)>,
}

impl Reasons {
    pub(crate) fn note_nack(&mut self, receipts: &[Receipt], reason: &str, is_confirmed: bool) {
        for it in receipts {
            let given = (reason.to_owned(), is_confirmed);
            self.given.insert((it.sequence, it.receive_count), given);
        }
    }

    pub(crate) fn note_letter(&mut self, letter: &DeadLetterOrigin) {
        let attempt = (letter.sequence, letter.receive_count);
        self.shown.push((attempt, letter.reason.clone()));
    }

    /// Describes the first dead letter without the reason of its last nack. If that nack was not
    /// confirmed, the lease may have expired instead.
    pub(crate) fn mismatch(&self) -> Option<String> {
        self.shown.iter().find_map(|(attempt, shown)| {
            let given = self.given.get(attempt);
            let is_right = match shown {
                Some(shown) => given.is_some_and(|(given, _)| given == shown),
                None => given.is_none_or(|(_, is_confirmed)| !is_confirmed),
            };
            let (sequence, _) = attempt;
            (!is_right).then(|| {
                format!("another reason: entry {sequence} of {FOUR} has {shown:?} for {given:?}")
            })
        })
    }
}
