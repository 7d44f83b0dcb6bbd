//! A move loses its target.

use super::*;

#[test]
fn a_lost_target_never_brings_the_original_back() {
    let mut model = Model::new(1, "replicas=1");
    model.request(1, Some("n3")).unwrap();
    model.run_until(|phase| phase == Starting);
    model.world.kill("n3");
    model.command("run 300s");
    assert_eq!((model.containers().len(), model.volumes.len()), (0, 2));
    assert!(model.request(1, None).is_err());
    model.heal();
    model.finish();
    assert_eq!(
        (model.containers(), model.volumes.len()),
        (vec![(1, "n3".into())], 1)
    );
}

#[test]
fn after_the_target_is_removed_only_the_user_goes_back() {
    let mut model = Model::new(1, "replicas=1");
    model.request(1, Some("n3")).unwrap();
    model.run_until(|phase| phase == Starting);
    model.world.kill("n3");
    model.world.remove_node("n3");
    model.command("run 300s");
    assert_eq!(model.containers(), []);
    let original = (1, model.request(1, None).unwrap().source);
    model.writes.insert(1, model.volumes[&original].writes);
    model.finish();
    assert_eq!(model.containers(), [original]);
}

#[test]
fn a_target_that_is_down_is_given_up_only_by_force_and_keeps_its_copy() {
    const WAY_OUT: &str = "`shoal service move --cancel --force db.1`";
    let mut model = Model::new(1, "replicas=1");
    let original = model.containers();
    model.request(1, Some("n3")).unwrap();
    model.run_until(|phase| phase == Starting);
    assert!(model.force_cancel().unwrap_err().contains("has taken over"));
    model.world.kill("n3");
    model.command("run 300s");
    assert_eq!(model.containers(), []);

    let refusal = model.request(1, None).unwrap_err();
    assert!(
        refusal.contains(WAY_OUT) && refusal.contains("only cut off"),
        "{refusal}"
    );
    let state = model.world.state.clone();
    let status = moves::status(&state, &moves::all(&state)[0]);
    assert!(status.error.contains(WAY_OUT), "{status:?}");
    assert!(moves::remedy(&state, "data1").unwrap().contains(WAY_OUT));

    model.force_cancel().unwrap();
    model.writes.insert(1, model.volumes[&original[0]].writes);
    model.finish();
    assert_eq!(model.containers(), original);
    assert_eq!(moves::remedy(&model.world.state, "data1"), None);
    model.heal();
    model.finish();
    assert_eq!((model.containers(), model.volumes.len()), (original, 2));
}

#[test]
fn a_target_that_dies_while_its_task_is_watched_can_be_given_up() {
    for gives_up in [true, false] {
        let mut model = Model::new(1, "replicas=1");
        let (original, target) = (model.containers(), NodeId::from("n3"));
        model.request(1, Some("n3")).unwrap();
        model.run_until(|phase| phase == Starting);
        while !(model.world.state.tasks_of_node(&target)).any(|task| task.status.state == TaskState::Running)
        {
            model.tick(0);
        }
        model.world.kill("n3");
        for _ in 0..50 {
            model.tick(0);
        }
        model.command("run 300s");
        assert_eq!(moves::all(&model.world.state)[0].phase, Starting);
        let way_out = moves::remedy(&model.world.state, "data1").unwrap();
        assert!(way_out.contains("goes back to the original"), "{way_out}");

        if gives_up {
            model.force_cancel().unwrap();
            model.writes.insert(1, model.volumes[&original[0]].writes);
            model.finish();
            assert_eq!(model.containers(), original);
        }
        model.heal();
        model.finish();
        let expected = if gives_up {
            (original, 2)
        } else {
            (vec![(1, target)], 1)
        };
        assert_eq!((model.containers(), model.volumes.len()), expected);
    }
}

#[test]
fn a_target_is_not_given_up_for_a_source_that_is_down_too() {
    let mut model = Model::new(1, "replicas=1");
    let source = model.request(1, Some("n3")).unwrap().source;
    model.run_until(|phase| phase == Starting);
    model.world.kill("n3");
    model.world.kill(source.as_str());
    model.command("run 300s");
    assert!(model.force_cancel().unwrap_err().contains("lost too"));
}

#[test]
fn a_target_lost_before_the_start_resumes_the_source() {
    let mut model = Model::new(1, "replicas=1");
    let original = model.containers();
    model.request(1, Some("n3")).unwrap();
    model.run_until(|phase| phase == Syncing);
    while moves::all(&model.world.state)[0].outcome.is_none() {
        model.tick(0);
    }
    model.world.kill("n3");
    model.run_until(|phase| phase == Activating);
    model.run_until(|phase| phase == Discarding);
    model.command("run 2s");
    assert_eq!(model.containers(), original);
    model.heal();
    model.finish();
    assert_eq!((model.containers(), model.volumes.len()), (original, 1));
}
