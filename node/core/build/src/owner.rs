//! The owner that `--chown` names, or USER for a WORKDIR. The rules differ from those for a process.

use shoal_node_core_host::users;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Owner {
    pub uid: u32,
    pub gid: u32,
    /// One for each unknown name. Such a user counts as root, and such a group as the user's own.
    pub warnings: Vec<String>,
}

/// The contents of /etc/passwd and /etc/group; empty if the file is missing.
#[derive(Clone, Copy, Debug)]
pub struct Accounts<'a> {
    pub passwd: &'a str,
    pub group: &'a str,
}

impl Owner {
    /// Whether `user[:group]` has a name that must be looked up in the image.
    pub fn needs_lookup(text: &str) -> bool {
        text.splitn(2, ':')
            .any(|part| !matches!(fixed_id(part), Ok(Some(_))))
    }

    /// BuildKit's rules. `accounts` is None in a stage without any layer, where a name is an error.
    pub fn resolve(text: &str, accounts: Option<Accounts<'_>>) -> Result<Owner, String> {
        let (user, group) = split(text);
        let mut warnings = Vec::new();
        let mut unknown = |kind: &str, name: &str, file: &str, id: u32| match accounts {
            Some(_) => {
                warnings.push(format!(
                    "{kind} {name} is not in {file}: using the {kind} ID {id}"
                ));
                Ok(id)
            }
            None => Err(format!("unable to find {kind} {name}: the stage has no {file}")),
        };
        let (uid, primary) = match find_user(user, accounts)? {
            Some(ids) => ids,
            None => (unknown("user", user, "/etc/passwd", 0)?, 0),
        };
        let gid = match group {
            None => primary,
            Some(group) => match find_group(group, accounts)? {
                Some(gid) => gid,
                None => unknown("group", group, "/etc/group", primary)?,
            },
        };
        Ok(Owner { uid, gid, warnings })
    }

    /// The classic builder's rules: an unknown name is an error, and a user alone also names the group.
    pub fn resolve_classic(text: &str, accounts: Option<Accounts<'_>>) -> Result<Owner, String> {
        let failed = |id: &str, kind: &str, name: &str| {
            format!(
                "unable to convert uid/gid chown string to host mapping: can't find {id} for {kind} {name}: no such {kind}: {name}"
            )
        };
        let (user, group) = split(text);
        let (uid, primary) = find_user(user, accounts)?.ok_or_else(|| failed("uid", "user", user))?;
        let gid = match group {
            None => find_group(user, accounts)?.unwrap_or(primary),
            Some(group) => find_group(group, accounts)?.ok_or_else(|| failed("gid", "group", group))?,
        };
        Ok(Owner {
            uid,
            gid,
            warnings: Vec::new(),
        })
    }
}

fn split(text: &str) -> (&str, Option<&str>) {
    text.split_once(':')
        .map_or((text, None), |(user, group)| (user, Some(group)))
}

/// The ID of a number, `root` or an empty name. None for other names.
fn fixed_id(name: &str) -> Result<Option<u32>, String> {
    match users::resolve(if name == "root" { "" } else { name }, &[], "", "") {
        Ok(user) => Ok(Some(user.uid)),
        Err(error @ users::Error::Range) => Err(format!("invalid owner {name}: {error}")),
        Err(_) => Ok(None),
    }
}

/// The user's ID and primary group. A number is its own group.
fn find_user(name: &str, accounts: Option<Accounts<'_>>) -> Result<Option<(u32, u32)>, String> {
    let listed = || users::resolve(name, &[], accounts?.passwd, "").ok();
    let fixed = fixed_id(name)?.map(|id| (id, id));
    Ok(fixed.or_else(|| listed().map(|user| (user.uid, user.gid))))
}

fn find_group(name: &str, accounts: Option<Accounts<'_>>) -> Result<Option<u32>, String> {
    if name.contains(':') {
        return Err(format!(
            "invalid chown string format: more than one colon before {name}"
        ));
    }
    let listed = || users::resolve(&format!("0:{name}"), &[], "", accounts?.group).ok();
    Ok(fixed_id(name)?.or_else(|| listed().map(|user| user.gid)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCOUNTS: Option<Accounts<'static>> = Some(Accounts {
        passwd: "app:x:7:8::/:/bin/sh\nlone:x:11:12::/:/bin/sh\n",
        group: "app:x:9:\nextra:x:10:\n",
    });

    #[test]
    fn buildkit_warns_of_unknown_names() {
        for (text, ids, warnings) in [
            ("app", (7, 8), 0),
            ("7", (7, 7), 0),
            ("app:extra", (7, 10), 0),
            ("5:extra", (5, 10), 0),
            ("app:", (7, 0), 0),
            (":5", (0, 5), 0),
            ("root", (0, 0), 0),
            ("later:later", (0, 0), 2),
            ("app:later", (7, 8), 1),
        ] {
            let owner = Owner::resolve(text, ACCOUNTS).expect(text);
            assert_eq!(
                ((owner.uid, owner.gid), owner.warnings.len()),
                (ids, warnings),
                "{text}"
            );
        }
        assert_eq!(Owner::resolve("root:root", None), Ok(Owner::default()));
        for text in ["app", "0:app", "-1", "4294967296", "1:2:3"] {
            assert!(Owner::resolve(text, None).is_err(), "{text}");
        }
        assert!(Owner::needs_lookup("1:app") && !Owner::needs_lookup("root:5"));
    }

    #[test]
    fn the_classic_builder_refuses_unknown_names() {
        let ids = |text| Owner::resolve_classic(text, ACCOUNTS).map(|owner| (owner.uid, owner.gid));
        assert_eq!(
            (ids("app"), ids("lone"), ids("3")),
            (Ok((7, 9)), Ok((11, 12)), Ok((3, 3)))
        );
        assert!(ids("later").unwrap_err().ends_with("no such user: later"));
        assert!(ids("app:later").unwrap_err().ends_with("no such group: later"));
    }
}
