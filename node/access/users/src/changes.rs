//! Adds a user to the list, updates one, or removes one.

use crate::wall_time;
use shoal_api_backend::{Error, Result};
use shoal_api_types::grants::Folder;
use shoal_api_types::users::{AddUser, ListChange, TTL_MAX, UpdateUser, UserAdded, check_grant};
use shoal_node_drivers_certs::{self as certs, users::create_ca, users::sign_user};
use shoal_raft_objects::{User, Users};
use std::time::{Duration, SystemTime};

/// Every node receives the whole list at each change.
const USERS_MAX: usize = 256;

/// `request` has been checked.
pub fn add(users: &mut Users, request: &AddUser, now: SystemTime) -> Result<UserAdded> {
    let name = &request.name;
    let Err(position) = users.list.binary_search_by(|user| user.name.cmp(name)) else {
        return Err(Error::conflict(format!(
            "user {name} already exists: to replace it, run \"shoal user rm {name}\" first"
        )));
    };
    if users.list.len() >= USERS_MAX {
        return Err(Error::invalid(format!(
            "could not add user {name}: the limit is {USERS_MAX} users"
        )));
    }
    let failed = |error: certs::Error| {
        let message = format!("could not add user {name}: {error}");
        match error {
            certs::Error::Request(_) => Error::invalid(message),
            _ => Error::system(message),
        }
    };
    if users.is_unused() {
        users.ca = create_ca(now).map_err(failed)?;
    }
    let ttl = request.ttl.map(Duration::from_nanos);
    let signed = sign_user(&users.ca, &request.csr, name, now, ttl.unwrap_or(TTL_MAX));
    let (certificate, fingerprint) = signed.map_err(failed)?;
    let user = User {
        name: name.clone(),
        grant: request.grant.clone(),
        fingerprint,
        created_at: wall_time(now),
        expires_at: ttl.map(|ttl| wall_time(now + ttl)),
        host: request.host.clone(),
        node: request.node_id.as_str().into(),
    };
    users.list.insert(position, user);
    check_nesting(users).map_err(|reason| Error::invalid(format!("could not add user {name}: {reason}")))?;
    Ok(UserAdded {
        certificate,
        ca: users.ca.cert_pem.clone(),
        ..UserAdded::default()
    })
}

pub fn update(users: &mut Users, name: &str, request: &UpdateUser) -> Result<()> {
    let position = position(users, name)?;
    let grant = &mut users.list[position].grant;
    grant.build = request.build.unwrap_or(grant.build);
    if let Some(domains) = &request.domains {
        grant.domains.clone_from(domains);
    }
    apply(&request.ports, &mut grant.ports)
        .and_then(|()| apply(&request.folders, &mut grant.folders))
        .and_then(|()| check_grant(grant))
        .and_then(|()| check_nesting(users))
        .map_err(|reason| Error::invalid(format!("could not update user {name}: {reason}")))
}

/// A mistyped removal fails, because it would leave the grant in force.
fn apply(change: &ListChange, list: &mut Vec<String>) -> Result<(), String> {
    if let Some(absent) = change.remove.iter().find(|item| !list.contains(item)) {
        return Err(format!(
            "{absent:?} is not granted: `shoal user ls` shows what is"
        ));
    }
    list.retain(|item| !change.remove.contains(item));
    list.extend_from_slice(&change.add);
    list.sort();
    list.dedup();
    Ok(())
}

/// No deployer may write a folder that is on the way to a granted one.
fn check_nesting(users: &Users) -> Result<(), String> {
    let mut all = Vec::new();
    for user in &users.list {
        for text in &user.grant.folders {
            all.extend(Folder::parse(text).map(|folder| (folder, text, &user.name)));
        }
    }
    for (outer, text, owner) in &all {
        if let Some((_, inner, other)) = all.iter().find(|(inner, ..)| outer.encloses(*inner)) {
            return Err(format!(
                "the folder {inner} of user {other} is inside {text} of user {owner}, whose containers could replace it with a \
                 symbolic link: grant only the inner folders, or make the outer one read-only with :ro"
            ));
        }
    }
    Ok(())
}

