//! Passes libFuzzer's inputs to `proxy_header::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::proxy_header::check(input);
});
