//! What the return to a revision writes, and what it leaves.

use super::*;

/// The tasks of `now` in their order, each as `IMAGE STATE`.
fn tasks(now: &Live, history: &str) -> Vec<Task> {
    let task = |words: &str| {
        let (image, state) = words.split_once(' ').unwrap();
        let status = match state {
            "unstartable" => json!({"State": "failed", "Err": "starting container failed: no such file"}),
            _ => json!({"State": state}),
        };
        let spec = json!({"ContainerSpec": {"Image": image}});
        from_value(json!({"ServiceID": now.service.id, "Spec": spec, "Status": status})).unwrap()
    };
    history.split(", ").map(task).collect()
}

#[test]
fn a_return_runs_no_job_and_removes_new_services() {
    let target = versions(&[web("one", 1), job("one")]);
    let added = service("added", "two", json!({"Global": {}}), json!([]));
    let live = [web("two", 1), job("two"), added];
    for (history, note) in [
        (
            "two rejected",
            "job: this job has not run, and is stopped until the next deploy",
        ),
        (
            "two failed",
            "job: this job has failed, and is stopped until the next deploy; its changes to data remain",
        ),
        (
            "two complete",
            "job: this job has run, and its changes to data remain",
        ),
    ] {
        let failure = Failure {
            scope: &["web", "job", "added"].map(String::from).into(),
            tasks: &tasks(&live[1], history),
            records: &[],
            had_other_image: &Default::default(),
        };
        let plan = restore::after_failure(&live, &target, &failure);
        assert_eq!(plan.removed, [&live[2].service]);
        assert_eq!(written(&plan), ["web=one"]);
        assert!(plan.writes[0].is_rollback(), "it would wait for the job");
        assert_eq!(plan.stopped.len(), usize::from(note.contains("is stopped")));
        assert_eq!(text(&plan.findings.notes), note);
    }
}

#[test]
fn a_scheduled_job_returns_and_keeps_its_schedule() {
    let volume = json!([{"Type": "volume", "Source": "reports", "Target": "/d"}]);
    for (mounts, history, returns) in [
        (json!([]), "one complete", true),
        (json!([]), "one complete, two failed", true),
        (volume.clone(), "one complete", true),
        (volume, "one complete, two complete", false),
    ] {
        let nightly = |image| {
            let mut now = service("job", image, json!({"ReplicatedJob": {}}), mounts.clone());
            let spec = &mut now.service.spec;
            spec.labels
                .insert(shoal_api_types::labels::CRON.into(), "@daily".into());
            spec.task_template.restart_policy = from_value(json!({"Condition": "none"})).unwrap();
            now
        };
        let (target, live) = (versions(&[nightly("one")]), [nightly("two")]);
        let failure = Failure {
            scope: &["job".to_owned()].into(),
            tasks: &tasks(&live[0], history),
            records: &[],
            had_other_image: &Default::default(),
        };
        let plan = restore::after_failure(&live, &target, &failure);
        assert!(plan.stopped.is_empty(), "{history}");
        assert_eq!(written(&plan) == ["job=one"], returns, "{history}");
    }
}

#[test]
fn a_return_gives_no_old_image_newer_data() {
    let target = versions(&[db("one", "v")]);
    let has_run = "db: its new image has run on its data";
    for (volume, update, history, held) in [
        ("v", "paused", "one running, two rejected", ""),
        ("v", "paused", "zero shutdown, one running, two unstartable", ""),
        ("v", "paused", "one failed, two failed", has_run),
        ("v", "paused", "one failed, other running, two rejected", has_run),
        (
            "v",
            "paused",
            "two rejected",
            "db: its new image may have run on its data",
        ),
        (
            "v",
            "updating",
            "one running",
            "db: its new image is about to start on its data",
        ),
        ("w", "paused", "one running", "db: its volumes have changed"),
    ] {
        let mut live = [updating(db("two", volume), update)];
        live[0].service.previous_spec = Some(target[0].spec.clone());
        let failure = Failure {
            scope: &["db".into()].into(),
            tasks: &tasks(&live[0], history),
            records: &[],
            had_other_image: &Default::default(),
        };
        let plan = restore::after_failure(&live, &target, &failure);
        assert_eq!(plan.writes.len(), usize::from(held.is_empty()), "{history}");
        assert_eq!(text(&plan.held.into_iter().collect()), held, "{history}");
        assert_eq!(failure.allows_previous(&live[0]), held.is_empty(), "{history}");
    }
}

