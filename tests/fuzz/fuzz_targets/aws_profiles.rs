//! Passes libFuzzer's inputs to `aws_profiles::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::aws_profiles::check(input);
});
