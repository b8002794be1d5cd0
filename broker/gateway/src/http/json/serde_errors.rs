//! Rewrites serde's error messages in terms of JSON instead of Rust types.

/// Rewrites a serde error message. A message of an unknown form is returned unchanged.
pub(super) fn rewrite(message: &str) -> String {
    let rest = |start| message.strip_prefix(start);

    let mismatch = rest("invalid type: ")
        .or_else(|| rest("invalid value: "))
        .and_then(|rest| rest.rsplit_once(", expected "));
    if let Some((given, expected)) = mismatch {
        let expected = describe_type(expected);
        // The string may be a secret that should have been in an array, so it is not quoted.
        let may_be_secret =
            given.starts_with("string ") && ["an array", "an object"].contains(&&*expected);
        let given = if may_be_secret {
            "a string"
        } else {
            describe_value(given)
        };
        return format!("must be {expected}, not {given}");
    }

    let choice = rest("unknown variant ").and_then(|rest| rest.split_once(", expected "));
    if let Some((given, choices)) = choice {
        return format!("unknown value {given}: expected {}", one_of(choices));
    }

    let field = rest("unknown field ").and_then(|rest| rest.split_once(", "));
    if let Some((given, choices)) = field {
        if let Some(long_form) = long_form(given, choices) {
            return format!("unknown field {given}: only project files have it; use {long_form}");
        }
        return match choices.strip_prefix("expected ") {
            Some(choices) => format!("unknown field {given}: expected {}", one_of(choices)),
            None => format!("unknown field {given}: no fields are allowed"),
        };
    }

    match message {
        "expected value" => "must be a string, or an object with one field".to_owned(),
        _ => message.to_owned(),
    }
}

/// Returns the API's form of a field that a project file has in short. `choices` tells whether the
/// object is a subscription.
fn long_form(field: &str, choices: &str) -> Option<&'static str> {
    if !choices.contains("`plugins`") || !choices.contains("`to`") {
        return None;
    }
    match field {
        "`jq`" => Some(
            "`plugin` with the `name` jq, the `version` that GET /v1/me names, and \
             `config.expression`",
        ),
        "`destinations`" => Some(r#""to": {"destinations": {"NAME": {"queue": "…"}}}"#),
        _ => None,
    }
}

fn one_of(names: &str) -> &str {
    names.strip_prefix("one of ").unwrap_or(names)
}

/// Describes an expected Rust type in terms of JSON.
fn describe_type(expected: &str) -> String {
    let range = |min: &str, max: &str| format!("a whole number from {min} to {max}");
    match expected {
        "a sequence" => "an array".to_owned(),
        "a map" => "an object".to_owned(),
        "a boolean" => "true or false".to_owned(),
        "u8" => range("0", &u8::MAX.to_string()),
        "u16" => range("0", &u16::MAX.to_string()),
        "u32" => range("0", &u32::MAX.to_string()),
        "u64" | "usize" => "a whole number from 0".to_owned(),
        "i8" | "i16" | "i32" | "i64" => "a whole number".to_owned(),
        "f32" | "f64" => "a number".to_owned(),
        _ if is_object(expected) => "an object".to_owned(),
        other => other.to_owned(),
    }
}

fn is_object(expected: &str) -> bool {
    ["struct ", "newtype variant", "struct variant"]
        .iter()
        .any(|start| expected.starts_with(start))
}

/// Describes the value that serde found in terms of JSON.
fn describe_value(found: &str) -> &str {
    match found {
        "sequence" => "an array",
        "map" => "an object",
        "unit variant" => "its name alone",
        _ => found
            .split_once(' ')
            .filter(|(kind, _)| ["string", "integer", "boolean"].contains(kind))
            .or_else(|| found.split_once("floating point "))
            .map_or(found, |(_, value)| value.trim_matches('`')),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_forms_of_a_project_file_get_their_long_form() {
        let in_subscription =
            |field| format!("unknown field `{field}`, expected `to` or `plugins`");

        assert!(rewrite(&in_subscription("jq")).contains("`config.expression`"));
        assert!(rewrite(&in_subscription("destinations")).contains(r#""to": {"#));
        assert!(!rewrite("unknown field `jq`, expected `kind`").contains("project"));
    }

    #[test]
    fn rust_types_are_not_named() {
        for (serde, rewritten) in [
            (
                r#"invalid type: string "x", expected struct FilterConfig"#,
                "must be an object, not a string",
            ),
            (
                "invalid type: sequence, expected a string",
                "must be a string, not an array",
            ),
            (
                "invalid type: integer `1`, expected a boolean",
                "must be true or false, not 1",
            ),
            (
                "invalid type: null, expected u64",
                "must be a whole number from 0, not null",
            ),
            (
                "invalid type: floating point `1.5`, expected u8",
                "must be a whole number from 0 to 255, not 1.5",
            ),
            (
                "invalid value: integer `-5`, expected u16",
                "must be a whole number from 0 to 65535, not -5",
            ),
            (
                "invalid type: unit variant, expected newtype variant",
                "must be an object, not its name alone",
            ),
            (
                "unknown variant `q`, expected one of `a`, `b`",
                "unknown value `q`: expected `a`, `b`",
            ),
            (
                "unknown field `q`, expected `a`",
                "unknown field `q`: expected `a`",
            ),
            (
                "unknown field `q`, there are no fields",
                "unknown field `q`: no fields are allowed",
            ),
            (
                "expected value",
                "must be a string, or an object with one field",
            ),
            ("missing field `to`", "missing field `to`"),
        ] {
            assert_eq!(rewrite(serde), rewritten, "{serde}");
        }
    }

    #[test]
    fn commas_in_a_text_belong_to_the_text() {
        let rewritten = rewrite(r#"invalid type: string "a, expected b", expected a boolean"#);
        assert_eq!(rewritten, r#"must be true or false, not "a, expected b""#);
    }
}
