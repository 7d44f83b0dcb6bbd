//! What a node reports to a manager that looks for data.

use crate::Node;
use shoal_node_core_host::binds;
use shoal_node_core_host::task::volumes::generated_name;
use shoal_node_drivers_volumes::Mark;
use shoal_raft_objects::{FoundVolume, VolumeQuery};
use std::io::{Read, Write};
use std::os::unix::net::UnixListener;
use std::time::Duration;

fn query(names: &[&str]) -> VolumeQuery {
    VolumeQuery {
        names: names.iter().map(|name| name.to_string()).collect(),
        services: vec!["db".into()],
        ..VolumeQuery::default()
    }
}

fn described(found: &FoundVolume) -> String {
    let flags = [
        (found.external, " external"),
        (found.outgoing, " outgoing"),
        (found.empty, " empty"),
    ];
    let flags: String = flags
        .iter()
        .filter(|(is_set, _)| *is_set)
        .map(|(_, word)| *word)
        .collect();
    format!("{}{flags} {:?}", found.name, found.writers)
}

/// Responds to `VolumeDriver.List` with `list`, or never.
fn plugin(node: &Node, name: &str, list: Option<&'static str>) {
    let listener = UnixListener::bind(node.dir.path().join(format!("{name}.sock"))).unwrap();
    std::thread::spawn(move || {
        let mut open = Vec::new();
        for mut connection in listener.incoming().flatten() {
            let mut request = [0; 4096];
            let length = connection.read(&mut request).unwrap();
            let body = match String::from_utf8_lossy(&request[..length]).contains("Plugin.Activate") {
                true => Some(r#"{"Implements": ["VolumeDriver"]}"#),
                false => list,
            };
            if let Some(body) = body {
                let head = format!(
                    "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
                    body.len()
                );
                connection.write_all((head + body).as_bytes()).unwrap();
            }
            open.push(connection);
        }
    });
}

#[tokio::test]
async fn each_kind_of_volume_is_reported_with_its_writers() {
    let node = Node::new();
    let path = node.dir.path().join("folder").display().to_string();
    std::fs::create_dir_all(format!("{path}/below")).unwrap();
    let (own, other) = (generated_name("db", 3, "/d"), generated_name("web", 1, "/d"));
    for name in ["data", "incoming", "outgoing", "unasked", "deleted", &own, &other] {
        node.create(name, &[], &[]).await;
    }
    node.create("nfs", &[], &[("type", "nfs"), ("device", ":/export")])
        .await;
    node.create(
        "bound",
        &[],
        &[("type", "none"), ("o", "bind"), ("device", &path)],
    )
    .await;
    node.write("data", "x");
    std::fs::remove_dir(node.table.path("deleted")).unwrap();
    let mark = |name, mark| node.table.driver().set_mark(name, Some(mark)).unwrap();
    mark("incoming", Mark::Incoming("m".into()));
    mark("outgoing", Mark::Outgoing("m".into()));
    node.run("compose-db", false, "data", true);
    node.run("task", true, "data", true);
    node.run("reader", false, "data", false);
    node.run("nested", false, &format!("{path}/below"), true);
    node.run("monitor", false, "/", true);

    let missing = format!("{path}/missing");
    let names = [
        "data", "incoming", "outgoing", "deleted", "nfs", "bound", "none", &path, &missing,
    ];
    let found = node.volumes.survey(&query(&names)).await.unwrap();
    assert_eq!(
        found.iter().map(described).collect::<Vec<_>>(),
        [
            &format!(r#"{path} ["nested"]"#),
            "bound []",
            r#"data ["compose-db"]"#,
            &format!("{own} empty []"),
            "nfs external []",
            "outgoing outgoing empty []",
        ]
    );
    assert!(!found[0].identity.is_empty() && found[0].identity == found[1].identity);
}

#[tokio::test]
async fn a_silent_plugin_gives_an_error_instead_of_absence() {
    let node = Node::new();
    plugin(
        &node,
        "nas",
        Some(r#"{"Volumes": [{"Name": "shared"}, {"Name": "other"}]}"#),
    );
    let found = node.volumes.survey(&query(&["shared", "none"])).await.unwrap();
    assert_eq!(
        found.iter().map(described).collect::<Vec<_>>(),
        ["shared external []"]
    );
    node.create("data", &[], &[]).await;
    plugin(&node, "hung", None);
    let error = node.volumes.survey(&query(&["none"])).await.unwrap_err();
    assert!(error.message.contains("does not respond"), "{error}");
    assert_eq!(node.volumes.survey(&query(&["data"])).await.unwrap().len(), 1);
}

#[tokio::test]
async fn an_existing_volume_is_held_and_a_missing_one_named() {
    let node = Node::new();
    node.create("data", &[], &[]).await;
    let names = ["data".to_owned()];
    let (holds, missing) = node.volumes.hold_existing(&names).await.unwrap();
    assert_eq!(missing, None);
    assert!(node.table.remove_unused("data", "").await.is_err());
    drop(holds);
    node.table.remove_unused("data", "").await.unwrap();
    assert_eq!(
        node.volumes.hold_existing(&names).await.unwrap().1.as_deref(),
        Some("data")
    );
}

#[tokio::test]
async fn creations_and_removals_are_signalled_after_a_delay() {
    let node = Node::new();
    let mut changes = node.volumes.changes();
    node.create("data", &[], &[]).await;
    assert!(!changes.has_changed().unwrap());
    let limit = Duration::from_secs(10);
    tokio::time::timeout(limit, changes.changed())
        .await
        .unwrap()
        .unwrap();
    node.table.remove_unused("data", "").await.unwrap();
    tokio::time::timeout(limit, changes.changed())
        .await
        .unwrap()
        .unwrap();
}

#[test]
fn only_known_network_file_systems_are_external() {
    let table = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
                 2 1 0:40 / /mnt/nas rw - autofs systemd-1 rw\n\
                 3 2 0:41 / /mnt/nas rw shared:3 - nfs4 nas:/export rw\n\
                 4 1 0:42 / /mnt/gluster rw - fuse.glusterfs a:/v rw\n\
                 5 1 0:43 / /mnt/pool rw - fuse.mergerfs a:b rw\n";
    let paths = ["/mnt/nas/db", "/mnt/gluster", "/mnt/pool/db", "/mnt/nas2"];
    let on_network = paths.map(|path| binds::mounted_at(table, path).unwrap().is_network());
    assert_eq!(on_network, [true, true, false, false]);
}

#[test]
fn a_folder_that_reuses_an_inode_has_another_identity() {
    let (node, parent) = (Node::new(), tempfile::tempdir().unwrap());
    let path = parent.path().join("data");
    let [first, second] = [(); 2].map(|()| {
        std::fs::create_dir(&path).unwrap();
        let folder = node.table.open_folder(path.to_str().unwrap()).unwrap();
        let id = folder.unwrap().identity().id;
        std::fs::remove_dir(&path).unwrap();
        // Longer than a tick of the clock for file times.
        std::thread::sleep(std::time::Duration::from_millis(20));
        id
    });
    assert_ne!(first, second);
}
