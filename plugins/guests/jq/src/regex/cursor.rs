//! [`Cursor`]: reads a pattern.

/// The rest of a pattern.
pub(super) struct Cursor<'a>(pub(super) &'a str);

impl<'a> Cursor<'a> {
    pub(super) fn next(&mut self) -> Option<char> {
        let next = self.0.chars().next()?;
        self.0 = &self.0[next.len_utf8()..];
        Some(next)
    }

    /// Skips `prefix` if it comes next.
    pub(super) fn skip(&mut self, prefix: &str) -> bool {
        let rest = self.0.strip_prefix(prefix);
        rest.map(|rest| self.0 = rest).is_some()
    }

    /// The text before `end`, which is skipped too.
    pub(super) fn until(&mut self, end: &str) -> Result<&'a str, String> {
        let split = self.0.split_once(end);
        let (text, rest) = split.ok_or_else(|| format!("`{end}` is missing"))?;
        self.0 = rest;
        Ok(text)
    }

    /// Reads at most `count` digits.
    pub(super) fn number(&mut self, radix: u32, count: usize) -> Option<u32> {
        let digits = self.0.chars().take(count);
        let (digits, rest) = self
            .0
            .split_at(digits.take_while(|it| it.is_digit(radix)).count());
        self.0 = rest;
        u32::from_str_radix(digits, radix).ok()
    }
}
