//! The frozen file of version 1.

use super::*;
use crate::{Measure, Metric, Operation, Window};

const FILE: &[u8] = include_bytes!("../../../../tests/vectors/figures/key-figures-v1");
/// The minute in which the file counts requests, in seconds.
const MINUTE: u64 = 1_797_750_960;

#[test]
fn a_file_of_version_1_is_readable_and_written_again() {
    let figures = Figures::from_bytes(FILE).unwrap();
    assert_eq!(figures.to_bytes(), FILE);
    assert_eq!(figures.position, Some(LogPosition { day: "2026-12-20".into(), offset: 345_863 }));
    let (account, used) = parse("111122223333", "89c3b0c3-5ffe-4d2c-8aa5-08af0e69709b").unwrap();
    let (_, expiring) = parse("111122223333", "08be20a1-e7ec-4253-bd34-75a74c1429d1").unwrap();
    let time = |seconds: u64| Timestamp::from_millis(seconds * 1000);
    let window = Window::new(time(MINUTE), time(MINUTE + 60), 60, time(MINUTE));
    let metrics = [
        (used, Measure::Successes(Operation::Encrypt)),
        (used, Measure::Successes(Operation::Decrypt)),
        (expiring, Measure::SecondsUntilExpiration),
    ];
    let metrics = metrics.map(|(key, measure)| (Metric { account, key, measure }, window));
    let sums: Vec<f64> = figures.statistics(&metrics).iter().map(|points| points[&MINUTE].sum).collect();
    // 2027-06-01T00:00:00Z is 1,811,808,000 s.
    assert_eq!(sums, [200.0, 2.0, 14_057_040.0]);
}

#[test]
fn a_damaged_file_is_refused() {
    for at in 0..FILE.len() {
        let mut damaged = FILE.to_vec();
        damaged[at] ^= 1;
        assert_eq!(Figures::from_bytes(&damaged), Err(StoredError), "byte {at}");
        assert_eq!(Figures::from_bytes(&FILE[..at]), Err(StoredError), "{at} bytes");
    }
}
