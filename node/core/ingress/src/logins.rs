//! Finds the passwords or the service that a route's login names. A route whose login is not found admits nobody.

use crate::hosts;
use shoal_api_types::backup::Secret as Hidden;
use shoal_node_core_cluster::{http, secret_versions};
use shoal_raft_objects::ingress_entry::{ForwardEntry, LoginEntry};
use shoal_raft_objects::labels::{
    HTTP_PASSWORDS_BYTES_MAX, HttpForward, HttpLogin, HttpProtocol, HttpRoute, SHARED_WITH, is_shared_with,
};
use shoal_raft_objects::{Secret, Service};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// Each step doubles the time of a check.
const BCRYPT_COSTS: RangeInclusive<u8> = 4..=14;
/// The salt and the checksum.
const BCRYPT_CHARACTERS: usize = 53;

/// An error holds no part of a secret, and is the same for a missing service and for another stack's.
pub(crate) fn resolve(state: &State, user: &Service, login: &HttpLogin) -> Result<LoginEntry, String> {
    match login {
        HttpLogin::Secret(name) => named_passwords(state, name).map(LoginEntry::Passwords),
        HttpLogin::Forward(forward) => {
            let stack = http::stack(&user.spec);
            service(state, user, forward)
                .map(LoginEntry::Forward)
                .ok_or_else(|| {
                    let what = match forward.port {
                        Some(_) => "no service with a route has the name",
                        None => "no other service alone has the route / of",
                    };
                    let shared = if stack.is_empty() { "*" } else { stack };
                    format!(
                        "{what} {}: name one as http://SERVICE:PORT/PATH. \
                     One of another stack needs the label {SHARED_WITH}={shared}",
                        forward.name
                    )
                })
        }
    }
}

fn service(state: &State, user: &Service, forward: &HttpForward) -> Option<ForwardEntry> {
    let mut entry = ForwardEntry {
        port: forward.port,
        protocol: Some(if forward.https {
            HttpProtocol::Https
        } else {
            HttpProtocol::Http1
        }),
        path: forward.path.clone(),
        headers: forward.headers.clone(),
        ..ForwardEntry::default()
    };
    let mut name = forward.name.as_str();
    if forward.port.is_none() {
        let routes = hosts::routes(state, name).into_iter();
        let routes = Vec::from_iter(routes.map(|(service, route)| (service.spec.name.as_str(), route)));
        let route;
        (name, route) = forward.route_among(&routes, &user.spec.name)?;
        (entry.port, entry.protocol) = (route.port, route.protocol);
        entry.host = Some(forward.name.clone());
    }
    let stack = http::stack(&user.spec);
    // `docker stack deploy` leaves the key of the Compose file in the label.
    let by_key = || {
        let found = state.service_named(&format!("{stack}_{name}"));
        found.filter(|own| !stack.is_empty() && http::stack(&own.spec) == stack)
    };
    let named = state.service_named(name).filter(|it| is_usable(it, stack));
    let service = named.or_else(by_key)?;
    // Only the tasks of a service with such a route are backends. Its host name may still be its predecessor's.
    service.http.as_ref()?.all().find(|route| route.is_forwarded())?;
    entry.service = service.id.clone();
    Some(entry)
}

/// Says why a route's login admits nobody, also if a user has stopped its service.
pub(crate) fn fault(state: &State, user: &Service, route: &HttpRoute) -> Option<String> {
    let why = match resolve(state, user, route.rules.login.as_ref()?) {
        Ok(LoginEntry::Passwords(_)) => return None,
        Ok(LoginEntry::Forward(forward)) => {
            let service = state
                .service(&forward.service)
                .filter(|it| http::is_stopped(it))?;
            format!("the service {} is stopped: start it", service.spec.name)
        }
        Err(why) => why,
    };
    Some(format!("its login admits nobody: {why}"))
}

/// The routes of other stacks whose login is `login`, each with its service.
pub(crate) fn foreign_users<'a>(
    state: &'a State,
    login: &'a Service,
) -> impl Iterator<Item = (&'a Service, &'a HttpRoute)> {
    let is_shared = login.http.is_some() && login.spec.labels.contains_key(SHARED_WITH);
    let all = state.services().iter().take_while(move |_| is_shared);
    let others = all.filter(|user| http::stack(&user.spec) != http::stack(&login.spec));
    let routes = others.flat_map(|user| {
        user.http
            .iter()
            .flat_map(|it| it.all())
            .map(|route| (&**user, route))
    });
    routes.filter(move |(user, route)| match &route.rules.login {
        Some(HttpLogin::Forward(forward)) => {
            service(state, user, forward).is_some_and(|it| it.service == login.id)
        }
        _ => false,
    })
}

