//! The two text formats of metrics. They differ only in the names of families and in the last line.

use std::fmt::{Display, Write as _};

use quorate::Latency;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    OpenMetrics,
    /// Prometheus' text format 0.0.4.
    Prometheus,
}

impl Format {
    /// The format for a request's `Accept`.
    pub(crate) fn accepted(accept: &str) -> Self {
        let is_named = accept.to_ascii_lowercase().contains("application/openmetrics-text");
        if is_named { Self::OpenMetrics } else { Self::Prometheus }
    }

    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

/// An exposition that is being written. Names are given without the prefix `quorate_`.
pub(crate) struct Text {
    format: Format,
    out: String,
    /// The name of the samples of the family that was begun last.
    name: &'static str,
}

impl Text {
    pub(crate) fn new(format: Format) -> Self {
        Self { format, out: String::with_capacity(16 << 10), name: "" }
    }

    pub(crate) fn gauge(&mut self, name: &'static str, help: &str) -> &mut Self {
        self.family(name, name, "gauge", help)
    }

    /// The name ends in `_total`.
    pub(crate) fn counter(&mut self, name: &'static str, help: &str) -> &mut Self {
        let family = match self.format {
            Format::OpenMetrics => name.trim_end_matches("_total"),
            Format::Prometheus => name,
        };
        self.family(family, name, "counter", help)
    }

    pub(crate) fn histogram(&mut self, name: &'static str, help: &str, latency: &Latency) {
        self.family(name, name, "histogram", help);
        // Bounds are spelled as OpenMetrics wants them: `1.0` and `5e-05`.
        let bounds = Latency::BOUNDS_US.iter().map(|us| format!("{:?}", *us as f64 / 1e6));
        let mut total = 0;
        for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(latency.counts) {
            total += count;
            self.sample("_bucket", &[("le", &bound.replace("5e-5", "5e-05"))], total);
        }
        self.sample("_count", &[], total).sample("_sum", &[], latency.sum_us as f64 / 1e6);
    }

    fn family(&mut self, family: &str, name: &'static str, kind: &str, help: &str) -> &mut Self {
        self.name = name;
        writeln!(self.out, "# HELP quorate_{family} {help}\n# TYPE quorate_{family} {kind}")
            .expect("writes to a string");
        self
    }

    pub(crate) fn value(&mut self, value: impl Display) -> &mut Self {
        self.sample("", &[], value)
    }

    /// A value that is not known has no sample: a zero would be taken for a measurement.
    pub(crate) fn known(&mut self, value: Option<impl Display>) {
        if let Some(value) = value {
            self.value(value);
        }
    }

    pub(crate) fn flag(&mut self, is_set: bool) -> &mut Self {
        self.value(u8::from(is_set))
    }

    pub(crate) fn labelled(&mut self, label: &str, text: &str, value: impl Display) -> &mut Self {
        self.sample("", &[(label, text)], value)
    }

    pub(crate) fn sample(
        &mut self,
        suffix: &str,
        labels: &[(&str, &str)],
        value: impl Display,
    ) -> &mut Self {
        self.out.extend(["quorate_", self.name, suffix]);
        for (place, (label, text)) in labels.iter().enumerate() {
            self.out.extend([if place == 0 { "{" } else { "," }, label, "=\""]);
            for char in text.chars() {
                match char {
                    '"' | '\\' => self.out.extend(['\\', char]),
                    '\n' => self.out.push_str("\\n"),
                    _ => self.out.push(char),
                }
            }
            self.out.push('"');
        }
        let end = if labels.is_empty() { "" } else { "}" };
        writeln!(self.out, "{end} {value}").expect("writes to a string");
        self
    }

    pub(crate) fn finish(mut self) -> String {
        if self.format == Format::OpenMetrics {
            self.out.push_str("# EOF\n");
        }
        self.out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(format: Format) -> String {
        let mut text = Text::new(format);
        text.counter("a_total", "Help.").sample("", &[("b", "\"} 1\nx\\"), ("c", "")], 2);
        text.finish()
    }

    #[test]
    fn a_label_cannot_end_its_line_and_each_format_names_its_counters() {
        let sample = r#"quorate_a_total{b="\"} 1\nx\\",c=""} 2"#;
        assert_eq!(
            written(Format::OpenMetrics),
            format!("# HELP quorate_a Help.\n# TYPE quorate_a counter\n{sample}\n# EOF\n")
        );
        assert_eq!(
            written(Format::Prometheus),
            format!("# HELP quorate_a_total Help.\n# TYPE quorate_a_total counter\n{sample}\n")
        );
    }
}
