//! Passes libFuzzer's inputs to `sigv4_header::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::sigv4_header::check(input);
});
