//! What Docker refuses of a `--mount`, and the options that a tmpfs gets from one.

use crate::binds;
use shoal_api_types::mount::{Mount, MountType};

pub fn bad(mount: &Mount, why: impl std::fmt::Display) -> String {
    format!("invalid mount config for type {:?}: {why}", mount.kind.as_str())
}

/// In Docker's words and its order.
pub fn check(mount: &Mount) -> Result<(), String> {
    let kind = &mount.kind;
    let extra = |field: &str| bad(mount, format!("field {field} must not be specified"));
    for (there, field, of) in [
        (mount.bind_options.is_some(), "BindOptions", MountType::Bind),
        (mount.volume_options.is_some(), "VolumeOptions", MountType::Volume),
        (mount.tmpfs_options.is_some(), "TmpfsOptions", MountType::Tmpfs),
    ] {
        if there && *kind != of && !matches!(kind, MountType::Unset | MountType::Other(_)) {
            return Err(format!(
                "{field} must not be specified on mount type {:?}",
                kind.as_str()
            ));
        }
    }
    if mount.target.is_empty() {
        return Err(bad(mount, "field Target must not be empty"));
    }
    let absolute = |path: &str| match path.starts_with('/') {
        true => Ok(()),
        false => Err(bad(
            mount,
            format!("invalid mount path: '{path}' mount path must be absolute"),
        )),
    };
    if binds::clean(&mount.target) == "/" {
        return Err(bad(mount, "invalid specification: destination can't be '/'"));
    }
    absolute(&mount.target)?;
    if mount.image_options.is_some() && *kind != MountType::Image {
        return Err(extra("ImageOptions"));
    }
    let inside = |subpath: &str| match is_local(subpath) {
        true => Ok(()),
        false => Err(bad(mount, "subpath must be a relative path within the volume")),
    };
    match kind {
        MountType::Bind => {
            if mount.source.is_empty() {
                return Err(bad(mount, "field Source must not be empty"));
            }
            let word = mount.bind_options.as_ref().map(|o| o.propagation.as_str());
            if let Some(word) = word.filter(|w| !w.is_empty() && !binds::propagation_is_valid(w)) {
                return Err(bad(mount, format!("invalid propagation mode: {word}")));
            }
            absolute(&mount.source)
        }
        MountType::Volume => {
            let subpath = mount.volume_options.as_ref().map_or("", |o| &o.subpath);
            if mount.source.is_empty() && !subpath.is_empty() {
                return Err(bad(mount, "must not set Subpath when using anonymous volumes"));
            }
            if mount.source.is_empty() && mount.read_only {
                return Err(bad(
                    mount,
                    "must not set ReadOnly mode when using anonymous volumes",
                ));
            }
            inside(subpath)
        }
        MountType::Tmpfs if !mount.source.is_empty() => Err(extra("Source")),
        MountType::Tmpfs => {
            let options = mount.tmpfs_options.iter().flat_map(|o| o.options.iter());
            for option in options {
                match option.as_slice() {
                    [_] | [_, _] if is_tmpfs_option(option) => {}
                    [word] | [word, _] => return Err(bad(mount, format!("invalid option: {word}"))),
                    _ => return Err(bad(mount, "invalid option array length")),
                }
            }
            Ok(())
        }
        MountType::Image if mount.source.is_empty() => Err(bad(mount, "field Source must not be empty")),
        MountType::Image => inside(mount.image_options.as_ref().map_or("", |o| &o.subpath)),
        _ => Err(bad(mount, "mount type unknown")),
    }
}

/// Go's `filepath.IsLocal`, and nothing at all.
fn is_local(path: &str) -> bool {
    path.is_empty() || (!path.starts_with('/') && binds::clean(path).split('/').next() != Some(".."))
}

/// One option of `--tmpfs`, as a name or a name and a value. A second one must not hide in it: deployers are confined by the name.
fn is_tmpfs_option(option: &[String]) -> bool {
    let is_word = |word: &String| !word.is_empty() && !word.contains([',', '=']);
    option.iter().all(is_word) && binds::tmpfs_options(&option.join("=")).is_ok()
}

pub fn typed_tmpfs(mount: &Mount) -> Result<Vec<String>, String> {
    let given = mount.tmpfs_options.iter().flat_map(|o| o.options.iter());
    let given = Vec::from_iter(given.map(|option| option.join("=")));
    let mut out = binds::tmpfs_options(&given.join(","))?;
    if mount.read_only {
        out.push("ro".into());
    }
    if let Some(options) = &mount.tmpfs_options {
        if options.size_bytes > 0 {
            out.push(format!("size={}", options.size_bytes));
        }
        if options.mode != 0 {
            out.push(format!("mode={:o}", options.mode));
        }
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_tmpfs_takes_the_options_of_the_flag_one_by_one() {
        let mount = |options| -> Mount {
            let mount = json!({"Type": "tmpfs", "Target": "/t", "TmpfsOptions": {"Options": options}});
            serde_json::from_value(mount).unwrap()
        };
        let owned = mount(json!([["exec"], ["uid", "1000"]]));
        assert_eq!(check(&owned), Ok(()));
        assert_eq!(
            typed_tmpfs(&owned).unwrap(),
            ["nosuid", "nodev", "exec", "uid=1000"]
        );
        for option in [
            json!(["uid", "0,dev"]),
            json!(["uid"]),
            json!([""]),
            json!(["lowerdir", "/"]),
        ] {
            assert!(check(&mount(json!([option]))).is_err(), "{option}");
        }
    }
}
