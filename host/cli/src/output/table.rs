//! Text tables, measured in terminal columns.

use unicode_width::UnicodeWidthStr as _;

use super::escape;
use super::style::Style;
use super::wrap::wrap;

/// The space between columns.
const GAP: &str = "  ";

/// The alignment of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Align {
    /// Text.
    Left,
    /// Numbers.
    Right,
}

/// Rows in columns as wide as their widest cell; the last one is never padded.
#[derive(Debug)]
pub(crate) struct Table {
    aligns: Vec<Align>,
    /// The headings, then the data.
    rows: Vec<Vec<String>>,
    max_width: usize,
}

impl Table {
    /// Creates a table with these headings.
    pub(crate) fn new(columns: &[(&'static str, Align)]) -> Self {
        let (headings, aligns) = columns
            .iter()
            .map(|&(heading, align)| (heading.to_owned(), align))
            .unzip();
        Self {
            aligns,
            rows: vec![headings],
            max_width: usize::MAX,
        }
    }

    /// Limits the table's width by wrapping the cells of its widest columns.
    pub(crate) fn max_width(self, max_width: usize) -> Self {
        Self { max_width, ..self }
    }

    /// Adds a row. Missing cells are empty.
    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        let one_line = |cell: String| {
            escape::controls(&cell.replace(['\n', '\r', '\t'], " "), Style::stdout).into_owned()
        };
        let mut row: Vec<String> = cells.into_iter().map(one_line).collect();
        row.resize(self.aligns.len(), String::new());
        self.rows.push(row);
    }

    /// Prints the table, indented by `indent` spaces.
    pub(crate) fn print(&self, indent: usize) {
        for line in self.lines() {
            super::line(&format!("{:indent$}{line}", ""));
        }
    }

    /// Renders the table, headings first.
    pub(crate) fn lines(&self) -> Vec<String> {
        let widths = self.widths();
        let mut lines = Vec::new();
        for row in &self.rows {
            let cells: Vec<_> = row
                .iter()
                .zip(&widths)
                .map(|(cell, &width)| wrap(cell, width))
                .collect();
            for index in 0..cells.iter().map(Vec::len).max().unwrap_or(0) {
                let parts = cells
                    .iter()
                    .map(|cell| cell.get(index).map_or("", String::as_str));
                lines.push(self.line(parts, &widths));
            }
        }
        lines
    }

    fn widths(&self) -> Vec<usize> {
        let widest_cell = |column: usize| self.rows.iter().map(|row| row[column].width()).max();
        let mut widths: Vec<usize> = (0..self.aligns.len()).filter_map(widest_cell).collect();
        let gaps = GAP.len() * widths.len().saturating_sub(1);
        while widths.iter().sum::<usize>() > self.max_width.saturating_sub(gaps)
            && let Some(widest) = widths.iter_mut().max()
        {
            *widest -= 1;
        }
        widths
    }

    fn line<'a>(&self, cells: impl Iterator<Item = &'a str>, widths: &[usize]) -> String {
        let mut line = String::new();
        for ((cell, width), align) in cells.zip(widths).zip(&self.aligns) {
            let padding = " ".repeat(width.saturating_sub(cell.width()));
            line.extend(match align {
                Align::Left => [cell, &padding, GAP],
                Align::Right => [&padding, cell, GAP],
            });
        }
        line.trim_end().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_characters_take_two_columns() {
        let mut table = Table::new(&[("name", Align::Left), ("n", Align::Right)]);
        table.row(["注文表", "1"].map(str::to_owned));
        assert_eq!(table.lines(), ["name    n", "注文表  1"]);
    }

    #[test]
    fn the_widest_column_wraps_to_fit() {
        let mut table = Table::new(&[("id", Align::Right), ("why", Align::Left)]).max_width(14);
        table.row(["7", "marked for delete"].map(str::to_owned));
        assert_eq!(table.lines(), ["id  why", " 7  marked for", "    delete"]);
    }

    #[test]
    fn columns_line_up() {
        let mut table = Table::new(&[("id", Align::Right), ("why", Align::Left)]);
        table.row(["7".to_owned(), "marked\nfor delete".to_owned()]);
        table.row(["1234".to_owned()]);
        assert_eq!(
            table.lines(),
            ["  id  why", "   7  marked for delete", "1234"]
        );
    }
}
