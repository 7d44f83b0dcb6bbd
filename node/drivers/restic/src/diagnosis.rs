//! restic's error output and exit code to a named failure. restic retries most errors for 15 minutes, so some lines end a run.

use shoal_api_types::backup::{FailureKind, JobError};
use std::collections::{HashMap, VecDeque};

pub(crate) const INCOMPLETE: i32 = 3;
pub(crate) const NO_REPOSITORY: i32 = 10;
pub(crate) const LOCKED: i32 = 11;
const WRONG_PASSWORD: i32 = 12;

const LINES_MAX: usize = 4;
const LINE_CHARS_MAX: usize = 400;
const REQUESTS_MAX: usize = 256;
/// Failures of one request that end a run. restic's pauses between them add up to about a minute.
const FAILURES_MAX: u32 = 6;
/// The same for the first request, when no work can be lost yet.
const OPEN_FAILURES_MAX: u32 = 2;

const DOWN: &str = "the target is unreachable or failing; check its address and the server";
const REFUSED: &str =
    "the target refused or failed a request; check the server and the credentials' permissions";
const DAMAGED: &str =
    "the repository is damaged; `shoal backup repair NAME` keeps the snapshots that are intact";
pub(crate) const UNDELETED: &str =
    "the target refused a deletion: allow deletion, or run `shoal backup target update --append-only TARGET`";
/// A read of the repository shows damage only if it fails for one of these reasons.
const READS: [&str; 3] = ["load(<", "readfull(<", "streampack"];
const LOST: [&str; 4] = [
    "no such file",
    "key does not exist",
    "not satisfiable",
    "unexpected eof",
];
/// The first row with a matching phrase applies.
#[rustfmt::skip]
const CAUSES: &[(FailureKind, &str, &[&str])] = &[
    // First, because the line quotes the user's path.
    (FailureKind::Config, "this version has no such path; check the spelling, or choose another version", &["not found in snapshot"]),
    (FailureKind::Restic, "the snapshot's SELinux labels do not suit this node; install restic 0.18 or later, which can skip them",
        &[" security.selinux: "]),
    (FailureKind::Credentials, "the target denies access; check the credentials and their permissions",
        &["access denied", "access key", "signature we calculated", "token has expired", "provided token", "403 forbidden", "permission denied",
            "not authorized", "unauthorized", "not entitled", "does not have storage."]),
    (FailureKind::Target, "the bucket may be in another region; check the target's address, and set its --region",
        &["is wrong; expecting", "region is wrong", "region does not match", "using the specified endpoint", "moved permanently", "stat: 400 bad request"]),
    (FailureKind::TargetFull, "the target or this node's disk is full; free some space",
        &["no space left", "quota exceeded", "storage cap exceeded", "minimum free d", "insufficient storage"]),
    (FailureKind::Other, "the provider's cap on downloads or requests is reached; raise it in the account's settings", &["cap exceeded"]),
    (FailureKind::Target, "the target's certificate is not trusted; give the target its CA certificate", &["x509:"]),
    (FailureKind::Target, "the target is read-only", &["read-only file system"]),
    (FailureKind::Target, DOWN, &["dial tcp", "connection reset", "i/o timeout"]),
    // Before damage, because `restic check` reports errors for any file that it could not read.
    (FailureKind::Target, REFUSED, &[]),
    (FailureKind::Damaged, DAMAGED,
        &["contains errors", "is damaged", "ciphertext verification", "invalid data returned", "not found in", "is too short"]),
    // Last, because these calls also fail for a file that damage has kept from being restored.
    (FailureKind::Other, "this node cannot restore an owner, device or attribute; a rootless node needs every id in its range \
        (/etc/subuid, /etc/subgid) and creates no devices, so use a node with root", &["lchown ", "mknod ", "xattr.lset "]),
];

#[derive(Default)]
pub(crate) struct Diagnosis {
    lines: VecDeque<String>,
    /// The best row of `CAUSES` so far, and its first line.
    cause: Option<(usize, String)>,
    failures: HashMap<String, u32>,
    kept_snapshot: bool,
    /// The server has responded that the bucket does not exist, which restic retries instead of exiting with 10.
    pub lacks_bucket: bool,
    /// The ids of the packs that a check has found corrupt.
    pub damaged_packs: Vec<String>,
}

