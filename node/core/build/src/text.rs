//! Text files as some editor saved them: with a byte order mark, in UTF-16 or Latin-1, with line ends of Windows.

/// The text that was meant, with `\n` at the ends of its lines.
pub fn decode(bytes: &[u8]) -> String {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => utf8(rest),
    };
    match (text.contains('\r'), text.contains('\n')) {
        (false, _) => text,
        (true, true) => text.replace("\r\n", "\n"),
        (true, false) => text.replace('\r', "\n"),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
    String::from_utf16_lossy(&units)
}

/// What is no UTF-8 is Latin-1.
fn utf8(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text += chunk.valid();
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn files_read_like_their_clean_twins() {
        let utf16: Vec<u8> = "\u{feff}FROM ä\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for bytes in [
            "FROM ä\n".as_bytes(),
            "\u{feff}FROM ä\r\n".as_bytes(),
            b"FROM \xe4\n",
            b"FROM \xe4\r",
            &utf16,
        ] {
            assert_eq!(decode(bytes), "FROM ä\n", "{bytes:?}");
        }
    }
}