#[test]
fn a_return_gives_a_port_to_the_service_that_can_serve_it() {
    let publishing = |mut live: Live| {
        let ports = json!({"Ports": [{"TargetPort": 80, "PublishedPort": 81, "PublishMode": "host"}]});
        live.service.endpoint = from_value(ports.clone()).unwrap();
        live.service.spec.endpoint_spec = from_value(ports).unwrap();
        live
    };
    // The owner of the port in both versions, and the new service that has taken it.
    for (old, now, new, note) in [
        (web("one", 1), Some(web("one", 1)), db("two", "v"), ""),
        (web("one", 1), None, db("two", "v"), ""),
        (
            db("one", "v"),
            Some(db("two", "v")),
            web("two", 1),
            "web: is new and stays, because it has the port or route of db",
        ),
    ] {
        let target = versions(&[publishing(old)]);
        let live = Vec::from_iter(now.into_iter().chain([publishing(new)]));
        let failure = Failure {
            scope: &["web", "db"].map(String::from).into(),
            tasks: &tasks(&live[0], "two running"),
            records: &[],
            had_other_image: &Default::default(),
        };
        let plan = restore::after_failure(&live, &target, &failure);
        let returns = usize::from(note.is_empty());
        assert_eq!((plan.removed.len(), plan.writes.len()), (returns, returns));
        assert_eq!(text(&plan.findings.notes), note);
    }
}

#[test]
fn a_return_creates_no_old_image_on_the_data_of_a_pruned_newer_one() {
    let target = versions(&[db("one", "v")]);
    for (pruned, created) in [("one", 1), ("two", 0)] {
        let failure = Failure {
            scope: &["db".into()].into(),
            tasks: &[],
            records: &[],
            had_other_image: &restore::with_other_image(&[db(pruned, "v")], &target),
        };
        let plan = restore::after_failure(&[], &target, &failure);
        assert_eq!((plan.writes.len(), plan.held.len()), (created, 1 - created));
    }
}

#[test]
fn what_a_failure_has_left_does_not_become_good_with_another_service() {
    let failing = |now: Live| Live {
        is_failing: true,
        ..now
    };
    for outcome in [Succeeded, Returned] {
        let mut stack = Stack::default();
        stack.change(RevisionKind::Deploy, vec![web("one", 1), job("one")], Succeeded);
        let left = || vec![web("one", 1), failing(job("bad")), failing(db("bad", "v"))];
        stack.change(RevisionKind::Deploy, left(), Failed);
        stack.change(RevisionKind::Deploy, left(), outcome);
        let settled = history::settle(&stack.revisions, &stack.live, || false);
        assert_eq!(
            history::fallback(&settled, &stack.live).services,
            versions(&[web("one", 1), job("one")])
        );
    }
}

fn labelled(mut now: Live, name: &str, labels: &[(&str, &str)]) -> Live {
    (now.service.id, now.service.spec.name) = (name.into(), name.into());
    let labels = labels
        .iter()
        .map(|(key, value)| (key.to_string(), value.to_string()));
    now.service.spec.labels.extend(labels);
    now
}

#[test]
fn no_earlier_service_waits_for_a_job() {
    let stack = ("com.docker.stack.namespace", "p");
    let web = |image| {
        labelled(
            web(image, 1),
            "p_web",
            &[stack, ("shoal.depends-on", "job:completed")],
        )
    };
    let job = |image| labelled(job(image), "p_job", &[stack]);
    let target = good(&[web("one"), job("one")]);
    for live in [vec![web("four"), job("four")], vec![job("four")]] {
        let plan = restore::rollback(&live, &target, &[], true);
        assert_eq!(written(&plan), ["p_job=one", "p_web=one"]);
        assert!(plan.writes[1].is_rollback());
    }
    let failure = Failure {
        scope: &["p_web".into()].into(),
        tasks: &[],
        records: &[],
        had_other_image: &Default::default(),
    };
    let live = [job("four")];
    assert!(restore::after_failure(&live, &target.services, &failure).writes[0].is_rollback());
}

