//! The command that repeats a benchmark, and the real servers that it can be given.

use aedile_storage::StorageUri;
use anyhow::Context as _;

use crate::Scale;

/// A server that a benchmark uses only if a variable names it. Otherwise it uses a stand-in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RealServer {
    /// The last word of each measurement on this server.
    pub name: &'static str,
    /// The environment variable that names it.
    pub variable: &'static str,
}

pub(crate) const MINIO: RealServer = RealServer {
    name: "MinIO",
    variable: "AEDILE_BENCH_STORAGE",
};

pub(crate) const PICOMQ: RealServer = RealServer {
    name: "PicoMQ",
    variable: "AEDILE_BENCH_PICOMQ",
};

/// The environment variable that selects parts of the `jobs` benchmark.
pub const PARTS_VARIABLE: &str = "AEDILE_BENCH_PARTS";

/// The command that repeats the benchmark `name` with the given environment. It has placeholders
/// for local paths, and for values that can contain a password.
///
/// # Errors
/// The storage URI is invalid.
pub fn command(
    name: &str,
    scale: Scale,
    variable: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<String> {
    let mut words = Vec::new();
    if let ("pass", Some(uri)) = (name, variable(MINIO.variable)) {
        // A parsed URI has no credentials.
        let uri = uri.parse::<StorageUri>().ok().with_context(|| {
            format!(
                "{} must have the form s3://BUCKET?endpoint=URL, without credentials",
                MINIO.variable
            )
        })?;
        words.push(format!("{}='{uri}'", MINIO.variable));
    }
    if name == "redrive" && variable(PICOMQ.variable).is_some() {
        words.push(format!("{}=PATH", PICOMQ.variable));
    }
    if let ("jobs", Some(parts)) = (name, variable(PARTS_VARIABLE)) {
        words.push(format!("{PARTS_VARIABLE}={parts}"));
    }
    for database in ["AEDILE_TEST_POSTGRES_URL", "AEDILE_TEST_MARIADB_URL"] {
        if variable(database).is_some() {
            words.push(format!("{database}=URL"));
        }
    }
    words.push(match scale {
        Scale::Full => format!("make bench BENCH={name}"),
        Scale::Quick => format!("make bench BENCH='{name} --scale quick'"),
        Scale::Toy => format!("make bench BENCH='{name} --scale toy'"),
    });
    Ok(words.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, variable: &str, value: &str) -> anyhow::Result<String> {
        command(name, Scale::Full, |asked| {
            (asked == variable).then(|| value.to_owned())
        })
    }

    #[test]
    fn a_command_has_the_scale_and_the_server_of_its_benchmark() {
        assert_eq!(
            command("pass", Scale::Quick, |_| None).unwrap(),
            "make bench BENCH='pass --scale quick'"
        );
        let uri = "-2@s3://b?region=r&endpoint=http://127.0.0.1:9000&pathStyle=true";
        assert_eq!(
            with("pass", MINIO.variable, uri).unwrap(),
            format!("AEDILE_BENCH_STORAGE='{uri}' make bench BENCH=pass")
        );
        assert_eq!(
            with("quota", MINIO.variable, uri).unwrap(),
            "make bench BENCH=quota"
        );
        assert_eq!(
            with("redrive", PICOMQ.variable, "/opt/pico").unwrap(),
            "AEDILE_BENCH_PICOMQ=PATH make bench BENCH=redrive"
        );
    }

    #[test]
    fn no_password_is_printed() {
        let url = "postgres://user:hunter2@127.0.0.1/db";
        assert_eq!(
            with("append", "AEDILE_TEST_POSTGRES_URL", url).unwrap(),
            "AEDILE_TEST_POSTGRES_URL=URL make bench BENCH=append"
        );
        for uri in [
            "s3://user:hunter2@b?endpoint=http://127.0.0.1:9000",
            "s3://b?endpoint=http://user:hunter2@127.0.0.1:9000",
            "s3://b?endpoint=http://127.0.0.1:9000&secretKey=hunter2",
        ] {
            let printed = format!("{:?}", with("pass", MINIO.variable, uri));
            assert!(!printed.contains("hunter2"), "{printed}");
        }
    }
}
