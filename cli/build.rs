//! Records the commit for `shoal --version`, and generates the types for `--format`.

mod codegen;
#[path = "../deploy/stamp.rs"]
mod stamp;

use std::path::Path;

const API_TYPES: &str = "../api/types/src";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    stamp::commit();
    println!("cargo:rerun-if-changed={API_TYPES}");
    let output = Path::new(&std::env::var("OUT_DIR")?).join("api_types.rs");
    Ok(std::fs::write(output, codegen::generate(Path::new(API_TYPES))?)?)
}
