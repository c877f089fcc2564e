//! Collects the figures of all rounds, and formats their medians as Markdown.

use crate::cases::{CASES, Case};
use crate::systems::System;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Metric {
    Cpu,
    Rate,
    Wal,
    Disk,
    MedianLatency,
    TailLatency,
    IdleCpu,
    /// How busy the machine was with other programs.
    OtherCores,
}

pub type Figures = Vec<(Metric, f64)>;

const TABLES: [(Metric, &str); 7] = [
    (Metric::Cpu, "CPU time per message, in µs"),
    (Metric::IdleCpu, "CPU time without messages, in percent of a core"),
    (Metric::Rate, "Messages per second"),
    (Metric::Wal, "Bytes of WAL per message"),
    (Metric::Disk, "Bytes on disk per message"),
    (Metric::MedianLatency, "Latency from producer to consumer, p50 in ms"),
    (Metric::TailLatency, "Latency from producer to consumer, p99 in ms"),
];

/// The figures in the order of their rounds, each with the name of its case.
#[derive(Default)]
pub struct Results(Vec<(&'static str, System, Metric, f64)>);

impl Results {
    pub fn add(&mut self, case: &Case, system: System, figures: Figures) {
        self.0.extend(figures.into_iter().map(|(metric, value)| (case.name, system, metric, value)));
    }

    fn rounds(&self, case: &Case, system: System, metric: Metric) -> Vec<f64> {
        self.0.iter().filter(|row| (row.0, row.1, row.2) == (case.name, system, metric)).map(|row| row.3).collect()
    }

    /// Returns the mean over all cases and systems.
    pub fn mean(&self, metric: Metric) -> f64 {
        let values: Vec<f64> = self.0.iter().filter(|row| row.2 == metric).map(|row| row.3).collect();
        values.iter().sum::<f64>() / values.len() as f64
    }

    /// Compares the system's CPU time with the job table's in the same round.
    pub fn cpu_ratio(&self, case: &Case, system: System) -> Option<Spread> {
        let table = self.rounds(case, System::JobTable, Metric::Cpu);
        Spread::of(self.rounds(case, system, Metric::Cpu).iter().zip(table).map(|(own, table)| own / table).collect())
    }

    pub fn tables(&self) -> String {
        TABLES.iter().filter_map(|&(metric, title)| Some(format!("\n**{title}**\n\n{}", self.table(metric)?))).collect()
    }

    /// Leaves out the cases and systems that do not have the metric.
    fn table(&self, metric: Metric) -> Option<String> {
        let median = |case, system| Spread::of(self.rounds(case, system, metric)).map(|spread| spread.median);
        let cases: Vec<&Case> = CASES.iter().filter(|case| median(case, System::Queen).is_some()).collect();
        let has_figures = |system: &System| cases.iter().any(|case| median(case, *system).is_some());
        let systems: Vec<System> = System::ALL.into_iter().filter(has_figures).collect();
        let (has_descriptions, has_ratios) = (matches!(metric, Metric::Cpu | Metric::IdleCpu), metric == Metric::Cpu);

        let mut head = vec!["case"];
        head.extend(has_descriptions.then_some("what happens"));
        let rule = [vec!["---"; head.len()], vec!["---:"; systems.len() + usize::from(has_ratios)]].concat();
        head.extend(systems.iter().map(|system| system.name()));
        head.extend(has_ratios.then_some("queen ÷ job table (lowest to highest)"));
        let mut lines = vec![head.join(" | "), rule.join(" | ")];
        for case in &cases {
            let mut cells = vec![format!("`{}`", case.name)];
            cells.extend(has_descriptions.then(|| case.description.to_owned()));
            cells.extend(systems.iter().map(|&system| median(case, system).map(number).unwrap_or_default()));
            if has_ratios && let Some(Spread { lowest, median, highest }) = self.cpu_ratio(case, System::Queen) {
                cells.push(format!("**{median:.2}** ({lowest:.2} to {highest:.2})"));
            }
            lines.push(cells.join(" | "));
        }
        (!cases.is_empty()).then(|| lines.iter().map(|line| format!("| {line} |\n")).collect())
    }
}

pub struct Spread {
    lowest: f64,
    pub median: f64,
    highest: f64,
}

impl Spread {
    fn of(mut values: Vec<f64>) -> Option<Spread> {
        values.sort_by(f64::total_cmp);
        let (&lowest, &highest) = (values.first()?, values.last()?);
        let median = values[(values.len() - 1) / 2].midpoint(values[values.len() / 2]);
        Some(Spread { lowest, median, highest })
    }
}

fn number(value: f64) -> String {
    if value < 100.0 { format!("{value:.1}") } else { with_commas(value.round() as u64) }
}

fn with_commas(n: u64) -> String {
    if n < 1_000 { n.to_string() } else { format!("{},{:03}", with_commas(n / 1_000), n % 1_000) }
}
