//! `shoal build`.

use crate::builds::{Project, built, service};
use crate::cli::shoal;
use shoal_tests_conformance::Engine;

/// Exit code and standard error.
fn build(e: &Engine, project: &Project, args: &[&str]) -> (i32, String) {
    let folder = project.path().to_str().expect("a path");
    let (code, _, said) = shoal(e, &[&["build", folder], args].concat());
    (code, said)
}

#[test]
fn explain_says_why_each_step_ran() {
    let (e, project) = (Engine::start(), service());
    let (code, said) = build(&e, &project, &[]);
    assert_eq!(code, 0, "{said}");
    project.write("page.html", "<b>COUNT</b>\n");
    let (code, said) = build(&e, &project, &["-t", "web", "--explain"]);
    assert_eq!(code, 0, "{said}");
    let row = |step: &str| {
        said.lines()
            .find(|line| line.starts_with('[') && line.contains(step))
            .expect(&said)
    };
    assert!(row("RUN sort").contains("cached"), "{said}");
    assert!(row("COPY page.html").ends_with("content changed"), "{said}");
    assert!(said.ends_with("4 ran, 3 cached"), "{said}");
    assert_eq!(e.ok(&["run", "--rm", "web"]), "<b>3</b>");
}

#[test]
fn ignored_files_and_a_dockerfile_from_elsewhere_stay_out() {
    let e = Engine::start();
    let project = Project::new(&[
        (".dockerignore", "\u{feff}.*\r\nlogs\r\n!logs/kept\r\n"),
        (".env", "password"),
        ("logs/kept", ""),
        ("logs/old/dropped", ""),
        ("grüße", ""),
    ]);
    let elsewhere = Project::new(&[("recipe", "FROM shoaltest\nCOPY . /c\nCMD find /c | sort")]);
    let file = elsewhere.path().join("recipe").display().to_string();
    let (code, said) = build(&e, &project, &["-t", "ours", "-f", &file]);
    assert_eq!(code, 0, "{said}");
    built(&e, &project, &["-t", "dockers", "-f", &file]);
    for image in ["ours", "dockers"] {
        assert_eq!(
            e.ok(&["run", "--rm", image]),
            "/c\n/c/grüße\n/c/logs\n/c/logs/kept",
            "{image}"
        );
    }
}

#[test]
fn a_failure_shows_its_output_and_its_line() {
    let e = Engine::start();
    let project = Project::new(&[("Dockerfile", "FROM shoaltest\nRUN printf $((6 * 7))nd; exit 3\n")]);
    for mode in ["--progress=plain", "--progress=tty", "--quiet"] {
        let (code, said) = build(&e, &project, &[mode]);
        assert_eq!(code, 1, "{said}");
        for part in ["42nd", ">   2 | RUN printf", "code: 3", "docker run --rm -it"] {
            assert!(said.contains(part), "{mode}: no {part} in {said}");
        }
    }
    project.write("Dockerfile", "FROM shoaltest\n\nRUM true\n");
    let (_, said) = build(&e, &project, &[]);
    assert!(said.contains(">   3 | RUM true"), "{said}");
    let (code, said) = build(&e, &project, &["--secret", "id=a"]);
    assert!(code == 1 && said.contains("use `docker build`"), "{said}");
}
