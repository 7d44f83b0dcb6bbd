//! Malformed names and documents: no parser panics.

use shoal_tests_mutate::mutations;

use crate::manifest::Document;
use crate::{ConfigFile, Digest, Platform, Reference};

fn text(input: &[u8]) -> String {
    String::from_utf8_lossy(input).into_owned()
}

const HEX: &str = "44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a";

#[test]
fn references_come_back_as_they_were_written() {
    let digest = format!("a/b@sha256:{HEX}");
    let seeds = [
        "busybox",
        "busybox:1.36",
        "localhost:5000/a/b:c",
        "[::1]:5000/x",
        "docker.io/library/x",
        &digest,
        HEX,
    ];
    mutations(&seeds, 6000, |input| {
        let Ok(reference) = Reference::parse(&text(input)) else {
            return;
        };
        let familiar = reference.familiar();
        // As in Docker, a path on the hub that begins like a host is read as one when the hub is not named.
        let first = familiar.split('/').next().unwrap_or_default();
        if reference.domain() == "docker.io" && (first.contains(['.', ':']) || first == "localhost") {
            return;
        }
        let again = Reference::parse(&familiar).unwrap_or_else(|e| panic!("{familiar}: {e}"));
        assert_eq!(again, reference, "{familiar}");
    });
    mutations(&[format!("sha256:{HEX}")], 3000, |input| {
        if let Ok(digest) = Digest::parse(&text(input)) {
            assert!(digest.hex().bytes().all(|b| b.is_ascii_hexdigit()) && digest.short().len() == 12);
        }
    });
}

#[test]
fn documents() {
    let manifest = format!(
        r#"{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":{{"mediaType":"application/vnd.oci.image.config.v1+json","digest":"sha256:{HEX}","size":2}},"layers":[{{"mediaType":"application/vnd.oci.image.layer.v1.tar+gzip","digest":"sha256:{HEX}","size":32,"annotations":{{"a":"b"}}}}]}}"#
    );
    let index = format!(
        r#"{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[{{"mediaType":"application/vnd.oci.image.manifest.v1+json","digest":"sha256:{HEX}","size":7,"platform":{{"architecture":"amd64","os":"linux","variant":"v1"}}}}]}}"#
    );
    mutations(&[manifest, index], 6000, |input| {
        for kind in ["", "application/vnd.oci.image.index.v1+json"] {
            if let Ok(Document::Index(index)) = Document::parse(input, kind) {
                index.select(&Platform::host());
            }
        }
    });
    let config = format!(
        r#"{{"architecture":"amd64","os":"linux","created":"2024-01-01T00:00:00Z","config":{{"Env":["A=b"],"Cmd":["sh"],"ExposedPorts":{{"80/tcp":{{}}}},"Healthcheck":{{"Test":["NONE"]}}}},"rootfs":{{"type":"layers","diff_ids":["sha256:{HEX}"]}},"history":[{{"created_by":"x","empty_layer":true}}]}}"#
    );
    mutations(&[config], 4000, |input| {
        if let Ok(config) = ConfigFile::parse(input) {
            config.created_unix();
        }
    });
}