impl Diagnosis {
    /// Returns an error if the run should end now.
    pub fn read(&mut self, line: &[u8]) -> Option<JobError> {
        if let Some(ids) = line.strip_prefix(b"restic repair packs ") {
            let is_id = |id: &&str| id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
            let ids = String::from_utf8_lossy(ids);
            self.damaged_packs = ids.split(' ').filter(is_id).map(str::to_owned).collect();
        }
        let line = text(line);
        let lower = line.to_lowercase();
        let row = row_of(&lower);
        self.kept_snapshot |=
            lower.contains("unable to remove snapshot") || lower.contains("failed to remove one or more");
        self.lacks_bucket |= lower.contains("specified bucket does not exist");
        if let Some((request, rest)) = line.split_once(" returned error, retrying after ") {
            if self.failures.len() == REQUESTS_MAX {
                self.failures.clear();
            }
            let count = self.failures.entry(request.to_owned()).or_default();
            *count += 1;
            let max = if request.contains("<config") {
                OPEN_FAILURES_MAX
            } else {
                FAILURES_MAX
            };
            let cause = row
                .map(|row| CAUSES[row])
                .filter(|cause| cause.0 != FailureKind::Damaged);
            let (kind, advice, _) = cause.unwrap_or((FailureKind::Target, DOWN, &[]));
            let why = rest.split_once(": ").map_or(rest, |(_, why)| why);
            let is_final = advice != DOWN || *count >= max || self.lacks_bucket;
            return is_final.then(|| quoting(kind, advice, why));
        }
        if line.is_empty() || line.contains("operation successful after") {
            return None;
        }
        if let Some(row) = row.filter(|row| self.cause.as_ref().is_none_or(|(best, _)| row < best)) {
            self.cause = Some((row, line.clone()));
        }
        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
        None
    }

    /// `code` is None after a signal.
    pub fn failure(self, code: Option<i32>) -> JobError {
        let last = Vec::from(self.lines).join("; ");
        let (kind, advice) = match (code, self.cause) {
            (Some(WRONG_PASSWORD), _) => (
                FailureKind::Credentials,
                "wrong recovery key; use the key file that the target was created with",
            ),
            (Some(LOCKED), _) => (
                FailureKind::Locked,
                "the repository is locked; a lock from another host expires 30 minutes after its process has died",
            ),
            // The last lines are a stack trace.
            (Some(_), Some((row, line))) if self.kept_snapshot => {
                let advice = if CAUSES[row].1 == DOWN { DOWN } else { UNDELETED };
                return quoting(FailureKind::Target, advice, &line);
            }
            (Some(_), None) if self.kept_snapshot => return JobError::new(FailureKind::Target, UNDELETED),
            (Some(INCOMPLETE), _) => (FailureKind::Other, "some files could not be read"),
            (None, _) => {
                return JobError::new(
                    FailureKind::Other,
                    "restic was killed, possibly for lack of memory",
                );
            }
            (_, Some((row, line))) => return quoting(CAUSES[row].0, CAUSES[row].1, &line),
            _ => (FailureKind::Other, "restic failed"),
        };
        quoting(kind, advice, &last)
    }
}

fn row_of(line: &str) -> Option<usize> {
    let has = |phrases: &[&str]| phrases.iter().any(|phrase| line.contains(phrase));
    CAUSES
        .iter()
        .position(|(_, _, phrases)| has(phrases))
        .or_else(|| {
            let advice = match has(&LOST) {
                true => has(&READS).then_some(DAMAGED),
                false => (line.contains("(<") && line.contains(") failed: ")).then_some(REFUSED),
            }?;
            CAUSES.iter().position(|cause| cause.1 == advice)
        })
}

fn quoting(kind: FailureKind, advice: &str, output: &str) -> JobError {
    JobError::new(kind, format!("{advice} (restic: {output})"))
}

