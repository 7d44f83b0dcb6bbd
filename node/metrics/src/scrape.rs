//! One response to Prometheus: the values that are read at that moment, and the registry.
//!
//! The text is written directly. `prometheus-client` would encode a container's labels again for each of its series.

use crate::labels::Labels;
use crate::registry::REGISTRY;
use prometheus_client::encoding::prometheus_text;
use std::fmt::Write;

pub use prometheus_text::CONTENT_TYPE;

/// Writing to a string cannot fail, so the results of `write!` are ignored.
#[derive(Default)]
pub struct Scrape(String);

impl Scrape {
    /// Makes room for this much more text.
    pub fn reserve(&mut self, bytes: usize) {
        self.0.reserve(bytes);
    }

    /// Adds a gauge without labels, unless its value is unknown.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Into<Option<f64>>) {
        self.gauges(name, help, value.into().map(|value| (Labels::default(), value)));
    }

    /// `L` is [`Labels`] or a reference to them.
    pub fn gauges<L: AsRef<str>>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) {
        self.add("gauge", name, help, series);
    }

    /// Adds counters that something else keeps, such as the kernel. `_total` is appended to the name.
    pub fn counters<L: AsRef<str>>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) {
        self.add("counter", &format!("{name}_total"), help, series);
    }

    /// Prometheus' text format.
    pub fn encode(mut self) -> String {
        let _ = prometheus_text::encode(&mut self.0, &REGISTRY.lock());
        self.0
    }

    fn add<L: AsRef<str>>(
        &mut self,
        kind: &str,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) {
        let text = &mut self.0;
        let mut series = series.into_iter().peekable();
        if series.peek().is_some() {
            let _ = writeln!(text, "# HELP {name} {help}.\n# TYPE {name} {kind}");
        }
        for (labels, value) in series {
            match labels.as_ref() {
                "" => text.push_str(name),
                labels => text.extend([name, "{", labels, "}"]),
            }
            // Most values are integers, which are formatted several times faster.
            let _ = match value as i64 {
                integer if integer as f64 == value => writeln!(text, " {integer}"),
                _ => writeln!(text, " {value}"),
            };
        }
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
        let text = scrape.encode();
        assert!(text.starts_with(expected), "{text}");
    }
}
