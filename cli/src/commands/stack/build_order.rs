//! Decides which of a stack's builds must wait for which.

use shoal_node_core_build::{Dockerfile, Options, Platform, stages};
use shoal_node_core_compose::Build;
use shoal_node_core_image::Reference;
use std::collections::BTreeSet;

/// The images that one build makes and uses.
pub struct BuildImages<'a> {
    service: &'a str,
    build: &'a Build,
    made: BTreeSet<String>,
    /// `None` if the client cannot tell. Such a build runs alone.
    used: Option<BTreeSet<String>>,
}

impl<'a> BuildImages<'a> {
    /// `dockerfile` is empty if the client does not read it.
    pub fn new(service: &'a str, build: &'a Build, image: &str, dockerfile: &str) -> Self {
        let names = build.tags.iter().map(String::as_str).chain([image]);
        BuildImages {
            service,
            build,
            made: names.map(full_name).collect(),
            used: used_images(build, dockerfile),
        }
    }

    fn uses(&self, other: &BuildImages<'_>) -> bool {
        self.build
            .service_contexts()
            .any(|(_, service)| service == other.service)
            || self
                .used
                .as_ref()
                .is_some_and(|used| !used.is_disjoint(&other.made))
    }

    /// Whether the two must run one after the other. The second of two equal builds then comes from the cache.
    pub fn excludes(&self, other: &BuildImages<'_>) -> bool {
        self.used.is_none()
            || other.used.is_none()
            || self.uses(other)
            || other.uses(self)
            || !self.made.is_disjoint(&other.made)
            || inputs(self.build) == inputs(other.build)
    }
}

/// The builds' indexes, each after those whose images it uses, and otherwise in the given order.
pub fn order(builds: &[BuildImages<'_>]) -> Vec<usize> {
    let (mut left, mut ordered) = (Vec::from_iter(0..builds.len()), Vec::new());
    while !left.is_empty() {
        let is_ready = |&at: &usize| {
            !left
                .iter()
                .any(|&other| other != at && builds[at].uses(&builds[other]))
        };
        // In a cycle none is.
        let next = left.iter().position(is_ready).unwrap_or(0);
        ordered.push(left.remove(next));
    }
    ordered
}

/// The first of the `unfinished` builds, which are in order, that is not running and waits for no earlier one.
pub fn next(builds: &[BuildImages<'_>], unfinished: &[usize], started: &BTreeSet<usize>) -> Option<usize> {
    let is_free = |place: usize, at: usize| {
        !unfinished[..place]
            .iter()
            .any(|&earlier| builds[at].excludes(&builds[earlier]))
    };
    let mut places = unfinished.iter().copied().enumerate();
    places
        .find(|&(place, at)| !started.contains(&at) && is_free(place, at))
        .map(|(_, at)| at)
}

fn inputs(build: &Build) -> Build {
    Build {
        tags: Vec::new(),
        ..build.clone()
    }
}

fn used_images(build: &Build, dockerfile: &str) -> Option<BTreeSet<String>> {
    let args = build.args.iter().filter_map(|arg| arg.split_once('='));
    let mut options = Options {
        args: args.map(|(name, value)| (name.into(), value.into())).collect(),
        target: build.target.clone().unwrap_or_default(),
        ..Options::default()
    };
    let parsed = Dockerfile::parse("Dockerfile", dockerfile.as_bytes(), &options).ok()?;
    let named = build
        .contexts
        .values()
        .filter_map(|source| source.strip_prefix("docker-image://"));
    let mut used: BTreeSet<String> = named.map(full_name).collect();
    // A name may depend on the node's platform.
    for architecture in ["amd64", "arm64"] {
        options.build_platform = Platform::new("linux", architecture, "");
        let images = stages(&parsed, &options).ok()?.images;
        used.extend(images.keys().map(|image| full_name(&image.name)));
    }
    Some(used)
}

fn full_name(name: &str) -> String {
    Reference::parse(name).map_or_else(|_| name.into(), |name| name.or_latest().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The builds that run at once, round after round. Each has its image's name, its context and its Dockerfile.
    fn rounds(services: &[(&str, &str, &str)]) -> String {
        let build = |&(_, context, _): &(&str, &str, &str)| Build {
            context: context.into(),
            args: vec!["FLAVOUR=lib".into()],
            contexts: [("more".into(), context.into())].into(),
            ..Build::default()
        };
        let builds: Vec<Build> = services.iter().map(build).collect();
        let images = builds.iter().zip(services);
        let images =
            Vec::from_iter(images.map(|(build, (name, _, text))| BuildImages::new(name, build, name, text)));
        let (mut unfinished, mut started, mut rounds) = (order(&images), BTreeSet::new(), Vec::new());
        while !unfinished.is_empty() {
            let mut round = Vec::new();
            while let Some(at) = next(&images, &unfinished, &started) {
                started.insert(at);
                round.push(services[at].0);
            }
            assert!(!round.is_empty(), "all builds wait");
            rounds.push(round.join(" "));
            unfinished.retain(|at| !started.contains(at));
        }
        rounds.join(", ")
    }

    #[test]
    fn a_build_follows_those_whose_images_it_uses() {
        for user in [
            "FROM docker.io/library/lib:latest",
            "ARG FLAVOUR\nFROM $FLAVOUR",
            "FROM debian\nCOPY --from=lib /a /a",
            "FROM debian\nRUN --mount=from=lib,target=/a true",
        ] {
            let services = [
                ("web", "w", user),
                ("lib", "l", "FROM debian"),
                ("db", "d", "FROM debian"),
            ];
            assert_eq!(rounds(&services), "lib db, web", "{user}");
        }
        for context in ["service:lib", "docker-image://lib"] {
            let services = [("web", context, "FROM more"), ("lib", "l", "FROM debian")];
            assert_eq!(rounds(&services), "lib, web");
        }
        let stage = "FROM debian AS lib\nFROM lib";
        assert_eq!(
            rounds(&[("web", "w", stage), ("lib", "l", "FROM lib")]),
            "web lib"
        );
        assert_eq!(rounds(&[("a", "a", "FROM b"), ("b", "b", "FROM a")]), "a, b");
    }

    #[test]
    fn equal_builds_one_name_and_unread_dockerfiles_take_turns() {
        let text = "FROM debian";
        assert_eq!(
            rounds(&[("a", ".", text), ("b", ".", text), ("c", "c", text)]),
            "a c, b"
        );
        assert_eq!(
            rounds(&[("a", "a", text), ("a:latest", "b", text)]),
            "a, a:latest"
        );
        assert_eq!(
            rounds(&[("a", "a", text), ("b", "git@b", ""), ("c", "c", text)]),
            "a, b, c"
        );
    }
}
