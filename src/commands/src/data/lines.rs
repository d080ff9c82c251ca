//! Reads lines on a thread of its own, so that the caller can wait for the next one with a deadline.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::os::fd::AsFd;
use std::thread;

use flume::Receiver;
use rondo_common::exit::{Exit, Failure};
use rondo_protocol::text::TextReader;

/// Maximum number of lines that are read ahead.
const LINES_AHEAD: usize = 16;

/// Opens the file, or standard input for `-`.
pub(crate) fn open(name: &str) -> Result<File, Failure> {
    let file = match name {
        "-" => std::io::stdin().as_fd().try_clone_to_owned().map(File::from),
        name => File::open(name),
    };
    file.map_err(|error| Failure::new(Exit::BadInput, format!("cannot read {name}: {error}")))
}

/// Starts a thread that reads the lines of `source`, and returns a channel of the lines without their line ends.
/// A read error, or a line longer than `bytes_max` bytes, is sent as the last item.
pub(crate) fn read_lines(
    source: impl Read + Send + 'static,
    bytes_max: usize,
) -> io::Result<Receiver<io::Result<Vec<u8>>>> {
    let (sender, lines) = flume::bounded(LINES_AHEAD);
    let read = move || {
        let mut reader = match TextReader::new(source) {
            Ok(text) => BufReader::with_capacity(64 * 1024, text),
            Err(error) => return drop(sender.send(Err(error))),
        };
        while let Some(line) = next_line(&mut reader, bytes_max).transpose() {
            let is_last = line.is_err();
            if sender.send(line).is_err() || is_last {
                break;
            }
        }
    };
    thread::Builder::new().name("lines".to_owned()).spawn(read)?;
    Ok(lines)
}

/// Reads a line without its line end. Fails if it has more than `bytes_max` bytes.
pub(crate) fn next_line(reader: &mut impl BufRead, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    if reader.take(bytes_max as u64 + 1).read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    if line.last() == Some(&b'\n') {
        line.pop();
    } else if bytes_max < line.len() {
        return Err(io::Error::other(format!("a line has more than {bytes_max} bytes")));
    }
    Ok(Some(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_bounded_and_the_last_one_needs_no_end() {
        let read = |text: &'static str| {
            let lines = read_lines(text.as_bytes(), 8).expect("a thread").into_iter();
            lines.map(|line| line.map_err(|error| error.to_string())).collect::<Result<Vec<_>, _>>()
        };
        assert_eq!(
            read("a\n\n12345678\nd"),
            Ok(["a", "", "12345678", "d"].map(|line| line.as_bytes().to_vec()).to_vec())
        );
        assert_eq!(read("12345678\n123456789"), Err("a line has more than 8 bytes".to_owned()));
    }
}
