//! The comma-separated lists in flags and variables.

use anyhow::{Result, ensure};

/// Splits one CSV record. A field in double quotes may contain commas.
pub fn csv(record: &str) -> Result<Vec<String>> {
    let (mut fields, mut field, mut quoted) = (Vec::new(), String::new(), false);
    let mut chars = record.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' if quoted && chars.next_if_eq(&'"').is_some() => field.push('"'),
            '"' if quoted || field.is_empty() => quoted = !quoted,
            ',' if !quoted => fields.push(std::mem::take(&mut field)),
            c => field.push(c),
        }
    }
    ensure!(!quoted, "a quote is not closed in {record:?}");
    fields.push(field);
    Ok(fields)
}
