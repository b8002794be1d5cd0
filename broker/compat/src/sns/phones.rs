//! The SMS and mobile push actions. The broker supports neither, so no number has opted out and no
//! apps exist. Actions that create apps or endpoints are not supported.

use serde::Deserialize;
use serde_json::json;

use super::{arn, fault};
use crate::aws::action::Output;
use crate::aws::call::Call;
use crate::aws::fault::Fault;

/// The valid number of digits in a phone number.
const DIGITS: std::ops::RangeInclusive<usize> = 2..=15;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    #[serde(rename = "phoneNumber")]
    phone_number: String,
    platform_application_arn: Option<String>,
    endpoint_arn: Option<String>,
}

/// Returns whether a text is a phone number with a country code. A single `-`, `.` or `/` may
/// separate digits.
pub(super) fn is_number(text: &str) -> bool {
    let number = text.strip_prefix('+').unwrap_or(text);
    let mut parts = number.split(['-', '.', '/']);
    let is_part = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let are_digits = parts.all(is_part);
    let count = number.bytes().filter(u8::is_ascii_digit).count();
    are_digits && !number.starts_with('0') && DIGITS.contains(&count)
}

/// `CheckIfPhoneNumberIsOptedOut`.
pub(super) async fn is_opted_out(call: &Call) -> Result<Output, Fault> {
    check_phone_number(call)?;
    Ok(Output::new(&json!({ "isOptedOut": false })))
}

/// `OptInPhoneNumber`.
pub(super) async fn opt_in(call: &Call) -> Result<Output, Fault> {
    check_phone_number(call)?;
    Ok(Output::empty())
}

fn check_phone_number(call: &Call) -> Result<(), Fault> {
    let request: Request = call.input()?;
    if !is_number(&request.phone_number) {
        return Err(fault::parameter(
            "PhoneNumber Reason: input incorrectly formatted",
        ));
    }
    Ok(())
}

/// `ListPhoneNumbersOptedOut`.
pub(super) async fn opted_out(_: &Call) -> Result<Output, Fault> {
    Ok(Output::new(&json!({ "phoneNumbers": [] })))
}

/// `ListPlatformApplications`.
pub(super) async fn apps(_: &Call) -> Result<Output, Fault> {
    Ok(Output::new(&json!({ "PlatformApplications": [] })))
}

/// `GetPlatformApplicationAttributes` and `ListEndpointsByPlatformApplication`.
pub(super) async fn app(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    let app = request.platform_application_arn.as_deref();
    arn::parts("PlatformApplicationArn", app)?;
    Err(fault::missing("PlatformApplication does not exist"))
}

/// `GetEndpointAttributes`.
pub(super) async fn endpoint(call: &Call) -> Result<Output, Fault> {
    let request: Request = call.input()?;
    arn::parts("EndpointArn", request.endpoint_arn.as_deref())?;
    Err(fault::missing("Endpoint does not exist"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_single_marks_between_their_digits() {
        for number in ["+15551234567", "+15/55-123.4567", "447428545375"] {
            assert!(is_number(number), "{number}");
        }
        for other in [
            "",
            "+",
            "NAA+15551234567",
            "+15--551234567",
            "+15551234567.",
            "/+15551234567",
            "+1234567890123456",
        ] {
            assert!(!is_number(other), "{other}");
        }
    }
}
