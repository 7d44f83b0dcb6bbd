//! The user and groups of a pod's container. Unlike in Docker, a number is never a name, and an explicit group does not
//! remove the user's other groups.

use serde::{Deserialize, Serialize};
use shoal_node_core_host::users;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunAs {
    /// `USER[:GROUP]`; empty is root.
    pub user: String,
    pub groups: Vec<u32>,
    /// Ignores the memberships in the image's `/etc/group`.
    pub strict: bool,
}

/// Resolved once, at creation: a container cannot change who its probes run as.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    pub groups: Vec<u32>,
    pub home: String,
}

impl From<User> for users::User {
    fn from(
        User {
            uid,
            gid,
            groups,
            home,
        }: User,
    ) -> Self {
        users::User {
            uid,
            gid,
            groups,
            home,
        }
    }
}

impl RunAs {
    pub fn resolve(&self, passwd: &str, group: &str) -> Result<User, users::Error> {
        let (passwd, group) = (without_misleading_names(passwd), without_misleading_names(group));
        let users::User { uid, gid, home, .. } = users::resolve(&self.user, &[], &passwd, &group)?;
        let mut groups = self.groups.clone();
        if !self.strict
            && let Some(entry) = passwd.lines().find(|line| id(line) == Some(uid))
        {
            let has_user = |line: &&str| field(line, 3).split(',').any(|member| member == field(entry, 0));
            groups.extend(group.lines().filter(has_user).filter_map(id));
        }
        groups.sort_unstable();
        groups.dedup();
        groups.retain(|other| *other != gid);
        groups.insert(0, gid);
        Ok(User {
            uid,
            gid,
            groups,
            home,
        })
    }
}

fn field(line: &str, index: usize) -> &str {
    line.trim().split(':').nth(index).unwrap_or_default()
}

fn id(line: &str) -> Option<u32> {
    field(line, 2).parse().ok()
}

/// An image with the entry `1000:x:0:0` must not turn `runAsUser: 1000` into root.
fn without_misleading_names(file: &str) -> String {
    let is_plain = |line: &&str| {
        let name = field(line, 0);
        name == field(line, 2) || !name.bytes().all(|byte| byte.is_ascii_digit())
    };
    file.lines().filter(is_plain).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(user: &str, strict: bool) -> (u32, Vec<u32>) {
        let run_as = RunAs {
            user: user.into(),
            groups: vec![9],
            strict,
        };
        let user = run_as
            .resolve(
                "1000:x:0:0::/:\nweb:x:33:34::/srv:\n",
                "7:x:0:\nlogs:x:50:other,web\n",
            )
            .unwrap();
        (user.uid, user.groups)
    }

    #[test]
    fn memberships_are_merged_unless_strict() {
        assert_eq!(ids("web", false), (33, vec![34, 9, 50]));
        assert_eq!(ids("33:8", false), (33, vec![8, 9, 50]));
        assert_eq!(ids("web", true), (33, vec![34, 9]));
    }

    #[test]
    fn numeric_names_do_not_grant_root() {
        assert_eq!(ids("1000:7", false), (1000, vec![7, 9]));
    }
}
