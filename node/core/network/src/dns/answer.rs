//! One query, decided.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use super::message::{KIND_A, KIND_AAAA, KIND_ANY, KIND_PTR, Query, RCODE_SERVER_FAILURE, failure};
use super::{Zone, scoped};

const RCODE_NO_SUCH_NAME: u8 = 3;

/// What one container can see.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    /// Of its networks, in the order in which they are asked.
    pub zones: &'a [&'a Zone],
    pub links: &'a [Link],
    pub own: &'a [OwnNames],
    /// Its stack or Compose project, whose names hide equal ones of others on all networks.
    pub scope: Option<&'a str>,
    /// Names that belong to the scope even while it has no such service, with commas between them.
    pub reserved: &'a str,
    /// Whether it has a way to the outside at all.
    pub forwards: bool,
}

/// A name that only one container knows (`--link`), for another name on one of its networks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// Index into [`View::zones`].
    pub zone: usize,
    pub alias: String,
    /// In lower case.
    pub name: String,
}

/// Names of a task's service that resolve as under Compose: to the task itself, healthy or not, and then to the other replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnNames {
    /// Index into [`View::zones`].
    pub zone: usize,
    /// In lower case.
    pub names: Vec<String>,
    pub addresses: Vec<IpAddr>,
    /// `SERVICE.SLOT.`. The task that this one replaces must not pass its health check for it.
    pub replica: String,
}

