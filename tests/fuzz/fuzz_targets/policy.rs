//! Passes libFuzzer's inputs to `policy::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::policy::check(input);
});
