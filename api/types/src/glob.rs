//! Patterns of Go's `path.Match`: `*`, `?`, `[a-z]`, `[^a]` and `\`. `*` and `?` do not match a slash.

/// Whether the whole name matches the pattern. A malformed pattern matches nothing.
pub fn matches(pattern: &[u8], name: &[u8]) -> bool {
    let chars = |text| String::from_utf8_lossy(text).chars().collect::<Vec<_>>();
    let (pattern, name) = (chars(pattern), chars(name));
    let (mut p, mut n) = (0, 0);
    // Where to resume after a mismatch: at the last star, which then takes one more character.
    let mut again: Option<(usize, usize)> = None;
    while n < name.len() || p < pattern.len() {
        if pattern.get(p) == Some(&'*') {
            again = Some((p, n + 1));
            p += 1;
            continue;
        }
        if n < name.len()
            && let Some(length) = one(&pattern[p..], name[n])
        {
            p += length;
            n += 1;
            continue;
        }
        match again {
            Some((star, next)) if name.get(next - 1).is_some_and(|c| *c != '/') => (p, n) = (star, next),
            _ => return false,
        }
    }
    true
}

/// The length of the pattern's first element, if that matches `c`.
fn one(pattern: &[char], c: char) -> Option<usize> {
    match pattern.first()? {
        '?' => (c != '/').then_some(1),
        '\\' => (pattern.get(1)? == &c).then_some(2),
        '[' => class(pattern, c),
        own => (*own == c).then_some(1),
    }
}

fn class(pattern: &[char], c: char) -> Option<usize> {
    let mut at = 1;
    let negated = pattern.get(at) == Some(&'^');
    at += usize::from(negated);
    let (mut found, first) = (false, at);
    loop {
        if pattern.get(at) == Some(&']') && at > first {
            return (found != negated).then_some(at + 1);
        }
        let low = literal(pattern, &mut at)?;
        let mut high = low;
        if pattern.get(at) == Some(&'-') {
            at += 1;
            high = literal(pattern, &mut at)?;
        }
        found |= (low..=high).contains(&c);
    }
}

fn literal(pattern: &[char], at: &mut usize) -> Option<char> {
    match pattern.get(*at)? {
        '\\' => *at += 1,
        // As in Go: they have to be escaped here.
        '-' | ']' => return None,
        _ => {}
    }
    let c = *pattern.get(*at)?;
    *at += 1;
    Some(c)
}

/// Whether a path component has an unescaped wildcard.
pub fn is_pattern(name: &[u8]) -> bool {
    let mut escaped = false;
    name.iter().any(|&byte| {
        let special = !escaped && matches!(byte, b'*' | b'?' | b'[');
        escaped = !escaped && byte == b'\\';
        special
    })
}

/// A pattern that only this name matches.
pub fn escaped(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    for c in name.chars() {
        if matches!(c, '*' | '?' | '[' | '\\') {
            out.push('\\');
        }
        out.push(c);
    }
    out
}

/// A name without its escapes.
pub fn plain(name: &[u8]) -> Vec<u8> {
    let mut escaped = false;
    let mut out = Vec::with_capacity(name.len());
    for &byte in name {
        escaped = !escaped && byte == b'\\';
        if !escaped {
            out.push(byte);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_go() {
        for (pattern, name, matched) in [
            ("*", "", true),
            ("*.txt", "a.txt", true),
            ("*.txt", "a.txt.gz", false),
            ("a*b*c", "aXbYbZc", true),
            ("a*b*c", "aXbYbZ", false),
            ("?", "a", true),
            ("?", "", false),
            ("?[äö]", "üö", true),
            ("[a-c]x", "bx", true),
            ("[^a-c]x", "bx", false),
            ("[^a-c]x", "dx", true),
            ("[]a]", "]", false),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("[", "[", false),
            ("[a", "a", false),
            ("**", "abc", true),
            ("a", "ab", false),
            ("", "", true),
            ("reg/*/x", "reg/a/x", true),
            ("*", "a/b", false),
            ("a?b", "a/b", false),
            ("a\\", "a", false),
        ] {
            assert_eq!(
                matches(pattern.as_bytes(), name.as_bytes()),
                matched,
                "{pattern} {name}"
            );
        }
        assert!(is_pattern(b"a[b") && !is_pattern(b"a\\[b"));
        assert_eq!(plain(escaped("*a\\[").as_bytes()), b"*a\\[");
        assert_eq!(plain(b"a\\[b\\\\"), b"a[b\\");
    }
}
