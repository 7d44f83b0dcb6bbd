//! Turns `proto/*.proto` into Rust with a compiler that is itself a crate, so that no `protoc` is needed.

use std::path::PathBuf;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("proto");
    println!("cargo:rerun-if-changed={}", dir.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(&dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|e| e == "proto") {
            println!("cargo:rerun-if-changed={}", path.display());
            files.push(path);
        }
    }
    files.sort();
    let set = protox::compile(&files, [&dir])?;
    tonic_prost_build::configure()
        .bytes(".")
        .include_file("packages.rs")
        .compile_fds(set)?;
    Ok(())
}
