#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| rondo_fuzz::peer_body(input));
