use crate::handshake::issue;
use shoal_node_drivers_certs::{Credentials, Error, Files, Lock, Root, UnlockKey};
use shoal_raft_objects::Role;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::time::SystemTime;

#[test]
fn what_was_saved_comes_back_and_only_root_may_read_it() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::new(dir.path().join("certificates"));
    assert!(files.load().unwrap().is_none());
    let root = Root::create(SystemTime::now()).unwrap();
    let issued = issue(&root, "n1", Role::Manager);
    files.save(&issued).unwrap();
    assert!(files.load().unwrap().unwrap() == issued);
    assert_eq!(
        Credentials::load(&files)
            .unwrap()
            .unwrap()
            .identity()
            .node
            .as_str(),
        "n1"
    );
    for entry in std::fs::read_dir(dir.path().join("certificates")).unwrap() {
        let entry = entry.unwrap();
        assert_eq!(
            entry.metadata().unwrap().permissions().mode() & 0o777,
            0o600,
            "{entry:?}"
        );
    }
    files.remove().unwrap();
    files.remove().unwrap();
    assert!(files.load().unwrap().is_none());
}

#[test]
fn sealed_files_open_with_their_last_key_only() {
    let dir = tempfile::tempdir().unwrap();
    let (files, restarted) = (Files::new(dir.path()), Files::new(dir.path()));
    let root = Root::create(SystemTime::now()).unwrap();
    files.save(&issue(&root, "n1", Role::Manager)).unwrap();
    let mut plain = std::fs::File::open(dir.path().join("swarm-node.pem")).unwrap();
    let (old, new) = (UnlockKey::generate(), UnlockKey::generate());
    for key in [&old, &new] {
        files.set_lock(Some(Lock::new(key.clone(), &[7; 32]))).unwrap();
    }
    let mut left = Vec::new();
    assert!(plain.read_to_end(&mut left).unwrap() > 0 && left.iter().all(|byte| *byte == 0));

    let renewed = issue(&root, "n1", Role::Manager);
    files.save(&renewed).unwrap();
    assert!(matches!(restarted.unlock(&old), Err(Error::WrongKey)));
    assert!(matches!(restarted.load(), Err(Error::Locked)));
    restarted.unlock(&UnlockKey::parse(&new.text()).unwrap()).unwrap();
    assert!(restarted.load().unwrap() == Some(renewed));
    assert_eq!(restarted.current_lock().unwrap().log_key(), &[7; 32]);

    // A demotion wins over a change of the key that comes late.
    files.save(&issue(&root, "n1", Role::Worker)).unwrap();
    files.set_lock(restarted.current_lock()).unwrap();
    assert!(Files::new(dir.path()).load().unwrap().is_some());
}
