//! A message in each webhook format. Names and reasons appear only where no markup applies, and never in a header.

use crate::list::one_line;
use crate::tracker::Changes;
use serde_json::json;
use shoal_api_types::Timestamp;
use shoal_api_types::problems::{Severity, WebhookFormat};

/// Bytes for the lines of problems, which leave 500 for the rest. Discord refuses more than 2000 characters. Slack splits a
/// message at 4000, and ntfy turns one of more than 4096 bytes into an attachment.
const DISCORD_BYTES: usize = 1500;
const TEXT_BYTES: usize = 3400;
const DISCORD_SUPPRESS_EMBEDS: u32 = 1 << 2;

pub struct Message<'a> {
    /// Empty for a test.
    pub changes: &'a Changes,
    /// The name of the sending node.
    pub sender: &'a str,
    pub time: Timestamp,
}

pub struct Payload {
    pub headers: Vec<(&'static str, String)>,
    pub body: String,
}

pub fn default_format(host: &str) -> WebhookFormat {
    match host.to_ascii_lowercase().as_str() {
        "hooks.slack.com" => WebhookFormat::Slack,
        "discord.com" | "discordapp.com" => WebhookFormat::Discord,
        host if host.starts_with("ntfy.") => WebhookFormat::Ntfy,
        _ => WebhookFormat::Json,
    }
}

impl Message<'_> {
    pub fn render(&self, format: WebhookFormat) -> Payload {
        let (summary, Changes { new, resolved }) = (self.summary(), self.changes);
        let fenced = |lines: String| format!("{summary}\n```\n{lines}\n```");
        let body = match format {
            WebhookFormat::Json => json!({
                "Summary": summary, "Sender": self.sender, "Time": self.time,
                "Test": new.is_empty() && resolved.is_empty(), "New": new, "Resolved": resolved,
            }),
            WebhookFormat::Slack => json!({
                "text": fenced(self.lines(TEXT_BYTES, escape_slack)), "unfurl_links": false, "unfurl_media": false,
            }),
            WebhookFormat::Discord => json!({
                "content": fenced(self.lines(DISCORD_BYTES, escape_fence)),
                "allowed_mentions": {"parse": []}, "flags": DISCORD_SUPPRESS_EMBEDS,
            }),
            WebhookFormat::Ntfy => {
                let (priority, tag) = match new.iter().map(|found| found.severity).min() {
                    Some(Severity::Error) => ("high", "rotating_light"),
                    Some(Severity::Warning) => ("default", "warning"),
                    None => ("default", "white_check_mark"),
                };
                let headers = vec![
                    ("content-type", "text/plain; charset=utf-8".into()),
                    ("x-title", summary),
                    ("x-priority", priority.into()),
                    ("x-tags", tag.into()),
                ];
                return Payload {
                    headers,
                    body: self.lines(TEXT_BYTES, str::to_owned),
                };
            }
        };
        Payload {
            headers: vec![("content-type", "application/json".into())],
            body: body.to_string(),
        }
    }

    fn summary(&self) -> String {
        let noun = |count| if count == 1 { "problem" } else { "problems" };
        match (self.changes.new.len(), self.changes.resolved.len()) {
            (0, 0) => "Shoal: test message".into(),
            (new, 0) => format!("Shoal: {new} new {}", noun(new)),
            (0, resolved) => format!("Shoal: {resolved} {} resolved", noun(resolved)),
            (new, resolved) => format!("Shoal: {new} new {}, {resolved} resolved", noun(new)),
        }
    }

    fn lines(&self, bytes_max: usize, escape: fn(&str) -> String) -> String {
        let new = self.changes.new.iter().map(|found| {
            let severity = found.severity.as_str().to_uppercase();
            format!(
                "{severity} {}: {} ({})",
                found.subject(),
                found.title,
                found.reason
            )
        });
        let resolved = self
            .changes
            .resolved
            .iter()
            .map(|found| format!("RESOLVED {}: {}", found.subject(), found.title));
        let (mut text, mut omitted) = (String::new(), 0);
        for line in new.chain(resolved).map(|line| escape(&one_line(&line, 350))) {
            match omitted == 0 && text.len() + line.len() < bytes_max {
                true => text.extend([&line, "\n"]),
                false => omitted += 1,
            }
        }
        if omitted > 0 {
            text += &format!("and {omitted} more; run shoal status\n");
        }
        text + "Sent by " + &escape(&one_line(self.sender, 64))
    }
}

/// Keeps text inside its code block. A zero-width space defuses mentions for servers that imitate these formats.
fn escape_fence(text: &str) -> String {
    text.replace('`', "'").replace('@', "@\u{200b}")
}

/// Slack reads `<!channel>` and `<url|text>` inside code blocks too.
fn escape_slack(text: &str) -> String {
    escape_fence(text)
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}
