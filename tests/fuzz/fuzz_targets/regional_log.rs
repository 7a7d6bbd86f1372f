//! Passes libFuzzer's inputs to `regional_log::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::regional_log::check(input);
});
