//! A writer for the Prometheus text format.

use std::fmt::Write as _;

use super::TABLE;

/// The response body being built.
#[derive(Debug, Default)]
pub(super) struct Page(String);

/// The label names and values of one sample.
pub(super) type Labels<'a> = &'a [(&'a str, &'a str)];

impl Page {
    /// Creates a writer that appends to `text`.
    pub(super) fn after(text: String) -> Self {
        Self(text)
    }

    /// Returns the finished body.
    pub(super) fn text(self) -> String {
        self.0
    }

    /// Writes a metric's `HELP` and `TYPE` lines and returns a writer for its samples.
    pub(super) fn metric(&mut self, name: &'static str) -> Values<'_> {
        if let Some(metric) = TABLE.iter().find(|metric| metric.name == name) {
            let _ = write!(
                self.0,
                "# HELP {name} {}\n# TYPE {name} {}\n",
                metric.help,
                metric.kind.as_str()
            );
        }
        Values { page: self, name }
    }

    /// Writes a metric with one sample and no labels.
    pub(super) fn one(&mut self, name: &'static str, value: f64) {
        self.metric(name).value(&[], value);
    }
}

/// Writes the samples of one metric.
#[derive(Debug)]
pub(super) struct Values<'a> {
    page: &'a mut Page,
    name: &'static str,
}

impl Values<'_> {
    /// Writes a sample, escaping its label values.
    pub(super) fn value(&mut self, labels: Labels<'_>, value: f64) {
        let text = &mut self.page.0;
        text.push_str(self.name);
        for (at, (name, value)) in labels.iter().enumerate() {
            text.push(if at == 0 { '{' } else { ',' });
            text.push_str(name);
            text.push_str("=\"");
            for letter in value.chars() {
                match letter {
                    '\\' => text.push_str("\\\\"),
                    '"' => text.push_str("\\\""),
                    '\n' => text.push_str("\\n"),
                    letter => text.push(letter),
                }
            }
            text.push('"');
        }
        if !labels.is_empty() {
            text.push('}');
        }
        let _ = writeln!(text, " {value}");
    }
}

#[cfg(test)]
mod tests {
    use super::Page;

    #[test]
    fn a_label_cannot_break_out_of_its_quotes() {
        let mut page = Page::default();
        page.metric("aedile_plugin_figure")
            .value(&[("plugin", "a\"} 1\nb\\"), ("name", "x")], 2.5);
        let text = page.text();
        let last = text.lines().last().expect("a line");
        assert_eq!(
            last,
            r#"aedile_plugin_figure{plugin="a\"} 1\nb\\",name="x"} 2.5"#
        );
        assert_eq!(text.lines().count(), 3, "{text}");
    }
}