impl OwnNames {
    fn find(&self, zone: &Zone, scope: Option<&str>, name: &str) -> Option<Vec<IpAddr>> {
        let short = zone.short(name);
        let name = self
            .names
            .iter()
            .find(|own| *own == name || Some(own.as_str()) == short)?;
        let mut others = find(zone, scope, &format!("tasks.{name}")).unwrap_or_default();
        others.retain(|other| {
            let is_same_replica = zone
                .find_name(*other)
                .is_some_and(|task| task.starts_with(&self.replica));
            !is_same_replica && !self.addresses.contains(other)
        });
        Some([self.addresses.clone(), others].concat())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Reply(Vec<u8>),
    /// Somebody outside knows, or nobody.
    Forward,
    /// Not a question.
    Nothing,
}

/// `turn` is any number: of several addresses, which comes first.
pub fn answer(message: &[u8], view: &View<'_>, turn: usize, over_tcp: bool) -> Answer {
    let query = match Query::parse(message) {
        Ok(query) => query,
        Err(bad) => {
            return match bad.id {
                Some(id) => Answer::Reply(failure(id, bad.rcode)),
                None => Answer::Nothing,
            };
        }
    };
    if query.class_in && !query.name.is_empty() {
        if query.kind == KIND_PTR
            && let Some(name) = reverse(&query.name)
                .and_then(|address| view.zones.iter().find_map(|zone| zone.find_name(address)))
        {
            return Answer::Reply(query.reply_name(name, over_tcp));
        }
        if let Some((rcode, found)) = look_up(&query, view, turn) {
            return Answer::Reply(query.reply(rcode, &found, over_tcp));
        }
    }
    if view.forwards {
        Answer::Forward
    } else {
        Answer::Reply(query.reply(RCODE_SERVER_FAILURE, &[], over_tcp))
    }
}

/// Returns the response code and the addresses, or `None` for an unknown name. A name that has no address of the queried
/// kind has none: a search among other stacks, or outside, would find another's.
fn look_up(query: &Query<'_>, view: &View<'_>, turn: usize) -> Option<(u8, Vec<IpAddr>)> {
    let mut links = view.links.iter();
    // A link is the user's explicit choice.
    let is_link = links.any(|link| link.alias.eq_ignore_ascii_case(&query.name));
    let scope = view.scope.filter(|_| !is_link);
    let in_scope = scope.and_then(|scope| search(query, view, Some(scope), turn));
    in_scope.or_else(|| {
        let name = query.name.strip_prefix("tasks.").unwrap_or(&query.name);
        match !is_link && view.reserved.split(',').any(|own| own.eq_ignore_ascii_case(name)) {
            true => Some((RCODE_NO_SUCH_NAME, Vec::new())),
            false => search(query, view, None, turn),
        }
    })
}

fn find(zone: &Zone, scope: Option<&str>, name: &str) -> Option<Vec<IpAddr>> {
    match scope {
        Some(scope) => zone.find(&scoped(scope, name)),
        None => zone.find(name),
    }
}

/// Searches the networks in their order, for the names of one scope or for all names.
fn search(query: &Query<'_>, view: &View<'_>, scope: Option<&str>, turn: usize) -> Option<(u8, Vec<IpAddr>)> {
    let links = view.links.iter();
    let links = links.filter(|link| link.alias.eq_ignore_ascii_case(&query.name));
    let linked = links.clone().map(|link| (link.zone, link.name.as_str()));
    // On its own network an alias hides a container of the same name.
    let unlinked = (0..view.zones.len()).filter(|zone| links.clone().all(|link| link.zone != *zone));
    let mut rcode = None;
    for (zone, name) in linked.chain(unlinked.map(|zone| (zone, query.name.as_str()))) {
        let own = view.own.iter().find(|own| own.zone == zone);
        let Some(zone) = view.zones.get(zone) else {
            continue;
        };
        let own = own.and_then(|own| own.find(zone, scope, name));
        let turn = if own.is_some() { 0 } else { turn };
        let Some(all) = own.or_else(|| find(zone, scope, name)) else {
            continue;
        };
        rcode = match all.is_empty() {
            true => rcode.or(Some(RCODE_NO_SUCH_NAME)),
            false => Some(0),
        };
        let mut found: Vec<IpAddr> = all
            .into_iter()
            .filter(|address| match query.kind {
                KIND_A => address.is_ipv4(),
                KIND_AAAA => address.is_ipv6(),
                KIND_ANY => true,
                _ => false,
            })
            .collect();
        if !found.is_empty() {
            let first = turn % found.len();
            found.rotate_left(first);
            return Some((0, found));
        }
    }
    rcode.map(|rcode| (rcode, Vec::new()))
}

/// The address in a name of `in-addr.arpa` or `ip6.arpa`.
fn reverse(name: &str) -> Option<IpAddr> {
    if let Some(v4) = name.strip_suffix(".in-addr.arpa") {
        let mut octets = [0; 4];
        let mut parts = v4.split('.').rev();
        for octet in &mut octets {
            *octet = parts.next()?.parse().ok()?;
        }
        return parts.next().is_none().then(|| Ipv4Addr::from(octets).into());
    }
    let v6 = name.strip_suffix(".ip6.arpa")?;
    let mut number = 0u128;
    let mut count = 0;
    for part in v6.split('.').rev() {
        let digit = u128::from_str_radix(part, 16).ok().filter(|_| part.len() == 1)?;
        number = number << 4 | digit;
        count += 1;
    }
    (count == 32).then(|| Ipv6Addr::from(number).into())
}

#[cfg(test)]
mod tests {
    use super::super::message::tests::query;
    use super::super::{Entry, Zone};
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn zone() -> Zone {
        let mut zone = Zone::new("Lan");
        let entry = |names: &[&str], addresses: &[&str], reverse: Option<&str>| Entry {
            names: names.iter().map(|n| n.to_string()).collect(),
            addresses: addresses.iter().map(|a| ip(a)).collect(),
            reverse: reverse.map(Into::into),
        };
        zone.put(
            "c1",
            vec![entry(&["Web", "c1"], &["10.0.0.2", "fd00::2"], Some("web"))],
        );
        zone.put("c2", vec![entry(&["web"], &["10.0.0.3"], Some("other"))]);
        zone.put("c3", vec![entry(&["my.app"], &["10.0.0.4"], None)]);
        zone
    }

    /// rcode and the last octets of the addresses.
    fn ask(zone: &Zone, name: &str, kind: u16, turn: usize) -> Option<(u8, Vec<u8>)> {
        ask_all(&[zone], name, kind, turn)
    }

