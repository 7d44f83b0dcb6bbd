//! Deploys of changing projects into a volume that a task changes too.

use shoal_node_seeding::{Seed, apply, warning};
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

struct Volume(TempDir);

/// `files` is `PATH=TEXT` with spaces between them; `~` in a text stands for a zero byte.
fn write(top: &Path, files: &str) {
    for (path, text) in files.split_whitespace().filter_map(|file| file.split_once('=')) {
        let path = top.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text.replace('~', "\0")).unwrap();
    }
}

fn list(top: &Path, prefix: &str) -> Vec<String> {
    let mut all = Vec::new();
    for entry in fs::read_dir(top).unwrap().map(Result::unwrap) {
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        match fs::read_to_string(entry.path()) {
            Ok(text) => all.push(format!("{name}={}", text.replace('\0', "~"))),
            Err(_) => all.extend(list(&entry.path(), &format!("{name}/"))),
        }
    }
    all.sort();
    all
}

impl Volume {
    fn new() -> Self {
        Volume(tempfile::tempdir().unwrap())
    }

    fn path(&self, inside: &str) -> PathBuf {
        self.0.path().join("files").join(inside)
    }

    fn seed(&self, subpath: &str, version: &str, fill: impl Fn(&Path)) -> String {
        let layer = tempfile::tempdir().unwrap();
        fill(&layer.path().join("files"));
        let seed = Seed {
            subpath: subpath.into(),
            version: version.into(),
            layer: (version != "none").then(|| layer.path().into()),
            ignored: Vec::new(),
        };
        apply(self.0.path(), &seed).unwrap();
        warning(self.0.path(), subpath).unwrap_or_default()
    }

    fn deploy_at(&self, subpath: &str, files: &str) -> String {
        self.seed(subpath, files, |top| {
            fs::create_dir(top).unwrap();
            write(top, files);
        })
    }

    fn deploy(&self, files: &str) -> String {
        self.deploy_at("files", files)
    }

    fn task_writes(&self, files: &str) {
        write(&self.path(""), files);
    }

