//! The standby's side: accepts one round after the other, and fetches what the replicas need to start here.

use crate::frames::{Call, frame};
use crate::worker::Worker;
use crate::{problem, receive, switch};
use shoal_api_types::swarm::StandbyProblemKind;
use shoal_api_wire::standby::Committed;
use shoal_api_wire::standby::frame::Content;
use std::time::Duration;
use tokio::sync::mpsc;

const FETCH_RETRY_MIN: Duration = Duration::from_secs(2);
const FETCH_RETRY_MAX: Duration = Duration::from_secs(300);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

pub async fn run(worker: &Worker) {
    let (receiver, mut calls) = mpsc::channel(1);
    let id = worker.order().id;
    worker.node.orders.lock().receivers.insert(id, receiver);
    apply_point(worker).await;
    worker.update(|progress| switch::add_earlier_kept(worker, &mut progress.kept));
    if !worker.node.config.cluster_access {
        return worker.set_problem(Some(problem::no_access("standby")));
    }
    let receiving = async {
        while let Some(Some(call)) = worker.stop.run_until_cancelled(calls.recv()).await {
            serve_round(worker, call).await;
            apply_point(worker).await;
        }
    };
    tokio::join!(receiving, worker.stop.run_until_cancelled(keep_images(worker)));
}

/// The owner reports a failed round.
async fn serve_round(worker: &Worker, mut call: Call) {
    let response = match receive::round(worker, &mut call).await {
        Ok(()) => Ok(frame(Content::Committed(Committed {}))),
        Err(problem) => Err(problem::to_status(&problem)),
    };
    let responding = async {
        let _ = call.outgoing.send(response).await;
        drop(call.outgoing);
        // Closing a stream with unread data resets it, which could discard the response.
        while let Ok(Some(_)) = call.incoming.message().await {}
    };
    worker
        .stop
        .run_until_cancelled(tokio::time::timeout(RESPONSE_TIMEOUT, responding))
        .await;
}

/// Reports the committed point, and then moves it from the journal into the copy.
async fn apply_point(worker: &Worker) {
    let id = worker.order().id;
    let loaded = switch::load_point(worker).await;
    let applied = worker
        .node
        .on_disk(move |table| table.standbys().recover(id.as_str()))
        .await;
    let reloaded = switch::load_point(worker).await;
    worker.set_problem(applied.and(loaded).and(reloaded).err().map(problem::of_store));
}

/// The owner may be the only other node that has an image or the project files.
async fn keep_images(worker: &Worker) {
    let mut orders = worker.order.subscribe();
    let mut pause = FETCH_RETRY_MIN;
    // Other nodes' images are unknown until there is a session.
    let _ = worker
        .link
        .session
        .clone()
        .wait_for(Option::is_some)
        .await
        .map(drop);
    loop {
        let templates = worker.order().templates;
        let mut failure = None;
        for task in &templates {
            if let Err(error) = worker.link.executor.prefetch(task).await {
                let message = format!(
                    "the standby could not prepare to run {}: {error}",
                    task.service.name
                );
                failure = Some(problem::new(StandbyProblemKind::ImageMissing, message));
            }
        }
        let has_failed = failure.is_some();
        worker.update(|progress| progress.image_problem = failure);
        pause = tokio::select! {
            () = tokio::time::sleep(pause), if has_failed => (pause * 2).min(FETCH_RETRY_MAX),
            _ = orders.wait_for(|order| order.templates != templates) => FETCH_RETRY_MIN,
        };
    }
}
