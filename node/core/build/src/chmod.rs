//! `--chmod`: `0755`, `u=rwX,go=rX`.

use crate::step::Mode;

/// One change of a mode. Several are applied in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clause {
    /// Bits that the clause may touch.
    who: u32,
    operator: char,
    /// Bits of the three classes and the special ones.
    bits: u32,
    /// `X`: the execute bits, for directories and for files that were executable before the first clause.
    execute_if: bool,
    /// `g=u`: shift of the class whose bits are taken.
    copied: Option<u32>,
}

const ALL: u32 = 0o7777;
const STICKY: u32 = 0o1000;

impl Mode {
    pub fn parse(text: &str) -> Result<Mode, String> {
        let bad = || {
            format!("invalid chmod parameter: '{text}'. it should be octal string and between 0 and 07777")
        };
        if !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()) {
            let bits = u32::from_str_radix(text, 8).ok().filter(|bits| *bits <= ALL);
            return bits.map(Mode::Octal).ok_or_else(bad);
        }
        let mut clauses = Vec::new();
        for part in text.split(',') {
            symbolic(part, &mut clauses).ok_or_else(|| {
                format!("invalid chmod parameter: '{text}'. it should be octal or like u=rwX,go=rX")
            })?;
        }
        Ok(Mode::Symbolic(clauses))
    }

    pub fn octal(&self) -> Option<u32> {
        match self {
            Mode::Octal(bits) => Some(*bits),
            Mode::Symbolic(_) => None,
        }
    }

    /// The new permission bits of a file or directory that has these.
    pub fn apply(&self, mode: u32, directory: bool) -> u32 {
        let clauses = match self {
            Mode::Octal(bits) => return *bits,
            Mode::Symbolic(clauses) => clauses,
        };
        let executable = directory || mode & 0o111 != 0;
        let mut mode = mode & ALL;
        for clause in clauses {
            let mut bits = clause.bits;
            if clause.execute_if && executable {
                bits |= 0o111;
            }
            if let Some(shift) = clause.copied {
                bits |= ((mode >> shift) & 7) * 0o111;
            }
            bits &= clause.who;
            mode = match clause.operator {
                '+' => mode | bits,
                '-' => mode & !bits,
                // `g=u` leaves the setuid and setgid bits as they are.
                _ if clause.copied.is_some() => (mode & !(clause.who & 0o777)) | bits,
                _ => (mode & (!clause.who | STICKY)) | bits,
            };
        }
        mode
    }
}

/// `ugo+rwx`, perhaps with several operators: `u+r-w`.
fn symbolic(part: &str, clauses: &mut Vec<Clause>) -> Option<()> {
    let start = part.find(['+', '-', '='])?;
    let who = part[..start].chars().try_fold(0, |who, c| {
        Some(match c {
            // As in BSD's chmod, which BuildKit follows, `o` does not cover the sticky bit.
            'u' => who | 0o5700,
            'g' => who | 0o3070,
            'o' => who | 0o0007,
            'a' => who | ALL,
            _ => return None,
        })
    })?;
    let who = if who == 0 { ALL } else { who };
    for c in part[start..].chars() {
        if matches!(c, '+' | '-' | '=') {
            clauses.push(Clause {
                who,
                operator: c,
                bits: 0,
                execute_if: false,
                copied: None,
            });
            continue;
        }
        let clause = clauses.last_mut()?;
        match c {
            'r' => clause.bits |= 0o444,
            'w' => clause.bits |= 0o222,
            'x' => clause.bits |= 0o111,
            'X' => clause.execute_if = true,
            's' => clause.bits |= 0o6000,
            't' => clause.bits |= STICKY,
            'u' => clause.copied = Some(6),
            'g' => clause.copied = Some(3),
            'o' => clause.copied = Some(0),
            _ => return None,
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn octal_and_symbolic_modes() {
        for (text, before, directory, after) in [
            ("0640", 0o755, false, 0o640),
            ("4755", 0o600, false, 0o4755),
            ("u=rwX,go=rX", 0o600, true, 0o755),
            ("u=rwX,go=rX", 0o600, false, 0o644),
            ("u=rwX,go=rX", 0o700, false, 0o755),
            ("+x", 0o644, false, 0o755),
            ("go-w", 0o666, false, 0o644),
            ("g=u", 0o640, false, 0o660),
            ("g=u", 0o2755, true, 0o2775),
            ("u+s,o=", 0o755, false, 0o4750),
            ("a-x,u+X", 0o755, false, 0o744),
            ("u+x,g+X", 0o644, false, 0o744),
            ("u+t,a=r", 0o644, false, 0o1444),
            ("o+t", 0o644, false, 0o644),
            ("a=r-r+w", 0o777, false, 0o222),
        ] {
            assert_eq!(
                Mode::parse(text).expect(text).apply(before, directory),
                after,
                "{text}"
            );
        }
        for bad in ["99", "10000", "", "u", "u=q", "z+x", "u+x,"] {
            assert!(Mode::parse(bad).is_err(), "{bad}");
        }
    }
}
