//! Passes libFuzzer's inputs to `audit_record::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::audit_record::check(input);
});
