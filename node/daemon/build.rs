//! Linker settings for `shoald`: its layout in memory, and running on older distributions than the one that builds it.
//!
//! `-z pack-relative-relocs` is left out on purpose: it needs glibc 2.36, and Ubuntu 22.04 has 2.35.

#[path = "../../deploy/stamp.rs"]
mod stamp;

fn main() {
    stamp::commit();
    println!("cargo:rerun-if-changed=build.rs");
    // What runs once at start (RocksDB's static constructors above all) and what hardly ever runs lie apart from the
    // rest, instead of one function here and there: 2.5 MiB fewer pages of an idle daemon's program. Only lld knows this.
    println!("cargo:rustc-link-arg-bins=-Wl,-z,keep-text-section-prefix");

    println!("cargo:rerun-if-changed=old_libstdcxx.cc");
    let mut compiler = cc::Build::new();
    for object in compiler
        .cpp(true)
        .file("old_libstdcxx.cc")
        .compile_intermediates()
    {
        println!("cargo:rustc-link-arg-bins={}", object.display());
    }
}
