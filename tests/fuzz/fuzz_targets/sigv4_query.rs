//! Passes libFuzzer's inputs to `sigv4_query::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::sigv4_query::check(input);
});