pub fn remove(users: &mut Users, name: &str) -> Result<()> {
    users.list.remove(position(users, name)?);
    Ok(())
}

fn position(users: &Users, name: &str) -> Result<usize> {
    let position = users.list.iter().position(|user| user.name == name);
    position.ok_or_else(|| Error::not_found(format!("user {name} not found")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_backend::Class;

    #[test]
    fn only_a_deployer_builds_and_only_with_new_managers() {
        use shoal_api_types::access::Role;
        use shoal_raft_objects::FeatureLevel;
        let mut users = Users::default();
        for (name, role) in [("ann", Role::Viewer), ("ci", Role::Deployer)] {
            let mut user = User::default();
            (user.name, user.grant.role, user.grant.stacks) = (name.into(), role, vec!["shop".into()]);
            users.list.push(user);
        }
        let build = |build| UpdateUser {
            build,
            ..UpdateUser::default()
        };
        assert!(update(&mut users.clone(), "ann", &build(Some(true))).is_err());
        for (change, level) in [(Some(true), 5), (None, 5), (Some(false), 3)] {
            update(&mut users, "ci", &build(change)).unwrap();
            assert_eq!(users.required_level().0, FeatureLevel(level));
        }
    }

    #[test]
    fn granted_folders_are_not_nested_and_need_new_managers() {
        let mut users = Users::default();
        for name in ["a", "b"] {
            let mut user = User::default();
            (user.name, user.grant.stacks) = (name.into(), vec![name.into()]);
            user.grant.role = shoal_api_types::access::Role::Deployer;
            users.list.push(user);
        }
        for (name, add, remove, refusal, level) in [
            ("a", "/srv/a /srv/a", "", "", 8),
            ("a", "/etc", "", "control of the host", 8),
            ("a", "/srv/a/db", "", "symbolic link", 8),
            ("b", "/srv/a/db", "", "inside /srv/a of user a", 8),
            ("b", "/srv", "", "inside /srv of user b", 8),
            ("a", "", "/srv/b", "is not granted", 8),
            ("a", "/srv/a/*", "/srv/a", "", 8),
            ("a", "", "/srv/a/*", "", 3),
        ] {
            let [add, remove] = [add, remove].map(|all| all.split_whitespace().map(String::from).collect());
            let request = UpdateUser {
                folders: ListChange { add, remove },
                ..UpdateUser::default()
            };
            let mut changed = users.clone();
            match update(&mut changed, name, &request) {
                Ok(()) if refusal.is_empty() => users = changed,
                result => {
                    let error = result.expect_err(refusal).message;
                    assert!(!refusal.is_empty() && error.contains(refusal), "{error}");
                }
            }
            assert_eq!(users.required_level().0.0, level, "{request:?}");
        }
    }

    #[test]
    fn a_name_is_unique_and_gets_a_new_fingerprint_each_time() {
        let mut request = AddUser {
            name: "ann".into(),
            csr: certs::Request::new().unwrap().csr_pem,
            ..AddUser::default()
        };
        let (mut users, now) = (Users::default(), SystemTime::now());
        add(&mut users, &request, now).unwrap();
        let first = users.clone();
        assert_eq!(add(&mut users, &request, now).unwrap_err().class, Class::Conflict);
        remove(&mut users, "ann").unwrap();
        assert_eq!(remove(&mut users, "ann").unwrap_err().class, Class::NotFound);
        add(&mut users, &request, now).unwrap();
        assert_eq!(users.ca, first.ca);
        assert_ne!(users.list[0].fingerprint, first.list[0].fingerprint);

        (request.name, request.csr) = ("bob".into(), "nonsense".into());
        assert_eq!(
            add(&mut users, &request, now).unwrap_err().class,
            Class::InvalidParameter
        );
    }
}
