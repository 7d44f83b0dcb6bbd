//! Which hosts become managers.

use super::replacement::{former_role, is_replaced, predecessor};
use super::survey::Survey;
use shoal_api_types::labels::MANAGERS;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Create,
    JoinAsManager,
    JoinAsWorker,
    Promote,
    StayManager,
    StayWorker,
}

impl Step {
    pub fn is_manager(self) -> bool {
        !matches!(self, Step::JoinAsWorker | Step::StayWorker)
    }
}

/// One step for each host. No manager is demoted, and only named hosts are promoted. A reinstalled host keeps its role.
///
/// If promotions and managers' joins run before the workers' joins, a repeated command reaches the same roles.
pub fn steps(survey: &Survey, requested: Option<usize>) -> Result<Vec<Step>, String> {
    let mut steps: Vec<Step> = (survey.servers.iter())
        .map(|server| match survey.node(server) {
            None => Step::JoinAsWorker,
            Some(node) if node.spec.role == "manager" => Step::StayManager,
            Some(_) => Step::StayWorker,
        })
        .collect();
    let is_automatic = survey
        .cluster()
        .is_some_and(|cluster| cluster.spec.annotations.labels.contains_key(MANAGERS));
    let remaining = || survey.nodes.iter().filter(|node| !is_replaced(survey, node));
    let size = remaining().count() + steps.iter().filter(|step| **step == Step::JoinAsWorker).count();
    let mut current = remaining().filter(|node| node.spec.role == "manager").count();
    let former: Vec<_> = survey
        .servers
        .iter()
        .map(|server| predecessor(survey, server))
        .collect();
    for (step, former) in steps.iter_mut().zip(&former) {
        if former.is_some_and(|node| former_role(&node.spec) == "manager")
            && !step.is_manager()
            && !is_automatic
        {
            *step = if *step == Step::StayWorker {
                Step::Promote
            } else {
                Step::JoinAsManager
            };
            current += 1;
        }
    }
    let with = |step| {
        (0..steps.len())
            .filter(|index| steps[*index] == step)
            .collect::<Vec<_>>()
    };
    let (mut new, mut workers) = (with(Step::JoinAsWorker), with(Step::StayWorker));
    workers.retain(|index| {
        !survey.servers[*index].is_implied
            && survey
                .node(&survey.servers[*index])
                .is_some_and(|node| node.status.state == "ready")
    });
    new.sort_by_key(|index| former[*index].is_some());
    // The lost managers of three were probably demoted: one by the user, or two by a recovery of the quorum.
    let restores_three = current < 3 && current + new.len() >= 3;
    let grows = restores_three || new.iter().any(|index| former[*index].is_none());
    let possible = current + new.len() + workers.len();
    let refuse = |reason: String| Err(format!("could not apply --managers: {reason}"));
    let wanted = match requested {
        Some(_) if is_automatic => {
            return refuse("the cluster maintains their number; use `shoal swarm update --managers`".into());
        }
        Some(count) if count > possible => {
            return refuse(format!("these hosts allow at most {possible}; name more hosts"));
        }
        Some(count) if count < current => {
            return refuse(format!(
                "the cluster has {current} already; use `shoal node demote`"
            ));
        }
        Some(count) => count,
        None if !grows || is_automatic => current,
        // An even number survives no more failures than the odd one below it.
        None => match (size, possible) {
            (10.., 5..) => 5,
            (_, 3..) => 3,
            _ => 1,
        },
    };
    for index in new
        .into_iter()
        .chain(workers)
        .take(wanted.saturating_sub(current))
    {
        steps[index] = match steps[index] {
            Step::StayWorker => Step::Promote,
            _ if index == 0 && survey.nodes.is_empty() => Step::Create,
            _ => Step::JoinAsManager,
        };
    }
    Ok(steps)
}