/// A login's requests bypass that service's own rules, and it decides who gets in. So this holds for an admin's routes too:
/// another stack may create a service with a name that has become free.
fn is_usable(service: &Service, stack: &str) -> bool {
    let shared = service.spec.labels.get(SHARED_WITH);
    http::stack(&service.spec) == stack || shared.is_some_and(|list| is_shared_with(list, |own| own == stack))
}

pub(crate) fn named_passwords(state: &State, name: &str) -> Result<Hidden, String> {
    let found = state.secrets().named(name).next();
    match found.filter(|_| !secret_versions::is_earlier(name)) {
        Some(secret) => passwords(secret),
        None => Err(format!(
            "secret {name} not found: create it from the output of `htpasswd -nB USER`"
        )),
    }
}

/// The secret's lines of `NAME:HASH`.
pub(crate) fn passwords(secret: &Secret) -> Result<Hidden, String> {
    let spec = &secret.spec;
    let lines = match spec.driver.is_some() || spec.templating.is_some() {
        true => Err("it is empty, has a driver or is a template".into()),
        false => parse(&spec.data),
    };
    let name = &spec.annotations.name;
    lines.map_err(|why| {
        format!("could not use secret {name} for a login: {why}; `htpasswd -nB USER` prints a valid line")
    })
}

fn parse(data: &[u8]) -> Result<Hidden, String> {
    if data.len() > HTTP_PASSWORDS_BYTES_MAX {
        return Err(format!(
            "it is larger than {} KiB",
            HTTP_PASSWORDS_BYTES_MAX >> 10
        ));
    }
    let text = std::str::from_utf8(data).map_err(|_| "it is not text in UTF-8")?;
    let (mut lines, mut names) = (String::new(), BTreeSet::new());
    for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let why = match line.split_once(':').map(|(name, hash)| (name, bcrypt_cost(hash))) {
            None | Some(("", _)) => "is not NAME:HASH".into(),
            Some((_, None)) => "has no bcrypt hash".into(),
            Some((_, Some(cost))) if !BCRYPT_COSTS.contains(&cost) => {
                format!(
                    "needs a cost from {} to {}",
                    BCRYPT_COSTS.start(),
                    BCRYPT_COSTS.end()
                )
            }
            Some((name, _)) if !names.insert(name) => "repeats a name".into(),
            Some(_) => {
                lines.extend([line, "\n"]);
                continue;
            }
        };
        return Err(format!("line {number} {why}"));
    }
    match lines.is_empty() {
        true => Err("it has no user".into()),
        false => Ok(Hidden(lines)),
    }
}

fn bcrypt_cost(hash: &str) -> Option<u8> {
    let rest = ["$2a$", "$2b$", "$2y$"]
        .into_iter()
        .find_map(|start| hash.strip_prefix(start))?;
    let (cost, rest) = rest.split_once('$')?;
    let is_valid = cost.len() == 2
        && rest.len() == BCRYPT_CHARACTERS
        && rest
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "./".contains(c));
    cost.parse().ok().filter(|_| is_valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_file_is_refused_by_its_line_and_not_quoted() {
        let hash = format!("$2y$05${}", "Z".repeat(BCRYPT_CHARACTERS));
        let good = format!("# staff\r\nann:{hash}\r\n\nbob:{hash}");
        assert_eq!(
            parse(good.as_bytes()).unwrap().0,
            format!("ann:{hash}\nbob:{hash}\n")
        );
        for (text, expected) in [
            (format!("{good}\nZZZ"), "line 5 is not NAME:HASH"),
            ("ann:$apr1$ZZZ$ZZZ".into(), "line 1 has no bcrypt hash"),
            (format!("ann:{}", hash.replace('$', "$$")), "no bcrypt hash"),
            (format!("ann:{}", hash.replace("05", "31")), "a cost from 4"),
            (format!("{good}\nann:{hash}"), "line 5 repeats a name"),
            ("# nobody".into(), "no user"),
            ("#".repeat(20_000), "larger than 16 KiB"),
        ] {
            let error = parse(text.as_bytes()).unwrap_err();
            assert!(error.contains(expected) && !error.contains("ZZZ"), "{error}");
        }
        shoal_tests_mutate::mutations(&[good.as_str()], 2000, |bytes| {
            if let Ok(lines) = parse(bytes) {
                assert_eq!(
                    parse(lines.0.as_bytes()).map(|again| again.0.lines().count()),
                    Ok(lines.0.lines().count())
                );
            }
        });
    }
}
