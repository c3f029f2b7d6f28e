//! Monthly storage prices, as providers write them.

use std::fmt;
use std::str::FromStr;

use super::Usage;
use crate::format::grouped;

/// Units and their sizes in bytes. The first is the default.
const UNITS: [(&str, u64); 4] = [
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("TiB", 1 << 40),
    ("TB", 1_000_000_000_000),
];
const SYMBOLS: [&str; 6] = ["$", "US$", "€", "£", "¥", "₹"];
const MAX_AMOUNT: f64 = 1e9;

/// A monthly price, such as `0.023` (per GiB), `$6/TB` or `0,01 EUR per GB-month`.
#[derive(Clone, Debug, PartialEq)]
pub struct Price {
    amount: f64,
    /// A symbol, a three-letter code, or nothing.
    currency: String,
    unit: (&'static str, u64),
}

impl Price {
    /// The monthly cost of storing `bytes`.
    pub fn cost(&self, bytes: u64) -> f64 {
        self.amount * bytes as f64 / self.unit.1 as f64
    }

    /// Sets the monthly costs of a breakdown.
    pub fn apply(&self, usage: &mut Usage) {
        usage.monthly_cost = Some(self.cost(usage.total_bytes));
        for category in usage.categories.values_mut() {
            category.monthly_cost = category.bytes.map(|bytes| self.cost(bytes));
        }
    }

    /// The monthly cost of `bytes`, with two decimals and the currency.
    pub fn format_cost(&self, bytes: u64) -> String {
        let cost = self.cost(bytes);
        match (cost * 100.0).round() as u64 {
            0 if cost > 0.0 => format!("< {}", self.with_currency("0.01")),
            cents => self.with_currency(format!("{}.{:02}", grouped(cents / 100), cents % 100)),
        }
    }

    fn with_currency(&self, number: impl fmt::Display) -> String {
        if self.currency.ends_with(char::is_alphabetic) {
            format!("{number} {}", self.currency)
        } else {
            format!("{}{number}", self.currency)
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let numeric = |c: char| c.is_ascii_digit() || c == '.' || c == ',';
        let text = text.to_uppercase();
        let (before, rest) = text.split_at(text.find(numeric)?);
        let (number, after) = rest.split_at(rest.find(|c| !numeric(c)).unwrap_or(rest.len()));
        // In 1,000 the comma could separate either decimals or thousands.
        if number
            .split_once(',')
            .is_some_and(|(whole, rest)| whole != "0" && rest.len() == 3)
        {
            return None;
        }
        // A shell has expanded the `$0` of an unquoted price to its own name.
        if before.ends_with("SH") {
            return None;
        }
        let amount: f64 = number.replace(',', ".").parse().ok()?;
        let is_currency = |word: &str| {
            let code = word.len() == 3 && word.bytes().all(|byte| byte.is_ascii_uppercase());
            SYMBOLS.contains(&word)
                || (code && !word.ends_with("IB") && !["PER", "DAY"].contains(&word))
        };
        let mut words = after
            .split([' ', '/', '-'])
            .filter(|word| !word.is_empty())
            .peekable();
        let currency = match (before.trim(), words.next_if(|word| is_currency(word))) {
            ("", suffix) => suffix.unwrap_or_default(),
            (prefix, suffix) if is_currency(prefix) => suffix.unwrap_or(prefix),
            _ => return None,
        };
        let mut units = words.filter(|word| !["PER", "A", "MONTH", "MO"].contains(word));
        let unit = units.next().unwrap_or(UNITS[0].0);
        let unit = UNITS
            .into_iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
        (units.next().is_none() && amount <= MAX_AMOUNT).then(|| Self {
            amount,
            currency: currency.to_owned(),
            unit,
        })
    }
}

impl FromStr for Price {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text).ok_or_else(|| {
            format!(
                "{text:?} is not a monthly price; write it like 0.023 (per GiB), 6/TB or \
                 '$0.015/GB', with single quotes around a $"
            )
        })
    }
}

impl fmt::Display for Price {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} per {}-month",
            self.with_currency(self.amount),
            self.unit.0
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prices_are_read_as_providers_write_them() {
        for (text, cost_of_a_tib) in [
            ("0.023", "23.55"),
            (" .023 ", "23.55"),
            ("$0.023/GiB", "$23.55"),
            ("0,023€", "€23.55"),
            ("$0.015 / GB-month", "$16.49"),
            ("6.99 usd per TB per month", "7.69 USD"),
            ("$6 USD/TiB/mo", "6.00 USD"),
            ("JPY 3", "3 072.00 JPY"),
            ("0.001/tib", "< 0.01"),
            ("0", "0.00"),
        ] {
            let price: Price = text.parse().unwrap();
            assert_eq!(price.format_cost(1 << 40), cost_of_a_tib, "{text}");
            assert_eq!(price.to_string().parse(), Ok(price));
        }
    }

    #[test]
    fn doubtful_prices_are_refused() {
        // A shell expands an unquoted $0.023 to `bash.023`, and $6/TB to `/TB`.
        let texts = "|-1|$-1|NaN|inf|1e3|1,000|1.2.3|2 cents|1/MiB|1/GB/day|1/day|1/GB/TB|99999999999|\
                     bash.023|zsh.023|/TB";
        for text in texts.split('|') {
            assert!(text.parse::<Price>().is_err(), "{text}");
        }
    }
}
