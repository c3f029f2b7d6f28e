//! `pagerduty`: opens an incident for each job that is failing or late, and resolves it when the
//! job recovers. It is separate from `notify` because it needs the grant `secrets.get`.

mod config;
#[cfg(test)]
mod tests;

use aedile_alerts::{Kind, Medium, Message, Receiver, Undelivered, Webhook, inert};
use aedile_endpoint::one_line;
use aedile_plugin::{Failure, Host, Plugin, Report};
use serde_json::{Value, json};

pub use crate::config::Config;
use crate::config::Severity;

/// The Events API refuses a longer summary.
const SUMMARY_BYTES: usize = 1024;

/// The plugin.
#[derive(Debug)]
pub struct PagerDuty;

impl Plugin for PagerDuty {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.check()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        aedile_alerts::tick(host, config.watch(), config)
    }
}

aedile_plugin::export!(PagerDuty);

impl Receiver for Config {
    const MEDIUM: Medium = Medium::Incidents;

    fn origin(&self) -> &str {
        aedile_endpoint::origin(self.given_url()).unwrap_or_default()
    }

    fn secret(&self) -> Option<&str> {
        Some(&self.secret)
    }

    fn send(&self, host: &mut impl Host, message: &Message<'_>) -> Result<(), Undelivered> {
        let routing_key = host.secret(&self.secret)?;
        let webhook = Webhook {
            url: &self.url(),
            content_type: "application/json",
            settings: "the routing key and `url`",
        };
        for mut event in events(message, self.severity) {
            event["routing_key"] = routing_key.as_str().into();
            webhook.post(host, event.to_string())?;
        }
        Ok(())
    }
}

/// The bodies for the Events API v2, without the routing key.
fn events(message: &Message<'_>, severity: Severity) -> Vec<Value> {
    let key = |job: &str| format!("aedile/{}/{job}", message.source);
    let resolve = |job: &str| json!({"event_action": "resolve", "dedup_key": key(job)});
    let title = inert(message.title);
    let trigger = |job: &str, class: &str, severity: Severity, text: &str| {
        json!({
            "event_action": "trigger",
            "dedup_key": key(job),
            "client": "Aedile",
            "payload": {
                "summary": one_line(&format!("{title}: {text}"), SUMMARY_BYTES),
                "source": title,
                "severity": severity,
                "component": job,
                "class": class,
            },
        })
    };
    let mut events = Vec::new();
    if message.is_test {
        // A notifier never reports itself, so its own key is free.
        let (own, text) = (message.notifier, format!("a test of {}", message.notifier));
        events.extend([trigger(own, "test", Severity::Info, &text), resolve(own)]);
    }
    events.extend(message.events().map(|(job, event)| match event.kind {
        Kind::Recovered | Kind::Off => resolve(job),
        kind => trigger(job, kind.label(), severity, &message.describe(job, event)),
    }));
    events
}
