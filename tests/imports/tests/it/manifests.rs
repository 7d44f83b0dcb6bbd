//! Keeps the manifests from compiling more than they need, and from hiding tests.

use shoal_tests_imports::metadata;
use std::fs;
use std::path::{Path, PathBuf};

fn read_sources(path: &Path, text: &mut String) {
    if path.extension().is_some_and(|extension| extension == "rs") {
        *text += &fs::read_to_string(path).unwrap();
    }
    for entry in fs::read_dir(path).into_iter().flatten() {
        read_sources(&entry.unwrap().path(), text);
    }
}

#[test]
fn crates_have_no_needless_test_programs_or_dev_dependencies() {
    let (metadata, mut wrong) = (metadata(), Vec::new());
    let packages = metadata["packages"].as_array().unwrap();
    for package in packages.iter().filter(|package| package["source"].is_null()) {
        let manifest = PathBuf::from(package["manifest_path"].as_str().unwrap());
        let mut sources = String::new();
        read_sources(&manifest.with_file_name("src"), &mut sources);

        let has_unit_tests = sources.contains("#[test]") || sources.contains("#[tokio::test");
        let mut targets = package["targets"].as_array().unwrap().iter();
        if has_unit_tests != targets.any(|target| target["test"] == true && target["kind"][0] != "test") {
            wrong.push(format!(
                "{}: set `test = {has_unit_tests}` in [lib]",
                manifest.display()
            ));
        }

        // Cargo itself reports the other kinds of unused dependencies.
        read_sources(&manifest.with_file_name("tests"), &mut sources);
        for dependency in package["dependencies"].as_array().unwrap() {
            let name = dependency["rename"]
                .as_str()
                .or(dependency["name"].as_str())
                .unwrap();
            let path = name.replace('-', "_");
            let is_used = ["::", "!", " as "]
                .iter()
                .any(|next| sources.contains(&format!("{path}{next}")));
            if dependency["kind"] == "dev" && !is_used {
                wrong.push(format!(
                    "{}: remove the unused dev-dependency {name}",
                    manifest.display()
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