    /// The link belongs to the first zone.
    fn ask_all(zones: &[&Zone], name: &str, kind: u16, turn: usize) -> Option<(u8, Vec<u8>)> {
        let links = [Link {
            zone: 0,
            alias: "DB".into(),
            name: "c1".into(),
        }];
        let view = View {
            reserved: "",
            zones,
            links: &links,
            own: &[],
            scope: None,
            forwards: true,
        };
        let question = query(name, kind);
        match answer(&question, &view, turn, false) {
            Answer::Reply(reply) => {
                let size = if kind == KIND_AAAA { 28 } else { 16 };
                let records = reply[question.len()..]
                    .chunks(size)
                    .map(|r| r[r.len() - 1])
                    .collect();
                Some((reply[3] & 0xf, records))
            }
            _ => None,
        }
    }

    #[test]
    fn names_aliases_links_and_networks() {
        let zone = zone();
        assert_eq!(ask(&zone, "WEB", KIND_A, 0), Some((0, vec![2, 3])));
        assert_eq!(ask(&zone, "web.lan", KIND_A, 1), Some((0, vec![3, 2])));
        assert_eq!(ask(&zone, "c1", KIND_AAAA, 0), Some((0, vec![2])));
        assert_eq!(ask(&zone, "db", KIND_A, 5), Some((0, vec![2])));
        assert_eq!(ask(&zone, "my.app", KIND_A, 0), Some((0, vec![4])));
        // There is a name but no such address: that is an answer.
        assert_eq!(ask(&zone, "my.app", KIND_AAAA, 0), Some((0, vec![])));
        assert_eq!(ask(&zone, "web", 15, 0), Some((0, vec![])));
        assert_eq!(ask(&zone, "web.wan", KIND_A, 0), None);
        assert_eq!(ask(&zone, "example.com", KIND_A, 0), None);
    }

    #[test]
    fn own_names_resolve_to_the_task_then_other_replicas() {
        let mut zone = Zone::new("lan");
        zone.give("web", vec![ip("10.0.0.2")]);
        let own = [OwnNames {
            zone: 0,
            names: vec!["web".into()],
            addresses: vec![ip("10.0.0.5")],
            replica: "web.1.".into(),
        }];
        let find = |zone: &Zone, name: &str| {
            let view = View {
                reserved: "",
                zones: &[zone],
                links: &[],
                own: &own,
                scope: None,
                forwards: true,
            };
            look_up(&Query::parse(&query(name, KIND_A)).unwrap(), &view, 1).map(|found| found.1)
        };
        assert_eq!(find(&zone, "web"), Some(vec![ip("10.0.0.5")]));
        zone.give("tasks.web", vec![ip("10.0.0.3"), ip("10.0.0.4"), ip("10.0.0.5")]);
        zone.give_reverse(ip("10.0.0.3"), Some(&"web.1.old".into()));
        assert_eq!(find(&zone, "web.lan"), Some(vec![ip("10.0.0.5"), ip("10.0.0.4")]));
    }

    #[test]
    fn names_of_the_own_stack_hide_those_of_others() {
        let (mut shared, mut private) = (Zone::new("shared"), Zone::new("shop_default"));
        let [blog, blog6, shop, task] = ["10.0.0.2", "fd00::2", "10.1.0.2", "10.0.0.5"].map(ip);
        for name in ["redis", "tasks.redis", "tasks.web", "auth"] {
            shared.give(name, vec![blog, blog6]);
            shared.give(&scoped("blog", name), vec![blog, blog6]);
        }
        private.give("redis", vec![shop]);
        private.give(&scoped("Shop", "redis"), vec![shop]);
        private.give(&scoped("Shop", "tasks.redis"), Vec::new());
        let own = [OwnNames {
            zone: 0,
            names: vec!["web".into()],
            addresses: vec![task],
            replica: "shop_web.1.".into(),
        }];
        let view = View {
            reserved: "",
            zones: &[&shared, &private],
            links: &[],
            own: &own,
            scope: Some("Shop"),
            forwards: true,
        };
        for (name, kind, rcode, addresses) in [
            ("redis", KIND_A, 0, vec![shop]),
            ("redis.shop_default", KIND_A, 0, vec![shop]),
            ("redis", KIND_AAAA, 0, vec![]),
            ("tasks.redis", KIND_A, RCODE_NO_SUCH_NAME, vec![]),
            ("web", KIND_A, 0, vec![task]),
            ("redis.shared", KIND_A, 0, vec![blog]),
            ("auth", KIND_A, 0, vec![blog]),
        ] {
            let found = look_up(&Query::parse(&query(name, kind)).unwrap(), &view, 0);
            assert_eq!(found, Some((rcode, addresses)), "{name}");
        }
    }

