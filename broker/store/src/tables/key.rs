//! The key of a row in memory.

use std::cmp::Ordering;

/// The key of a row in memory. It is compared by machine words, and needs no allocation up to 24
/// bytes. That makes an ordered map three times as fast as with byte vectors.
///
/// Keys sort in byte order, because the head is padded with zeros. If two heads are equal, either
/// the shorter key is a prefix of the longer, or both have tails, which decide.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Key {
    head: [u64; WORDS],
    // One pointer, `None` for nearly all keys.
    #[expect(
        clippy::box_collection,
        reason = "a thin pointer keeps the map's nodes small"
    )]
    tail: Option<Box<Vec<u8>>>,
    len: usize,
}

const WORDS: usize = 3;
const HEAD: usize = WORDS * 8;

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        // Neighbours share their first word, so one wide comparison saves a branch.
        let wide = |key: &Self| u128::from(key.head[0]) << 64 | u128::from(key.head[1]);
        wide(self).cmp(&wide(other)).then_with(|| {
            (self.head[2], &self.tail, self.len).cmp(&(other.head[2], &other.tail, other.len))
        })
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Key {
    /// Returns the first byte, which identifies the kind of row.
    pub(crate) fn tag(&self) -> usize {
        (self.head[0] >> 56) as usize
    }

    pub(crate) fn new(bytes: &[u8]) -> Self {
        let (head, tail) = bytes.split_at(bytes.len().min(HEAD));
        let mut filled = [0; HEAD];
        filled[..head.len()].copy_from_slice(head);
        let (words, _) = filled.as_chunks::<8>();
        let mut head = [0; WORDS];
        for (to, from) in head.iter_mut().zip(words) {
            *to = u64::from_be_bytes(*from);
        }
        let tail = (!tail.is_empty()).then(|| Box::new(tail.to_vec()));
        let len = bytes.len();
        Self { head, tail, len }
    }

    /// Calls `with` with the key's bytes. Allocates only for a long key.
    pub(crate) fn with_bytes<T>(&self, with: impl FnOnce(&[u8]) -> T) -> T {
        let mut filled = [0; HEAD];
        let (words, _) = filled.as_chunks_mut::<8>();
        for (to, from) in words.iter_mut().zip(self.head) {
            *to = from.to_be_bytes();
        }
        match &self.tail {
            None => with(&filled[..self.len]),
            Some(tail) => with(&[&filled[..], tail].concat()),
        }
    }

    pub(crate) fn to_vec(&self) -> Vec<u8> {
        self.with_bytes(<[u8]>::to_vec)
    }

    /// Returns the length of the tail, which is on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.len.saturating_sub(HEAD)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_are_ordered_as_their_bytes(
            a in proptest::collection::vec(0_u8..3, 0..40),
            b in proptest::collection::vec(0_u8..3, 0..40),
            shared in 0_usize..40,
        ) {
            let shared = shared.min(a.len());
            let b = [&a[..shared], &b[..]].concat();
            prop_assert_eq!(Key::new(&a).cmp(&Key::new(&b)), a.cmp(&b));
            prop_assert_eq!(Key::new(&b).to_vec(), b);
        }
    }
}
