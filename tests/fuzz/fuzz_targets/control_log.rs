//! Passes libFuzzer's inputs to `control_log::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::control_log::check(input);
});
