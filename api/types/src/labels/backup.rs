//! The labels that schedule backups of a service or a plain container.

use super::read::{Labels, duration, get, invalid, needs};
use super::{
    ALLOW_PARTIAL, BACKUP, BACKUP_DUMP, BACKUP_EXCLUDE, BACKUP_KEEP, BACKUP_SCHEDULE, BACKUP_SCOPE,
    BACKUP_TIMEZONE, DATA, MAX_FREEZE, STANDBY,
};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

pub const BACKUP_SCHEDULE_DEFAULT: &str = "0 3 * * *";
pub const MAX_FREEZE_DEFAULT: Duration = Duration::from_secs(2);
/// Stands for a label with the default's value, which unlike the default never gives way. Records and jobs have only a duration.
pub const MAX_FREEZE_FIXED: Duration = Duration::from_millis(2001);
const MAX_FREEZE_MIN: Duration = Duration::from_millis(1);
pub const MAX_FREEZE_MAX: Duration = Duration::from_secs(10 * 60);
const DUMP_BYTES_MAX: usize = 4096;
const TARGET_NAME_MAX: usize = 64;
const TARGETS_MAX: usize = 8;
const EXCLUDED_MAX: usize = 100;
const KEEP_MAX: u32 = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupOptions<'a> {
    /// See [`backup_targets`].
    pub target: &'a str,
    /// A cron expression, or `off`. `core/schedule` validates it and the time zone.
    pub schedule: &'a str,
    pub timezone: &'a str,
    pub keep: Retention,
    /// A shell command whose output is saved.
    pub dump: Option<&'a str>,
    pub max_freeze: Duration,
}

impl<'a> BackupOptions<'a> {
    /// `None` without the label `shoal.backup`. A wrong value is an error, since a default could delete backups that
    /// the user meant to keep.
    pub fn of(labels: &'a Labels) -> Result<Option<Self>, String> {
        if get(labels, BACKUP_EXCLUDE).is_some_and(|all| all.split(',').count() > EXCLUDED_MAX) {
            return Err(format!(
                "invalid label {BACKUP_EXCLUDE}: it should have at most {EXCLUDED_MAX} paths"
            ));
        }
        if let Some(all) = get(labels, BACKUP_EXCLUDE).filter(|all| all.contains('*')) {
            return Err(invalid(
                BACKUP_EXCLUDE,
                all,
                "it should name files or directories, not patterns",
            ));
        }
        let Some(target) = get(labels, BACKUP) else {
            let options = [
                BACKUP_SCHEDULE,
                BACKUP_TIMEZONE,
                BACKUP_KEEP,
                BACKUP_DUMP,
                BACKUP_SCOPE,
            ];
            needs(labels, &options, BACKUP)?;
            if !labels.contains_key(STANDBY) {
                needs(labels, &[MAX_FREEZE], format_args!("{BACKUP} or {STANDBY}"))?;
            }
            return Ok(None);
        };
        // These two values are not quoted: a misplaced URL or a command may hold a password.
        backup_targets(target)
            .into_iter()
            .try_for_each(check_target_name)
            .map_err(|why| {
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
    Ok(
        match duration(labels, MAX_FREEZE, MAX_FREEZE_MIN..=MAX_FREEZE_MAX)? {
            Some(set) if set == MAX_FREEZE_DEFAULT => MAX_FREEZE_FIXED,
            set => set.unwrap_or(MAX_FREEZE_DEFAULT),
        },
    )
}

/// The limit that a result of [`max_freeze`] stands for.
pub fn freeze_limit(max_freeze: Duration) -> Duration {
    match max_freeze == MAX_FREEZE_FIXED {
        true => MAX_FREEZE_DEFAULT,
        false => max_freeze,
    }
}

/// The names in a value of `shoal.backup`, each once. With too many, the last one is invalid.
pub fn backup_targets(value: &str) -> Vec<&str> {
    let mut all = Vec::new();
    for name in value.splitn(TARGETS_MAX, ',').map(str::trim) {
        if !all.contains(&name) {
            all.push(name);
        }
    }
    all
}

/// Paths in the container that are not backed up.
pub fn excluded_paths(labels: &Labels) -> impl Iterator<Item = &str> {
    let all = get(labels, BACKUP_EXCLUDE)
        .unwrap_or_default()
        .split(',')
        .map(str::trim);
    all.filter(|path| path.starts_with('/') && path.split('/').all(|part| part != ".."))
        .take(EXCLUDED_MAX)
}

pub fn saves_all(labels: &Labels) -> bool {
    get(labels, BACKUP_SCOPE) == Some("all")
}

pub fn is_disposable(labels: &Labels) -> bool {
    get(labels, DATA) == Some("disposable")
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
