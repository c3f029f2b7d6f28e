//! Decides whether a column's type holds every value of another's. In doubt, it does not.

use aedile_plugin::sql::Dialect;

use crate::table::catalog::{Affinity, Definition};

const UNLIMITED: u64 = u64::MAX;
const MAX_CHARACTER_BYTES: u64 = 4;

/// The values that a type holds.
#[derive(Clone, Debug, PartialEq)]
enum Capacity<'a> {
    Integer {
        least: i128,
        most: i128,
    },
    /// The digits before and after the point.
    Decimal {
        whole: u64,
        fraction: u64,
    },
    Float {
        bytes: u8,
    },
    Text {
        length: u64,
        padding: Padding,
    },
    /// One of MySQL's `TEXT` types, which are limited in bytes.
    LongText {
        bytes: u64,
    },
    Bytes {
        length: u64,
    },
    /// A type with this name, and these digits of a second.
    Time {
        name: String,
        digits: u64,
    },
    /// MySQL's `ENUM` or `SET` with its list of members.
    Members {
        name: String,
        list: &'a str,
    },
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Padding {
    None,
    /// Spaces at the end of a value are not a part of it.
    Spaces,
}

pub(super) fn holds(dialect: Dialect, from: &Definition, to: &Definition) -> bool {
    if from.charset == to.charset {
        return type_holds(dialect, &from.type_name, &to.type_name);
    }
    // Each byte could become a character of any width.
    let recoded = match Capacity::of(dialect, &from.type_name) {
        Capacity::LongText { bytes } => Capacity::text(bytes),
        capacity => capacity,
    };
    to.charset == "utf8mb4" && Capacity::of(dialect, &to.type_name).contains(&recoded)
}

fn type_holds(dialect: Dialect, from: &str, to: &str) -> bool {
    match (dialect, from.strip_suffix("[]"), to.strip_suffix("[]")) {
        _ if from == to => true,
        (Dialect::Sqlite, ..) => keeps_values(Affinity::of(from), Affinity::of(to)),
        // Each of PostgreSQL's types can be read back from its text.
        (Dialect::Postgres, ..) if to == "text" => true,
        (Dialect::Postgres, Some(from), Some(to)) => type_holds(dialect, from, to),
        _ => Capacity::of(dialect, to).contains(&Capacity::of(dialect, from)),
    }
}

fn keeps_values(from: Affinity, to: Affinity) -> bool {
    use Affinity::{Blob, Integer, Numeric};
    // These two differ only in a `CAST`.
    from == to
        || matches!(
            (from, to),
            (_, Blob) | (Integer | Numeric, Integer | Numeric)
        )
}

impl<'a> Capacity<'a> {
    fn of(dialect: Dialect, type_name: &'a str) -> Self {
        let (before, rest) = type_name.split_once('(').unwrap_or((type_name, ")"));
        let (list, after) = rest.rsplit_once(')').unwrap_or_default();
        let name = [before, after].concat().replace(" zerofill", "");
        if matches!(name.as_str(), "enum" | "set") && dialect == Dialect::Mysql {
            return Self::Members { name, list };
        }
        let numbers = list.split_terminator(',').map(str::parse);
        let Ok(numbers) = numbers.collect::<Result<Vec<u64>, _>>() else {
            return Self::Other;
        };
        match dialect {
            Dialect::Postgres => Self::on_postgres(name, &numbers),
            _ => Self::on_mysql(name, &numbers),
        }
    }

    fn on_postgres(name: String, numbers: &[u64]) -> Self {
        let first = numbers.first().copied();
        match (name.as_str(), numbers) {
            ("smallint", _) => Self::signed(16),
            ("integer", _) => Self::signed(32),
            ("bigint", _) => Self::signed(64),
            ("numeric", []) => Self::Decimal {
                whole: UNLIMITED,
                fraction: UNLIMITED,
            },
            ("numeric", &[digits, fraction]) => Self::decimal(digits, fraction),
            ("real", _) => Self::Float { bytes: 4 },
            ("double precision", _) => Self::Float { bytes: 8 },
            ("text" | "character varying", _) => Self::text(first.unwrap_or(UNLIMITED)),
            ("character", &[length]) => Self::padded_text(length),
            (
                "timestamp with time zone"
                | "timestamp without time zone"
                | "time with time zone"
                | "time without time zone"
                | "interval",
                _,
            ) => Self::Time {
                digits: first.unwrap_or(6),
                name,
            },
            _ => Self::Other,
        }
    }

