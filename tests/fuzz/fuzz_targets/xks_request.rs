//! Passes libFuzzer's inputs to `xks_request::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::xks_request::check(input);
});
