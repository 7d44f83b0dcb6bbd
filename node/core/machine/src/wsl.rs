//! WSL 2. Its messages are localized, so only exit codes and the names from `--list --quiet` are interpreted.

use crate::NAME;

/// Runs the following words without a shell. `--cd` avoids a warning in folders that WSL cannot map.
pub const AS_ROOT: [&str; 7] = ["--distribution", NAME, "--user", "root", "--cd", "/", "--exec"];

/// `wsl.exe` prints its own text in UTF-16 unless it is new enough to know `WSL_UTF8`. Linux programs print UTF-8.
pub fn decode(output: &[u8]) -> String {
    // In any language, UTF-16's line ends contain zeros.
    let text = if output.contains(&0) {
        let units: Vec<u16> = output
            .as_chunks()
            .0
            .iter()
            .map(|pair| u16::from_le_bytes(*pair))
            .collect();
        String::from_utf16_lossy(&units)
    } else {
        String::from_utf8_lossy(output).into_owned()
    };
    text.trim_start_matches('\u{feff}').replace('\r', "")
}

pub fn is_listed(names: &str) -> bool {
    names.lines().any(|name| name.trim().eq_ignore_ascii_case(NAME))
}

/// All users of a computer share the names of pipes. The result is valid in a URL.
pub fn pipe(user: &str) -> String {
    let escape = |byte: u8| match byte.is_ascii_alphanumeric() {
        true => char::from(byte).to_string(),
        false => format!("_{byte:02x}"),
    };
    format!("//./pipe/{NAME}-{}", user.bytes().map(escape).collect::<String>())
}
