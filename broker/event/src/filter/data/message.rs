//! Reads SQS and SNS message attributes for filters.

use std::borrow::Cow;

use serde_json::value::RawValue;

use crate::event::Event;
use crate::event::message::MessageAttribute;
use crate::filter::condition::Leaf;
use crate::filter::data::Found;
use crate::filter::number::Number;

/// The type of an attribute that has several values: a JSON array.
const ARRAY: &str = "String.Array";

/// Reads the values of the attributes with these names, which must be sorted.
pub(super) fn read(names: &[Box<str>], event: &Event) -> Vec<Found<'static>> {
    let mut values = Vec::new();
    for attribute in event.message_attributes() {
        let name = attribute.name.as_str();
        if let Ok(name_index) = names.binary_search_by(|candidate| (**candidate).cmp(name)) {
            let leaves = leaves(attribute).into_iter();
            values.extend(leaves.map(|leaf| (name_index, leaf)));
        }
    }
    values.sort_by_key(|(name_index, _)| *name_index);
    values
}

/// The values of an attribute. A binary attribute has none for filters.
fn leaves(attribute: MessageAttribute) -> Vec<Leaf<'static>> {
    if attribute.kind == ARRAY {
        // The items stay text, so that no number is rounded to a double.
        let text = attribute.value.as_str();
        let items: Result<Vec<&RawValue>, _> = serde_json::from_str(text)
            .or_else(|_| serde_json::from_str::<&RawValue>(text).map(|item| vec![item]));
        return items
            .unwrap_or_default()
            .into_iter()
            .filter_map(leaf)
            .collect();
    }

    let leaf = match attribute.base_kind() {
        "String" => Some(Leaf::Text(Cow::Owned(attribute.value))),
        "Number" => {
            Number::read_loosely(&attribute.value).map(|number| Leaf::Number(number.into_owned()))
        }
        _ => None,
    };
    leaf.into_iter().collect()
}

/// The value of an item of an array. An array or an object has none.
fn leaf(item: &RawValue) -> Option<Leaf<'static>> {
    match item.get() {
        "null" => Some(Leaf::Null),
        "true" => Some(Leaf::Boolean(true)),
        "false" => Some(Leaf::Boolean(false)),
        text if text.starts_with('"') => {
            let text: String = serde_json::from_str(text).ok()?;
            Some(Leaf::Text(Cow::Owned(text)))
        }
        other => Number::read(other).map(|number| Leaf::Number(number.into_owned())),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use crate::event::Event;
    use crate::filter::{Filter, FilterConfig};

    fn takes(policy: &serde_json::Value, attributes: &[(&str, &str, &str)]) -> bool {
        let kept = attributes.iter().map(|(name, kind, value)| {
            let field = if *kind == "Binary" {
                "BinaryValue"
            } else {
                "StringValue"
            };
            json!([name, {"DataType": kind, field: value}])
        });
        let kept = json!(kept.collect::<Vec<_>>()).to_string();
        let event = json!({"specversion": "1.0", "id": "1", "source": "/a", "count": 7,
            "type": "millrace.message", "messageattributes": kept});
        let event = Event::from_json(event.to_string().into()).unwrap();
        let config = json!({"match": policy, "scope": "message"});
        let config: FilterConfig = serde_json::from_value(config).unwrap();
        Filter::compile(&config).unwrap().matches(&event)
    }

    #[test]
    fn attributes_have_any_names_and_keep_their_types() {
        let text = ("Store-Id", "String", "100");
        let number = ("Store-Id", "Number.int", "100.0");
        assert!(takes(&json!({"Store-Id": ["100"]}), &[text]));
        assert!(!takes(&json!({"Store-Id": [100]}), &[text]));
        assert!(takes(&json!({"Store-Id": [100]}), &[number]));
        assert!(!takes(&json!({"Store-Id": ["100"]}), &[number]));
        assert!(
            takes(&json!({"count": [7]}), &[]),
            "extensions are attributes"
        );
        let bytes = ("Store-Id", "Binary", "AAE=");
        assert!(!takes(&json!({"Store-Id": [{"exists": true}]}), &[bytes]));
    }

    #[test]
    fn a_number_counts_in_every_form_that_sqs_and_sns_take() {
        let is = |text: &str, wanted| takes(&json!({"n": [wanted]}), &[("n", "Number", text)]);
        for text in ["07", "+7", "7.", " 7 ", ".7e1", "+0070.E-1"] {
            assert!(is(text, json!(7)), "{text:?}");
        }
        assert!(is("-.5", json!(-0.5)));
        assert!(is("00", json!(0)));
        for text in [".", "+", "+-7", "e1", "7.7.7", "nan"] {
            assert!(!is(text, json!({"exists": true})), "{text:?}");
        }
    }

    #[test]
    fn numbers_in_an_array_are_not_rounded() {
        let ids = ("ids", "String.Array", "[ 100000000000000000001 ]");
        assert!(takes(&json!({"ids": [{"numeric": [">", 1e20]}]}), &[ids]));
        assert!(!takes(&json!({"ids": [1e20]}), &[ids]));
    }

    #[test]
    fn of_an_array_one_item_is_enough() {
        let sports = ("sports", "String.Array", r#"["rugby", 100, null, true]"#);
        for wanted in [json!("rugby"), json!(100), json!(true)] {
            assert!(takes(&json!({"sports": [wanted]}), &[sports]), "{wanted}");
        }
        assert!(!takes(&json!({"sports": ["100"]}), &[sports]));
        assert!(takes(&json!({"n": [100]}), &[("n", "String.Array", "100")]));
        assert!(!takes(&json!({"n": ["a"]}), &[("n", "String.Array", "a")]));
    }
}
