//! Fixed sequences of commands. The seed still draws the timing and the leaders' deaths.

use super::file::{BROKER, JOB, QUEUE, SITE, STRICT_JOB, Version, WEB};
use super::oracle::Remedy;
use super::{End, Seen, User, asked, play};
use anyhow::{Result, ensure};

fn tell(story: impl AsyncFn(&mut User<'_>) -> Result<()>) {
    for seed in 0..asked("SHOAL_SEEDS", 3) {
        if let Some((violation, story)) = play(seed, None, &mut Seen::new(), &story) {
            panic!("{story}{violation}");
        }
    }
}

impl User<'_> {
    fn set(&mut self, name: &str, kind: &str) {
        let version = Version {
            image: format!("{kind}-v{}", self.number()),
            setting: "0".into(),
        };
        self.file.services.insert(name.into(), version);
    }

    async fn deploy_ends(&mut self, expected: End) -> Result<()> {
        let end = self.deploy(Vec::new(), false, false).await?;
        self.cluster.watch.borrow_mut().keeps_web = true;
        ensure!(end == expected, "a deploy has ended as {end:?}");
        Ok(())
    }

    async fn rollback_ends(&mut self, to: Option<u64>, expected: End) -> Result<()> {
        let end = self.roll_back(to, false).await?;
        ensure!(end == expected, "a rollback has ended as {end:?}");
        Ok(())
    }
}

#[test]
fn a_rollback_passes_a_migration_that_refuses_newer_data() {
    for last_name in [WEB, SITE] {
        tell(async |user| {
            user.set(JOB, STRICT_JOB);
            user.deploy_ends(End::Succeeded).await?;
            for name in [WEB, last_name] {
                user.file.services.remove(WEB);
                user.set(name, "web:0");
                user.set(JOB, "once:0");
                user.deploy_ends(End::Succeeded).await?;
            }
            // The command fails for the job, and the oracle checks that revision 1 serves.
            user.rollback_ends(Some(1), End::Returned).await?;
            user.set(JOB, "once:0");
            user.deploy_ends(End::Succeeded).await
        });
    }
}

#[test]
fn a_rollback_undoes_a_failed_rename_of_a_service_with_data() {
    tell(async |user| {
        user.set(QUEUE, "web:0");
        user.deploy_ends(End::Succeeded).await?;
        user.file.services.remove(QUEUE);
        user.set(BROKER, "crash:0");
        user.deploy_ends(End::Needs(Remedy::RollBack)).await?;
        user.apply(Remedy::RollBack).await
    });
}

#[test]
fn a_renamed_web_service_never_stops_serving() {
    tell(async |user| {
        user.deploy_ends(End::Succeeded).await?;
        user.file.services.remove(WEB);
        for (kind, end) in [("crash:0", End::Returned), ("large:0", End::Succeeded)] {
            user.set(SITE, kind);
            user.deploy_ends(end).await?;
        }
        user.rollback_ends(None, End::Succeeded).await
    });
}
