//! `deploy/build-env`, with stand-ins for cargo and the compiler.

use std::process::Command;

#[test]
fn a_failed_compilation_caches_no_rocksdb() {
    let script = r#"
        SHOAL_CACHE=$(mktemp -d) && trap 'rm -r "$SHOAL_CACHE"' EXIT
        unset CARGO_TARGET_DIR
        . deploy/build-env
        sources=$SHOAL_CACHE/librocksdb-sys-0
        mkdir "$sources" && printf '%s\n' a.cc b.cc >"$sources/rocksdb_lib_sources.txt"
        cargo() { echo "\"manifest_path\":\"$sources/Cargo.toml\""; }
        works() { touch "${@: -1}"; }
        breaks() { [[ $* != *unit00.cc* && $* != */b.cc* ]] && works "$@"; }
        export -f works breaks
        for compiler in breaks works; do
            rocksdb $compiler >&2
            echo "$? $(find "$SHOAL_CACHE" -name librocksdb.a | wc -l)"
        done"#;
    let output = Command::new("bash")
        .args(["-c", script])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .output()
        .expect("bash");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "1 0\n0 1\n",
        "{output:?}"
    );
}
