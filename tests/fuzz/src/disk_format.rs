//! Fuzzes the on-disk formats of small files and pages. The input is a byte that selects the format, a byte that says
//! whether to seal the data again, and the data.

use rondo_storage::testing::Format;

/// Decodes a small file or page and checks that the result decodes to itself.
pub fn disk_format(input: &[u8]) {
    let [choice, sealing, bytes @ ..] = input else { return };
    let format = Format::ALL[usize::from(*choice) % Format::ALL.len()];
    let mut bytes = bytes.to_vec();
    if sealing % 2 == 1 {
        format.seal(&mut bytes);
    }
    if let Some(taken) = format.read(&bytes) {
        assert_eq!(format.read(&taken).as_ref(), Some(&taken), "{format:?}");
    }
}

/// A valid input for every format, as seeds: a name and the bytes.
pub fn disk_samples() -> impl Iterator<Item = (String, Vec<u8>)> {
    Format::ALL.into_iter().enumerate().map(|(choice, format)| {
        let input = [&[choice as u8, 1], format.sample().as_slice()].concat();
        (format!("{format:?}"), input)
    })
}
