//! The configuration of this crate's property tests.

use proptest::test_runner::{Config, RngSeed};

/// Every run tries the same cases. `proptest!` applies `PROPTEST_RNG_SEED` and `PROPTEST_CASES` on top of this.
pub fn config() -> Config {
    Config {
        rng_seed: RngSeed::Fixed(7),
        ..Config::with_cases(256)
    }
}
