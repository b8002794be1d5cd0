//! The MD5 digests that AWS SDKs check.

use data_encoding::HEXLOWER;
use md5::{Digest as _, Md5};

use super::Attributes;

/// Returns the MD5 digest in hex.
pub(crate) fn md5(bytes: &[u8]) -> String {
    HEXLOWER.encode(&Md5::digest(bytes))
}

/// Returns the MD5 digest of attributes, or `None` if there are none. Each attribute adds its name,
/// its type, a byte that marks it as text or binary, and its value. Name, type and value have a
/// length prefix.
pub(crate) fn attributes_md5(attributes: &Attributes) -> Option<String> {
    if attributes.is_empty() {
        return None;
    }
    let mut digest = Md5::new();
    for (name, attribute) in attributes {
        let value = attribute.bytes().unwrap_or_default();
        let is_binary = attribute.is_binary();
        for part in [name.as_bytes(), attribute.data_type.as_bytes()] {
            update_with_length(&mut digest, part);
        }
        digest.update([if is_binary { 2 } else { 1 }]);
        update_with_length(&mut digest, &value);
    }
    Some(HEXLOWER.encode(&digest.finalize()))
}

fn update_with_length(digest: &mut Md5, part: &[u8]) {
    let length = u32::try_from(part.len()).unwrap_or(u32::MAX);
    digest.update(length.to_be_bytes());
    digest.update(part);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::aws::message::Attribute;

    #[test]
    fn digests_are_those_of_aws() {
        assert_eq!(md5(b"derp"), "58fd9edd83341c29f1aebba81c31e257");
        assert_eq!(attributes_md5(&Attributes::new()), None);
        let timestamp = Attribute::new("Number", "1493147359900");
        let one = [("timestamp".to_owned(), timestamp)].into();
        let digest = "235c5c510d26fb653d073faed50ae77c";
        assert_eq!(attributes_md5(&one).as_deref(), Some(digest));
        let bytes = Attribute::binary("Binary", b"kekchebukek");
        let long = "Number.java.lang.Long";
        let id = Attribute::text("453ae55e-f03b-21a6-a4b1-70c2e2e8fe71");
        let several = [
            ("id", id),
            ("mybin", bytes),
            ("timestamp", Attribute::new(long, "1603134247654")),
            ("contentType", Attribute::text("application/json")),
        ]
        .map(|(name, attribute)| (name.to_owned(), attribute));
        let digest = "049075255ebc53fb95f7f9f3cedf3c50";
        assert_eq!(attributes_md5(&several.into()).as_deref(), Some(digest));
    }
}
