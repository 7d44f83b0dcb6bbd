//! Variables, quotes and escapes in the words of instructions: `$NAME`, `${NAME:-otherwise}`, `${NAME%.git}`.

use crate::environment::Environment;
use crate::glob;
use std::collections::BTreeSet;
use std::iter::Peekable;
use std::str::Chars;

/// The longest text that may come out. Linux takes no longer argument than 128 KiB; a heredoc may be longer.
pub const LENGTH_MAX: usize = 1 << 20;
const DEPTH_MAX: u32 = 50;

/// How a text is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// As a shell reads a word.
    Word,
    /// Quotes are text: heredocs.
    Text,
    /// To be shown: quotes, escapes and unknown variables stay.
    Shown,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expanded {
    pub text: String,
    /// Names of variables that there were.
    pub used: BTreeSet<String>,
    /// Names of those that there were not.
    pub unknown: BTreeSet<String>,
}

pub fn expand(text: &str, env: &Environment, escape: char, style: Style) -> Result<Expanded, String> {
    if !text.contains(['$', '"', '\'', escape]) {
        return Ok(Expanded {
            text: text.to_owned(),
            ..Expanded::default()
        });
    }
    let mut reader = Reader {
        rest: text.chars().peekable(),
        env,
        escape,
        style,
        depth: 0,
        used: BTreeSet::new(),
        unknown: BTreeSet::new(),
    };
    let result = reader.until(None, style == Style::Shown);
    let shown: String = text.chars().take(200).collect();
    match result {
        Ok(text) => Ok(Expanded {
            text,
            used: reader.used,
            unknown: reader.unknown,
        }),
        Err(why) => Err(format!("failed to process {shown:?}: {why}")),
    }
}

struct Reader<'a> {
    rest: Peekable<Chars<'a>>,
    env: &'a Environment,
    escape: char,
    style: Style,
    depth: u32,
    used: BTreeSet<String>,
    unknown: BTreeSet<String>,
}

type Read = Result<String, String>;