    /// A `TIMESTAMP` of another precision could be converted through an ambiguous local time.
    fn on_mysql(name: String, numbers: &[u64]) -> Self {
        const INTEGERS: [(&str, u32); 5] = [
            ("tinyint", 8),
            ("smallint", 16),
            ("mediumint", 24),
            ("int", 32),
            ("bigint", 64),
        ];
        const SIZES: [(&str, u32); 4] = [("tiny", 8), ("", 16), ("medium", 24), ("long", 32)];
        for (integer, bits) in INTEGERS {
            match name.strip_prefix(integer) {
                Some("") => return Self::signed(bits),
                Some(" unsigned") => return Self::unsigned(bits),
                _ => {}
            }
        }
        for (size, bits) in SIZES {
            let length = (1 << bits) - 1;
            match name.strip_prefix(size) {
                Some("text") => return Self::LongText { bytes: length },
                Some("blob") => return Self::Bytes { length },
                _ => {}
            }
        }
        match (name.as_str(), numbers) {
            ("decimal", &[digits, fraction]) => Self::decimal(digits, fraction),
            ("float", []) => Self::Float { bytes: 4 },
            ("double", []) => Self::Float { bytes: 8 },
            ("varchar", &[length]) => Self::text(length),
            ("char", &[length]) => Self::padded_text(length),
            ("varbinary", &[length]) => Self::Bytes { length },
            ("datetime" | "time", _) => Self::Time {
                digits: numbers.first().copied().unwrap_or_default(),
                name,
            },
            _ => Self::Other,
        }
    }

    fn signed(bits: u32) -> Self {
        let half = 1 << (bits - 1);
        Self::Integer {
            least: -half,
            most: half - 1,
        }
    }

    fn unsigned(bits: u32) -> Self {
        let most = (1 << bits) - 1;
        Self::Integer { least: 0, most }
    }

    fn decimal(digits: u64, fraction: u64) -> Self {
        let whole = digits.checked_sub(fraction);
        whole.map_or(Self::Other, |whole| Self::Decimal { whole, fraction })
    }

    fn text(length: u64) -> Self {
        let padding = Padding::None;
        Self::Text { length, padding }
    }

    fn padded_text(length: u64) -> Self {
        let padding = Padding::Spaces;
        Self::Text { length, padding }
    }

