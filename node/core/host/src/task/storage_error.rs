//! Recognition of a full, read-only or failing disk in an error. Errors cross the shim and the image store as text.

/// ENOSPC, EDQUOT, EROFS and EIO.
const ERRORS: [(u8, &str); 4] = [
    (28, "no space left on device"),
    (122, "quota exceeded"),
    (30, "read-only file system"),
    (5, "input/output error"),
];

/// Whether the message names such an error of any file system, which may be a task's own mount.
pub fn is_mentioned(message: &str) -> bool {
    let message = message.to_ascii_lowercase();
    ERRORS.iter().any(|(_, text)| message.contains(text))
}

/// Whether a system call of the daemon returned such an error. The response of a registry has no error number.
pub fn is_from_system_call(message: &str) -> bool {
    ERRORS
        .iter()
        .any(|(number, _)| message.contains(&format!("(os error {number})")))
}

/// Whether the message names an error that freeing space cannot end. ext4 and XFS turn read-only or unclean after one.
pub fn is_failure(message: &str) -> bool {
    let message = message.to_ascii_lowercase();
    [ERRORS[2].1, ERRORS[3].1, "structure needs cleaning"]
        .iter()
        .any(|text| message.contains(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_disk_errors_are_recognised() {
        for (message, expected) in [
            ("write blob: No space left on device (os error 28)", (true, true)),
            ("sync: Input/output error (os error 5)", (true, true)),
            ("the registry responded: quota exceeded", (true, false)),
            ("mkdir /a/b: read-only file system", (true, false)),
            ("open: No such file or directory (os error 2)", (false, false)),
        ] {
            assert_eq!(
                (is_mentioned(message), is_from_system_call(message)),
                expected,
                "{message}"
            );
        }
    }
}