impl Reader<'_> {
    /// Up to a sign, or to the end. Raw: escapes stay, for a pattern.
    fn until(&mut self, end: Option<char>, raw: bool) -> Read {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} nested substitutions"));
        }
        let mut out = String::new();
        while let Some(c) = self.rest.next() {
            match c {
                c if Some(c) == end => {
                    self.depth -= 1;
                    return Ok(out);
                }
                '\'' if self.style != Style::Text => self.single(&mut out)?,
                '"' if self.style != Style::Text => self.double(&mut out)?,
                '$' => out += &self.variable()?,
                c if c == self.escape => {
                    if raw {
                        out.push(c);
                    }
                    out.extend(self.rest.next());
                }
                c => out.push(c),
            }
            if out.len() > LENGTH_MAX {
                return Err(format!("the text grows to more than {LENGTH_MAX} bytes"));
            }
        }
        self.depth -= 1;
        match end {
            None => Ok(out),
            Some('/') => Err("syntax error: missing '/' in ${}".into()),
            Some(_) => Err("syntax error: missing '}'".into()),
        }
    }

    fn quote(&self, out: &mut String, quote: char) {
        if self.style == Style::Shown {
            out.push(quote);
        }
    }

    fn single(&mut self, out: &mut String) -> Result<(), String> {
        self.quote(out, '\'');
        for c in self.rest.by_ref() {
            match c {
                '\'' => {
                    self.quote(out, '\'');
                    return Ok(());
                }
                c => out.push(c),
            }
        }
        Err("unexpected end of statement while looking for matching single-quote".into())
    }

    fn double(&mut self, out: &mut String) -> Result<(), String> {
        self.quote(out, '"');
        while let Some(c) = self.rest.next() {
            match c {
                '"' => {
                    self.quote(out, '"');
                    return Ok(());
                }
                '$' => *out += &self.variable()?,
                c if c == self.escape => match self.rest.next() {
                    Some(next) if (next == '"' || next == '$' || next == c) && self.style != Style::Shown => {
                        out.push(next);
                    }
                    other => out.extend(std::iter::once(c).chain(other)),
                },
                c => out.push(c),
            }
            if out.len() > LENGTH_MAX {
                return Err(format!("the text grows to more than {LENGTH_MAX} bytes"));
            }
        }
        Err("unexpected end of statement while looking for matching double-quote".into())
    }

    /// What stands behind a `$`.
    fn variable(&mut self) -> Read {
        if self.rest.next_if_eq(&'{').is_none() {
            let name = self.name();
            return Ok(match name.is_empty() {
                true => "$".to_owned(),
                false => self.value(&name).unwrap_or_else(|| self.kept(format!("${name}"))),
            });
        }
        let name = self.name();
        if name.is_empty() {
            return Err(match self.rest.peek() {
                None => "syntax error: missing '}'".into(),
                Some(_) => "syntax error: bad substitution".into(),
            });
        }
        let value = self.value(&name);
        let mut verb = self.rest.next().ok_or("syntax error: missing '}'")?;
        if verb == '}' {
            return Ok(value.unwrap_or_else(|| self.kept(format!("${{{name}}}"))));
        }
        if verb == '/' {
            return self.replaced(&name, value);
        }
        let colon = verb == ':';
        if colon {
            verb = self.rest.next().ok_or("syntax error: missing '}'")?;
        }
        let modifier = if colon {
            format!(":{verb}")
        } else {
            verb.to_string()
        };
        if !matches!(verb, '-' | '+' | '?' | '#' | '%') || (colon && matches!(verb, '#' | '%')) {
            return Err(format!("unsupported modifier ({modifier}) in substitution"));
        }
        let word = self.until(Some('}'), matches!(verb, '#' | '%') || self.style == Style::Shown)?;
        if value.is_none() && self.style == Style::Shown {
            return Ok(format!("${{{name}{modifier}{word}}}"));
        }
        // With a colon an empty one is as good as none.
        let full = value.clone().filter(|value| !colon || !value.is_empty());
        match (verb, full) {
            ('-', full) => Ok(full.unwrap_or(word)),
            ('+', full) => Ok(full.map_or_else(String::new, |_| word)),
            ('?', Some(value)) => Ok(value),
            ('?', None) if !word.is_empty() => Err(format!("{name}: {word}")),
            ('?', None) if value.is_some() => Err(format!("{name}: is not allowed to be empty")),
            ('?', None) => Err(format!("{name}: is not allowed to be unset")),
            (verb, _) => {
                let value = value.unwrap_or_default();
                let (longest, pattern) = match word.strip_prefix(verb) {
                    Some(pattern) => (true, pattern),
                    None => (false, &*word),
                };
                match verb {
                    '#' => glob::without_prefix(&value, pattern, longest),
                    _ => glob::without_suffix(&value, pattern, longest),
                }
            }
        }
    }

    /// `${NAME/pattern/text}`, `${NAME//pattern/text}`.
    fn replaced(&mut self, name: &str, value: Option<String>) -> Read {
        let all = self.rest.next_if_eq(&'/').is_some();
        let pattern = self.until(Some('/'), true)?;
        let text = self.until(Some('}'), true)?;
        match value {
            None if self.style == Style::Shown => Ok(format!("${{{name}/{pattern}/{text}}}")),
            value => glob::replaced(&value.unwrap_or_default(), &pattern, &text, all, LENGTH_MAX),
        }
    }

    /// An unknown variable is nothing, or itself where it is only shown.
    fn kept(&self, text: String) -> String {
        match self.style {
            Style::Shown => text,
            _ => String::new(),
        }
    }

    /// Letters, digits and `_`; digits alone; or one of the shell's special names.
    fn name(&mut self) -> String {
        let mut name = String::new();
        match self.rest.peek() {
            Some(c) if "@*#?-$!".contains(*c) => name.extend(self.rest.next()),
            Some(c) if c.is_ascii_digit() => {
                while let Some(c) = self.rest.next_if(char::is_ascii_digit) {
                    name.push(c);
                }
            }
            _ => {
                while let Some(c) = self.rest.next_if(|c| c.is_alphanumeric() || *c == '_') {
                    name.push(c);
                }
            }
        }
        name
    }

    fn value(&mut self, name: &str) -> Option<String> {
        let value = self.env.get(name).map(String::from);
        let names = if value.is_some() {
            &mut self.used
        } else {
            &mut self.unknown
        };
        names.insert(name.to_owned());
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_forms_are_replaced() {
        let env = Environment::new(&["PATH=/bin:/sbin", "EMPTY=", "URL=a/b/c.tar.gz"].map(String::from));
        let word = |text: &str| expand(text, &env, '\\', Style::Word);
        for (text, want) in [
            ("/opt/bin:$PATH", "/opt/bin:/bin:/sbin"),
            ("${PORT:-80}/tcp", "80/tcp"),
            ("${EMPTY:-x}${EMPTY-y}${EMPTY+z}${PATH:+w}$NONE", "xzw"),
            ("'$PATH' \"a $EMPTY\\$b\" \\$c", "$PATH a $b $c"),
            ("${NONE:-\"${PATH}\"}", "/bin:/sbin"),
            ("100$ $", "100$ $"),
            ("${URL#*/} ${URL##*/}", "b/c.tar.gz c.tar.gz"),
            ("${URL%.*} ${URL%%.*}", "a/b/c.tar a/b/c"),
            (
                "${URL/\\//-} ${URL//\\//-} ${URL//[a-b]/x}",
                "a-b/c.tar.gz a-b-c.tar.gz a/b/c.tar.gz",
            ),
            ("${PATH:?x}$1", "/bin:/sbin"),
        ] {
            assert_eq!(word(text).expect(text).text, want, "{text}");
        }
        for (text, why) in [
            ("${PATH", "syntax error: missing '}'"),
            ("${}", "syntax error: bad substitution"),
            (
                "'x",
                "unexpected end of statement while looking for matching single-quote",
            ),
            (
                "\"x",
                "unexpected end of statement while looking for matching double-quote",
            ),
            ("${NONE:?gone}", "NONE: gone"),
            ("${EMPTY:?}", "EMPTY: is not allowed to be empty"),
            ("${PATH!x}", "unsupported modifier (!) in substitution"),
        ] {
            let error = word(text).expect_err(text);
            assert_eq!(error, format!("failed to process {text:?}: {why}"));
        }
        let shown = expand("a \"$PATH\" ${NO} \\$x", &env, '\\', Style::Shown).expect("shown");
        assert_eq!(shown.text, "a \"/bin:/sbin\" ${NO} \\$x");
        assert_eq!(shown.unknown.into_iter().collect::<Vec<_>>(), ["NO"]);
    }

    #[test]
    fn texts_cannot_explode() {
        let deep = "${a:-".repeat(100_000);
        assert!(expand(&deep, &Environment::default(), '\\', Style::Word).is_err());
        let env = Environment::new(&[format!("A={}", "x".repeat(100_000))]);
        assert!(expand(&"$A".repeat(1000), &env, '\\', Style::Word).is_err());
        assert!(
            expand(
                &format!("${{A//x/{}}}", "y".repeat(10_000)),
                &env,
                '\\',
                Style::Word
            )
            .is_err()
        );
    }
}
