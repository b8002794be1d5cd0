//! The binary encoding of commands and rows, which lets their structs gain fields.
//!
//! A struct that may grow is written as its length in bytes, followed by its fields in postcard. A
//! field that is missing at the end reads as zero: `None`, 0, `false` or an empty list. Old data
//! therefore stays readable if a new field is appended and its zero value means the old behavior. A
//! struct with more fields than the reader knows is rejected.
//!
//! Commands, rows and the items of their lists ([`list`]) can grow. A nested struct has no length
//! of its own and cannot grow: append the new field to the outer struct instead.

use std::convert::Infallible;

use postcard::UnexpectedEnd;
use postcard::de_flavors::Flavor;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Structs up to this size, which is nearly all of them, are written without an allocation.
const SHORT_BYTES: usize = 128;

/// Most bytes that may be missing at the end of a struct. Corrupt data could require any number.
const MISSING_BYTES_MAX: u8 = 64;

/// A struct that may grow.
pub(crate) struct Extensible<T>(pub(crate) T);

impl<T: Serialize> Serialize for Extensible<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = Buffer {
            short: [0; SHORT_BYTES],
            used: 0,
            long: Vec::new(),
        };
        postcard::serialize_with_flavor(&self.0, &mut fields).map_err(S::Error::custom)?;
        if fields.long.is_empty() {
            return serializer.serialize_bytes(&fields.short[..fields.used]);
        }
        fields.spill(&[]);
        serializer.serialize_bytes(&fields.long)
    }
}

/// The encoded fields of a struct: `long`, followed by the used part of `short`.
struct Buffer {
    short: [u8; SHORT_BYTES],
    used: usize,
    long: Vec<u8>,
}

impl Buffer {
    #[cold]
    fn spill(&mut self, more: &[u8]) {
        if self.long.is_empty() {
            self.long.reserve(8 * SHORT_BYTES);
        }
        self.long
            .extend_from_slice(&self.short[..std::mem::take(&mut self.used)]);
        self.long.extend_from_slice(more);
    }
}

impl postcard::ser_flavors::Flavor for &mut Buffer {
    type Output = ();
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        match self.short.get_mut(self.used) {
            Some(free) => {
                *free = byte;
                self.used += 1;
            }
            None => self.spill(&[byte]),
        }
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        // Most numbers take one byte, which is not worth a call of memcpy.
        if let [byte] = bytes {
            return self.try_push(*byte);
        }
        match self.short.get_mut(self.used..self.used + bytes.len()) {
            Some(free) => {
                free.copy_from_slice(bytes);
                self.used += bytes.len();
            }
            None => self.spill(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> Result<(), Infallible> {
        Ok(())
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Extensible<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        from_fields(Deserialize::deserialize(deserializer)?).map(Self)
    }
}

/// Decodes a struct that may grow from its fields, without the length before them.
pub(crate) fn from_fields<'de, T: Deserialize<'de>, E: serde::de::Error>(
    bytes: &'de [u8],
) -> Result<T, E> {
    let mut fields = postcard::Deserializer::from_flavor(Fields {
        left: bytes,
        missing: 0,
    });
    let value = T::deserialize(&mut fields).map_err(E::custom)?;
    match fields.finalize().map_err(E::custom)? {
        [] => Ok(value),
        _ => Err(E::custom("unknown fields")),
    }
}

/// The encoded fields of a struct, which may have had fewer when it was written.
struct Fields<'de> {
    left: &'de [u8],
    /// Bytes read past the end.
    missing: u8,
}

impl<'de> Flavor<'de> for Fields<'de> {
    type Remainder = &'de [u8];
    type PopError = UnexpectedEnd;
    type FinalizeError = Infallible;

    #[inline]
    fn pop(&mut self) -> Result<u8, UnexpectedEnd> {
        if let Some((byte, left)) = self.left.split_first() {
            self.left = left;
            return Ok(*byte);
        }
        self.missing += 1;
        if self.missing > MISSING_BYTES_MAX {
            return Err(UnexpectedEnd);
        }
        Ok(0)
    }

    #[inline]
    fn try_take_n(&mut self, count: usize) -> Result<&'de [u8], UnexpectedEnd> {
        let taken = self.left.split_off(..count);
        taken.ok_or(UnexpectedEnd)
    }

    fn finalize(self) -> Result<&'de [u8], Infallible> {
        Ok(self.left)
    }
}

