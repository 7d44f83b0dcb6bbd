use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use std::sync::Arc;

use shoal_node_core_image::Digest;
use shoal_node_core_image::manifest::{Descriptor, OCI_LAYER};
use shoal_node_drivers_store::records::FORMAT;
use shoal_node_drivers_store::state::LayerSync;
use shoal_node_drivers_store::unpack::CacheBudget;
use shoal_node_drivers_store::{BlobWriter, LayerId};

use super::records::ImageRecord;
use super::{ImageStore, Names};
use crate::images::now;

fn opened(root: &Path) -> Arc<ImageStore> {
    ImageStore::open(root, None).expect("store")
}

/// An image of one empty layer, as it is made. Returns its id and that of the layer.
fn image(store: &Arc<ImageStore>) -> (Digest, Digest) {
    let tar = [0; 1024];
    let diff_id = Digest::of(&tar);
    let raw = format!(
        r#"{{"os":"linux","architecture":"amd64","rootfs":{{"type":"layers","diff_ids":["{diff_id}"]}}}}"#
    );
    let id = store.put_blob(raw.as_bytes()).expect("blob");
    let mut writer = BlobWriter::new(store).expect("writer");
    writer.write_all(&tar).expect("write");
    writer.store(store, None).expect("blob");
    let blob = Descriptor::new(OCI_LAYER, diff_id.clone(), 1024);
    let chain = diff_id.clone();
    let layer = LayerId {
        diff_id,
        chain: chain.clone(),
        parent: None,
    };
    let layer = store.unpack(&blob, Some(&layer), &CacheBudget::default(), |_| {});
    store.register(layer.expect("unpack")).expect("register");
    let record = ImageRecord {
        format: FORMAT,
        id: id.clone(),
        manifest: Descriptor::new(OCI_LAYER, id.clone(), raw.len() as u64),
        layers: vec![chain.clone()],
        packed: Vec::new(),
        parent: None,
        added: now(),
        built: false,
    };
    let committed = store.commit(record, raw.into_bytes(), &Names::default());
    committed.expect("commit");
    (id, chain)
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn layer_that_the_disk_refused_is_never_marked_synced_and_stays_for_containers() {
    let folder = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).expect("dir");
    let store = opened(folder.path());
    let (id, chain) = image(&store);
    let layer = store.paths.layer(&chain);
    assert!(store.state.lock().add_snapshot("c1", Some(&chain)));
    let pending = match &store.state.lock().unsynced_layers[&chain] {
        LayerSync::Pending(pending) => pending.clone(),
        LayerSync::Refused | LayerSync::Deferred(_) => panic!("nobody refused it yet"),
    };
    let refused = Err(io::Error::other("refused"));
    store.mark_synced(vec![(chain.clone(), pending)], refused);
    for _ in 0..2 {
        assert!(
            store.sync_layers().is_err(),
            "a second sync says nothing about it"
        );
        assert!(!layer.join("layer.json").exists() && !layer.join("unsettled.json").exists());
        assert!(store.forget(&id).is_err(), "its container has nothing else");
    }
    let snapshot = store.paths.snapshots.join("c1");
    fs::create_dir(&snapshot).expect("dir");
    symlink(chain.as_str(), snapshot.join("base")).expect("base");
    let inode = || fs::metadata(layer.join("diff")).expect("layer").ino();
    let before = inode();
    drop(store);
    // It was whole, as is seen when it is unpacked again: the container has it still.
    let store = opened(folder.path());
    assert_eq!(inode(), before);
    store.sync_layers().expect("sync");
    assert!(layer.join("layer.json").exists());
}
