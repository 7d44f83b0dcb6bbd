//! `<<EOF`: text between an instruction and the line that ends it.

use super::words;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Heredoc {
    /// The word that ends it.
    pub name: String,
    pub content: String,
    /// Variables in it are replaced: its word was not quoted.
    pub expand: bool,
    /// `<<-`: tabs at the start of lines do not belong to it.
    pub unindented: bool,
}

impl Heredoc {
    /// Parses the word that begins one: `<<EOF`, `3<<-'EOF'`, `<< EOF`.
    pub fn parse(word: &str) -> Option<Heredoc> {
        let rest = after_operator(word)?;
        let (unindented, rest) = match rest.strip_prefix('-') {
            Some(rest) => (true, rest),
            None => (false, rest),
        };
        if rest.contains('<') {
            return None;
        }
        let (mut name, mut quote, mut expand) = (String::new(), None, true);
        let mut chars = rest.trim().chars().peekable();
        while let Some(c) = chars.next() {
            match (c, quote) {
                (c, None) if c.is_whitespace() => return None,
                (c, Some(open)) if c == open => quote = None,
                ('"' | '\'', None) => (quote, expand) = (Some(c), false),
                // Unlike in a shell, a backslash does not turn expansion off.
                ('\\', None) => name.extend(chars.next()),
                ('\\', Some('"')) => name.push(chars.next_if(|next| "\"$\\".contains(*next)).unwrap_or(c)),
                (c, _) => name.push(c),
            }
        }
        (!name.is_empty() && quote.is_none()).then(|| Heredoc {
            name,
            content: String::new(),
            expand,
            unindented,
        })
    }

    pub fn ends_with(&self, line: &str) -> bool {
        match self.unindented {
            true => line.trim_start_matches('\t') == self.name,
            false => line == self.name,
        }
    }

    /// What a file or program gets.
    pub fn text(&self) -> String {
        if !self.unindented {
            return self.content.clone();
        }
        self.content
            .split_inclusive('\n')
            .map(|line| line.trim_start_matches('\t'))
            .collect()
    }
}

/// Those that a statement begins, in their order.
pub(crate) fn begun(statement: &str) -> Vec<Heredoc> {
    if !statement.contains("<<") {
        return Vec::new();
    }
    let (mut name, mut rest) = words::first(statement);
    if name.eq_ignore_ascii_case("ONBUILD") {
        (name, rest) = words::first(rest);
    }
    let takes = ["RUN", "COPY", "ADD"]
        .iter()
        .any(|known| name.eq_ignore_ascii_case(known));
    let (_, rest) = words::flags(rest);
    if !takes || matches!(words::json(rest), Ok(Some(_))) {
        return Vec::new();
    }
    // `$((1 << 2))` is a shift.
    let words = words::split(rest, '\\');
    let last_closing = words.iter().rposition(|word| word.contains("))"));
    let mut in_arithmetic = false;
    let mut outside = Vec::new();
    for (at, word) in words.into_iter().enumerate() {
        if !in_arithmetic {
            outside.push(word);
        }
        if word.contains("((") || word.contains("))") {
            in_arithmetic = word.rfind("((") > word.rfind("))") && last_closing > Some(at);
        }
    }
    let joined = join_operators(outside);
    joined.iter().filter_map(|word| Heredoc::parse(word)).collect()
}

/// Joins a lone `<<` with the word after it.
pub(crate) fn join_operators<'a>(words: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let mut words = words.into_iter();
    let mut joined = Vec::new();
    while let Some(word) = words.next() {
        joined.push(match after_operator(word) {
            Some("") => format!("{word} {}", words.next().unwrap_or_default()),
            _ => word.to_owned(),
        });
    }
    joined
}

fn after_operator(word: &str) -> Option<&str> {
    word.trim_start_matches(|c: char| c.is_ascii_digit())
        .strip_prefix("<<")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delimiters_are_found_as_buildkit_finds_them() {
        for (statement, want) in [
            ("RUN cat << EOF >/a", vec![("EOF", true)]),
            (
                "RUN cat <<  'EOF' 3<< \"two\"",
                vec![("EOF", false), ("two", false)],
            ),
            ("RUN <<'a b'", vec![("a b", false)]),
            ("COPY <<\\EOF /a", vec![("EOF", true)]),
            ("RUN cat <<e\\'f", vec![("e'f", true)]),
            ("RUN echo $((1 << 2)) && cat << A", vec![("A", true)]),
            ("RUN ((true) && cat <<A )", vec![("A", true)]),
            ("RUN cat <<< word '<<A' <<", vec![]),
            ("RUN [\"cat\"] <<A", vec![("A", true)]),
            ("CMD cat <<A", vec![]),
        ] {
            let found = begun(statement);
            let found: Vec<_> = found.iter().map(|one| (&*one.name, one.expand)).collect();
            assert_eq!(found, want, "{statement}");
        }
    }
}
