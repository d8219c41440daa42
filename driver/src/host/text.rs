//! Reads text files as users' editors and shells save them.

use super::Host;
use std::{
    io::{self, Read},
    path::Path,
};

/// Maximum size of a file that a user names. The largest real ones are fault traces, and this holds
/// two million of their rows.
pub const FILE_MAX: u64 = 64 << 20;

/// Decodes UTF-8, or what a byte order mark announces.
///
/// # Errors
/// Fails with [`io::ErrorKind::InvalidData`] if the bytes are not such text.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // UTF-16 without its mark is valid UTF-8 in which every other character is NUL.
    if is_malformed || text.contains('\0') {
        return Err(io::Error::new(io::ErrorKind::InvalidData, NOT_TEXT));
    }
    Ok(text.into_owned())
}

pub(crate) const NOT_TEXT: &str =
    "it is not text, or has an unsupported encoding: save it as UTF-8";

/// Reads `source` to its end.
///
/// # Errors
/// Also fails, with [`io::ErrorKind::FileTooLarge`], after more than `max` bytes.
pub fn read_up_to(source: impl Read, max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    check_size(source.take(max + 1).read_to_end(&mut bytes)? as u64, max)?;
    Ok(bytes)
}

fn check_size(len: u64, max: u64) -> io::Result<()> {
    if len > max {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, format!("it exceeds {max} bytes")));
    }
    Ok(())
}

impl dyn Host {
    /// Reads and [decodes](decode) a file or pipe that no other local user can modify.
    ///
    /// # Errors
    /// Fails if it is unreadable, not trusted, larger than [`FILE_MAX`], or not text.
    pub fn read_text(&self, path: &Path) -> io::Result<String> {
        // If the file is unusable, the read says why.
        check_size(self.metadata(path).map_or(0, |file| file.len), FILE_MAX)?;
        decode(&self.read(path)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_marks_are_followed_and_other_encodings_refused() {
        for bytes in [
            &b"a\xc3\xa9"[..],
            b"\xef\xbb\xbfa\xc3\xa9",
            b"\xff\xfea\0\xe9\0",
            b"\xfe\xff\0a\0\xe9",
        ] {
            assert_eq!(decode(bytes).unwrap(), "aé");
        }
        for bytes in [&b"a\xe9"[..], b"a\0b\0", b"\xff\xfea"] {
            assert_eq!(decode(bytes).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
