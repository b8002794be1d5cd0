//! Shows the results of a test run, with what each call costs beside its limits.

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::output::Output;

const SETUP_TITLE: &str = "The setup of each new instance:";

/// The member of a setup for each phase, and the phase's name.
const PHASES: [(&str, &str); 3] = [
    ("startup", "startup"),
    ("configure", "configure"),
    ("first_call", "first call"),
];

const COST_COLUMNS: [&str; 3] = ["fuel", "time", "memory"];

#[derive(Deserialize)]
struct CallCost {
    fuel: u64,
    fuel_max: u64,
    micros: u64,
    micros_max: u64,
    memory_bytes: u64,
    memory_bytes_max: u64,
}

/// Prints a table of `results` whose first columns are `names`, and then one of the `setups`.
pub(super) fn print(
    out: Output,
    summary: &str,
    names: &[&str],
    results: &[Value],
    setups: &[Value],
) -> Result<()> {
    let mut columns = [names, &["answer"]].concat();
    if results.iter().any(|result| !result["alone"].is_null()) {
        columns.push("alone");
    }
    columns.extend(COST_COLUMNS);
    columns.push("is_expected");

    let rows = results
        .iter()
        .map(|row| with_cost(row.clone(), &row["cost"]));
    out.headed_rows(summary, &Vec::from_iter(rows), &columns, &())?;

    let rows = Vec::from_iter(setups.iter().flat_map(phase_rows));
    if rows.is_empty() {
        return Ok(());
    }
    let names: &[&str] = if setups.len() > 1 {
        &["file", "phase"]
    } else {
        &["phase"]
    };
    out.headed_rows(SETUP_TITLE, &rows, &[names, &COST_COLUMNS].concat(), &())
}

fn phase_rows(setup: &Value) -> impl Iterator<Item = Value> {
    PHASES.iter().filter_map(|(member, phase)| {
        let row = json!({"file": setup["file"], "phase": phase});
        Some(with_cost(row, setup.get(member)?))
    })
}

/// Adds the cells of a cost to a row. An older broker reports only the fuel, which stays.
fn with_cost(mut row: Value, cost: &Value) -> Value {
    let Ok(cost) = CallCost::deserialize(cost) else {
        return row;
    };

    let billions = cost.fuel_max as f64 / 1e9;
    let ms = cost.micros as f64 / 1e3;
    let mib = cost.memory_bytes as f64 / f64::from(1 << 20);
    row["fuel"] = format!("{} / {billions}G", cost.fuel).into();
    row["time"] = format!("{ms:.2} / {} ms", cost.micros_max / 1_000).into();
    row["memory"] = format!("{mib:.1} / {} MiB", cost.memory_bytes_max >> 20).into();
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cost_stands_beside_its_limit() {
        let cost = json!({
            "fuel": 2857, "fuel_max": 11_000_000_000_u64, "micros": 1250, "micros_max": 1_100_000,
            "memory_bytes": 3 << 19, "memory_bytes_max": 64 << 20,
        });

        let rows = Vec::from_iter(phase_rows(&json!({"first_call": cost})));

        let row = json!({
            "file": null, "phase": "first call",
            "fuel": "2857 / 11G", "time": "1.25 / 1100 ms", "memory": "1.5 / 64 MiB",
        });
        assert_eq!(rows, [row]);
        assert_eq!(with_cost(json!({"fuel": 7}), &Value::Null)["fuel"], 7);
    }
}
