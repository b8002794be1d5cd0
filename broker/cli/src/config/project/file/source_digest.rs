//! Finds the digest of a component's sources. The JavaScript and Python builds record it, because
//! two builds of the same sources differ in their bytes.

const SECTION_NAME: &[u8] = b"millrace-source-digest";
const CUSTOM_SECTION: u8 = 0;

/// The magic number and the version.
const HEADER_BYTES: usize = 8;

/// Returns the 64 hex digits in the component's last top-level section of that name.
pub(super) fn find(component: &[u8]) -> Option<&str> {
    let mut rest = component.get(HEADER_BYTES..)?;
    let mut content = None;
    while let Some((&id, after_id)) = rest.split_first() {
        let (section, after_section) = split_sized(after_id)?;
        if id == CUSTOM_SECTION
            && let Some((SECTION_NAME, payload)) = split_sized(section)
        {
            content = Some(payload);
        }
        rest = after_section;
    }

    let digest = content?;
    let is_digest = digest.len() == 64 && digest.iter().all(u8::is_ascii_hexdigit);
    if !is_digest {
        return None;
    }
    str::from_utf8(digest).ok()
}

/// Splits off the bytes that a leading LEB128 number counts.
fn split_sized(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut size = 0_u64;
    for (index, byte) in bytes.iter().take(5).enumerate() {
        size |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return bytes[index + 1..].split_at_checked(usize::try_from(size).ok()?);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &[u8] = b"\0asm\x0d\0\x01\0";

    fn section(id: u8, content: &[u8]) -> Vec<u8> {
        // Encoders may pad a size.
        let size = u8::try_from(content.len()).expect("a short section");
        [&[id, size | 0x80, 0], content].concat()
    }

    fn digest_section(digest: &str) -> Vec<u8> {
        section(0, &[&[22], SECTION_NAME, digest.as_bytes()].concat())
    }

    #[test]
    fn only_a_whole_digest_at_the_top_level_counts() {
        let digest = "0a".repeat(32);
        let marked = [HEADER, &section(1, b"code"), &digest_section(&digest)].concat();
        assert_eq!(find(&marked), Some(digest.as_str()));

        let nested = [HEADER, &section(4, &marked)].concat();
        let short = [HEADER, &digest_section("0a")].concat();
        for component in [
            &nested,
            &short,
            &marked[..marked.len() - 1],
            HEADER,
            b"\0asm",
        ] {
            assert_eq!(find(component), None);
        }
    }
}
