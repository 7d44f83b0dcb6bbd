//! Runs generated command lines with Docker's CLI and with Shoal's `docker` stand-in against one daemon, and compares
//! exit statuses, standard output, and the objects and files that remain.
//!
//! `SHOAL_CASES=REGEX` limits `all_command_lines_agree` to the cases whose `GROUP: LINE` matches. `SHOAL_SEED` picks another sample.

mod case;
mod differences;
mod formats;
mod generate;
mod lab;
mod objects;
mod transcript;

use case::Case;
use lab::Lab;
use objects::Objects;
use rand::SeedableRng;
use rand::seq::SliceRandom;
use std::collections::BTreeMap;

const SAMPLE_SIZE: usize = 70;

fn cases() -> Vec<Case> {
    generate::cases().into_iter().chain(formats::cases()).collect()
}

/// Returns the number of cases that agree without any rule of `differences.txt`.
fn compare(mut cases: Vec<Case>) -> usize {
    assert!(!cases.is_empty(), "no case is selected");
    let (lab, rules) = (Lab::start(), differences::rules());
    let objects = Objects::new(&lab.engine, &lab.image);
    let (mut equal, mut failed, mut excused) = (0, 0, BTreeMap::<&str, usize>::new());
    cases.sort_by_key(|case| !case.writes);
    let first_reader = cases.iter().position(|case| !case.writes);
    for (index, case) in cases.iter().enumerate() {
        if Some(index) == first_reader {
            lab.set_up("create_fixture");
        }
        let [theirs, ours] = lab
            .clients
            .each_ref()
            .map(|client| lab.run(&objects, client, case));
        if theirs.0 == ours.0 {
            equal += 1;
            continue;
        }
        let mut transcripts = [theirs.0, ours.0];
        let kinds = differences::excuse(&rules, &case.title(), &mut transcripts);
        if transcripts[0] == transcripts[1] {
            kinds
                .into_iter()
                .for_each(|kind| *excused.entry(kind).or_default() += 1);
            continue;
        }
        failed += 1;
        println!("DIFFERS {}", case.title());
        print_surplus("docker", &transcripts[0], &transcripts[1], &theirs.1);
        print_surplus("shoal ", &transcripts[1], &transcripts[0], &ours.1);
    }
    println!(
        "{} lines: {equal} equal, {failed} failed; known differences: {excused:?}",
        cases.len()
    );
    assert_eq!(failed, 0);
    equal
}

/// Prints the first lines that only `own` has. A case without any differs in the order of its output.
fn print_surplus(client: &str, own: &str, other: &str, errors: &str) {
    let mut surplus: Vec<&str> = own.lines().collect();
    for line in other.lines() {
        if let Some(at) = surplus.iter().position(|own| *own == line) {
            surplus.remove(at);
        }
    }
    for line in surplus.iter().take(8) {
        println!("  {client} {line:.200}");
    }
    if let Some(line) = errors.lines().find(|line| !line.is_empty()) {
        println!("  {client} ({line:.160})");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_sample_of_command_lines_agrees() {
    let seed = std::env::var("SHOAL_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (mut chosen, mut others): (Vec<_>, Vec<_>) =
        cases().into_iter().partition(|case| case.group == "always");
    others.retain(|case| case.group != "slow");
    others.shuffle(&mut rand_chacha::ChaCha8Rng::seed_from_u64(seed));
    chosen.extend(others.into_iter().take(SAMPLE_SIZE));
    compare(chosen);
}

#[test]
#[ignore = "takes minutes"]
fn all_command_lines_agree() {
    let pattern = std::env::var("SHOAL_CASES").unwrap_or_default();
    let selected = regex::Regex::new(&pattern).unwrap();
    let equal = compare(
        cases()
            .into_iter()
            .filter(|case| selected.is_match(&case.title()))
            .collect(),
    );
    assert!(equal >= 1000 || !pattern.is_empty());
}
