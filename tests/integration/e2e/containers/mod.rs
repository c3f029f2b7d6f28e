//! The image and the files that run it, without a container engine. Linters read the files, and
//! the binary runs in a `chroot` with their settings.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod compose;
pub(crate) mod image;
mod kubernetes;
pub(crate) mod operator;

use aedile_tests_support::tools::{packaged, passes, root};

use self::image::Variables;

const COMPOSE: &str = "examples/deployment/compose.yaml";
const KUBERNETES: &str = "examples/deployment/kubernetes.yaml";
const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// Replaces a part of a variable's value.
fn swap(variables: &mut Variables, name: &str, old: &str, new: &str) {
    let value = variables.get_mut(name).unwrap();
    assert!(value.contains(old), "{name} is {value}, without {old}");
    *value = value.replace(old, new);
}

#[test]
fn the_linters_find_nothing() {
    let files = ["Dockerfile", COMPOSE, KUBERNETES].map(|file| root().join(file));
    let [dockerfile, compose, kubernetes] = &files;
    passes(packaged("e2e", "hadolint").arg(dockerfile));
    let printed = passes(
        packaged("e2e", "kubernetes-validate")
            .arg("--strict")
            .arg(kubernetes),
    );
    assert_eq!(printed.matches(" passed ").count(), 2, "{printed}");
    // This parser does not resolve YAML's merge keys, as Compose does.
    let parse = "import sys, compose_spec, yaml; \
                 merged = yaml.safe_dump(yaml.safe_load(open(sys.argv[1]))); \
                 compose_spec.PyCompose.from_yaml(merged).validate()";
    passes(packaged("e2e", "python").args(["-c", parse]).arg(compose));
}
