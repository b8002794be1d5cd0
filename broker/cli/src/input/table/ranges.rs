//! Turns rows whose keys are ranges of addresses into a table for `lookup_floor` and `ip_number`.
//!
//! Each address at which the most specific range changes gets a row. Outside all ranges, its value
//! is `null`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

use super::rows::{Mistake, Row, Rows};

/// `ip_number` gives IPv4 addresses the numbers below this one.
const IPV4_END: u128 = 1 << 32;

/// The first and the last address of a range, as `ip_number` gives them.
fn bounds(range: IpNet) -> (u128, u128) {
    let [first, last] = [range.network(), range.broadcast()];
    match (first.to_canonical(), last.to_canonical(), first, last) {
        (IpAddr::V4(first), IpAddr::V4(last), ..) => {
            (first.to_bits().into(), last.to_bits().into())
        }
        // `::/0` must not take the IPv4 addresses too.
        (.., IpAddr::V6(first), IpAddr::V6(last)) if last.to_bits() >= IPV4_END => {
            (first.to_bits().max(IPV4_END), last.to_bits())
        }
        (.., IpAddr::V6(first), IpAddr::V6(last)) => (first.to_bits(), last.to_bits()),
        _ => unreachable!("both ends of a range are of one family"),
    }
}

/// Replaces distinct rows, whose keys are normalized ranges.
pub(super) fn flatten(ranges: &[Row]) -> Result<Rows, Mistake> {
    let mut spans = Vec::from_iter(ranges.iter().map(|row| {
        let (first, last) = bounds(row.key.parse().expect("the key was normalized"));
        (first, last, row.value())
    }));
    spans.sort_by_key(|(first, last, _)| (*first, Reverse(*last)));

    // Two ranges are either apart or nested, so the open ones form a stack.
    let mut starts = BTreeMap::new();
    let mut open = Vec::new();
    for (first, last, value) in spans {
        close_before(Some(first), &mut open, &mut starts);
        starts.insert(first, value);
        open.push((last, value));
    }
    close_before(None, &mut open, &mut starts);

    let mut rows = Rows::default();
    for (start, value) in starts {
        rows.add(0, &start.to_string(), value)?;
    }
    Ok(rows)
}

/// Ends the open ranges that lie before `address`, or all. After each, its enclosing one goes on.
fn close_before<'v>(
    address: Option<u128>,
    open: &mut Vec<(u128, &'v str)>,
    starts: &mut BTreeMap<u128, &'v str>,
) {
    while let Some((last, _)) = open.pop_if(|(last, _)| address.is_none_or(|next| *last < next)) {
        if let Some(following) = last.checked_add(1) {
            starts.insert(following, open.last().map_or("null", |(_, value)| value));
        }
    }
}
