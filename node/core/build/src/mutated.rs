//! Dockerfiles and patterns made wrong: they are refused or built, and nothing panics or takes long.

use crate::stories::{build, known_images};
use crate::*;
use shoal_tests_mutate::mutations;

/// This thread's CPU time, which other tests do not add to.
fn cpu_seconds() -> u64 {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").expect("procfs");
    let (_, fields) = stat.rsplit_once(") ").expect("a name");
    // utime and stime, in ticks of 10 ms.
    let ticks = fields.split(' ').skip(11).take(2);
    ticks.map(|n| n.parse::<u64>().expect("ticks")).sum::<u64>() / 100
}

fn options() -> Options {
    let args = [("VERSION", "1.2"), ("HTTP_PROXY", "http://p")];
    Options {
        args: args
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
        build_platform: Platform::new("linux", "amd64", ""),
        ..Options::default()
    }
}

#[test]
fn dockerfiles() {
    let stories = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("stories");
    let mut seeds = vec!["#syntax=docker/dockerfile:1\nFROM base AS a\nRUN <<EOF\nx\nEOF\n".to_owned()];
    for entry in std::fs::read_dir(stories).expect("stories") {
        let text = std::fs::read_to_string(entry.expect("an entry").path()).expect("a story");
        let dockerfiles = text
            .split("\n====\n")
            .filter_map(|block| block.split("\n----").next().map(String::from));
        seeds.extend(dockerfiles);
    }
    seeds.sort();
    let images = known_images();
    let options = options();
    mutations(&seeds, 8000, |input| {
        if let Ok(graph) = build(input, &options, &images) {
            for step in &graph.steps {
                assert!(step.parent.is_none_or(|parent| parent < step.id));
                let inputs = vec![String::from("x"); step.inputs.len()];
                let one = key(step, None, &inputs);
                assert!(explain(&one, &one).is_empty());
            }
        }
        let stages = stages_to_check("Dockerfile", input, &options);
        check(
            "Dockerfile",
            input,
            stages.and_then(crate::answers::without_images),
        );
    });
}

#[test]
fn patterns_remotes_and_modes() {
    mutations(&["a/*.md\n!b/**/[a-z]\\*\n# c", "/x/../y", "**"], 800, |input| {
        if let Ok(patterns) = Patterns::parse(input) {
            patterns.exclude("a/b/c.md");
            patterns.exclude_all_below("a");
        }
    });
    mutations(
        &["https://h/a.git?ref=x#b:c", "git@h:a/b", "http://h/%2e%2e"],
        4000,
        |input| {
            let text = String::from_utf8_lossy(input);
            if let Ok(Some(Remote::Url(url))) = Remote::parse(&text) {
                assert!(!url.name.contains('/') && !matches!(&*url.name, "" | "." | ".."));
            }
        },
    );
    mutations(&["u=rwX,go=rX", "0755", "a+st,g=u-w"], 3000, |input| {
        if let Ok(mode) = Mode::parse(&String::from_utf8_lossy(input)) {
            assert!(mode.apply(0o644, false) <= 0o7777);
        }
    });
}

#[test]
fn large_dockerfiles_are_refused_or_quick() {
    let images = known_images();
    let start = cpu_seconds();
    let refused = |text: String| {
        build(text.as_bytes(), &options(), &images)
            .expect_err("too large")
            .to_string()
    };
    assert!(refused("RUN x\n".repeat(1 << 20)).contains("the limit is 2048 KiB"));
    assert!(refused("FROM base\n".repeat(2000)).contains("more than 1000 stages"));
    assert!(refused(format!("FROM base\n{}", "ENV A=$A$A.\n".repeat(64))).contains("grows to more than"));
    let grown = format!(
        "FROM base\nENV A={}\n{}",
        "x".repeat(400_000),
        "ENV B=$A\nENV B=\nRUN x\n".repeat(490)
    );
    assert!(refused(grown).contains("MiB of text"));
    let many = format!("FROM base\n{}", "ONBUILD RUN x\n".repeat(2000)) + " AS a\n";
    assert!(build(many.replace(" AS a", "").as_bytes(), &options(), &images).is_ok());
    assert!(refused(format!("FROM base\n{}", "RUN x\n".repeat(500))).contains("more than 500 layers"));
    let stage = "ARG V\nENV A=1\nRUN echo $A \\\n  b\n".repeat(300);
    let steps = format!("FROM base AS s0\n{stage}")
        + &(1..10)
            .map(|n| format!("FROM base AS s{n}\nCOPY --from=s{} /a /a\n{stage}", n - 1))
            .collect::<Vec<_>>()
            .concat();
    let graph = build(steps.as_bytes(), &options(), &images).expect("long and ordinary");
    assert_eq!(graph.steps.len(), 3010);
    let used = cpu_seconds() - start;
    assert!(used < 20, "{used} s of CPU time");
}

#[test]
fn dockerfiles_at_the_limits_are_laid_out() {
    let lines =
        |count: usize, line: &dyn Fn(usize) -> String| (0..count).map(|n| line(n) + "\n").collect::<String>();
    let mounts: String = (0..998)
        .map(|n| format!("--mount=from=s{n},target=/{n} "))
        .collect();
    let large_base = "FROM base AS s\n".to_owned() + &lines(8000, &|n| format!("ENV V{n}=$UNDEFINED{n}"));
    let fan_out = large_base + &lines(998, &|n| format!("FROM s AS s{n}")) + "FROM s\nRUN " + &mounts + "x\n";
    let global_args = lines(4000, &|n| format!("ARG V{n}=1"))
        + "FROM base AS s0\n"
        + &lines(999, &|n| format!("FROM s{n} AS s{}", n + 1))
        + &lines(4000, &|n| format!("ARG V{n}"))
        + "RUN x\n";
    for text in [fan_out, global_args] {
        let graph = build(text.as_bytes(), &options(), &known_images()).expect("within the limits");
        assert_eq!(graph.steps.len(), 2);
    }
}

#[test]
fn one_instruction_cannot_grow_without_bound() {
    let large = format!("FROM base\nENV A={}\n", "x".repeat(400_000));
    for (instruction, limit) in [
        (format!("LABEL {}", "a=$A ".repeat(100_000)), "more than 16 MiB"),
        (
            format!("EXPOSE {}", "1-65535 ".repeat(100_000)),
            "more than 196608 ports",
        ),
    ] {
        let refused = build(
            (large.clone() + &instruction).as_bytes(),
            &options(),
            &known_images(),
        );
        assert!(refused.expect_err(limit).message.contains(limit));
    }
}
