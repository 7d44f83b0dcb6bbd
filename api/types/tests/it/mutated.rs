//! Malformed patterns, durations and sizes must not cause a panic or a hang.

use shoal_api_types::{durations, glob, sizes};
use shoal_tests_mutate::mutations;

#[test]
fn a_name_matches_its_own_pattern_and_no_pattern_takes_for_ever() {
    let seeds = ["*.txt", "a[b-d]?\\*", "[^x]*y*z", "package*.json", "**/*"];
    mutations(&seeds, 5000, |input| {
        let text = String::from_utf8_lossy(input).replace('/', "");
        assert!(
            glob::matches(glob::escaped(&text).as_bytes(), text.as_bytes()),
            "{text:?}"
        );
        assert_eq!(glob::plain(glob::escaped(&text).as_bytes()), text.as_bytes());
        glob::matches(input, "a".repeat(200).as_bytes());
    });
}

#[test]
fn durations_and_sizes() {
    mutations(&["1h30m", "24h", "1.5s", "5µs", "-1.5GiB"], 3000, |input| {
        let text = String::from_utf8_lossy(input);
        let _ = durations::parse(&text).map(durations::format);
        let _ = sizes::bytes(&text).map(|bytes| sizes::human_size(bytes as f64));
    });
}