    fn contains(&self, other: &Self) -> bool {
        use Capacity::{Bytes, Decimal, Float, Integer, LongText, Members, Text, Time};
        match (self, other) {
            (
                Integer { least, most },
                Integer {
                    least: low,
                    most: high,
                },
            ) => least <= low && most >= high,
            (Decimal { whole, .. }, Integer { most, .. }) => *whole > u64::from(most.ilog10()),
            (
                Decimal { whole, fraction },
                Decimal {
                    whole: before,
                    fraction: after,
                },
            ) => whole >= before && fraction >= after,
            (Float { bytes }, Float { bytes: needed }) => bytes >= needed,
            (
                Text { length, padding },
                Text {
                    length: needed,
                    padding: own,
                },
            ) => length >= needed && (*padding == Padding::None || padding == own),
            (LongText { bytes }, Text { length, .. }) => *bytes >= length * MAX_CHARACTER_BYTES,
            (LongText { bytes }, LongText { bytes: needed }) => bytes >= needed,
            (Bytes { length }, Bytes { length: needed }) => length >= needed,
            (
                Time { name, digits },
                Time {
                    name: own,
                    digits: needed,
                },
            ) => name == own && digits >= needed,
            (
                Members { name, list },
                Members {
                    name: own,
                    list: needed,
                },
            ) => {
                name == own
                    && list
                        .strip_prefix(needed)
                        .is_some_and(|rest| rest.is_empty() || rest.starts_with(','))
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::catalog::{Filling, Nulls};

    /// Each type must hold those before it, and none after it.
    fn assert_widening(dialect: Dialect, chains: &[&[&str]]) {
        for chain in chains {
            for (position, narrow) in chain.iter().enumerate() {
                for wide in &chain[position + 1..] {
                    assert!(type_holds(dialect, narrow, wide), "{narrow} in {wide}");
                    assert!(!type_holds(dialect, wide, narrow), "{wide} in {narrow}");
                }
            }
        }
    }

    fn assert_unrelated(dialect: Dialect, pairs: &[(&str, &str)]) {
        for (one, other) in pairs {
            let either = type_holds(dialect, one, other) || type_holds(dialect, other, one);
            assert!(!either, "{one} and {other}");
        }
    }

    #[test]
    fn only_a_wider_type_of_postgres_is_accepted() {
        assert_widening(
            Dialect::Postgres,
            &[
                &[
                    "smallint",
                    "integer",
                    "numeric(10,0)",
                    "numeric(12,2)",
                    "numeric",
                    "text",
                ],
                &["real", "double precision"],
                &[
                    "character(5)",
                    "character varying(5)",
                    "character varying(6)",
                    "text",
                ],
                &["timestamp(0) with time zone", "timestamp with time zone"],
                &["integer[]", "bigint[]"],
            ],
        );
        assert_unrelated(
            Dialect::Postgres,
            &[
                ("bigint", "double precision"),
                ("integer", "numeric(9,0)"),
                ("numeric(12,2)", "numeric(12,4)"),
                ("numeric(5,-2)", "numeric(5,0)"),
                ("character(9)", "character varying(5)"),
                ("timestamp with time zone", "timestamp without time zone"),
                ("timestamp without time zone", "date"),
                ("interval day", "interval(3)"),
                ("json", "jsonb"),
                ("integer", "bigint[]"),
            ],
        );
    }

    #[test]
    fn only_a_wider_type_of_mysql_is_accepted() {
        assert_widening(
            Dialect::Mysql,
            &[
                &[
                    "tinyint(1)",
                    "int(11)",
                    "bigint",
                    "decimal(19,0)",
                    "decimal(30,2)",
                ],
                &["int(10) unsigned zerofill", "bigint(20)"],
                &["char(5)", "varchar(5)", "tinytext", "text", "longtext"],
                &["varbinary(16)", "blob", "mediumblob"],
                &["datetime", "datetime(3)", "datetime(6)"],
                &["enum('a','b)')", "enum('a','b)','c')"],
            ],
        );
        assert_unrelated(
            Dialect::Mysql,
            &[
                ("int", "int unsigned"),
                ("float(7,3)", "double"),
                ("timestamp", "datetime"),
                ("timestamp", "timestamp(6)"),
                ("binary(8)", "binary(16)"),
                ("blob", "text"),
                ("varchar(64)", "tinytext"),
                ("enum('a')", "enum('a''s')"),
            ],
        );
    }

    #[test]
    fn another_character_set_needs_room_for_the_widest_characters() {
        let column = |type_name: &str, charset: &str| Definition {
            name: String::new(),
            type_name: type_name.to_owned(),
            charset: charset.to_owned(),
            nulls: Nulls::Kept,
            filling: Filling::None,
        };
        for (from, to, is_enough) in [
            ("text", "text", false),
            ("text", "mediumtext", true),
            ("varchar(9)", "varchar(9)", true),
            ("enum('é')", "enum('é')", true),
        ] {
            let (from, to) = (column(from, "latin1"), column(to, "utf8mb4"));
            assert_eq!(holds(Dialect::Mysql, &from, &to), is_enough, "{to:?}");
            assert!(!holds(Dialect::Mysql, &to, &from));
        }
    }

    #[test]
    fn sqlite_must_not_convert_a_value() {
        assert_widening(Dialect::Sqlite, &[&["text", ""], &["datetime", "blob"]]);
        assert_unrelated(Dialect::Sqlite, &[("text", "datetime"), ("int", "real")]);
        for (from, to) in [("datetime", "num"), ("bool", "int"), ("text", "varchar(1)")] {
            assert!(type_holds(Dialect::Sqlite, from, to), "{from} in {to}");
        }
    }
}
