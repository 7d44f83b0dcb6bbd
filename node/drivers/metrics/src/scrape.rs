//! One response to Prometheus: the values that are read at that moment, and the registry.
//!
//! The text is written directly. `prometheus-client` would encode a container's labels again for each of its series.

use crate::labels::Labels;
use crate::registry::REGISTRY;
use crate::text::{Insertion, Text};
use prometheus_client::encoding::prometheus_text;
use std::borrow::Borrow;
use std::fmt::Write;

pub use prometheus_text::CONTENT_TYPE;

/// A typical line without its shared labels.
const OUTLINE_BYTES_PER_SERIES: usize = 64;

/// Writing to a string cannot fail, so the results of `write!` are ignored.
#[derive(Default)]
pub struct Scrape {
    /// The text without the shared labels.
    outline: String,
    insertions: Vec<Insertion>,
}

impl Scrape {
    /// Makes room for this many more series.
    pub fn reserve(&mut self, series: usize) {
        self.outline.reserve(series * OUTLINE_BYTES_PER_SERIES);
        self.insertions.reserve(series);
    }

    /// Adds the metrics that another thread has collected.
    pub fn append(&mut self, other: Scrape) {
        let start = self.outline.len();
        self.outline.push_str(&other.outline);
        for (offset, labels) in other.insertions {
            self.insertions.push((start + offset, labels));
        }
    }

    /// Adds a gauge without labels, unless its value is unknown.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Into<Option<f64>>) {
        self.gauges(name, help, value.into().map(|value| (Labels::default(), value)));
    }

    /// `L` is [`Labels`] or a reference to them.
    pub fn gauges<L: Borrow<Labels>>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) {
        self.add("gauge", name, help, series);
    }

    /// Adds counters that something else keeps, such as the kernel. `_total` is appended to the name.
    pub fn counters<L: Borrow<Labels>>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) {
        self.add("counter", &format!("{name}_total"), help, series);
    }

    /// Adds histograms that something else keeps. Each has a count for every bucket, one more for larger values, and a sum.
    pub fn histograms<'a>(
        &mut self,
        name: &str,
        help: &str,
        bounds: &[f64],
        series: impl IntoIterator<Item = (&'a Labels, &'a [u64], f64)>,
    ) {
        let _ = writeln!(self.outline, "# HELP {name} {help}.\n# TYPE {name} histogram");
        let bounds: Vec<String> = bounds.iter().map(f64::to_string).chain(["+Inf".into()]).collect();
        for (labels, counts, sum) in series {
            let mut total = 0.0;
            for (bound, count) in bounds.iter().zip(counts) {
                total += *count as f64;
                self.add_sample(&format!("{name}_bucket"), &labels.with("le", bound), total);
            }
            self.add_sample(&format!("{name}_sum"), labels, sum);
            self.add_sample(&format!("{name}_count"), labels, total);
        }
    }

    /// Prometheus' text format.
    pub fn encode(mut self) -> Text {
        let _ = prometheus_text::encode(&mut self.outline, &REGISTRY.lock());
        Text::new(self.outline, self.insertions)
    }

    fn add<L: Borrow<Labels>>(
        &mut self,
        kind: &str,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) {
        let mut series = series.into_iter().peekable();
        if series.peek().is_some() {
            let _ = writeln!(self.outline, "# HELP {name} {help}.\n# TYPE {name} {kind}");
        }
        for (labels, value) in series {
            self.add_sample(name, <L as Borrow<Labels>>::borrow(&labels), value);
        }
    }

    fn add_sample(&mut self, name: &str, labels: &Labels, value: f64) {
        let text = &mut self.outline;
        text.push_str(name);
        if !labels.is_empty() {
            text.push('{');
            self.insertions.push((text.len(), labels.shared.clone()));
            text.push_str(&labels.added);
            text.push('}');
        }
        // Most values are zero or another integer, which are formatted several times faster.
        let _ = match value as i64 {
            _ if value == 0.0 => text.write_str(" 0\n"),
            integer if integer as f64 == value => writeln!(text, " {integer}"),
            _ => writeln!(text, " {value}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_in_the_prometheus_text_format() {
        let mut scrape = Scrape::default();
        scrape.counters("a", "Help", [(Labels::new([("x", "q\"\n")]), 7.5)]);
        scrape.gauge("absent", "Help", None);
        scrape.gauge("b", "Help", 3e12);
        let expected = "# HELP a_total Help.\n# TYPE a_total counter\na_total{x=\"q\\\"\\n\"} 7.5\n\
                        # HELP b Help.\n# TYPE b gauge\nb 3000000000000\n";
        let text: String = scrape.encode().collect();
        assert!(text.starts_with(expected), "{text}");
    }

    #[test]
    fn appended_samples_keep_their_labels() {
        let (mut first, mut second) = (Scrape::default(), Scrape::default());
        let labels = Labels::new([("x", "1")]);
        first.gauges("a", "Help", [(&labels, 0.0)]);
        second.gauges("b", "Help", [(labels.with("y", "2"), 1.0)]);
        first.append(second);
        let text: String = first.encode().collect();
        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(samples[0], r#"a{x="1"} 0"#);
        assert_eq!(samples[1], r#"b{x="1",y="2"} 1"#);
    }
}
