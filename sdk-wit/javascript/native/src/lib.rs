//! The byte loops of the JavaScript SDK, which are too slow in its interpreter.
//!
//! `../src/native.wit` documents the functions.

mod digits;
mod document;
mod matching;
mod tokens;

use std::cell::RefCell;

use digits::Digits;

wit_bindgen::generate!({ path: "../src/native.wit" });

thread_local! {
    static DIGITS: RefCell<Digits> = RefCell::default();
}

struct Native;

export!(Native);

impl exports::local::init::module_loader::Guest for Native {
    fn resolve(_referrer: String, specifier: String) -> Result<String, String> {
        Self::load(specifier)
    }

    fn load(path: String) -> Result<String, String> {
        Err(format!("{path} is not part of the plugin's bundle"))
    }

    fn decode(bytes: Vec<u8>, is_fatal: bool) -> Option<String> {
        match String::from_utf8(bytes) {
            Ok(text) => Some(text),
            Err(_) if is_fatal => None,
            Err(invalid) => Some(String::from_utf8_lossy(invalid.as_bytes()).into_owned()),
        }
    }

    fn encode(text: String) -> Vec<u8> {
        text.into_bytes()
    }

    fn decode_json(bytes: Vec<u8>, event: u32) -> Option<String> {
        let text = String::from_utf8(bytes).ok()?;
        DIGITS.with_borrow_mut(|digits| digits.remember(text.as_bytes(), event));
        Some(text)
    }

    fn encode_json(text: String, event: u32) -> Option<Vec<u8>> {
        restore_digits(text.into_bytes(), event, false)
    }

    fn forget_json() {
        DIGITS.take();
    }

    fn encode_json_at(
        text: String,
        event: u32,
        has_infinities: bool,
        path: String,
    ) -> Option<Vec<u8>> {
        // Numbers find their digits by the names around them.
        let (nested, value) = paths::nest(path.as_bytes(), text.as_bytes());
        let suffix_length = nested.len() - value.end;

        let restored = restore_digits(nested, event, has_infinities)?;
        Some(restored[value.start..restored.len() - suffix_length].to_vec())
    }

    fn is_json(bytes: Vec<u8>) -> bool {
        paths::is_valid(&bytes)
    }

    fn get_path(json: Vec<u8>, path: String, event: u32) -> Option<String> {
        let value = paths::find(&json, path.as_bytes())?;

        let (nested, _) = paths::nest(path.as_bytes(), value);
        DIGITS.with_borrow_mut(|digits| digits.remember(&nested, event));
        String::from_utf8(value.to_vec()).ok()
    }

    fn peek_path(json: Vec<u8>, path: String) -> u8 {
        paths::find(&json, path.as_bytes()).map_or(0, |value| value[0])
    }

    fn set_path(json: Vec<u8>, path: String, value: Vec<u8>) -> Option<Vec<u8>> {
        paths::set(&json, path.as_bytes(), &value)
    }

    fn remove_path(json: Vec<u8>, path: String) -> Vec<u8> {
        paths::remove(&json, path.as_bytes())
    }
}

fn restore_digits(json: Vec<u8>, event: u32, has_infinities: bool) -> Option<Vec<u8>> {
    DIGITS.with_borrow_mut(|digits| {
        digits.prepare(event);
        if digits.has_infinities() && !has_infinities {
            return None;
        }
        Some(digits.restore(json))
    })
}
