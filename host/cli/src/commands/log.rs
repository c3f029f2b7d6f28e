//! `aedile log clear-divergence`.

use aedile_log::{DivergenceRecord, clear_divergence};

use crate::commands;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::{self, format};
use crate::settings;

/// Clears a node's divergence record.
pub(crate) async fn clear(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let url = config.meta_url()?;
    let node = config.node()?;
    let clock = commands::clock();
    let cleared = clear_divergence(&url, &node, &clock).await?;
    let (now, left) = commands::with_reader(config, async |reader| {
        Ok((reader.database_now().await?.0, reader.divergences().await?))
    })
    .await?;
    if json {
        let left: Vec<&str> = left.iter().map(|other| other.node.as_str()).collect();
        output::json(&serde_json::json!({
            "node": node,
            "cleared": cleared.as_ref().map(|record| serde_json::json!({
                "index": record.index,
                "section": record.section,
                "reason": record.reason,
                "found": record.found.0,
            })),
            "left": left,
        }))?;
    } else {
        for line in lines(&node, cleared.as_ref(), &left, now) {
            output::line(&line);
        }
    }
    // If only other nodes have diverged, the name is probably misspelt.
    Ok(if cleared.is_none() && !left.is_empty() {
        Exit::Usage
    } else {
        Exit::Ok
    })
}

fn lines(
    node: &str,
    cleared: Option<&DivergenceRecord>,
    left: &[DivergenceRecord],
    now: i64,
) -> Vec<String> {
    let mut lines = match cleared {
        Some(record) => vec![
            format!(
                "cleared for {node}: divergence from the snapshot at index {} in section \
                 \"{}\", found {}",
                record.index,
                record.section,
                format::ago(record.found.0, now)
            ),
            "a running node reloads the log and rejoins the election within seconds; no \
             restart is needed"
                .to_owned(),
        ],
        None => vec![format!("{node} has not diverged: nothing was cleared")],
    };
    lines.extend(left.iter().map(|other| {
        format!(
            "{} has diverged, found {}: --node {0} clears it",
            other.node,
            format::ago(other.found.0, now)
        )
    }));
    lines
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;

    use super::*;

    fn record(node: &str) -> DivergenceRecord {
        DivergenceRecord {
            node: node.to_owned(),
            index: 1024,
            section: "streams".to_owned(),
            reason: "the snapshot differs".to_owned(),
            found: UnixMillis(9_000),
        }
    }

    #[test]
    fn cleared_and_remaining_divergences_are_listed() {
        let text = lines("a", Some(&record("a")), &[record("b")], 10_000).join("\n");
        for part in [
            "cleared for a",
            "index 1024",
            "\"streams\"",
            "1.0 s ago",
            "no restart is needed",
            "b has diverged",
            "--node b",
        ] {
            assert!(text.contains(part), "{part} is not in: {text}");
        }
        let text = lines("c", None, &[], 10_000).join("\n");
        assert_eq!(text, "c has not diverged: nothing was cleared");
    }
}
