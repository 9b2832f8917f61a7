//! Collects the measurements, and prints them as a table or as JSON.

use serde::Serialize;

/// The measurements in their order.
#[derive(Default, Serialize)]
pub struct Report {
    results: Vec<Line>,
}

#[derive(Serialize)]
struct Line {
    name: String,
    value: f64,
    unit: &'static str,
    /// The least and the greatest of the rounds, if the value is their median.
    #[serde(skip_serializing_if = "Option::is_none")]
    spread: Option<[f64; 2]>,
    /// The goal for this figure, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<&'static str>,
}

impl Line {
    fn measured(&self) -> String {
        let spread = self
            .spread
            .map(|[least, most]| format!(" ({} to {})", format_number(least), format_number(most)));
        format!("{} {}{}", format_number(self.value), self.unit, spread.unwrap_or_default())
    }
}

/// A single value, or one for each round.
pub struct Rounds(Vec<f64>);

impl From<f64> for Rounds {
    fn from(value: f64) -> Self {
        Rounds(vec![value])
    }
}

impl From<Vec<f64>> for Rounds {
    fn from(values: Vec<f64>) -> Self {
        Rounds(values)
    }
}

impl Report {
    pub fn add(&mut self, name: impl Into<String>, rounds: impl Into<Rounds>, unit: &'static str) {
        self.add_with_target(name, rounds, unit, None);
    }

    pub fn add_with_target(
        &mut self,
        name: impl Into<String>,
        rounds: impl Into<Rounds>,
        unit: &'static str,
        target: impl Into<Option<&'static str>>,
    ) {
        let Rounds(values) = rounds.into();
        let spread = (values.len() > 1).then(|| [0.0, 1.0].map(|share| percentile(&values, share)));
        let line =
            Line { name: name.into(), value: median(&values), unit, spread, target: target.into() };
        // Each number is printed at once, since a whole run takes minutes.
        eprintln!("{}: {}", line.name, line.measured());
        self.results.push(line);
    }

    pub fn json(&self) -> String {
        serde_json::to_string_pretty(self).expect("numbers and texts")
    }

    pub fn table(&self) -> String {
        let mut table = String::from("| what | measured | target |\n|---|---|---|\n");
        for line in &self.results {
            table.push_str(&format!(
                "| {} | {} | {} |\n",
                line.name,
                line.measured(),
                line.target.unwrap_or("")
            ));
        }
        table
    }
}

fn format_number(value: f64) -> String {
    match value {
        value if value.abs() >= 100.0 => format!("{value:.0}"),
        value => format!("{value:.2}"),
    }
}

/// The median; zero for an empty list.
pub fn median(values: &[f64]) -> f64 {
    percentile(values, 0.5)
}

/// The value that this share of the values does not exceed; zero for an empty list.
pub fn percentile(values: &[f64], share: f64) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let place = (sorted.len().saturating_sub(1) as f64 * share).round() as usize;
    sorted.get(place).copied().unwrap_or(0.0)
}
