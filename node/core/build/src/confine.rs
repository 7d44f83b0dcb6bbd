//! The steps of a build for one stack, whose author is no admin: they get nothing of the host, and share no cache.

use crate::error::Error;
use crate::options::Network;
use crate::step::{MountKind, Op, Run, Step};

/// Refuses a step that needs an admin, and moves the others into the stack's own caches.
pub fn confine(steps: &mut [Step], stack: &str) -> Result<(), Error> {
    // A stack's name has no colon.
    let scoped = |name: &str| format!("stack:{stack}:{name}");
    for step in steps {
        step.stack = Some(stack.to_owned());
        // The explanation of a miss quotes the arguments of earlier steps in the same place.
        step.place = scoped(&step.place);
        let Op::Run(run) = &mut step.op else { continue };
        if let Some(what) = host_access(run) {
            let message =
                format!("{what} needs the admin role; it is not allowed in a build of stack {stack}");
            return Err(Error::new(message).at(step.lines));
        }
        for mount in &mut run.mounts {
            if let MountKind::Cache { id, .. } = &mut mount.kind {
                *id = scoped(id);
            }
        }
    }
    Ok(())
}

/// Without `..`, so that a new field does not compile until it is judged here.
fn host_access(run: &Run) -> Option<String> {
    let Run {
        network,
        insecure,
        devices,
        args: _,
        env: _,
        declared: _,
        proxies: _,
        cwd: _,
        user: _,
        mounts: _,
        volumes: _,
        // From the request, which `core/access` judges.
        sandbox: _,
    } = run;
    match network {
        Network::Host => Some("the host's network".into()),
        Network::Named(name) => Some(format!("the network {name:?}")),
        Network::Default | Network::None if *insecure => Some("RUN --security=insecure".into()),
        Network::Default | Network::None => (!devices.is_empty()).then(|| "RUN --device".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Dockerfile, GraphOutcome, Options, graph, key, stages};

    fn steps(instruction: &str, args: &[(&str, &str)], stack: Option<&str>) -> Result<Vec<Step>, Error> {
        let options = Options {
            args: args
                .iter()
                .map(|&(name, value)| (name.into(), value.into()))
                .collect(),
            ..Options::default()
        };
        let text = format!("FROM scratch\n{instruction}\n");
        let stages = stages(
            &Dockerfile::parse("Dockerfile", text.as_bytes(), &options)?,
            &options,
        )?;
        let GraphOutcome::Graph(mut graph) = graph(&stages, &Default::default())? else {
            panic!("scratch needs no image");
        };
        stack
            .iter()
            .try_for_each(|stack| confine(&mut graph.steps, stack))?;
        Ok(graph.steps)
    }

    #[test]
    fn a_step_gets_nothing_of_the_host() {
        for (instruction, args) in [
            ("RUN --network=host true", &[][..]),
            ("RUN true", &[("SHOAL_NETWORK", "host")]),
            ("RUN true", &[("SHOAL_NETWORK", "blog_default")]),
            ("RUN --security=insecure true", &[]),
            ("RUN --device=vendor.example/gpu true", &[]),
        ] {
            assert!(steps(instruction, args, None).is_ok(), "{instruction}");
            let error = steps(instruction, args, Some("a")).unwrap_err().to_string();
            assert!(error.contains("needs the admin role"), "{instruction}: {error}");
        }
        assert!(steps("RUN --network=none true", &[], Some("a")).is_ok());
    }

    #[test]
    fn stacks_share_no_step_and_no_cache_mount() {
        let identities = |args: &[(&str, &str)], stack| {
            let step = steps("RUN --mount=type=cache,target=/c true", args, stack)
                .unwrap()
                .remove(0);
            let Op::Run(run) = &step.op else {
                panic!("{step:?}")
            };
            [
                key(&step, None, &[]).digest,
                step.place.clone(),
                format!("{:?}", run.mounts),
            ]
        };
        let own = identities(&[], Some("a"));
        assert_eq!(own, identities(&[], Some("a")));
        let disguised = identities(&[("BUILDKIT_CACHE_MOUNT_NS", "stack:a:")], Some("b"));
        for other in [identities(&[], None), identities(&[], Some("a_b")), disguised] {
            assert!(
                own.iter().zip(&other).all(|(own, other)| own != other),
                "{other:?}"
            );
        }
    }
}
