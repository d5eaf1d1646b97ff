//! Prints tables: each column is as wide as its widest cell, and numbers are aligned to the right.

use std::fmt;

use unicode_width::UnicodeWidthStr;

/// A table with a heading.
#[derive(Clone, Debug)]
pub struct Table {
    rows: Vec<Vec<String>>,
    aligns_columns: bool,
}

impl Table {
    /// An empty table with this heading.
    pub fn new<const N: usize>(heading: [&str; N]) -> Self {
        Self { rows: vec![heading.map(str::to_owned).to_vec()], aligns_columns: false }
    }

    /// Aligns whole columns, not single cells. A column of numbers and dashes goes to the right, with its heading.
    #[must_use]
    pub fn aligned_by_column(self) -> Self {
        Self { aligns_columns: true, ..self }
    }

    /// Removes the last column, with its heading, unless `is_kept`. Call it after adding the rows.
    #[must_use]
    pub fn keeping_last_column(mut self, is_kept: bool) -> Self {
        if !is_kept {
            self.rows.iter_mut().for_each(|row| drop(row.pop()));
        }
        self
    }

    /// Removes the column with this heading, unless `is_kept`. Call it after adding the rows.
    #[must_use]
    pub fn keeping_column(mut self, heading: &str, is_kept: bool) -> Self {
        let column = self.rows.first().and_then(|row| row.iter().position(|cell| cell == heading));
        if let Some(column) = column.filter(|_| !is_kept) {
            self.rows.iter_mut().filter(|row| column < row.len()).for_each(|row| drop(row.remove(column)));
        }
        self
    }

    /// Adds a row. Clients choose some names, so each cell is made [`printable`].
    pub fn row<const N: usize>(&mut self, cells: [String; N]) {
        self.rows.push(cells.map(|cell| printable(&cell)).to_vec());
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let cell = |row: &'_ Vec<String>, column: usize| row.get(column).map_or(0, |cell| cell.width());
        let widths: Vec<usize> = (0..columns)
            .map(|column| self.rows.iter().map(|row| cell(row, column)).max().unwrap_or(0))
            .collect();
        let is_numeric = |column: usize| {
            let cells = self.rows.iter().skip(1).filter_map(|row| row.get(column));
            cells.flat_map(|cell| cell.bytes()).all(|byte| byte.is_ascii_digit() || byte == b'-')
        };
        let numeric_columns: Vec<bool> = (0..columns).map(is_numeric).collect();
        for row in &self.rows {
            let mut line = String::new();
            for (column, (text, width)) in row.iter().zip(&widths).enumerate() {
                let numeric = if self.aligns_columns {
                    numeric_columns[column]
                } else {
                    text.bytes().all(|byte| byte.is_ascii_digit())
                };
                let padding = " ".repeat(width - text.width());
                line.extend(if numeric { [&padding, text, "  "] } else { [text, &padding, "  "] });
            }
            writeln!(f, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

/// A name as it can be shown in a terminal. Control characters, and those that are invisible or change the direction of
/// text, become `?`. A name with surrounding spaces is quoted, so that it differs from the one without.
pub fn printable(name: &str) -> String {
    let name = name.replace(is_hidden, "?");
    if name.trim() == name { name } else { format!("'{name}'") }
}

/// Whether a character controls a terminal, is invisible, or changes the direction of text.
pub fn is_hidden(c: char) -> bool {
    c.is_control() || matches!(c, '\u{200b}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

/// A number with its noun, such as "1 replica" or "3 replicas".
pub fn count(number: impl std::fmt::Display, noun: &str) -> String {
    let number = number.to_string();
    format!("{number} {noun}{}", if number == "1" { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell_and_numbers_are_aligned_to_the_right() {
        let mut table = Table::new(["TOPIC", "PARTITIONS"]);
        table.row(["lines".to_owned(), "6".to_owned()]);
        table.row(["a-longer-one".to_owned(), "120".to_owned()]);
        assert_eq!(
            table.to_string(),
            "TOPIC         PARTITIONS\nlines                  6\na-longer-one         120\n"
        );
    }

    #[test]
    fn a_column_of_numbers_can_be_aligned_as_a_whole() {
        let mut table = Table::new(["N", "NAME"]).aligned_by_column();
        table.row(["120", "7"].map(str::to_owned));
        table.row(["-", "ann"].map(str::to_owned));
        assert_eq!(table.to_string(), "  N  NAME\n120  7\n  -  ann\n");
    }

    /// The name of a consumer group cleared the operator's screen, and added a row of its own.
    #[test]
    fn a_cell_cannot_control_the_terminal() {
        let mut table = Table::new(["GROUP"]);
        table.row(["a\x1b[2J\nb".to_owned()]);
        assert_eq!(table.to_string(), "GROUP\na?[2J?b\n");
    }

    #[test]
    fn a_cell_is_as_wide_as_a_terminal_shows_it() {
        let mut table = Table::new(["GROUP", "LAG"]);
        table.row(["订单组", "x"].map(str::to_owned));
        table.row(["e\u{301}", "y"].map(str::to_owned));
        assert_eq!(table.to_string(), "GROUP   LAG\n订单组  x\ne\u{301}       y\n");
    }

    #[test]
    fn names_that_differ_look_different() {
        assert_eq!(
            ["ann", "ann ", "\u{feff}ann", "a\u{202e}nn"].map(printable),
            ["ann", "'ann '", "?ann", "a?nn"]
        );
    }
}
