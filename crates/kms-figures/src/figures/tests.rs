//! Tests of what is kept, and of the answers about it.

use super::*;
use crate::{Measure, Metric, Window};
use proptest::prelude::*;

const ACCOUNT: &str = "111122223333";
/// 2026-12-01T00:00:00Z.
const NOW: u64 = 1_796_083_200;

fn account() -> AccountId {
    AccountId::parse(ACCOUNT).unwrap()
}

fn key(number: u8) -> KeyId {
    KeyId::single_region([number; 16])
}

fn at(seconds: u64) -> Timestamp {
    Timestamp::from_millis(seconds * 1000)
}

/// Figures of one Encrypt at each of these seconds.
fn encrypted(seconds: impl IntoIterator<Item = u64>) -> Figures {
    let mut batch = Batch::default();
    seconds.into_iter().for_each(|second| batch.count(at(second), account(), key(1), Operation::Encrypt, 1));
    let mut figures = Figures::default();
    figures.add(batch);
    figures
}

fn sums(figures: &Figures, (start, end): (u64, u64), period: u32) -> Vec<(u64, f64)> {
    let metric = Metric { account: account(), key: key(1), measure: Measure::Successes(Operation::Encrypt) };
    let points = figures.statistics(&[(metric, Window::new(at(start), at(end), period, at(NOW)))]);
    points[0].iter().map(|(time, summary)| (*time, summary.sum)).collect()
}

#[test]
fn a_request_counts_in_the_period_that_begins_with_or_before_its_minute() {
    let figures = encrypted([NOW - 600, NOW - 599, NOW - 541, NOW - 540, NOW - 60]);
    assert_eq!(sums(&figures, (NOW - 600, NOW), 60), [(NOW - 600, 3.0), (NOW - 540, 1.0), (NOW - 60, 1.0)]);
    // Periods begin at the start that the caller chose, rounded down to a minute.
    assert_eq!(sums(&figures, (NOW - 630, NOW), 300), [(NOW - 660, 4.0), (NOW - 60, 1.0)]);
    assert_eq!(sums(&figures, (NOW - 540, NOW - 60), 60), [(NOW - 540, 1.0)]);
    assert_eq!(sums(&figures, (NOW - 600, NOW), 30), [], "no sample is shorter than a minute");
}

#[test]
fn older_figures_are_kept_in_longer_blocks_and_the_oldest_not_at_all() {
    const DAY_SECONDS: u64 = 86_400;
    for (days, periods) in [(14, [true, true, true]), (16, [false, true, true]), (64, [false, false, true])] {
        let begin = NOW - days * DAY_SECONDS;
        let mut figures = encrypted((0..60).map(|minute| begin + minute * 60));
        figures.tidy(at(NOW));
        for (period, found) in [60, 300, 3600].into_iter().zip(periods) {
            let sum: f64 = sums(&figures, (begin, NOW), period).iter().map(|(_, sum)| sum).sum();
            assert_eq!(sum, if found { 60.0 } else { 0.0 }, "{days} days, {period} s");
        }
        assert_eq!(figures.counted(account(), at(begin)).len(), 1);
    }
    let mut figures = encrypted([NOW - 456 * DAY_SECONDS]);
    figures.tidy(at(NOW));
    assert_eq!((figures.blocks.len(), figures.keys.len(), figures.bytes()), (0, 0, 0));
    // A late record of that day changes nothing either.
    figures.add(Batch(encrypted_batch(NOW - 456 * DAY_SECONDS)));
    assert!(figures.blocks.is_empty());
}

#[test]
fn requests_count_again_after_the_clock_was_years_ahead() {
    const YEAR_SECONDS: u64 = 365 * 86_400;
    let mut figures = encrypted([NOW - 60]);
    figures.tidy(at(NOW));
    assert!(!figures.are_ahead_of(at(NOW)));
    figures.tidy(at(NOW + 3 * YEAR_SECONDS));
    assert!(figures.are_ahead_of(at(NOW)) && figures.blocks.is_empty());
    figures.forget_since(at(NOW - 86_400));
    assert!(!figures.are_ahead_of(at(NOW)));
    figures.add(Batch(encrypted_batch(NOW - 60)));
    figures.tidy(at(NOW));
    assert_eq!(sums(&figures, (NOW - 60, NOW), 60), [(NOW - 60, 1.0)]);
}

fn encrypted_batch(second: u64) -> BTreeMap<u32, BTreeMap<(AccountId, KeyId, Operation), u64>> {
    let mut batch = Batch::default();
    batch.count(at(second), account(), key(1), Operation::Encrypt, 1);
    batch.0
}

#[test]
fn too_many_figures_lose_detail_before_they_lose_counts() {
    let mut figures = encrypted((0..3 * 1440).map(|minute| NOW - minute * 60 - 60));
    let bytes = figures.bytes();
    figures.tidy_within(at(NOW), bytes / 2);
    assert!(figures.bytes() <= bytes / 2);
    let sum = |figures: &Figures, from: u64, period| {
        sums(figures, (from, NOW), period).iter().map(|(_, sum)| *sum).sum::<f64>()
    };
    assert_eq!(sum(&figures, NOW - 3 * 86_400, 3600), 4320.0, "every request still counts by the hour");
    assert_eq!(sum(&figures, NOW - 86_400, 60), 1440.0, "the last day has all its minutes");
    // A bound that even the last day exceeds holds too.
    figures.tidy_within(at(NOW), 10_000);
    assert!(figures.bytes() <= 10_000 && !figures.blocks.is_empty());
}

