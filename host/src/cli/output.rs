//! Prints the results of commands: tables for terminals, and JSON for scripts.
//!
//! Results go to stdout and notes go to stderr. Control characters in untrusted text are escaped.

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _, Write as _};

use outboxd_admin::operations::across::Named;
use outboxd_admin::operations::format::short_id;
use outboxd_base::escape;
use outboxd_core::one_line;
use serde::Serialize;
use unicode_width::UnicodeWidthStr as _;

pub use outboxd_base::times::{moment, relative, span};
use outboxd_daemon::process::logging;

/// Prints a line to stdout. If that fails, the process exits: with 0 if the reader has closed the
/// pipe, as `head` does, and otherwise with 1.
pub fn line(text: impl std::fmt::Display) {
    exit_on_write_error(writeln!(io::stdout().lock(), "{text}"));
}

/// Copies `text` to stdout, and handles errors as [`line()`] does.
pub fn copy(text: &mut impl io::Read) {
    let mut stdout = io::stdout().lock();
    exit_on_write_error(io::copy(text, &mut stdout).and_then(|_| stdout.flush()));
}

fn exit_on_write_error(written: io::Result<()>) {
    let Err(error) = written else { return };
    let code = if error.kind() == io::ErrorKind::BrokenPipe {
        0
    } else {
        logging::say(&format!("outboxd: cannot write to stdout: {error}"));
        1
    };
    logging::flush();
    std::process::exit(code);
}

/// Prints `value` as one JSON document.
pub fn json(value: &impl Serialize) -> anyhow::Result<()> {
    line(json_text(value)?);
    Ok(())
}

/// Formats `value` as indented JSON that is safe to show in a terminal.
pub fn json_text(value: &impl Serialize) -> serde_json::Result<String> {
    Ok(escape::json(&serde_json::to_string_pretty(value)?).into_owned())
}

/// Prints a note to stderr, where it doesn't disturb a program that reads the result.
pub fn note(text: &str) {
    logging::say(&format!("outboxd: {}", escape::line(text)));
}

/// Prints the first `limit` items as JSON or as a table, and says if there are more.
pub fn list<T: Serialize>(
    name: &str,
    items: Vec<T>,
    limit: u32,
    as_json: bool,
    header: &[&str],
    row: fn(&T) -> Vec<String>,
) -> anyhow::Result<()> {
    let items = items.into_iter().map(|item| Named { outbox: String::new(), item });
    named_list(name, items.collect(), limit, as_json, header, row)
}

/// Like [`list`], for items that have the name of their outbox.
pub fn named_list<T: Serialize>(
    name: &str,
    mut items: Vec<Named<T>>,
    limit: u32,
    as_json: bool,
    header: &[&str],
    row: fn(&T) -> Vec<String>,
) -> anyhow::Result<()> {
    let has_more = items.len() > limit as usize;
    items.truncate(limit as usize);
    if as_json {
        json(&items)?;
    } else if items.is_empty() {
        line(format!("no {name}"));
    } else {
        line(named_table(header, &items, row));
    }
    if has_more {
        note(&format!("there are more {name} than these {limit}; --limit shows more"));
    }
    Ok(())
}

/// Lays out a table whose first column names the outbox, unless the configuration has a single
/// `database`.
pub fn named_table<T>(
    header: &[&str],
    items: &[Named<T>],
    row: impl Fn(&T) -> Vec<String>,
) -> String {
    let has_outbox_names = items.iter().any(|item| !item.outbox.is_empty());
    let mut header = header.to_vec();
    let mut rows: Vec<Vec<String>> = items.iter().map(|named| row(&named.item)).collect();
    if has_outbox_names {
        header.insert(0, "outbox");
        for (cells, named) in rows.iter_mut().zip(items) {
            cells.insert(0, named.outbox.clone());
        }
    }
    table(&header, &rows)
}

/// Returns the terminal's width in characters, or `None` if stdout is not a terminal.
pub fn terminal_width() -> Option<usize> {
    rustix::termios::tcgetwinsize(io::stdout())
        .ok()
        .map(|size| usize::from(size.ws_col))
        .filter(|width| *width > 0)
}

/// The width in characters below which tables are abbreviated, for example with short IDs.
pub const WIDE_TERMINAL: usize = 150;

/// Formats a message ID for a table. It is shortened on a narrow terminal.
pub fn message_id(id: &str) -> String {
    let is_narrow = terminal_width().is_some_and(|width| width < WIDE_TERMINAL);
    if is_narrow { short_id(id).into() } else { id.into() }
}

/// The width in characters below which a column is never shrunk.
const COLUMN_WIDTH_MIN: usize = 5;

/// Lays out `rows` under `header`. Cells are truncated only if stdout is a terminal.
pub fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    table_within(terminal_width(), header, rows)
}

