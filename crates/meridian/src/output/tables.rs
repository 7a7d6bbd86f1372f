//! Tables that fit the terminal. They have no lines between cells, so that values can be copied and cut.
//!
//! A table that is too wide loses its optional columns, then the middle of long values, and last its rightmost columns.
//! `--wide` switches this off.

use super::{COLUMNS, colour, is_wide};

/// Spaces between columns.
const GAP: usize = 2;
/// Values up to the length of a key ID are never shortened, unless a table says otherwise.
const WHOLE_MAX: usize = 36;
/// Minimum width of a column of sentences, in characters.
const SENTENCE_MIN: usize = 40;

/// How a table saves space. Columns are named by their headings.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Fit<'a> {
    /// Columns to leave out, in this order, until the others fit.
    pub(crate) optional: &'a [&'a str],
    /// Columns whose values may be shortened to another width than that of a key ID.
    pub(crate) least: &'a [(&'a str, usize)],
}

/// The columns that are shown: the position of each in a row, its heading and its width.
#[derive(Debug)]
pub(crate) struct Layout<'a> {
    columns: Vec<(usize, &'a str, usize)>,
    is_wide: bool,
}

/// Lays rows out under a header.
pub(crate) fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    Fit::default().table(header, rows)
}

/// Lays rows out with whole sentences in a last column. Without room for that column, they stand below each row.
pub(crate) fn table_with_sentences(header: &[&str], heading: &str, rows: Vec<(Vec<String>, Vec<String>)>) -> String {
    let cells = table(header, rows.iter().map(|(cells, _)| cells.clone()));
    let start = cells.lines().map(|line| line.chars().count()).max().unwrap_or_default() + GAP;
    if !is_wide() && start + SENTENCE_MIN > COLUMNS {
        return Fit::default().table_with_notes(header, rows);
    }

    let last_column = [vec![heading.to_owned()]].into_iter().chain(rows.into_iter().map(|(_, sentences)| sentences));
    let next_line = format!("\n{:start$}", "");
    let lines = cells.lines().zip(last_column).map(|(line, sentences)| {
        let sentences: Vec<_> = sentences.iter().map(|sentence| sentence.replace(char::is_control, " ")).collect();
        format!("{line:start$}{}", sentences.join(&next_line))
    });
    lines.collect::<Vec<_>>().join("\n")
}

impl Fit<'_> {
    /// Lays rows out under a header.
    pub(crate) fn table(self, header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
        self.table_of(header, &rows.into_iter().collect::<Vec<_>>(), is_wide())
    }

    /// Lays rows out under a header, each with whole sentences below it.
    pub(crate) fn table_with_notes(
        self,
        header: &[&str],
        rows: impl IntoIterator<Item = (Vec<String>, Vec<String>)>,
    ) -> String {
        let (rows, notes): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
        let mut notes = [Vec::new()].into_iter().chain(notes);

        let mut lines = Vec::new();
        for line in self.table(header, rows).lines() {
            lines.push(line.to_owned());
            lines.extend(
                notes.next().into_iter().flatten().map(|note| format!("    {}", note.replace(char::is_control, " "))),
            );
        }
        lines.join("\n")
    }

    /// Returns the layout for rows that are printed as they arrive. `widths` are those of their usual values.
    pub(crate) fn layout<'a>(self, header: &[&'a str], widths: &[usize]) -> Layout<'a> {
        self.layout_of(header, widths, is_wide())
    }

    fn table_of(self, header: &[&str], rows: &[Vec<String>], is_wide: bool) -> String {
        let width = |(at, heading): (usize, &&str)| {
            let values = rows.iter().filter_map(|row| row.get(at)).map(|value| value.chars().count());
            values.fold(heading.chars().count(), usize::max)
        };
        let layout = self.layout_of(header, &header.iter().enumerate().map(width).collect::<Vec<_>>(), is_wide);
        rows.iter().fold(layout.header(), |text, row| text + "\n" + &layout.row(row))
    }

    fn layout_of<'a>(self, header: &[&'a str], widths: &[usize], is_wide: bool) -> Layout<'a> {
        let least = |heading| self.least.iter().find(|(it, _)| *it == heading).map_or(WHOLE_MAX, |(_, least)| *least);
        let column = |(at, (heading, width)): (usize, (&&'a str, &usize))| {
            (at, *heading, if is_wide { *width } else { least(*heading).min(*width) })
        };
        let mut columns: Vec<_> = header.iter().zip(widths).enumerate().map(column).collect();
        let total = |columns: &[(usize, &str, usize)]| {
            columns.iter().map(|(_, _, width)| width + GAP).sum::<usize>().saturating_sub(GAP)
        };
        let mut dispensable = self.optional.iter().chain(header.iter().rev());
        while !is_wide
            && total(&columns) > COLUMNS
            && let Some(left_out) = dispensable.next()
        {
            columns.retain(|(_, heading, _)| heading != left_out);
        }
        // The narrowest of the shortened columns gets each remaining space.
        for _ in total(&columns)..COLUMNS {
            let shortened = columns.iter_mut().filter(|(at, _, width)| widths.get(*at).is_some_and(|all| width < all));
            let Some((_, _, width)) = shortened.min_by_key(|(_, _, width)| *width) else { break };
            *width += 1;
        }
        Layout { columns, is_wide }
    }
}