/// A list of items that may grow: `#[serde(with = "encoding::list")]`.
pub mod list {
    use super::{Deserialize, Deserializer, Extensible, Serialize, Serializer};

    /// Writes each item with a length prefix.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<T: Serialize, S: Serializer>(
        items: &[T],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(items.iter().map(Extensible))
    }

    /// Inverse of [`serialize()`].
    ///
    /// # Errors
    /// An item is corrupt, or has unknown fields.
    pub fn deserialize<'de, T, D>(deserializer: D) -> Result<Vec<T>, D::Error>
    where
        T: Deserialize<'de>,
        D: Deserializer<'de>,
    {
        let items = Vec::<Extensible<T>>::deserialize(deserializer)?;
        Ok(items.into_iter().map(|Extensible(item)| item).collect())
    }
}

/// A value as JSON text inside the binary form, which cannot omit fields.
pub(crate) mod json_text {
    use std::sync::Arc;

    use serde::de::Error as _;
    use serde::ser::Error as _;
    use serde::{Deserialize, Deserializer, Serializer};

    /// A type with a JSON text. These functions are compiled once, here: generic ones would be
    /// compiled again in each crate that reads a command.
    pub(crate) trait Text: Sized {
        fn write(&self) -> serde_json::Result<String>;
        fn read(text: &str) -> serde_json::Result<Self>;
    }

    impl<T: Text> Text for Arc<T> {
        fn write(&self) -> serde_json::Result<String> {
            T::write(self)
        }

        fn read(text: &str) -> serde_json::Result<Self> {
            T::read(text).map(Self::new)
        }
    }

    impl<T: Text> Text for Box<T> {
        fn write(&self) -> serde_json::Result<String> {
            T::write(self)
        }

        fn read(text: &str) -> serde_json::Result<Self> {
            T::read(text).map(Self::new)
        }
    }

    /// Implements [`Text`] for these types.
    macro_rules! texts {
        ($($value:ty),*) => {$(
            impl crate::base::encoding::json_text::Text for $value {
                fn write(&self) -> serde_json::Result<String> {
                    serde_json::to_string(self)
                }

                fn read(text: &str) -> serde_json::Result<Self> {
                    serde_json::from_str(text)
                }
            }
        )*};
    }

    pub(crate) use texts;

    pub(crate) fn serialize<T: Text, S: Serializer>(
        value: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&value.write().map_err(S::Error::custom)?)
    }

    pub(crate) fn deserialize<'de, T: Text, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        T::read(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct First {
        id: u64,
        #[serde(with = "list")]
        items: Vec<u32>,
    }

    /// The same, with two more fields.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Second {
        id: u64,
        #[serde(with = "list")]
        items: Vec<(u32, Option<String>)>,
        name: String,
        due: Option<u64>,
    }

    type ReadError = postcard::DeserializerError<UnexpectedEnd, Infallible>;

    fn read<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, ReadError> {
        postcard::from_bytes(bytes).map(|Extensible(value)| value)
    }

    #[test]
    fn new_fields_are_empty_in_what_was_written_before_them() {
        let first = First {
            id: 300,
            items: vec![7, 8],
        };
        let bytes = postcard::to_vec(&Extensible(&first)).expect("a form");
        let second = Second {
            id: 300,
            items: vec![(7, None), (8, None)],
            name: String::new(),
            due: None,
        };
        assert_eq!(read::<Second>(&bytes), Ok(second));
        assert_eq!(read::<First>(&bytes), Ok(first));
    }

    #[test]
    fn fields_that_are_not_known_are_refused_and_so_is_a_struct_that_is_cut() {
        let second = Second {
            id: 1,
            items: vec![],
            name: "n".repeat(SHORT_BYTES),
            due: Some(1),
        };
        let bytes = postcard::to_vec(&Extensible(&second)).expect("a form");
        assert!(read::<First>(&bytes).is_err());
        for cut in 0..bytes.len() {
            assert!(read::<Second>(&bytes[..cut]).is_err(), "cut at {cut}");
        }
        assert_eq!(read::<Second>(&bytes), Ok(second));
    }

    #[test]
    fn a_length_that_lies_ends() {
        // A huge list length, followed by no items.
        let bytes = postcard::to_vec(&Extensible((1_u64, u64::MAX >> 1))).expect("a form");
        assert!(read::<First>(&bytes).is_err());
    }
}