/// Lays out a table for a terminal of `max_width` characters, or for a pipe if that is `None`.
///
/// On a terminal, a cell has at most 60 characters, or 200 in the last column, which contains
/// errors. If the table is still too wide, the last cell of each row moves below it.
fn table_within(max_width: Option<usize>, header: &[&str], rows: &[Vec<String>]) -> String {
    let truncate = |(index, cell): (usize, &String)| match max_width {
        Some(_) => one_line(cell, if index + 1 == header.len() { 200 } else { 60 }),
        // Only escape the cell. The limit leaves room for escapes, which are longer than the
        // characters that they replace.
        None => one_line(cell, 8 * cell.len() + 1),
    };
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().enumerate().map(truncate).collect()).collect();
    let max_width = max_width.unwrap_or(usize::MAX);
    let widths = column_widths(max_width, header, &rows);

    let header_row: Vec<String> = header.iter().map(|cell| (*cell).to_owned()).collect();
    let mut text = String::new();
    for row in std::iter::once(header_row).chain(rows) {
        let cells = row.iter().zip(&widths).map(|(cell, width)| fit(cell, *width));
        let _ = writeln!(text, "{}", cells.collect::<Vec<_>>().join("  ").trim_end());
        // A last cell that got no column goes below its row, indented by four spaces.
        if let Some(last_cell) = row.get(widths.len()) {
            for line in wrapped(last_cell, max_width.saturating_sub(4)) {
                let _ = writeln!(text, "    {line}");
            }
        }
    }
    text.truncate(text.trim_end().len());
    text
}

/// Returns the width of each column. If they don't fit in `max_width`, the last column is left out,
/// and then the widest of the others are shrunk.
fn column_widths(max_width: usize, header: &[&str], rows: &[Vec<String>]) -> Vec<usize> {
    let widest_cell = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.width());
        cells.chain([header[column].width()]).max().unwrap_or(0)
    };
    let mut widths: Vec<usize> = (0..header.len()).map(widest_cell).collect();
    // Columns are separated by two spaces.
    let total_width =
        |widths: &[usize]| widths.iter().map(|width| width + 2).sum::<usize>().saturating_sub(2);
    if total_width(&widths) > max_width {
        widths.pop();
    }
    let excess = total_width(&widths).saturating_sub(max_width);
    for _ in 0..excess {
        if let Some(widest) = widths.iter_mut().filter(|width| **width > COLUMN_WIDTH_MIN).max() {
            *widest -= 1;
        }
    }
    widths
}

/// Breaks a string into lines that are at most `width` wide, at spaces where possible.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_inclusive(' ') {
        match lines.last_mut() {
            Some(line) if line.width() + word.trim_end().width() <= width => line.push_str(word),
            _ => lines.push(word.into()),
        }
        // Split a word that is longer than a line, after the longest part that fits. A part has
        // room for at least one double-width character, or this would never end.
        let part_width_max = width.max(2);
        while let Some(line) =
            lines.last_mut().filter(|line| line.trim_end().width() > part_width_max)
        {
            let end = line
                .char_indices()
                .map(|(at, _)| at)
                .rfind(|at| line[..*at].width() <= part_width_max);
            let rest = line.split_off(end.unwrap_or(line.len()));
            lines.push(rest);
        }
    }
    lines.into_iter().map(|line| line.trim_end().into()).collect()
}

/// Truncates or pads `cell` to `width`. CJK characters and emoji have a width of 2.
fn fit(cell: &str, width: usize) -> String {
    let mut text = cell.to_owned();
    if text.width() > width {
        // Remove characters until there is room for the ellipsis.
        while text.width() >= width && text.pop().is_some() {}
        text.push('…');
    }
    let padding = " ".repeat(width.saturating_sub(text.width()));
    text + &padding
}

/// Returns whether stdout is a terminal that supports colors, and `NO_COLOR` is not set
/// (<https://no-color.org>).
fn has_colours() -> bool {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    io::stdout().is_terminal()
        && set("NO_COLOR").is_none()
        && set("TERM").is_some_and(|term| term != "dumb")
}

pub fn green(text: &str) -> String {
    coloured(text, 32)
}

pub fn yellow(text: &str) -> String {
    coloured(text, 33)
}

pub fn red(text: &str) -> String {
    coloured(text, 31)
}

fn coloured(text: &str, ansi_code: u8) -> String {
    if has_colours() { format!("\x1b[{ansi_code}m{text}\x1b[0m") } else { text.into() }
}

/// Escapes a multi-line value and indents every line after the first, so that none of them can be
/// mistaken for the command's own output.
pub fn indented(text: &str, spaces: usize) -> String {
    const BYTES_MAX: usize = 64 << 10;
    outboxd_core::safe_text(&text.replace("\r\n", "\n"), BYTES_MAX)
        .trim_end()
        .replace('\n', &format!("\n{:spaces$}", ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows =
            vec![vec!["orders".to_owned(), "12".to_owned()], vec!["a".to_owned(), "3".to_owned()]];

        assert_eq!(table(&["topic", "n"], &rows), "topic   n\norders  12\na       3");
    }

    #[test]
    fn a_table_fits_its_terminal_and_is_not_truncated_in_a_pipe() {
        let header = ["a", "b", "c", "d", "e", "f", "g", "h", "error"];
        let rows = [[
            vec!["x".repeat(70); 8],
            vec![format!("{} {}", "注".repeat(90), "word ".repeat(60))],
        ]
        .concat()];

        assert!(table_within(Some(80), &header, &rows).lines().all(|line| line.width() <= 80));
        assert!(table_within(None, &header, &rows).ends_with(rows[0].join("  ").trim_end()));
    }

    #[test]
    fn wide_characters_take_two_columns() {
        let rows = vec![
            vec!["注文作成".to_owned(), "12".to_owned()],
            vec!["e\u{301}".to_owned(), "3".to_owned()],
        ];

        assert_eq!(table(&["topic", "n"], &rows), "topic     n\n注文作成  12\ne\u{301}         3");
    }

    #[test]
    fn a_truncated_cell_is_exactly_as_wide_as_its_column() {
        assert_eq!(
            [fit("注文作成", 5), fit("注文作成", 6), fit("orders", 5)],
            ["注文…", "注文… ", "orde…"]
        );
    }
}