    #[test]
    fn a_link_resolves_on_its_own_network_only() {
        let (mut own, mut other) = (Zone::new("own"), Zone::new("other"));
        let ask = |own: &Zone, other: &Zone| ask_all(&[own, other], "db", KIND_A, 0).map(|found| found.1);
        own.give("db", vec![ip("10.0.0.1")]);
        other.give("c1", vec![ip("10.1.0.2")]);
        assert_eq!(ask(&own, &other), None);
        other.give("db", vec![ip("10.1.0.3")]);
        assert_eq!(ask(&own, &other), Some(vec![3]));
        own.give("c1", vec![ip("10.0.0.4")]);
        assert_eq!(ask(&own, &other), Some(vec![4]));
    }

    #[test]
    fn the_clusters_names_stand_beside_containers_and_go_one_by_one() {
        let mut zone = zone();
        let given = [
            ("web", vec![ip("10.0.0.3"), ip("10.0.0.9")]),
            ("api", vec![ip("10.0.0.8")]),
        ];
        zone.give_all(given.map(|(name, all)| (name.to_owned(), all)).into());
        assert_eq!(ask(&zone, "web", KIND_A, 0), Some((0, vec![2, 3, 9])));
        assert_eq!(ask(&zone, "api.lan", KIND_A, 0), Some((0, vec![8])));
        zone.give("api", vec![ip("10.0.0.7")]);
        assert_eq!(ask(&zone, "api", KIND_A, 0), Some((0, vec![7])));
        zone.withdraw("api");
        assert_eq!(ask(&zone, "api", KIND_A, 0), None);
        zone.give_all(Default::default());
        assert_eq!(ask(&zone, "web", KIND_A, 0), Some((0, vec![2, 3])));
    }

    #[test]
    fn addresses_have_names_with_their_network() {
        let zone = zone();
        let view = View {
            reserved: "",
            zones: &[&zone],
            links: &[],
            own: &[],
            scope: None,
            forwards: false,
        };
        for (name, label) in [
            ("2.0.0.10.in-addr.arpa", "web"),
            (
                "2.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa",
                "web",
            ),
            ("3.0.0.10.in-addr.arpa", "other"),
        ] {
            let Answer::Reply(reply) = answer(&query(name, KIND_PTR), &view, 0, false) else {
                panic!("{name}")
            };
            let text = format!("{}{label}\u{3}lan\0", label.len() as u8 as char);
            assert!(reply.ends_with(text.as_bytes()), "{name}: {reply:?}");
        }
        // Nobody may be asked outside.
        let Answer::Reply(reply) = answer(&query("4.0.0.10.in-addr.arpa", KIND_PTR), &view, 0, false) else {
            panic!("a reply")
        };
        assert_eq!(reply[3] & 0xf, RCODE_SERVER_FAILURE);
        for bad in [
            "1.2.3.in-addr.arpa",
            "1.2.3.4.5.in-addr.arpa",
            "x.0.0.10.in-addr.arpa",
            "1.ip6.arpa",
        ] {
            assert_eq!(reverse(bad), None, "{bad}");
        }
    }

    #[test]
    fn an_owner_takes_only_its_own_names_away() {
        let mut zone = zone();
        zone.remove("c1");
        assert_eq!(ask(&zone, "web", KIND_A, 0), Some((0, vec![3])));
        assert_eq!(ask(&zone, "c1", KIND_A, 0), None);
        zone.remove("c2");
        zone.remove("c3");
        assert_eq!(ask(&zone, "web", KIND_A, 0), None);
        assert_eq!(zone.find_name(ip("10.0.0.3")), None);
    }
}
