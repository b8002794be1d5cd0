//! [`Random`]: random numbers that are the same each time for the same event.

/// The source of an instance's random numbers.
#[derive(Default)]
pub(crate) struct Random {
    /// Made when the first number is drawn.
    reader: Option<blake3::OutputReader>,
    seed: Vec<u8>,
    /// Whether the numbers belong to one event.
    is_seeded: bool,
    /// Whether a number was drawn that belongs to no event, since [`Random::begin`].
    is_loose: bool,
    /// Whether the guest may have seeded a generator of its own with an event's numbers.
    is_retained: bool,
}

impl Random {
    /// Starts a new call.
    pub(crate) fn begin(&mut self) {
        self.is_loose = false;
    }

    /// Derives the following numbers from the event that `seed` identifies.
    pub(crate) fn seed(&mut self, seed: Vec<u8>) {
        *self = Self {
            reader: None,
            seed,
            is_seeded: true,
            is_loose: false,
            is_retained: self.is_retained,
        };
    }

    /// Clears the event's seed, so that later draws are detected as unseeded.
    pub(crate) fn unseed(&mut self) {
        if self.is_seeded {
            *self = Self {
                is_retained: self.is_retained,
                ..Self::default()
            };
        }
    }

    /// Whether the last call drew numbers that no event had seeded. Its result may then depend on
    /// earlier events, or on other events of the same call.
    pub(crate) fn is_loose(&self) -> bool {
        self.is_loose
    }

    /// Notes that the guest may keep the numbers that it draws next.
    pub(crate) fn retain(&mut self) {
        self.is_retained |= self.is_seeded;
    }

    /// Whether an event's numbers may influence later events of this instance.
    pub(crate) fn is_retained(&self) -> bool {
        self.is_retained
    }

    /// Draws random bytes.
    pub(crate) fn fill(&mut self, bytes: &mut [u8]) {
        self.is_loose |= !self.is_seeded;
        let seed = &self.seed;
        let reader = self.reader.get_or_insert_with(|| {
            let mut hasher = blake3::Hasher::new();
            hasher.update(seed).finalize_xof()
        });
        reader.fill(bytes);
    }

    /// Draws a random number.
    pub(crate) fn number(&mut self) -> u64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_has_its_own_numbers() {
        let mut random = Random::default();
        let start = random.number();
        assert!(random.is_loose() && start != random.number());
        random.begin();
        assert!(!random.is_loose());
        random.seed(b"/source 1".to_vec());
        let first = [random.number(), random.number()];
        assert!(!random.is_loose() && first[0] != first[1] && first[0] != start);
        random.seed(b"/source 2".to_vec());
        assert_ne!(random.number(), first[0]);
        random.seed(b"/source 1".to_vec());
        assert_eq!([random.number(), random.number()], first);
        assert_eq!(Random::default().number(), start, "the same at each start");
    }
}