#[test]
fn a_repeated_rollback_continues_an_update_that_is_held_or_paused() {
    let mut held = updating(web("one", 1), "updating");
    held.service.update_status.as_mut().unwrap().held = true;
    for now in [held, updating(web("one", 1), "rollback_paused")] {
        let (live, mut target) = ([now], good(&[web("one", 1)]));
        let plan = restore::rollback(&live, &target, &[], true);
        assert!(plan.writes.len() == 1 && plan.writes[0].is_rollback());
        // Nothing shows that this spec has ever worked.
        target.number = None;
        assert!(restore::rollback(&live, &target, &[], true).writes.is_empty());
    }
}

#[test]
fn a_rollback_undoes_a_rename_unless_that_leaves_data() {
    let target = good(&[db("one", "v")]);
    let live = [labelled(db("two", "v"), "postgres", &[])];
    let plan = restore::rollback(&live, &target, &[], true);
    assert_eq!(plan.removed, [&live[0].service]);
    assert_eq!(written(&plan), ["db=one"]);

    let plan = restore::rollback(&live, &target, &[], false);
    assert!(plan.removed.is_empty() && plan.writes.is_empty() && plan.held.len() == 1);

    let records = [from_value(json!({"Name": "postgres.1"})).unwrap()];
    let plan = restore::rollback(&live, &target, &records, true);
    assert_eq!(
        text(&plan.findings.refusals),
        "postgres: has taken the place of db, and it has data of its own: deploy the earlier file with --prune"
    );

    let live = [labelled(db("two", "w"), "other", &[])];
    assert_eq!(restore::rollback(&live, &target, &[], true).leaving().count(), 0);
}

#[test]
fn a_renamed_service_keeps_its_route_until_the_earlier_one_is_ready() {
    let routed = |name, path| {
        let labels = [("shoal.http.host", "a.example.com"), ("shoal.http.path", path)];
        labelled(web(name, 1), name, &labels)
    };
    let target = good(&[routed("web", "/a")]);
    let mut live = vec![routed("site", "/a"), routed("api", "/b")];
    for writes in [1, 0] {
        let plan = restore::rollback(&live, &target, &[], true);
        assert_eq!((plan.writes.len(), plan.removed.len()), (writes, 0));
        assert_eq!(plan.outgoing, [&live[0].service]);
        live.push(routed("web", "/a"));
    }
}

#[test]
fn a_return_undoes_a_rename_unless_another_image_has_run() {
    let target = versions(&[db("one", "v")]);
    for (image, history, returns) in [
        ("two", "two unstartable, two ready", true),
        ("two", "two rejected", true),
        ("two", "two pending", true),
        ("one", "one failed, one running", true),
        ("two", "two failed, two unstartable", false),
        ("two", "two unstartable, two starting", false),
        ("two", "two preparing", false),
        ("one", "two failed, one failed", false),
    ] {
        let live = [labelled(db(image, "v"), "store", &[])];
        let failure = Failure {
            scope: &["db", "store"].map(String::from).into(),
            tasks: &tasks(&live[0], history),
            records: &[],
            had_other_image: &Default::default(),
        };
        let plan = restore::after_failure(&live, &target, &failure);
        let counts = (plan.removed.len(), plan.writes.len(), plan.held.len());
        assert_eq!(counts, if returns { (1, 1, 0) } else { (0, 0, 1) }, "{history}");
    }
}

#[test]
fn a_service_with_data_returns_while_a_dependency_that_is_down_holds_it_back() {
    let stack = ("com.docker.stack.namespace", "p");
    let app = || labelled(web("one", 1), "p_app", &[stack]);
    let db = |image| {
        labelled(
            db(image, "v"),
            "p_db",
            &[stack, ("shoal.depends-on", "app:started")],
        )
    };
    let target = versions(&[app(), db("one")]);
    for (history, held) in [("one unstartable", 0), ("one running", 1)] {
        let mut live = [app(), updating(db("two"), "updating")];
        live[1].service.update_status.as_mut().unwrap().held = true;
        let failure = Failure {
            scope: &["p_db".into()].into(),
            tasks: &[tasks(&live[0], history), tasks(&live[1], "one running")].concat(),
            records: &[],
            had_other_image: &Default::default(),
        };
        let plan = restore::after_failure(&live, &target, &failure);
        assert_eq!(
            (plan.writes.len(), plan.held.len()),
            (1 - held, held),
            "{history}"
        );
    }
}
