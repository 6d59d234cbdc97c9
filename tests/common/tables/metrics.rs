//! Reads `tests/data/metrics.txt`.

use itertools::Itertools;

pub const TABLE: &str = include_str!("../../data/metrics.txt");

#[derive(Debug)]
pub struct MetricRow {
    pub name: &'static str,
    pub usage: &'static str,
    pub text: &'static str,
}

impl MetricRow {
    pub fn matches(&self, name: &str) -> bool {
        self.name.strip_suffix('*').map_or(self.name == name, |start| name.starts_with(start))
    }
}

pub fn rows_of(line: &'static str) -> Vec<MetricRow> {
    if line.is_empty() || line.starts_with('#') {
        return Vec::new();
    }
    let (names, usage, text) = line.split(" | ").collect_tuple().unwrap();
    names.split(' ').map(|name| MetricRow { name, usage, text }).collect()
}
