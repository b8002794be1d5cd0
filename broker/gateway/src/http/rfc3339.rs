//! Formats times as RFC 3339, at a tenth of the cost of a calendar library. A receive formats three
//! times per message.

use millrace_model::Timestamp;

const DAY_MS: u64 = 86_400_000;

/// Appends `time` to `text`, in UTC with milliseconds. Times after the year 9999 are clamped.
pub fn write(text: &mut Vec<u8>, time: Timestamp) {
    /// 9999-12-31T23:59:59.999Z.
    const LAST_MS: u64 = 253_402_300_799_999;
    let ms = time.0.min(LAST_MS);
    let (year, month, day) = civil_date(ms / DAY_MS);
    let rest = ms % DAY_MS;
    let mut buffer = *b"0000-00-00T00:00:00.000Z";
    write_digits(&mut buffer[0..4], year);
    write_digits(&mut buffer[5..7], month);
    write_digits(&mut buffer[8..10], day);
    write_digits(&mut buffer[11..13], rest / 3_600_000);
    write_digits(&mut buffer[14..16], rest / 60_000 % 60);
    write_digits(&mut buffer[17..19], rest / 1_000 % 60);
    write_digits(&mut buffer[20..23], rest % 1_000);
    text.extend_from_slice(&buffer);
}

/// Formats `time` like [`write()`].
pub fn text(time: Timestamp) -> String {
    let mut text = Vec::with_capacity(24);
    write(&mut text, time);
    String::from_utf8(text).expect("the text is ASCII")
}

fn write_digits(field: &mut [u8], mut value: u64) {
    for digit in field.iter_mut().rev() {
        *digit = b'0' + u8::try_from(value % 10).unwrap_or_default();
        value /= 10;
    }
}

/// Converts days since 1970 to year, month and day, by Howard Hinnant's `civil_from_days`. It
/// counts from 0000-03-01, so that a leap day is the last day of its year.
fn civil_date(days: u64) -> (u64, u64, u64) {
    let days = days + 719_468;
    let era = days / 146_097;
    let day_of_era = days % 146_097;
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);

    let shifted = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * shifted + 2) / 5 + 1;
    let month = if shifted < 10 {
        shifted + 3
    } else {
        shifted - 9
    };
    let year = era * 400 + year_of_era + u64::from(month <= 2);
    (year, month, day)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agrees_with_the_calendar_library() {
        let days = (0..2_932_895)
            .step_by(13)
            .map(|day| day * DAY_MS + 45_296_789);
        let edges = [0, 951_782_400_000, 1_709_164_800_000];
        for ms in days.chain(edges) {
            assert_eq!(text(Timestamp(ms)), Timestamp(ms).to_string(), "{ms} ms");
        }
        assert_eq!(text(Timestamp::MAX), "9999-12-31T23:59:59.999Z");
    }
}
