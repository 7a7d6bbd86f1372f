//! Series that come and go with keys, in Prometheus' text form: the registry of the process never forgets a series.

use std::fmt::{Display, Write as _};

/// Text of some families, each of which is named once, before its samples.
#[derive(Debug, Default)]
pub(super) struct Exposition(String);

/// What the values of a family are.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Counter,
    Gauge,
}

impl Exposition {
    pub(super) fn family(&mut self, name: &str, kind: Kind, help: &str) {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
        };
        self.put(format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
    }

    /// Writes one sample.
    pub(super) fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        if labels.is_empty() {
            return self.put(format_args!("{name} {value}\n"));
        }
        let labels: Vec<String> =
            labels.iter().map(|(label, value)| format!("{label}=\"{}\"", escaped(value))).collect();
        self.put(format_args!("{name}{{{}}} {value}\n", labels.join(",")));
    }

    pub(super) fn into_text(self) -> String {
        self.0
    }

    fn put(&mut self, text: std::fmt::Arguments<'_>) {
        // A string takes everything.
        let _written = self.0.write_fmt(text);
    }
}

/// Escapes the value of a label. The path in a principal's ARN can contain quotes and backslashes.
fn escaped(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_end_its_label() {
        let mut text = Exposition::default();
        text.sample("a_total", &[("principal", "user/a\\\"} 1\nb")], 7);
        assert_eq!(text.into_text().trim_end(), r#"a_total{principal="user/a\\\"} 1\nb"} 7"#);
    }

    #[test]
    fn a_family_is_named_before_its_samples() {
        let mut text = Exposition::default();
        text.family("a_total", Kind::Counter, "Some");
        text.sample("a_total", &[("key_id", "k"), ("class", "sign")], 7);
        let expected = "# HELP a_total Some\n# TYPE a_total counter\na_total{key_id=\"k\",class=\"sign\"} 7\n";
        assert_eq!(text.into_text(), expected);
    }
}