impl Layout<'_> {
    /// Formats the headings.
    pub(crate) fn header(&self) -> String {
        let cells = self.columns.iter().map(|(_, heading, width)| format!("{heading:<0$}", width + GAP));
        cells.collect::<String>().trim_end().to_owned()
    }

    /// Formats a row. Control characters are replaced, because values may be texts of callers.
    pub(crate) fn row(&self, values: &[String]) -> String {
        let mut line = String::new();
        for (at, heading, width) in &self.columns {
            let Some(value) = values.get(*at) else { break };
            let mut shown: Vec<char> = value.chars().map(|it| if it.is_control() { '\u{fffd}' } else { it }).collect();
            if !self.is_wide && shown.len() > *width {
                let (start, end) = (width / 2, width.saturating_sub(1) / 2);
                drop(shown.splice(start..shown.len() - end, ['…']));
            }
            line += &colour::cell(heading, value, &shown.iter().collect::<String>());
            line += &" ".repeat(width.saturating_sub(shown.len()) + GAP);
        }
        line.trim_end().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentences_have_a_column_if_there_is_room() {
        let with = |cell: &str| {
            table_with_sentences(&["A"], "WHY", vec![(vec![cell.to_owned()], vec!["One.".into(), "Two\n.".into()])])
        };
        assert_eq!(with("abc"), "A    WHY\nabc  One.\n     Two .");
        let long = "a".repeat(COLUMNS - SENTENCE_MIN);
        assert_eq!(with(&long), format!("A\n{long}\n    One.\n    Two ."));
    }

    /// Returns the lines of a table with the headings A, B, … and one row of values with these lengths.
    fn lines(fit: Fit<'_>, lengths: &[usize], is_wide: bool) -> (String, String) {
        let row = lengths.iter().zip('a'..).map(|(length, letter)| letter.to_string().repeat(*length)).collect();
        let text = fit.table_of(&["A", "B", "C", "D"][..lengths.len()], &[row], is_wide);
        let (header, row) = text.split_once('\n').unwrap();
        (header.replace(' ', ""), row.to_owned())
    }

    #[test]
    fn a_table_that_fits_is_unchanged() {
        let rows = [vec!["long value".to_owned(), "é".to_owned()], vec!["x".to_owned()]];
        assert_eq!(Fit::default().table_of(&["A", "B"], &rows, false), "A           B\nlong value  é\nx");
        assert_eq!(lines(Fit::default(), &[90, 8], false).1.len(), COLUMNS);
    }

    #[test]
    fn optional_columns_are_left_out_first_and_only_as_many_as_needed() {
        let fit = Fit { optional: &["B", "A"], least: &[] };
        assert_eq!(lines(fit, &[30, 30, 30, 30], false).0, "ACD");
        assert_eq!(lines(Fit::default(), &[30, 30, 30, 30], false).0, "ABC");
        assert_eq!(lines(fit, &[30, 30, 30, 30], true).0, "ABCD");
    }

    #[test]
    fn a_long_value_loses_its_middle_and_a_key_id_stays_whole() {
        let (header, row) = lines(Fit::default(), &[36, 200, 10], false);
        let half = "b".repeat(24);
        assert_eq!((header.as_str(), row), ("ABC", format!("{}  b{half}…{half}  {}", "a".repeat(36), "c".repeat(10))));
        assert_eq!(lines(Fit::default(), &[36, 200, 10], true).1.len(), 250);
    }

    #[test]
    fn no_table_is_wider_than_the_limit() {
        for lengths in (1..160).step_by(7).flat_map(|a| (1..160).step_by(5).map(move |b| [a, b, 20, a.max(b)])) {
            assert!(lines(Fit::default(), &lengths, false).1.chars().count() <= COLUMNS, "{lengths:?}");
        }
    }

    #[test]
    fn a_value_cannot_control_the_terminal() {
        let text = Fit::default().table_of(&["A"], &[vec!["a\x1b[2J\nb".to_owned()]], true);
        assert_eq!(text, "A\na\u{fffd}[2J\u{fffd}b");
    }
}
