//! Passes libFuzzer's inputs to `audit_line::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::audit_line::check(input);
});
