use crate::cgroups::{self, Delegation};
use crate::{Host, Paths, User, UserDirectories, check, ids};
use std::path::Path;

/// Files with their contents, and the paths and programs that the user may use.
struct Fake<'a>(&'a [(&'a str, &'a str)], &'a [&'a str]);

impl Host for Fake<'_> {
    fn read(&self, path: &Path) -> Option<String> {
        Some(self.0.iter().find(|file| path == Path::new(file.0))?.1.into())
    }
    fn is_writable(&self, path: &Path) -> bool {
        self.1.iter().any(|usable| path == Path::new(usable))
    }
    fn has_program(&self, name: &str) -> bool {
        self.1.contains(&name)
    }
}

fn ann() -> User {
    User {
        name: "ann".into(),
        uid: 1000,
        gid: 100,
    }
}

#[test]
fn every_unmet_condition_has_a_fix() {
    let host = Fake(&[("/etc/subuid", "bob:100000:65536")], &[]);
    let found = check(&ann(), Path::new("/r"), "", &host);
    let fixes = [
        "uidmap",
        "--add-subuids 165536-231071 ann",
        "--add-subgids 100000-165535 ann",
        "passt",
        "chmod",
        "shoal-user-1000",
    ];
    assert_eq!(found.len(), fixes.len());
    for (problem, fix) in found.iter().zip(fixes) {
        assert!(problem.fix.contains(fix), "{problem}");
    }
}

#[test]
fn ranges_follow_the_user_without_overlaps() {
    let host = Fake(
        &[("/etc/subgid", "ann:5000:10\n1000:5000:10\n1000:9000:5\n100:1:1")],
        &[],
    );
    assert_eq!(
        ids::of_user(&ann(), &host).gids,
        ids::parse("0 100 1\n1 5000 10\n11 9000 5")
    );
}

#[test]
fn a_range_may_grow_but_not_move_or_shrink() {
    let keeps = |new| ids::keeps_owners(&ids::parse("1 5000 10"), &ids::parse(new));
    assert!(keeps("1 5000 20") && keeps("1 5000 10\n11 9000 5") && keeps("1 5000 4\n5 5004 6"));
    assert!(!keeps("1 5000 9") && !keeps("1 6000 10") && !keeps("1 9000 5\n6 5000 10"));
}

#[test]
fn systemd_is_preferred_to_an_owned_cgroup() {
    let files = [
        ("/sys/fs/cgroup/cgroup.controllers", ""),
        ("/proc/self/cgroup", "0::/a/daemon"),
    ];
    let find = |parent, usable: &[&str]| cgroups::find(1000, Path::new("/r"), parent, &Fake(&files, usable));
    let (own, systemd) = ("/sys/fs/cgroup/a", "/r/systemd/private");
    assert_eq!(find("", &[own, systemd]), Some(Delegation::Systemd));
    assert_eq!(find("", &[own]), Some(Delegation::V2(own.into())));
    assert_eq!(find("a", &[own, systemd]), Some(Delegation::V2(own.into())));
    assert_eq!(find("b", &["/sys/fs/cgroup/b"]), None);
}

#[test]
fn only_owned_v1_hierarchies_are_used() {
    let (freezer, memory) = (
        "/sys/fs/cgroup/freezer/shoal-user-1000",
        "/sys/fs/cgroup/memory/a",
    );
    let host = Fake(
        &[("/proc/self/cgroup", "3:freezer:/\n2:memory:/a\n1:pids:/\n0::/")],
        &[freezer, memory],
    );
    let trees = vec![
        ("freezer".into(), freezer.into()),
        ("memory".into(), memory.into()),
    ];
    assert_eq!(
        cgroups::find(1000, Path::new("/r"), "", &host),
        Some(Delegation::V1(trees))
    );
}

#[test]
fn the_runtime_directory_of_another_user_is_ignored() {
    let env = |name: &str| match name {
        "HOME" => Some("/h".to_owned()),
        "XDG_RUNTIME_DIR" => Some("/run/user/0".to_owned()),
        _ => Some("relative".to_owned()),
    };
    let paths = Paths::of_user(&UserDirectories::find(1000, env, |dir| dir.ends_with("1000")).unwrap());
    assert_eq!(paths.socket, Path::new("/run/user/1000/shoal/docker.sock"));
    assert_eq!(paths.data_root, Path::new("/h/.local/share/shoal"));
}

#[test]
fn mutated_files_cause_no_panic() {
    let seeds = [
        "ann:4294967290:5\n1000:1:4294967294",
        "0 1000 1\n4294967295 1 4294967295",
        "1:freezer:/a\n0::/",
    ];
    shoal_tests_mutate::mutations(&seeds, 2000, |bytes| {
        let text = &*String::from_utf8_lossy(bytes);
        check(
            &ann(),
            Path::new("/r"),
            "",
            &Fake(&[("/etc/subuid", text), ("/proc/self/cgroup", text)], &[]),
        );
        assert!(ids::keeps_owners(&ids::parse(text), &ids::parse(text)));
    });
}

#[test]
fn units_quote_paths_and_record_the_directories() {
    use crate::units::{other_directory, render};
    let mut directories = crate::UserDirectories {
        config: "/h/.config".into(),
        data: "/h/100% \"mine\"".into(),
        runtime: "/run/user/7".into(),
    };
    let [(_, daemon), (_, shutdown)] = render("/h/a $b/shoald".as_ref(), &directories, ".:/bin:");
    assert!(daemon.contains("ExecStart=\"/h/a $b/shoald\"\n") && daemon.contains("\"PATH=/bin\""));
    assert!(shutdown.contains("' \"/h/a $$b/shoald\"\n"));
    assert_eq!(other_directory(&daemon, &directories), None);
    directories.data = "/other".into();
    let installed = r#""XDG_DATA_HOME=/h/100%% \"mine\"""#;
    assert_eq!(other_directory(&daemon, &directories), Some(installed));
}
