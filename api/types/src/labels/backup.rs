//! The labels that schedule backups of a service or a plain container.

use super::read::{Labels, duration, get, invalid, needs};
use super::{
    ALLOW_PARTIAL, BACKUP, BACKUP_DUMP, BACKUP_KEEP, BACKUP_SCHEDULE, BACKUP_TIMEZONE, MAX_FREEZE, STANDBY,
};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

pub const BACKUP_SCHEDULE_DEFAULT: &str = "0 3 * * *";
pub const MAX_FREEZE_DEFAULT: Duration = Duration::from_secs(2);
const MAX_FREEZE_MIN: Duration = Duration::from_millis(1);
pub const MAX_FREEZE_MAX: Duration = Duration::from_secs(10 * 60);
const DUMP_BYTES_MAX: usize = 4096;
const TARGET_NAME_MAX: usize = 64;
const KEEP_MAX: u32 = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupOptions<'a> {
    pub target: &'a str,
    /// A cron expression, or `off`. `core/schedule` validates it and the time zone.
    pub schedule: &'a str,
    pub timezone: &'a str,
    pub keep: Retention,
    /// A shell command whose output is saved instead of the volumes.
    pub dump: Option<&'a str>,
    pub max_freeze: Duration,
}

impl<'a> BackupOptions<'a> {
    /// `None` without the label `shoal.backup`. A wrong value is an error, since a default could delete backups that
    /// the user meant to keep.
    pub fn of(labels: &'a Labels) -> Result<Option<Self>, String> {
        let Some(target) = get(labels, BACKUP) else {
            let options = [BACKUP_SCHEDULE, BACKUP_TIMEZONE, BACKUP_KEEP, BACKUP_DUMP];
            needs(labels, &options, BACKUP)?;
            if !labels.contains_key(STANDBY) {
                needs(labels, &[MAX_FREEZE], format_args!("{BACKUP} or {STANDBY}"))?;
            }
            return Ok(None);
        };
        // These two values are not quoted: a misplaced URL or a command may hold a password.
        check_target_name(target).map_err(|why| {
            format!("invalid label {BACKUP}: it should name a target of `shoal backup target ls` ({why})")
        })?;
        let dump = get(labels, BACKUP_DUMP);
        if dump
            .is_some_and(|dump| dump.trim().is_empty() || dump.len() > DUMP_BYTES_MAX || dump.contains('\0'))
        {
            return Err(format!(
                "invalid label {BACKUP_DUMP}: it should be a shell command of at most {DUMP_BYTES_MAX} bytes"
            ));
        }
        Ok(Some(Self {
            target,
            schedule: get(labels, BACKUP_SCHEDULE).unwrap_or(BACKUP_SCHEDULE_DEFAULT),
            timezone: get(labels, BACKUP_TIMEZONE).unwrap_or("UTC"),
            keep: match get(labels, BACKUP_KEEP) {
                Some(text) => text.parse().map_err(|why| invalid(BACKUP_KEEP, text, why))?,
                None => Retention::default(),
            },
            dump,
            max_freeze: max_freeze(labels)?,
        }))
    }
}

/// The longest freeze for a consistent point.
pub fn max_freeze(labels: &Labels) -> Result<Duration, String> {
    Ok(duration(labels, MAX_FREEZE, MAX_FREEZE_MIN..=MAX_FREEZE_MAX)?.unwrap_or(MAX_FREEZE_DEFAULT))
}

pub fn allows_partial(labels: &Labels) -> bool {
    get(labels, ALLOW_PARTIAL) == Some("true")
}

/// The error does not quote the name, which may be a misplaced URL.
pub fn check_target_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    match name.len() <= TARGET_NAME_MAX
        && name.starts_with(char::is_alphanumeric)
        && name.chars().all(is_allowed)
    {
        true => Ok(()),
        false => Err(
            "a target's name has up to 64 letters, digits, '-', '_' and '.', and begins with a letter or digit",
        ),
    }
}

/// The backups to keep: the `last` ones, and the newest of each of so many hours, days and so on that have one.
/// Without any rule, all are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Retention {
    pub last: u32,
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
    pub yearly: u32,
}

impl Retention {
    pub const ALL: Self = Self::from_counts([0; 6]);
    const RULES: [&str; 6] = ["last", "hourly", "daily", "weekly", "monthly", "yearly"];

    /// The rules that are set, named as in restic's `--keep-NAME`.
    pub fn rules(&self) -> impl Iterator<Item = (&'static str, u32)> + use<> {
        let counts = [
            self.last,
            self.hourly,
            self.daily,
            self.weekly,
            self.monthly,
            self.yearly,
        ];
        Self::RULES
            .into_iter()
            .zip(counts)
            .filter(|(_, count)| *count > 0)
    }

    pub fn keeps_all(&self) -> bool {
        *self == Self::ALL
    }

    const fn from_counts([last, hourly, daily, weekly, monthly, yearly]: [u32; 6]) -> Self {
        Self {
            last,
            hourly,
            daily,
            weekly,
            monthly,
            yearly,
        }
    }
}

impl Default for Retention {
    /// With `last`, a backup of damaged data does not displace the good one of the same day.
    fn default() -> Self {
        Self {
            last: 7,
            daily: 7,
            weekly: 4,
            monthly: 6,
            ..Self::ALL
        }
    }
}

impl FromStr for Retention {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "it should be a number of backups from 1, all, or rules such as daily=7,weekly=4, \
                            with each of last, hourly, daily, weekly, monthly and yearly at most once";
        if text == "all" {
            return Ok(Self::ALL);
        }
        let mut counts = [0; 6];
        for rule in text.split(',') {
            let (name, count) = rule.split_once('=').unwrap_or(("last", rule));
            let index = Self::RULES.iter().position(|known| *known == name.trim());
            match (index, count.trim().parse()) {
                (Some(index), Ok(count @ 1..=KEEP_MAX)) if counts[index] == 0 => counts[index] = count,
                _ => return Err(FORM),
            }
        }
        Ok(Self::from_counts(counts))
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules: Vec<_> = self
            .rules()
            .map(|(name, count)| format!("{name}={count}"))
            .collect();
        match rules.is_empty() {
            true => f.write_str("all"),
            false => f.write_str(&rules.join(",")),
        }
    }
}
