//! `shoal.cron` and its options. Times are seconds since 1970.

use crate::{duration, invalid};
use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule};
use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use shoal_api_types::labels::{BACKUP_SCHEDULE, BACKUP_TIMEZONE};
use shoal_api_types::swarm::ServiceSpec;
use std::time::Duration;

pub const LABEL: &str = shoal_api_types::labels::CRON;
pub const TIMEZONE: &str = shoal_api_types::labels::CRON_TIMEZONE;
pub const OVERLAP: &str = shoal_api_types::labels::CRON_OVERLAP;
pub const CATCH_UP: &str = shoal_api_types::labels::CRON_CATCH_UP;
pub const TIMEOUT: &str = shoal_api_types::labels::CRON_TIMEOUT;

const EXPRESSION_MAX: usize = 512;
/// Covers an election or a restart of the only manager.
const CATCH_UP_DEFAULT: Duration = Duration::from_secs(60);
/// Even a punctual run is decided a moment after its time.
const CATCH_UP_MIN: Duration = Duration::from_secs(2);

/// The rule for a scheduled time at which the previous run has not ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Overlap {
    Skip,
    Replace,
}

#[derive(Clone, Debug)]
pub struct Schedule<'a> {
    pub expression: &'a str,
    pub timezone: &'a str,
    pub overlap: Overlap,
    /// How late a run may start.
    pub catch_up: Duration,
    pub timeout: Option<Duration>,
    /// `None` if the schedule is off.
    cron: Option<Cron>,
    zone: TimeZone,
}

pub fn is_scheduled(spec: &ServiceSpec) -> bool {
    spec.mode.is_job() && spec.labels.contains_key(LABEL)
}

impl<'a> Schedule<'a> {
    pub fn of(spec: &'a ServiceSpec) -> Result<Option<Self>, String> {
        let label = |key: &str| spec.labels.get(key).map(String::as_str);
        let Some(expression) = label(LABEL) else {
            return Ok(None);
        };
        let refuse = |why: &str| invalid(LABEL, expression, why);
        if !spec.mode.is_job() {
            return Err(refuse(
                "only a job can have a schedule: use the mode replicated-job or global-job",
            ));
        }
        let timezone = label(TIMEZONE).unwrap_or("UTC");
        Ok(Some(Self {
            overlap: match label(OVERLAP) {
                None | Some("skip") => Overlap::Skip,
                Some("replace") => Overlap::Replace,
                Some(other) => return Err(invalid(OVERLAP, other, "it should be skip or replace")),
            },
            catch_up: duration(spec, CATCH_UP, CATCH_UP_DEFAULT)?.max(CATCH_UP_MIN),
            timeout: Some(duration(spec, TIMEOUT, Duration::ZERO)?).filter(|timeout| !timeout.is_zero()),
            ..Self::new((LABEL, expression), (TIMEZONE, timezone))?
        }))
    }

    /// From the values of `shoal.backup.schedule` and `shoal.backup.timezone`.
    pub fn of_backup(expression: &'a str, timezone: &'a str) -> Result<Self, String> {
        let schedule = Self::new((BACKUP_SCHEDULE, expression), (BACKUP_TIMEZONE, timezone))?;
        ambiguous_days(expression).map_or(Ok(schedule), |why| Err(invalid(BACKUP_SCHEDULE, expression, why)))
    }

    /// Each value comes with its label's key, for errors.
    fn new(
        (key, expression): (&str, &'a str),
        (zone_key, timezone): (&str, &'a str),
    ) -> Result<Self, String> {
        let schedule = Self {
            expression,
            timezone,
            overlap: Overlap::Skip,
            catch_up: CATCH_UP_DEFAULT,
            timeout: None,
            cron: (expression != "off")
                .then(|| parse(expression))
                .transpose()
                .map_err(|why| invalid(key, expression, why))?,
            zone: TimeZoneDatabase::bundled().get(timezone).map_err(|_| {
                invalid(
                    zone_key,
                    timezone,
                    "it should be a time zone such as Europe/Berlin",
                )
            })?,
        };
        if schedule.cron.is_some() && schedule.next_after(0).is_none() {
            return Err(invalid(key, expression, "no date matches it"));
        }
        Ok(schedule)
    }

    /// The first scheduled time that is later than `time`.
    pub fn next_after(&self, time: i64) -> Option<i64> {
        let start = Timestamp::from_second(time)
            .ok()?
            .to_zoned_datetime(self.zone.clone());
        let next = self.cron.as_ref()?.find_next_occurrence(&start, false).ok()?;
        Some(next.timestamp().as_second())
    }

    /// The last scheduled time from `first`, which is one, up to `until`. Bisects, since a clock may jump by years.
    pub fn latest(&self, first: i64, mut until: i64) -> i64 {
        let mut latest = first;
        while latest < until {
            let middle = latest + (until - latest) / 2;
            match self
                .next_after(middle)
                .filter(|next| (middle + 1..=until).contains(next))
            {
                Some(next) => latest = next,
                None => until = middle,
            }
        }
        latest
    }
}

fn parse(expression: &str) -> Result<Cron, String> {
    const FORM: &str =
        r#"it should be "MINUTE HOUR DAY MONTH WEEKDAY", such as "0 3 * * *", or a name such as @daily"#;
    if expression.len() > EXPRESSION_MAX {
        return Err(format!("it is longer than {EXPRESSION_MAX} bytes"));
    }
    if !expression.is_ascii() || !matches!(expression.split_whitespace().count(), 1 | 5 | 6) {
        return Err(FORM.into());
    }
    check_steps(expression)?;
    // With this rule `30 2,14 * * *` runs twice on every day, also when daylight saving begins or ends.
    let parser = CronParser::builder()
        .fixed_time_rule(FixedTimeRule::NoWildcard)
        .sloppy_ranges(true);
    parser
        .build()
        .parse(expression)
        .map_err(|error| format!("{FORM} ({error})"))
}

/// A warning for day fields that crontab(5) reads differently: there, both must match if one begins with `*`.
pub fn days_warning(spec: &ServiceSpec) -> Option<String> {
    let expression = spec.labels.get(LABEL)?;
    ambiguous_days(expression).map(|why| format!("{LABEL}={expression} is ambiguous: {why}"))
}

fn ambiguous_days(expression: &str) -> Option<String> {
    let [.., day, _, weekday] = expression.split_whitespace().collect::<Vec<_>>()[..] else {
        return None;
    };
    // `+` asks for both to match.
    let either_matches = !weekday.starts_with('+')
        && [day, weekday]
            .iter()
            .all(|field| !matches!(field.split(',').next(), Some("*" | "?")));
    (either_matches && (day.starts_with('*') || weekday.starts_with('*'))).then(|| {
        format!(
            "a crontab runs it when both the day {day} and the weekday {weekday} match, Shoal when either does. \
             Write SUN#1 for a month's first Sunday, +{weekday} if both must match, or a range instead of * if either may"
        )
    })
}

/// A step begins again with each hour, day or month: `*/90 * * * *` would run hourly.
fn check_steps(expression: &str) -> Result<(), String> {
    const VALUES_FROM_LAST_FIELD: [u32; 6] = [7, 12, 31, 24, 60, 60];
    for (field, values) in expression.split_whitespace().rev().zip(VALUES_FROM_LAST_FIELD) {
        let mut steps = field
            .split(',')
            .filter_map(|part| part.split_once('/')?.1.parse::<u32>().ok());
        if steps.any(|step| step > values) {
            return Err(format!(
                "the step in {field} exceeds the {values} values of its field"
            ));
        }
    }
    Ok(())
}
