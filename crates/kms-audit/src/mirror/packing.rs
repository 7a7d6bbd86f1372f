//! The lines of a mirror's page in compressed form. A distant mirror gets fifteen times as many in each round trip.

use std::io;

const LEVEL: i32 = 1;
/// Most bytes of a page's lines.
const BYTES_MAX: usize = 4 * 1024 * 1024;

/// Compresses lines, which contain no end of line.
///
/// # Errors
/// If there is no memory for it.
pub fn pack_lines(lines: &[String]) -> io::Result<Vec<u8>> {
    let text: String = lines.iter().flat_map(|line| [line.as_str(), "\n"]).collect();
    zstd::bulk::compress(text.as_bytes(), LEVEL)
}

/// Returns the lines that [`pack_lines`] has compressed.
///
/// # Errors
/// If the bytes are anything else, or the lines have more than 4 MiB.
pub fn unpack_lines(packed: &[u8]) -> io::Result<Vec<String>> {
    let text = String::from_utf8(zstd::bulk::decompress(packed, BYTES_MAX)?).map_err(io::Error::other)?;
    Ok(text.split_terminator('\n').map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_survive_and_a_page_beyond_the_limit_is_refused() {
        let lines = ["one", "", "three\r", ""].map(str::to_owned);
        assert_eq!(unpack_lines(&pack_lines(&lines).unwrap()).unwrap(), lines);
        unpack_lines(&pack_lines(&["x".repeat(BYTES_MAX)]).unwrap()).unwrap_err();
    }
}
