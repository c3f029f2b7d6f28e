//! The last stage of the Dockerfile, as a directory for `chroot`.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;

use aedile_tests_support::binary::{self, Node, unconfigured};
use aedile_tests_support::tools::{passes, program, text};
use nix::unistd::geteuid;
use tempfile::TempDir;

pub(crate) type Variables = BTreeMap<String, String>;

/// The libraries that the image's base has.
const BASE: [&str; 9] = [
    "ld-linux-x86-64.so.2",
    "ld-linux-aarch64.so.1",
    "libc.so.6",
    "libdl.so.2",
    "libgcc_s.so.1",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
    "libstdc++.so.6",
];

/// The home directory that the base gives its user.
const HOME: &str = "/home/nonroot";
/// The user and group id of the base's tag `nonroot`.
pub(crate) const USER: u32 = 65_532;

/// A root file system with little more than the binary. File ownership has an effect only if the
/// test runs as root, because a user namespace has just one user.
pub(crate) struct Image {
    dir: TempDir,
    /// The directories that the image gives to [`USER`].
    owned: Vec<String>,
}

impl Image {
    pub(crate) fn new() -> Self {
        let mut image = Self {
            // Beside the binary, so that it can be linked.
            dir: tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap(),
            owned: vec![HOME.to_owned()],
        };
        let linked = passes(program("ldd").arg(binary::path()));
        let libraries = linked
            .split_whitespace()
            .filter(|word| word.starts_with('/'));
        for library in libraries {
            let name = Path::new(library).file_name().unwrap().to_str().unwrap();
            assert!(BASE.contains(&name), "the image's base has no {name}");
            image.put(Path::new(library), library);
        }
        let certificates = "/etc/ssl/certs/ca-certificates.crt";
        image.put(Path::new(certificates), certificates);
        let owner = format!("{USER}:{USER}");
        assert_eq!(instructions("USER"), [owner.as_str()]);
        for copy in instructions("COPY --from=build") {
            match copy.split(' ').collect::<Vec<_>>()[..] {
                ["/out/bin/aedile", to] => image.put(binary::path(), to),
                [flag, "/out/empty", to] if flag == format!("--chown={owner}") => {
                    image.owned.push(to.to_owned());
                }
                _ => panic!("unknown instruction: COPY {copy}"),
            }
        }
        image
    }

    /// Where the test finds a path of the image.
    pub(crate) fn path(&self, inside: &str) -> PathBuf {
        let root = self.dir.path().join("root");
        root.join(inside.trim_start_matches('/'))
    }

    fn put(&self, from: &Path, to: &str) {
        let to = self.path(to);
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        let from = from.canonicalize().unwrap();
        if fs::hard_link(&from, &to).is_err() {
            fs::copy(&from, &to).unwrap();
        }
    }

    /// Gives a path to [`USER`], who can write nothing else. A missing one becomes a directory.
    pub(crate) fn make_writable(&self, inside: &str) {
        let path = self.path(inside);
        if !path.exists() {
            fs::create_dir_all(&path).unwrap();
        }
        if geteuid().is_root() {
            chown(path, Some(USER), Some(USER)).unwrap();
        }
    }

    /// Adds a named volume, which Docker gives to the owner of the image's directory.
    pub(super) fn mount_volume(&self, inside: &str) {
        let is_owned = self.owned.iter().any(|owned| owned == inside);
        assert!(is_owned, "a volume at {inside} would belong to root");
        self.make_writable(inside);
    }

    pub(crate) fn command(
        &self,
        user: u32,
        words: impl IntoIterator<Item: AsRef<OsStr>>,
        variables: &Variables,
    ) -> Command {
        let mut command;
        if geteuid().is_root() {
            command = unconfigured(program("chroot").get_program());
            command.arg(format!("--userspec={user}:{user}"));
        } else {
            command = unconfigured(program("unshare").get_program());
            command.args([format!("--map-user={user}"), format!("--map-group={user}")]);
            command.arg("--root");
        }
        command.arg(self.path("/")).args(words);
        command.env_clear().env("PATH", "/usr/local/bin");
        command.envs(variables);
        command
    }

    /// Starts a container whose host name is `name`.
    pub(super) fn start(&self, name: &str, args: &[String], variables: &Variables) -> Node {
        let mut command = self.command(USER, words("ENTRYPOINT"), variables);
        command.args(args).env("AEDILE_NODE", name);
        Node::of(command, name, self.dir.path())
    }
}

/// The arguments of each such instruction in the Dockerfile's last stage.
fn instructions(name: &str) -> Vec<String> {
    let text = text("Dockerfile").replace("\\\n", " ");
    let (_, last) = text.rsplit_once("\nFROM ").unwrap();
    let found = last.lines().filter_map(|line| line.strip_prefix(name));
    found.map(|rest| rest.trim().to_owned()).collect()
}

/// The words of an instruction that ends in a list.
pub(super) fn words(name: &str) -> Vec<String> {
    let text = instructions(name).remove(0);
    serde_json::from_str(&text[text.find('[').unwrap()..]).unwrap()
}
