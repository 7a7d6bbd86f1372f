//! A small random generator. The printed seed is its whole state.

use std::hash::{BuildHasher, RandomState};
use std::str::FromStr;
use std::time::Duration;

/// SplitMix64 (Steele, Lea, Flood: Fast splittable pseudorandom number generators, 2014).
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates the generator of a test from `MERIDIAN_SEED`, or from a random seed. Prints how to repeat the run.
    pub fn for_test(target: &str, name: &str) -> Self {
        let seed = from_environment("MERIDIAN_SEED").unwrap_or_else(|| RandomState::new().hash_one(Duration::ZERO));
        say(&format!(
            "{name}: seed {seed}; repeat with MERIDIAN_SEED={seed} cargo test --release -p meridian-tests \
             --features slow --test {target} {name}"
        ));
        Self(seed)
    }

    /// Creates a generator that always makes the same choices.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a separate generator for a part of the test, so that threads do not affect each other's sequence.
    #[must_use]
    pub fn split(&mut self) -> Self {
        Self(self.number())
    }

    /// Returns any number.
    pub const fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in `0..bound`.
    pub const fn below(&mut self, bound: u64) -> u64 {
        self.number() % bound
    }

    /// Returns one of the values.
    pub fn pick<'a, T>(&mut self, values: &'a [T]) -> &'a T {
        let count = u64::try_from(values.len()).expect("fits");
        &values[usize::try_from(self.below(count)).expect("fits")]
    }

    /// Returns random bytes.
    pub fn bytes(&mut self, count: usize) -> Vec<u8> {
        std::iter::repeat_with(|| self.number().to_le_bytes()).flatten().take(count).collect()
    }
}

/// Returns the number of rounds of a random test: `MERIDIAN_ROUNDS` for a long run, else the usual one.
#[must_use]
pub fn rounds(usual: u32) -> u32 {
    from_environment("MERIDIAN_ROUNDS").unwrap_or(usual)
}

/// Returns the shortest time of a long run: `MERIDIAN_MINUTES`, or zero.
#[must_use]
pub fn least_time() -> Duration {
    Duration::from_mins(from_environment("MERIDIAN_MINUTES").unwrap_or(0))
}

fn from_environment<T: FromStr>(name: &str) -> Option<T> {
    let number = std::env::var_os(name)?.to_str().and_then(|text| text.parse().ok());
    Some(number.unwrap_or_else(|| panic!("{name} must be a number")))
}

/// Prints a line of the test's output.
#[expect(clippy::print_stderr, reason = "tests report to standard error; the test runner shows it when they fail")]
pub fn say(line: &str) {
    eprintln!("{line}");
}
