#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| rondo_fuzz::saved_cursors(input));
