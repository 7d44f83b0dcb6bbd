//! Linker settings for `shoald`: its layout in memory, and running on older distributions than the one that builds it.
//!
//! `-z pack-relative-relocs` is left out on purpose: it needs glibc 2.36, and Ubuntu 22.04 has 2.35.

#[path = "../../deploy/stamp.rs"]
mod stamp;

use std::path::Path;
use std::{env, fs};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    stamp::commit();
    println!("cargo:rerun-if-changed=build.rs");
    // What runs once at start (RocksDB's static constructors above all) and what hardly ever runs lie apart from the
    // rest, instead of one function here and there: 2.5 MiB fewer pages of an idle daemon's program. Only lld knows this.
    println!("cargo:rustc-link-arg-bins=-Wl,-z,keep-text-section-prefix");
    if env::var("PROFILE")? == "release" {
        println!("cargo:rerun-if-changed=function-order.txt");
        let script = Path::new(&env::var("OUT_DIR")?).join("function-order.ld");
        fs::write(&script, linker_script(&fs::read_to_string("function-order.txt")?))?;
        println!("cargo:rustc-link-arg-bins=-T{}", script.display());
    }

    println!("cargo:rerun-if-changed=old_libstdcxx.cc");
    let mut compiler = cc::Build::new();
    for object in compiler
        .cpp(true)
        .file("old_libstdcxx.cc")
        .compile_intermediates()
    {
        println!("cargo:rustc-link-arg-bins={}", object.display());
    }
    Ok(())
}

/// Links the functions of each paragraph of `order` next to each other. The kernel maps at least 64 KiB around each function
/// that runs, so scattered ones make most of the program resident. A pattern that matches nothing does no harm.
fn linker_script(order: &str) -> String {
    let mut groups = String::new();
    for paragraph in order.replace('\r', "").split("\n\n") {
        let patterns = paragraph.lines().filter(|line| !line.starts_with('#'));
        let sections: String = patterns.map(|pattern| format!(".text.{pattern}\n")).collect();
        if !sections.is_empty() {
            groups += &format!("*({sections})\n");
        }
    }
    format!("SECTIONS {{ .text.ordered : {{\n{groups}}} }} INSERT BEFORE .text;\n")
}
