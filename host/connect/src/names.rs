//! Names by which clients recognise that they use the same database. None contains a login.

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use sqlx::mysql::MySqlConnectOptions;

use crate::{PostgresServer, PostgresUrl};

/// Shared by all containers of a machine, until it restarts.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// What a PostgreSQL server says about a session. A role's settings can change all of it.
#[derive(Clone, Debug, Default)]
pub struct PostgresSession {
    /// The database.
    pub database: String,
    /// The schema that has the log, or in which it would be created.
    pub schema: String,
    /// The role that has logged in.
    pub role: String,
}

/// One name for each host.
pub fn postgres_names(url: &PostgresUrl, session: &PostgresSession) -> Vec<String> {
    let name = |settings: &PostgresServer| {
        let address = settings.address.filter(|_| settings.socket.is_none());
        let host = address.map_or_else(|| settings.host.clone(), |address| address.to_string());
        let server = Server::new(&host, settings.socket.as_ref());
        // A pooler can give databases of the same name different aliases.
        let database = settings.database.as_ref().unwrap_or(&session.database);
        let mut path = format!("{database}?schema={}", session.schema);
        // Supabase's pooler has one address for many servers, and takes the login ROLE.TENANT.
        let role = format!("{}.", session.role);
        if let Some(tenant) = settings.user.strip_prefix(&role) {
            path = format!("{path}&tenant={tenant}");
        }
        server.name("postgres", settings.port, &path)
    };
    url.servers().iter().flatten().map(name).collect()
}

/// The name of a MariaDB or MySQL database.
pub fn mariadb_name(options: &MySqlConnectOptions) -> String {
    let database = options.get_database().unwrap_or_default();
    Server::new(options.get_host(), options.get_socket()).name(
        "mysql",
        options.get_port(),
        database,
    )
}

/// The file's path, and a name that survives a rename or a new container, but not a copy.
pub fn sqlite_names(path: &Path) -> Vec<String> {
    let mut names = vec![format!("sqlite:{} on {}", canonical(path), machine())];
    if let Ok(file) = fs::metadata(path) {
        let boot = fs::read_to_string(BOOT_ID).unwrap_or_else(|_| machine());
        // A new file can have the inode of a deleted one.
        let created = file.created().unwrap_or(UNIX_EPOCH);
        let created = created.duration_since(UNIX_EPOCH).unwrap_or_default();
        names.push(format!(
            "sqlite-file:{}/{}/{}/{}",
            boot.trim(),
            file.dev(),
            file.ino(),
            created.as_nanos()
        ));
    }
    names
}

/// What is now at the path where a SQLite database used to be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum FormerFile {
    /// Nothing, or the database that asks.
    #[default]
    Gone,
    /// A file that may be any database.
    Replaced,
    /// The file that was there.
    InPlace,
}

/// Looks for the file that had the `former` [names](sqlite_names), on behalf of a database whose names
/// are `own`. It is recognised after a restart too, which can change the number of its device.
pub fn former_sqlite_file(former: &[String], own: &[String]) -> FormerFile {
    let inode_and_age = |name: &str| {
        let (_boot, rest) = name.strip_prefix("sqlite-file:")?.split_once('/')?;
        rest.split_once('/').map(|(_device, rest)| rest.to_owned())
    };
    let known: Vec<_> = (former.iter().filter_map(|name| inode_and_age(name))).collect();
    let look = |name: &String| {
        let (path, _machine) = name.strip_prefix("sqlite:")?.rsplit_once(" on ")?;
        let names = sqlite_names(Path::new(path));
        let file = names.get(1).filter(|file| !own.contains(file))?;
        Some(if known.contains(&inode_and_age(file)?) {
            FormerFile::InPlace
        } else {
            FormerFile::Replaced
        })
    };
    former.iter().filter_map(look).max().unwrap_or_default()
}

enum Server {
    /// An address that means something else on another machine.
    Local(String),
    Remote(String),
}

impl Server {
    fn new(host: &str, socket: Option<&PathBuf>) -> Self {
        let directory = host.starts_with('/').then_some(Path::new(host));
        if let Some(socket) = socket.map(PathBuf::as_path).or(directory) {
            return Self::Local(format!("[{}]", canonical(socket)));
        }
        let host = host.trim_matches(['[', ']', '.']).to_ascii_lowercase();
        let address = host
            .parse::<IpAddr>()
            .ok()
            .map(|address| address.to_canonical());
        let host = match address {
            Some(IpAddr::V4(address)) => address.to_string(),
            Some(IpAddr::V6(address)) => format!("[{address}]"),
            None => host,
        };
        if ["localhost", "127.0.0.1", "[::1]", "0.0.0.0", "[::]"].contains(&host.as_str()) {
            Self::Local("localhost".to_owned())
        } else if address.is_some_and(|address| address.is_loopback())
            || host.ends_with(".localhost")
        {
            Self::Local(host)
        } else {
            Self::Remote(host)
        }
    }

    fn name(&self, scheme: &str, port: u16, path: &str) -> String {
        match self {
            Self::Local(host) => format!("{scheme}://{host}:{port}/{path} on {}", machine()),
            Self::Remote(host) => format!("{scheme}://{host}:{port}/{path}"),
        }
    }
}

fn canonical(path: &Path) -> String {
    let resolved = fs::canonicalize(path);
    resolved.as_deref().unwrap_or(path).display().to_string()
}

fn machine() -> String {
    let name = nix::unistd::gethostname().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_finds_its_original_and_a_moved_file_does_not() {
        let dir = tempfile::tempdir().expect("a directory");
        let [first, copy, moved] = ["on on.db", "copy", "moved"].map(|name| dir.path().join(name));
        fs::write(&first, "rows").expect("written");
        let former = sqlite_names(&first);
        let seen_from = |path: &Path| former_sqlite_file(&former, &sqlite_names(path));
        fs::copy(&first, &copy).expect("copied");
        assert_eq!(seen_from(&first), FormerFile::Gone);
        assert_eq!(seen_from(&copy), FormerFile::InPlace);
        fs::rename(&first, &moved).expect("moved");
        assert_eq!(seen_from(&moved), FormerFile::Gone);
        assert_eq!(seen_from(&copy), FormerFile::Gone);
        fs::write(&first, "other rows").expect("written");
        assert_eq!(seen_from(&moved), FormerFile::Replaced);
    }

    fn names(url: &str) -> Vec<String> {
        let session = PostgresSession {
            database: "d".to_owned(),
            schema: "s".to_owned(),
            role: "u".to_owned(),
        };
        postgres_names(&PostgresUrl::parse(url).unwrap(), &session)
    }

    #[test]
    fn names_ignore_spelling_logins_and_options() {
        assert_eq!(
            names("postgresql://u:secret@A.:1,b:2/d?sslmode=require"),
            ["postgres://a:1/d?schema=s", "postgres://b:2/d?schema=s"]
        );
        assert_eq!(
            names("postgres://[::1]:1/d"),
            [format!(
                "postgres://localhost:1/d?schema=s on {}",
                machine()
            )]
        );
    }

    #[test]
    fn whatever_selects_another_server_changes_the_name() {
        for other in [
            "postgres://u.tenant@a/d",
            "postgres://u@a/alias",
            "postgres://u@a/d?hostaddr=127.0.0.2",
        ] {
            assert_ne!(names(other), names("postgres://u@a/d"), "{other}");
        }
    }
}
