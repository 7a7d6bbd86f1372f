//! Passes libFuzzer's inputs to `backup_file::check`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    meridian_fuzz::backup_file::check(input);
});