#[test]
fn the_stated_number_of_series_fits_with_all_details() {
    let mut batch = Batch::default();
    for number in 0..u8::try_from(SERIES_FOR_ALL_TIME).unwrap() {
        // A few hundred requests a minute take a byte more than a few.
        batch.count(at(NOW), account(), key(number), Operation::Encrypt, 200);
    }
    let mut figures = Figures::default();
    figures.add(batch);
    let mut younger = 0;
    let blocks = KEPT.map(|(length, age)| {
        let blocks = (age - younger) / length;
        younger = age;
        usize::try_from(blocks).unwrap()
    });
    let all = figures.block_bytes * blocks.iter().sum::<usize>() + figures.keys.len() * KEY_BYTES;
    assert!(all <= BYTES_MAX && all * 5 / 4 > BYTES_MAX, "{all} bytes");
}

#[test]
fn an_expiration_has_a_sample_in_each_minute_in_which_it_was_known() {
    let mut figures = Figures::default();
    let expiring = |valid_to| [Expiring { account: account(), key: key(1), valid_to: at(valid_to) }];
    figures.observe(at(NOW - 600), expiring(NOW + 1000));
    figures.observe(at(NOW - 480), expiring(NOW + 1000));
    figures.observe(at(NOW - 60), expiring(NOW + 9000));
    let metric = Metric { account: account(), key: key(1), measure: Measure::SecondsUntilExpiration };
    let points = figures.statistics(&[(metric, Window::new(at(NOW - 600), at(NOW), 300, at(NOW)))]);
    let [first, second] = [NOW - 600, NOW - 300].map(|period| points[0][&period]);
    assert_eq!((first.samples, first.minimum, first.maximum, first.average()), (3.0, 1480.0, 1600.0, 1540.0));
    assert_eq!((second.samples, second.sum), (1.0, 9060.0));
    assert_eq!(figures.expiring(account(), at(NOW - 60)).len(), 1);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn an_expiration_counts_once_for_each_minute_of_a_period(
        (first, last) in (0..80_u64 * 1440, 0..3_000_u64),
        left in 0..400_000_u64,
        hours in 1..30_u32,
        tidied in any::<bool>(),
    ) {
        // The Region observes the material in each minute, which gives one span.
        let (from, to) = (NOW - first * 60, (NOW - first * 60 + last * 60).min(NOW));
        let expiring = [Expiring { account: account(), key: key(1), valid_to: at(from + left) }];
        let mut figures = Figures::default();
        for minute in (from..=to).step_by(60) {
            figures.observe(at(minute), expiring);
        }
        if tidied {
            figures.tidy(at(NOW));
        }
        let period = hours * 3600;
        let window = Window::new(at(from - 86_400), at(NOW + 60), period, at(NOW));
        let metric = Metric { account: account(), key: key(1), measure: Measure::SecondsUntilExpiration };
        let points = figures.statistics(&[(metric, window)]).remove(0);
        let minutes = || (from / 60..=to / 60).map(|minute| (from + left).saturating_sub(minute * 60));
        let sums = points.values().fold((0.0, 0.0), |(samples, sum), one| (samples + one.samples, sum + one.sum));
        prop_assert_eq!(sums, (minutes().count() as f64, minutes().sum::<u64>() as f64));
        let highest = points.values().map(|one| one.maximum).fold(0.0, f64::max);
        let lowest = points.values().map(|one| one.minimum).fold(f64::MAX, f64::min);
        prop_assert_eq!((Some(highest), Some(lowest)), (minutes().max().map(|s| s as f64), minutes().min().map(|s| s as f64)));
    }

    #[test]
    fn no_request_is_lost_or_counted_twice(
        minutes in prop::collection::vec((0..100_u64 * 1440, 0..3_u8), 1..200),
        tidied in any::<bool>(),
    ) {
        let mut figures = Figures::default();
        for part in minutes.chunks(50) {
            let mut batch = Batch::default();
            part.iter().for_each(|(minute, number)| {
                batch.count(at(NOW - minute * 60), account(), key(*number), Operation::Decrypt, 1);
            });
            figures.add(batch);
            if tidied {
                figures.tidy(at(NOW));
            }
        }
        let window = Window::new(at(NOW - 101 * 86_400), at(NOW + 60), 86_400, at(NOW));
        let metrics = [0, 1, 2].map(|number| {
            (Metric { account: account(), key: key(number), measure: Measure::Successes(Operation::Decrypt) }, window)
        });
        let points = figures.statistics(&metrics);
        for (number, points) in (0..3).zip(points) {
            let expected = minutes.iter().filter(|(_, of)| *of == number).count();
            prop_assert_eq!(points.values().map(|summary| summary.sum).sum::<f64>(), expected as f64);
        }
        prop_assert_eq!(Figures::from_bytes(&figures.to_bytes()), Ok(figures));
    }
}
