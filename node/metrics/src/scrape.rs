//! One response to Prometheus: the registry, and the values that are read at that moment.

use crate::registry::REGISTRY;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

pub use prometheus_text::CONTENT_TYPE;

/// The names and values of one series' labels.
pub type Labels = Vec<(&'static str, String)>;

#[derive(Default)]
pub struct Scrape(Registry);

impl Scrape {
    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: f64) {
        self.gauges(name, help, [(Labels::new(), value)]);
    }

    pub fn gauges(&mut self, name: &str, help: &str, series: impl IntoIterator<Item = (Labels, f64)>) {
        self.add(MetricType::Gauge, name, help, series.into_iter().collect());
    }

    /// Adds counters that something else keeps, such as the kernel. `_total` is appended to the name.
    pub fn counters(&mut self, name: &str, help: &str, series: impl IntoIterator<Item = (Labels, f64)>) {
        self.add(MetricType::Counter, name, help, series.into_iter().collect());
    }

    /// Prometheus' text format.
    pub fn encode(self) -> String {
        let mut text = String::new();
        for registry in [&*REGISTRY.lock(), &self.0] {
            // Writing to a string cannot fail.
            let _ = prometheus_text::encode(&mut text, registry);
        }
        text
    }

    fn add(&mut self, kind: MetricType, name: &str, help: &str, series: Vec<(Labels, f64)>) {
        if !series.is_empty() {
            self.0.register(name, help, Samples { kind, series });
        }
    }
}

#[derive(Debug)]
struct Samples {
    kind: MetricType,
    series: Vec<(Labels, f64)>,
}

impl EncodeMetric for Samples {
    fn encode(&self, mut encoder: MetricEncoder) -> std::fmt::Result {
        self.series.iter().try_for_each(|(labels, value)| {
            let mut encoder = encoder.encode_family(labels)?;
            match self.kind {
                MetricType::Counter => encoder.encode_counter::<NoLabelSet, _, f64>(value, None),
                _ => encoder.encode_gauge(value),
            }
        })
    }

    fn metric_type(&self) -> MetricType {
        self.kind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_in_the_prometheus_text_format() {
        let mut scrape = Scrape::default();
        scrape.counters("a", "Help", [(vec![("x", "q\"\n".into())], 7.5)]);
        scrape.gauges("absent", "Help", []);
        scrape.gauge("b", "Help", 0.5);
        let expected = "# HELP a_total Help.\n# TYPE a_total counter\na_total{x=\"q\\\"\\n\"} 7.5\n\
                        # HELP b Help.\n# TYPE b gauge\nb 0.5\n";
        let text = scrape.encode();
        assert!(text.ends_with(expected), "{text}");
    }
}
