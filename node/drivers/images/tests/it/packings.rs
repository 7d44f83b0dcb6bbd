//! Archives as others pack them, and what they put beside images.

use std::fs;
use std::io::{Cursor, Write};

use base64::Engine as _;
use serde_json::json;
use shoal_node_drivers_images::{Error, Images, Sink};

use crate::registry::{Layer, OCI, Registry, digest_of};
use crate::{archive, directory, file, import, open};

/// A tar with `who`, in which stands `hello`, as `xz -0` packs it.
const XZ: &str = "/Td6WFoAAATm1rRGAgAhAQwAAACPmEGc4Af/AD9dADuaCjvvO64zb4vY1ZzAQZznGBsccNaFFqJQz7A/EheCz4IQCbTmfP8GU95PeBR2i7IhZ8/RTG2UqaVJwcgDAAAArgIRK2LdfoQAAVuAEAAAAOTL40SxxGf7AgAAAAAEWVo=";

async fn load(images: &Images, tar: Vec<u8>) -> Result<Vec<String>, Error> {
    let source = crate::coming(Cursor::new(tar));
    images.load(source, true, Vec::new(), &Sink::none()).await
}

fn bzip2(plain: &[u8]) -> Vec<u8> {
    let mut packed = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    packed.write_all(plain).expect("bzip2");
    packed.finish().expect("bzip2")
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn root_file_systems_and_images_may_be_packed_with_xz_and_bzip2() {
    let root = tempfile::tempdir().expect("dir");
    let images = open(root.path());
    let xz = base64::engine::general_purpose::STANDARD
        .decode(XZ)
        .expect("base64");
    let plain = archive(&[file("who", b"hello")]);
    for (name, packed) in [("xz", xz), ("bz", bzip2(&plain))] {
        import(&images, packed, name).await;
        let image = images.get(name).expect(name);
        assert_eq!(fs::read(image.lower[0].join("who")).expect(name), b"hello");
        // No image may have such a layer: others must be able to read what is saved and pushed.
        let mut saved = Vec::new();
        let tar = images.save(&[name.to_owned()], &[]).expect("save");
        tokio::io::AsyncReadExt::read_to_end(&mut crate::reading(tar), &mut saved)
            .await
            .expect("read");
        let text = String::from_utf8_lossy(&saved);
        assert!(
            text.contains("application/vnd.oci.image.layer.v1.tar\"")
                && !saved.windows(4).any(|w| w == b"\xfd7zX")
        );
        images.remove(name, true, false, &[]).await.expect("remove");
        let unnamed = images
            .load_unnamed(crate::coming(Cursor::new(saved.clone())))
            .await;
        let id = unnamed.expect("load").remove(0);
        assert!(images.get(name).is_err());
        images.remove(&id, true, false, &[]).await.expect("remove");
        load(&images, bzip2(&saved)).await.expect("load");
        assert_eq!(images.get(name).expect(name).id, image.id);
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn what_is_no_image_in_a_layout_is_passed_over() {
    let mut registry = Registry::default();
    let layer = [Layer::gzip(archive(&[file("x", b"y")]))];
    let (id, mut image) = registry.image("a", "latest", OCI, "amd64", &layer);
    image["annotations"] = json!({"io.containerd.image.name": "docker.io/library/a:latest"});
    let config = registry.blob("a", b"{}".to_vec());
    let signature = json!({
        "schemaVersion": 2, "mediaType": OCI,
        "config": {"mediaType": "application/vnd.oci.image.config.v1+json", "digest": config, "size": 2},
        "layers": [{"mediaType": "application/vnd.dev.cosign.simplesigning.v1+json", "digest": config, "size": 2}],
    });
    let signature = registry.document("a", "signature", OCI, &signature);
    let other = json!({"mediaType": "application/xml", "digest": digest_of(b"<x/>"), "size": 4});
    let pack = |entries: serde_json::Value| {
        let index = json!({"schemaVersion": 2, "manifests": entries}).to_string();
        let mut tar = tar::Builder::new(Vec::new());
        let mut add = |path: String, data: &[u8]| {
            let mut header = tar::Header::new_gnu();
            header.set_size(data.len() as u64);
            header.set_mode(0o644);
            tar.append_data(&mut header, path, data).expect("append");
        };
        add("oci-layout".into(), br#"{"imageLayoutVersion": "1.0.0"}"#);
        add("index.json".into(), index.as_bytes());
        for (path, (_, data)) in &registry.content {
            if let Some((_, hex)) = path.split_once("sha256:") {
                add(format!("blobs/sha256/{hex}"), data);
            }
        }
        tar.into_inner().expect("tar")
    };
    let root = tempfile::tempdir().expect("dir");
    let images = open(root.path());
    let loaded = load(&images, pack(json!([other, signature, image])))
        .await
        .expect("load");
    assert_eq!(
        (loaded, images.get("a").expect("image").id),
        (vec![id.clone()], id)
    );
    // Alone, it is told what it is not.
    let error = load(&images, pack(json!([signature])))
        .await
        .expect_err("no image");
    assert!(
        error.to_string().contains("unsupported layer media type"),
        "{error}"
    );
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn directories_that_a_layer_does_not_list_stay_as_they_were() {
    use std::os::unix::fs::MetadataExt;
    let root = tempfile::tempdir().expect("dir");
    let mut below = archive(&[directory("tmp/")]);
    // As it lies in the header: the mode, and the sum over it.
    below[100..107].copy_from_slice(b"0001777");
    let sum: u32 = (0..512)
        .map(|at| {
            if (148..156).contains(&at) {
                32
            } else {
                u32::from(below[at])
            }
        })
        .sum();
    below[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    let layers = [
        Layer::gzip(below),
        Layer::gzip(archive(&[file("tmp/cache", b"x")])),
    ];
    let mut registry = Registry::default();
    registry.image("a", "latest", OCI, "amd64", &layers);
    let (address, _) = registry.serve();
    let images = open(root.path());
    let name = format!("{address}/a");
    crate::pull::pull(&images, &name, None).await.0.expect("pull");
    let top = images.get(&name).expect("image").lower[0].join("tmp");
    assert_eq!(fs::metadata(top).expect("there").mode() & 0o7777, 0o1777);
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_layer_may_hide_all_that_is_below_it() {
    let root = tempfile::tempdir().expect("dir");
    let layers = [
        Layer::gzip(archive(&[file("old", b"1")])),
        Layer::gzip(archive(&[file(".wh..wh..opq", b""), file("new", b"2")])),
        Layer::gzip(archive(&[file("more", b"3")])),
    ];
    let mut registry = Registry::default();
    registry.image("a", "latest", OCI, "amd64", &layers);
    let (address, _) = registry.serve();
    let images = open(root.path());
    let name = format!("{address}/a");
    crate::pull::pull(&images, &name, None).await.0.expect("pull");
    let seen = |images: &Images| images.get(&name).expect("image").lower.len();
    assert_eq!(
        (seen(&images), images.get(&name).expect("image").layers.len()),
        (2, 3)
    );
    drop(images);
    assert_eq!(seen(&open(root.path())), 2);
}
