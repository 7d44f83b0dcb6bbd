//! The format that kubelet reads: `TIME STREAM TAG TEXT`. The tag is `F` if the record ends a line, else `P`.

use crate::record::{Line, Stream, Time};

pub(crate) fn prefix(out: &mut Vec<u8>, stream: Stream, nanos: u64) {
    Time::Nanos(nanos).push_fixed(out);
    out.push(b' ');
    out.extend_from_slice(stream.as_str().as_bytes());
}

pub(crate) fn line(out: &mut Vec<u8>, prefix: &[u8], text: &[u8]) {
    // A terminal's carriage return is part of the line ending, as in containerd.
    let full = text.strip_suffix(b"\r\n").or_else(|| text.strip_suffix(b"\n"));
    out.extend_from_slice(prefix);
    out.extend_from_slice(if full.is_some() { b" F " } else { b" P " });
    out.extend_from_slice(full.unwrap_or(text));
    out.push(b'\n');
}

pub(crate) fn decode<'a>(record: &'a [u8], scratch: &'a mut Vec<u8>) -> Option<Line<'a>> {
    let record = record.strip_suffix(b"\n").unwrap_or(record);
    let mut fields = record.splitn(4, |byte| *byte == b' ');
    let time = Time::Text(fields.next()?);
    let stream = match fields.next()? {
        b"stdout" => Stream::Stdout,
        b"stderr" => Stream::Stderr,
        _ => return None,
    };
    let is_full = fields.next()? == b"F";
    scratch.clear();
    scratch.extend_from_slice(fields.next()?);
    scratch.extend(is_full.then_some(b'\n'));
    Some(Line {
        stream,
        time,
        text: scratch,
        attrs: &[],
        piece: None,
        number: 0,
    })
}

#[cfg(test)]
mod tests {
    use crate::{Format, ReadOptions, Rotation, Stream, Writer, read};
    use std::time::UNIX_EPOCH;

    #[test]
    fn reopening_keeps_an_unfinished_line() {
        let dir = tempfile::tempdir().unwrap();
        let (path, old) = (dir.path().join("0.log"), dir.path().join("old"));
        let mut writer = Writer::open(&path, Format::Cri, Rotation::default(), "").unwrap();
        writer.write(Stream::Stderr, b"a b\r\nc", UNIX_EPOCH).unwrap();
        std::fs::hard_link(&path, &old).unwrap();
        std::fs::remove_file(&path).unwrap();
        writer.reopen().unwrap();
        let rest = "d".repeat(40_000) + "\n\n";
        writer.write(Stream::Stderr, rest.as_bytes(), UNIX_EPOCH).unwrap();
        assert_eq!(
            std::fs::read_to_string(old).unwrap(),
            "1970-01-01T00:00:00.000000000Z stderr F a b\n"
        );
        let entries = read(&path, Format::Cri, ReadOptions::default()).unwrap();
        let text: Vec<u8> = entries.flat_map(|entry| entry.unwrap().line).collect();
        assert_eq!(text, format!("c{rest}").as_bytes());
    }
}
