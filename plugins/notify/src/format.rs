//! The body that each kind of receiver expects.

use aedile_alerts::{Entry, Message};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::layout::Layout;

/// Slack refuses a section above 3,000 characters, and may split a text above 4,000. ntfy turns a
/// message above 4,096 bytes into an attachment. As a card, this stays within Teams's 28 KB.
const LONG: Layout = Layout {
    details: 3000,
    examples: 1000,
    names: 2990,
};
/// Discord refuses more than 2,000 characters.
const SHORT: Layout = Layout {
    details: 2000,
    examples: 800,
    names: 1190,
};
/// Discord's flag `SUPPRESS_EMBEDS`.
const NO_PREVIEWS: u32 = 1 << 2;

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Format {
    #[default]
    Slack,
    Discord,
    Teams,
    Text,
    Json,
}

impl Format {
    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::Text => "text/plain; charset=utf-8",
            Self::Slack | Self::Discord | Self::Teams | Self::Json => "application/json",
        }
    }

    /// Whether anyone who knows a webhook's URL at this origin can post to it.
    pub(crate) fn has_secret_urls(self, origin: &str) -> bool {
        matches!(self, Self::Discord | Self::Teams)
            || matches!(origin, "https://hooks.slack.com" | "https://ntfy.sh")
    }

    pub(crate) fn capacity(self, jobs: &[Entry]) -> usize {
        match self {
            Self::Slack | Self::Teams | Self::Text => LONG.capacity(jobs),
            Self::Discord => SHORT.capacity(jobs),
            Self::Json => jobs.len(),
        }
    }

    pub(crate) fn body(self, message: &Message<'_>) -> String {
        match self {
            Self::Slack => slack(message).to_string(),
            Self::Discord => discord(message).to_string(),
            Self::Teams => teams(message).to_string(),
            Self::Text => LONG.sections(message, str::to_owned).join("\n"),
            Self::Json => plain_json(message).to_string(),
        }
    }
}

/// Slack shows the blocks, whose `plain_text` has no markup. Its push notifications, and receivers
/// that know no blocks, show `text`.
fn slack(message: &Message<'_>) -> Value {
    let sections = LONG.sections(message, |text| {
        let text = text.replace('&', "&amp;").replace('<', "&lt;");
        text.replace('>', "&gt;")
    });
    let block = |text| json!({"type": "section", "text": {"type": "plain_text", "text": text, "emoji": false}});
    json!({
        "text": sections.join("\n"),
        "blocks": sections.iter().map(block).collect::<Value>(),
        "mrkdwn": false,
        "parse": "none",
        "unfurl_links": false,
        "unfurl_media": false,
    })
}

/// Discord has no plain text, so its Markdown is escaped.
fn discord(message: &Message<'_>) -> Value {
    let sections = SHORT.sections(message, |text| {
        let escape = |c| "\\*_~`|[]#>".contains(c).then_some('\\');
        let escaped = text.chars().flat_map(|c| escape(c).into_iter().chain([c]));
        escaped.collect()
    });
    json!({
        "content": sections.join("\n"),
        "allowed_mentions": {"parse": []},
        "flags": NO_PREVIEWS,
    })
}

/// An Adaptive Card. Unlike a `TextBlock`, a `TextRun` has no Markdown.
fn teams(message: &Message<'_>) -> Value {
    let text = LONG.sections(message, str::to_owned).join("\n");
    let blocks = text.lines().enumerate().map(|(number, line)| {
        let mut run = json!({"type": "TextRun", "text": line});
        if number == 0 {
            run["weight"] = "bolder".into();
        }
        json!({"type": "RichTextBlock", "inlines": [run]})
    });
    json!({
        "type": "message",
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "contentUrl": null,
            "content": {
                "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
                "type": "AdaptiveCard",
                "version": "1.2",
                "msteams": {"width": "Full"},
                "body": blocks.collect::<Value>(),
            },
        }],
    })
}

fn plain_json(message: &Message<'_>) -> Value {
    let events = message.events().map(|(job, event)| {
        let kind = event.kind.label().replace(' ', "-");
        json!({
            "id": format!("{job}/{kind}/{}/{}", event.since, event.number),
            "job": job,
            "event": event.kind,
            "since": event.since,
            "reason": event.reason,
        })
    });
    json!({
        "title": message.title,
        "notifier": message.notifier,
        "sent": message.now,
        "test": message.is_test,
        "summary": message.summary(),
        "events": events.collect::<Value>(),
        "dropped": message.dropped(),
    })
}