/// Which messages are JSON depends on restic's version.
fn text(line: &[u8]) -> String {
    let json: serde_json::Value = serde_json::from_slice(line).unwrap_or_default();
    let raw = String::from_utf8_lossy(line);
    let text = json["message"]
        .as_str()
        .or(json["error"]["message"].as_str())
        .unwrap_or(&raw);
    let text = text.split("Is there a repository").next().unwrap_or_default();
    let chars = text.trim().chars().take(LINE_CHARS_MAX);
    chars.map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_end_according_to_their_cause() {
        for (request, why, kind, count) in [
            (
                "Stat(<config/>)",
                "Stat: Access Denied.",
                FailureKind::Credentials,
                1,
            ),
            (
                "Save(<data/1>)",
                "write: no space left on device",
                FailureKind::TargetFull,
                1,
            ),
            (
                "Stat(<config/>)",
                "dial tcp: connection refused",
                FailureKind::Target,
                OPEN_FAILURES_MAX,
            ),
            (
                "Load(<data/1>, 0, 0)",
                "503 Service Unavailable",
                FailureKind::Target,
                FAILURES_MAX,
            ),
        ] {
            let line = format!("{request} returned error, retrying after 1s: {why}");
            let mut diagnosis = Diagnosis::default();
            let ended = (1..20).find_map(|n| Some((diagnosis.read(line.as_bytes())?.kind, n)));
            assert_eq!(ended, Some((kind, count)), "{line}");
        }
    }

    fn failure(code: i32, output: &str) -> JobError {
        let mut diagnosis = Diagnosis::default();
        let early = output.lines().find_map(|line| diagnosis.read(line.as_bytes()));
        early.unwrap_or_else(|| diagnosis.failure(Some(code)))
    }

    #[test]
    fn a_failed_read_is_damage_only_with_evidence() {
        for (why, advice) in [
            (
                "User: backup is not authorized to perform: s3:GetObject",
                "permissions",
            ),
            (
                "the region 'us-east-1' is wrong; expecting 'eu-west-1'",
                "--region",
            ),
            (
                "The operation is not valid for the object's storage class",
                REFUSED,
            ),
            ("The specified key does not exist.", DAMAGED),
            ("open /store/data/1: no such file or directory", DAMAGED),
        ] {
            let error = failure(
                1,
                &format!("Load(<data/1>, 0, 0) failed: {why}\nFatal: repository contains errors"),
            );
            assert!(
                error.message.contains(advice) && error.message.contains(why),
                "{error}"
            );
            assert_eq!(error.kind == FailureKind::Damaged, advice == DAMAGED, "{error}");
        }
    }

    #[test]
    fn a_cap_on_downloads_is_no_full_disk() {
        let why = "Cannot download file, download bandwidth or transaction (Class B) cap exceeded.";
        let error = failure(
            1,
            &format!("Load(<data/1>, 0, 0) returned error, retrying after 1s: {why}"),
        );
        assert_eq!(error.kind, FailureKind::Other);
        assert!(
            error.message.contains("cap on downloads") && error.message.contains(why),
            "{error}"
        );
        let full = "Save(<data/1>) failed: Cannot upload files, storage cap exceeded.";
        assert_eq!(failure(1, full).kind, FailureKind::TargetFull);
    }

    #[test]
    fn a_mistyped_path_is_no_damage() {
        let typo = r#"Fatal: cannot dump file: path "/is damaged" not found in snapshot"#;
        assert_eq!(failure(1, typo).kind, FailureKind::Config);
        let lost = "Fatal: cannot dump file: id <data/1> not found in repository";
        assert_eq!(failure(1, lost).kind, FailureKind::Damaged);
    }

    #[test]
    fn a_refused_deletion_is_named_without_the_stack_trace() {
        let refusal = "Remove(<snapshot/1>) failed: The object is locked.";
        let rest = "failed to remove one or more snapshots\nmain.init\n\tcmd_forget.go:67";
        assert_eq!(
            failure(INCOMPLETE, &format!("{refusal}\n{rest}")),
            quoting(FailureKind::Target, UNDELETED, refusal)
        );
    }

    #[test]
    fn a_refused_label_is_not_blamed_on_the_credentials() {
        let mut diagnosis = Diagnosis::default();
        diagnosis.read(b"ignoring error for /f: xattr.LRemove /v/f security.selinux: permission denied");
        assert_eq!(diagnosis.failure(Some(1)).kind, FailureKind::Restic);
    }

    #[test]
    fn a_file_lost_to_damage_is_not_blamed_on_the_node() {
        let mut diagnosis = Diagnosis::default();
        diagnosis.read(b"ignoring error for /f: decrypting blob failed: ciphertext verification failed");
        diagnosis.read(b"ignoring error for /f: lchown /v/f: no such file or directory");
        assert_eq!(diagnosis.failure(Some(1)).kind, FailureKind::Damaged);
    }

    #[test]
    fn mutated_output_gives_a_bounded_line() {
        let seeds = [
            r#"{"error":{"message":"is damaged\n"}}"#,
            "Load(<a>) returned error, retrying after 1s: x509: a",
        ];
        let mut diagnosis = Diagnosis::default();
        shoal_tests_mutate::mutations(&seeds, 2000, |input| drop(diagnosis.read(input)));
        let message = diagnosis.failure(Some(LOCKED)).message;
        assert!(message.chars().count() < 2000 && !message.contains('\n'));
    }
}
