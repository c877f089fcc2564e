//! Reads the lines of a file as editors save it, one at a time.

use super::text::{self, EncodingError};
use std::io::{self, BufRead, Chain, Cursor, Read};

/// Why a line cannot be read. It never quotes the line.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    /// Reading has failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The line is no text.
    #[error("it is {0}")]
    Encoding(#[from] EncodingError),
    /// The line has more than so many bytes.
    #[error("it has more than {0} bytes")]
    TooLong(usize),
}

/// Lines in the encodings of [`text::decode`], which end with LF, CRLF or CR.
pub struct Lines<R> {
    input: Chain<Cursor<Vec<u8>>, R>,
    /// The byte order mark of UTF-16, or nothing.
    mark: &'static [u8],
    max_bytes: usize,
    is_after_return: bool,
}

impl<R: BufRead> Lines<R> {
    /// Reads the first bytes, which tell the encoding.
    pub fn new(mut input: R, max_bytes: usize) -> Result<Self, LineError> {
        let mut start = Vec::new();
        input.by_ref().take(4).read_to_end(&mut start)?;
        let mark = text::utf16_mark(&start)?;
        Ok(Self { input: Cursor::new(start).chain(input), mark, max_bytes, is_after_return: false })
    }

    /// Returns the next line without its end.
    pub fn read(&mut self) -> Result<Option<String>, LineError> {
        let (mut line, width) = (self.mark.to_vec(), self.mark.len().max(1));
        for byte in self.input.by_ref().bytes() {
            line.push(byte?);
            let ascii = match (self.mark, line.as_slice()) {
                _ if !line.len().is_multiple_of(width) => continue,
                ([], [.., last]) | ([0xff, _], [.., last, 0]) | ([0xfe, _], [.., 0, last]) => *last,
                _ => 0,
            };
            let is_second_half = std::mem::replace(&mut self.is_after_return, ascii == b'\r') && ascii == b'\n';
            if matches!(ascii, b'\r' | b'\n') {
                line.truncate(line.len() - width);
                if !is_second_half {
                    return decode(&line).map(Some);
                }
            } else if line.len() > self.max_bytes {
                return Err(LineError::TooLong(self.max_bytes));
            }
        }
        (line.len() > self.mark.len()).then(|| decode(&line)).transpose()
    }
}

/// Joined files have a byte order mark in a later line, too.
fn decode(line: &[u8]) -> Result<String, LineError> {
    Ok(text::without_mark(&text::decode(line)?).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(bytes: &[u8]) -> Result<Vec<String>, String> {
        let mut lines = Lines::new(bytes, 20).map_err(|error| error.to_string())?;
        std::iter::from_fn(|| lines.read().map_err(|error| error.to_string()).transpose()).collect()
    }

    #[test]
    fn each_encoding_and_line_end_gives_the_same_lines() {
        // In UTF-16, these characters have the bytes of line ends.
        let expected = ["a", "", "\u{a0d}\u{100}\u{a00}😀", "b"];
        for (mark, end, last) in [("", "\n", ""), ("\u{feff}", "\r\n", "\r\n"), ("", "\r", "\r")] {
            let text = format!("{mark}{}{last}", expected.join(end));
            let wide = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
            for bytes in [text.clone().into_bytes(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
                assert_eq!(all(&bytes).unwrap(), expected, "{bytes:?}");
            }
        }
    }

    #[test]
    fn a_line_that_is_too_long_or_no_text_is_refused() {
        assert_eq!(all(&[b'a'; 21]).unwrap_err(), "it has more than 20 bytes");
        assert_eq!(all(b"a\ncaf\xe9").unwrap_err(), "it is not UTF-8 at byte 4; save it as UTF-8");
    }
}