    fn files(&self) -> String {
        list(&self.path(""), "").join(" ")
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_missing_folder_is_empty_and_changes_nothing_later() {
    let volume = Volume::new();
    volume.deploy("none");
    assert_eq!(fs::read_dir(volume.path("")).unwrap().count(), 0);
    volume.deploy("a=1");
    volume.deploy("none");
    assert_eq!(volume.files(), "a=1");
}

#[test]
fn deploys_and_rollbacks_keep_what_tasks_did() {
    let volume = Volume::new();
    let first = "a=1 changed=1 deleted=1 old/x=1 removed=1";
    assert_eq!(volume.deploy(first), "");
    volume.task_writes("changed=task own=task");
    fs::remove_file(volume.path("deleted")).unwrap();
    let warned = volume.deploy("a=2 changed=2 deleted=2 new/x=2 own=2");
    assert_eq!(volume.files(), "a=2 changed=task new/x=2 own=task");
    assert!(
        warned.contains("changed, deleted, own were not applied"),
        "{warned}"
    );
    assert!(volume.0.path().join(".shoal/withdrawn/files/removed").exists());
    volume.deploy("a=3");
    volume.deploy(first);
    assert_eq!(volume.files(), "a=1 changed=task old/x=1 own=task removed=1");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn two_databases_are_never_mixed() {
    for (sent, written, other) in [
        (
            "control=~1 table=~1",
            "control=~task",
            "control=~2 table=~2 more=~2",
        ),
        ("none", "control=~task", "control=~2 conf=2"),
        ("none", "CURRENT=5 5.ldb=~task", "CURRENT=7 7.ldb=~2"),
    ] {
        let volume = Volume::new();
        volume.deploy(sent);
        volume.task_writes(written);
        let before = volume.files();
        assert!(volume.deploy(other).starts_with("none of the project's changes"));
        assert_eq!(volume.files(), before);
    }
}

#[test]
fn no_binary_file_joins_a_database_that_a_task_changed() {
    let volume = Volume::new();
    volume.deploy("db=~1");
    volume.task_writes("db=~task");
    let before = volume.files();
    assert!(volume.deploy("db=~1 db-wal=~2").contains("db-wal"));
    assert_eq!(volume.files(), before);
}

#[test]
fn a_checkout_without_the_data_deletes_none() {
    for (sent, written, other) in [
        ("a=1 b=~1", "", ""),
        ("a=1 b=~1", "", ".gitkeep="),
        ("app=1 data/a=1 data/b/c=~1", "data/b/d=task", "app=1"),
        ("README=1 photo=~1", "other=~task", "README=1"),
        ("README=1 control=~1 base/table=~1", "control=~task", "README=1"),
    ] {
        let volume = Volume::new();
        volume.deploy(sent);
        volume.task_writes(written);
        let before = volume.files();
        assert_ne!(volume.deploy(other), "");
        assert_eq!(volume.files().replace(".gitkeep= ", ""), before);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn nested_binds_share_files_in_either_order() {
    let volume = Volume::new();
    volume.deploy_at("files/data", "none");
    volume.deploy_at("files/conf", "c=1");
    volume.deploy("app=1 conf/c=1");
    assert!(volume.path("data").is_dir(), "a task has it mounted");
    volume.deploy("app=2 conf/c=2");
    assert_eq!(volume.deploy_at("files/conf", "c=2"), "");
    assert_eq!(volume.files(), "app=2 conf/c=2");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_file_replaces_the_folder_made_in_its_absence() {
    let volume = Volume::new();
    volume.deploy("none");
    for text in ["1", "2"] {
        volume.seed("files", text, |top| fs::write(top, text).unwrap());
        assert_eq!(fs::read_to_string(volume.0.path().join("files")).unwrap(), text);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn owners_arrive_and_those_that_a_task_set_stay() {
    let volume = Volume::new();
    let deploy = |text: &str, uid| {
        volume.seed("files", text, |top| {
            write(top, &format!("a={text} b={text}"));
            for name in ["", "a", "b"] {
                chown(top.join(name), Some(uid), Some(uid)).unwrap();
            }
            fs::set_permissions(top.join("a"), fs::Permissions::from_mode(0o600)).unwrap();
        });
        ["", "a", "b"].map(|name| volume.path(name).metadata().unwrap().uid())
    };
    assert_eq!(deploy("1", 70), [70, 70, 70]);
    assert_eq!(volume.path("a").metadata().unwrap().mode() & 0o7777, 0o600);
    chown(volume.path("b"), Some(5), None).unwrap();
    volume.task_writes("own=task");
    assert_eq!(deploy("2", 71), [70, 71, 5]);
    assert_eq!(volume.files(), "a=2 b=2 own=task");
}

#[test]
fn a_link_of_a_task_is_not_followed() {
    let (volume, outside) = (Volume::new(), tempfile::tempdir().unwrap());
    write(outside.path(), "x=1");
    volume.deploy("d/x=1");
    fs::remove_dir_all(volume.path("d")).unwrap();
    symlink(outside.path(), volume.path("d")).unwrap();
    volume.deploy("d/x=2 d/y=2");
    assert_eq!(list(outside.path(), ""), ["x=1"]);
}

#[test]
fn an_interrupted_update_is_not_taken_for_a_task() {
    let volume = Volume::new();
    let state = volume.0.path().join(".shoal/sent.json");
    let entries =
        || serde_json::from_slice::<serde_json::Value>(&fs::read(&state).unwrap()).unwrap()["entries"].take();
    volume.deploy("a=1 b=1");
    let old = entries();
    volume.deploy("a=2 b=2");
    // As if the daemon had died between the two files.
    fs::write(
        &state,
        serde_json::json!({"entries": old, "pending": entries()}).to_string(),
    )
    .unwrap();
    volume.task_writes("b=1");
    assert_eq!(volume.deploy("a=3 b=3"), "");
    assert_eq!(volume.files(), "a=3 b=3");
}

#[test]
fn data_beside_the_folder_stops_the_start() {
    let volume = Volume::new();
    write(volume.0.path(), "PG_VERSION=15");
    let seed = Seed {
        subpath: "files".into(),
        version: "none".into(),
        layer: None,
        ignored: Vec::new(),
    };
    let refusal = apply(volume.0.path(), &seed).unwrap_err().to_string();
    assert!(refusal.contains("PG_VERSION"), "{refusal}");
}
