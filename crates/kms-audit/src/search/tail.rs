//! Finds the last matching records, by reading blocks from the end of the log.

use super::filter::Read;
use super::{Filter, Found};
use crate::Day;
use crate::log_files::{LineKind, LogFiles};
use std::io;

/// Most records that [`tail`] returns.
pub const TAIL_RECORDS_MAX: usize = 10_000;
/// Most text that [`tail`] returns, in bytes.
const TAIL_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Returns the last matching records, newest last: at most `count`, at most 10,000, and at most 64 MiB.
///
/// # Errors
/// When a file cannot be read.
pub fn tail(files: &LogFiles, filter: &Filter, count: usize) -> io::Result<Vec<Found>> {
    tail_while(files, filter, count, &|| true)
}

/// Like [`tail`], but stops when `continues` returns `false`.
///
/// # Errors
/// When a file cannot be read; [`io::ErrorKind::TimedOut`] when `continues` stopped it.
pub fn tail_while(
    files: &LogFiles,
    filter: &Filter,
    count: usize,
    continues: &dyn Fn() -> bool,
) -> io::Result<Vec<Found>> {
    let count = count.min(TAIL_RECORDS_MAX);
    let question = filter.question();
    let check_time = || if continues() { Ok(()) } else { Err(io::Error::from(io::ErrorKind::TimedOut)) };
    let mut newest_first = Vec::new();
    let mut bytes = 0;

    'pieces: for &piece in files.pieces().iter().rev() {
        if count == 0 || filter.from.is_some_and(|from| piece.day < Day::of(from)) {
            break;
        }
        check_time()?;
        let Some((mut lines, blocks)) = files.blocks(piece, &question)? else { continue };

        for block in blocks.into_iter().rev() {
            check_time()?;
            lines.enter_block(block, 0)?;
            let mut of_block = Vec::new();
            while let Some(line) = lines.next_line()?.filter(|line| line.kind != LineKind::Unfinished) {
                of_block.extend((line.kind == LineKind::Whole).then(|| (line.offset, line.bytes.to_vec())));
            }

            for (offset, line) in of_block.into_iter().rev() {
                let Read::Wanted(event, text) = filter.read(&line) else { continue };
                bytes += text.len();
                if bytes > TAIL_BYTES_MAX {
                    break 'pieces;
                }
                newest_first.push(Found { day: piece.day, offset, text, event: *event });
                if newest_first.len() == count {
                    break 'pieces;
                }
            }
        }
    }

    newest_first.reverse();
    Ok(newest_first)
}
