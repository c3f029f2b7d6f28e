//! Finds the name that a user has probably meant.

/// The known names that resemble `typed`, the nearest first. Case does not count, nor does `_` for `-`.
pub fn similar_names<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let typed = plain(typed);
    let mut similar = Vec::new();
    for name in known {
        // The distance to a much longer text is slow to compute, and too large anyway.
        if typed.len() <= 2 * name.len() {
            let distance = strsim::damerau_levenshtein(&typed, &plain(name));
            if distance <= (name.len() / 3).max(1) {
                similar.push((distance, name));
            }
        }
    }
    similar.sort_unstable();
    similar.into_iter().map(|(_, name)| name).collect()
}

/// The first of [`similar_names`].
pub fn nearest<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    similar_names(typed, known).first().copied()
}

fn plain(name: &str) -> String {
    name.to_lowercase().replace('_', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_names_come_first() {
        let names = ["cleaner", "cleaners", "expiry", "kv-ttl"];
        assert_eq!(similar_names("claeners", names), ["cleaners", "cleaner"]);
        assert_eq!(nearest("expire", names), Some("expiry"));
        assert_eq!(nearest("KV_TTL", names), Some("kv-ttl"));
        assert_eq!(nearest("something-else", names), None);
        assert_eq!(nearest(&"x".repeat(100_000), names), None);
    }
}
