//! The steps of a path.

pub(crate) enum Step<'a> {
    Name(Name<'a>),
    Index(i64),
}

pub(crate) struct Name<'a> {
    /// A JSON string with its quotes.
    quoted: &'a [u8],
    has_escape: bool,
}

/// Saturates, since no array is long enough for that to matter.
fn magnitude(digits: &[u8]) -> i64 {
    digits.iter().fold(0, |sum: i64, digit| {
        sum.saturating_mul(10).saturating_add((digit - b'0').into())
    })
}

impl<'a> Step<'a> {
    /// Reads a JSON string or integer.
    pub(crate) fn parse(text: &'a [u8]) -> Self {
        match text {
            quoted @ [b'"', ..] => Self::Name(Name {
                quoted,
                has_escape: quoted.contains(&b'\\'),
            }),
            [b'-', digits @ ..] => Self::Index(-magnitude(digits)),
            digits => Self::Index(magnitude(digits)),
        }
    }

    /// The brackets of the container that this step applies to.
    pub(crate) fn brackets(&self) -> (u8, u8) {
        match self {
            Self::Name(_) => (b'{', b'}'),
            Self::Index(_) => (b'[', b']'),
        }
    }

    /// Whether this step can name a new entry of a container with `length` entries.
    pub(crate) fn can_append(&self, length: usize) -> bool {
        match *self {
            Self::Name(_) => true,
            Self::Index(index) => index == length as i64,
        }
    }

    /// Writes what precedes the value in a new entry.
    pub(crate) fn write_name(&self, json: &mut Vec<u8>) {
        if let Self::Name(name) = self {
            json.extend_from_slice(name.quoted);
            json.push(b':');
        }
    }
}

impl Name<'_> {
    /// Whether a JSON string stands for this name, however either is escaped.
    pub(crate) fn matches(&self, quoted: &[u8]) -> bool {
        if self.has_escape || quoted.contains(&b'\\') {
            return code_units(self.quoted).eq(code_units(quoted));
        }
        self.quoted == quoted
    }
}

/// Decodes the escapes of a JSON string. Unlike characters, UTF-16 allows for lone surrogates.
fn code_units(quoted: &[u8]) -> impl Iterator<Item = u32> {
    let text = str::from_utf8(quoted).expect("the JSON is valid");
    let mut units = text.encode_utf16().map(u32::from);
    std::iter::from_fn(move || match units.next()? {
        unit if unit == u32::from(b'\\') => unescape(&mut units),
        unit => Some(unit),
    })
}

/// Reads the code unit of an escape sequence whose backslash has been passed.
pub fn unescape(units: &mut impl Iterator<Item = u32>) -> Option<u32> {
    let character = match char::from_u32(units.next()?)? {
        'u' => {
            let add_digit = |sum, unit| Some(sum * 16 + char::from_u32(unit)?.to_digit(16)?);
            return units.take(4).try_fold(0, add_digit);
        }
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        other => other,
    };
    Some(character.into())
}
