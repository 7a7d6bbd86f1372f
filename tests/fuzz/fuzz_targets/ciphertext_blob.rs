//! Passes libFuzzer's inputs to `ciphertext_blob::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::ciphertext_blob::check(input);
});
