# The few compound commands. Everything else is plain cargo.

.PHONY: demo test test-fast conformance plugins generated evidence bench bench-quick setup check chaos fuzz mutants simulation

# Three nodes, a killed leader, a hot swap, and a verdict. About a minute
# after the first build.
demo:
	@.ci/setup build
	cargo run --quiet -p aedile -- demo

# Everything that the project proves about itself, on SQLite, PostgreSQL, MariaDB, a
# local directory and an S3 server on loopback. Most tests wait for processes
# and clocks more than they compute, so four run on each core.
test test-fast: export RUST_TEST_THREADS ?= $(shell echo $$((4 * $$(getconf _NPROCESSORS_ONLN))))
test:
	@.ci/setup test
	cargo test --workspace --no-fail-fast
	cargo test --manifest-path plugins/Cargo.toml --features kv-ttl/next

# The short loop: unit, property, conformance and SQLite tests, and a few simulation
# seeds. Needs only Rust. Every line builds the whole workspace, so that all share one
# set of features and nothing is compiled twice. `--lib` overrides `test = false`, so the
# crates that include another crate's sources, and its tests, are excluded by name.
test-fast: export AEDILE_SIM_SEEDS ?= 12
test-fast:
	cargo test --workspace --exclude 'aedile-bench-*' --exclude aedile-tests-fuzz \
		--lib --bins --test captures --test oracle --test simulation
	cargo test --workspace --test contract -- ::sqlite::
	cargo test --workspace --test e2e -- dialect coexistence:: interface:: upgrade:: --skip postgres --skip mariadb

# Real nodes under load while everything fails, five minutes on each database, with
# its figures; and 300 clean handovers. Wants an idle machine.
chaos: export AEDILE_CHAOS_SECONDS ?= 300
chaos: export AEDILE_HANDOVERS ?= 300
chaos:
	@.ci/setup test
	cargo test --workspace --test e2e -- --include-ignored --nocapture --test-threads 1 chaos:: handovers::

# Whole clusters from so many seeds, and the mutants that they have to notice.
# Optimised: see tests/sim/README.md.
simulation: export AEDILE_SIM_SEEDS ?= 2000
simulation:
	cargo test --release -p aedile-tests-sim --test simulation -- --nocapture
	AEDILE_SIM_SEEDS= RUSTFLAGS="$$RUSTFLAGS --cfg aedile_fault_injection" \
		cargo test --target-dir target/fault-injection --release -p aedile-tests-sim --features mutants --test mutants

# The captures in AEDILE_FIXTURES (default: tests/fixtures) against our codec,
# apply and snapshot. AEDILE_DIALECT names the dialect of that directory (default: base).
conformance:
	cargo test -p aedile-tests-conformance -- --nocapture

# Rebuild the Wasm modules and their lock.
plugins:
	plugins/build.sh

# The page of the contract and the bindings of the guest layers, from wit/; the
# pages of metrics and of settings, from their tables.
generated:
	cargo run --quiet -p xtask --bin generate
	cargo run --quiet -p aedile-admin --example openapi
	sdk/generate.sh

# docs/evidence.md, and the public bugs of docs/safety.md, from what tests,
# benchmarks and long runs left.
evidence:
	cargo run --quiet -p xtask --bin evidence

# Every decoder with inputs that are guided by the code they reach: ten minutes
# each, or FUZZ="60 uri row". `make test` runs a bounded number of inputs.
fuzz:
	tests/fuzz/run $(FUZZ)

# Which changes to state, lease and storage their unit tests do not notice.
# Hours; MUTANTS="--shard 0/20 --sharding round-robin" tries every twentieth.
mutants:
	tests/mutants $(MUTANTS)

# Warnings are errors.
check:
	cargo fmt --all --check
	cargo fmt --all --check --manifest-path plugins/Cargo.toml
	cargo clippy --workspace --all-targets -- -D warnings
	cargo clippy --manifest-path plugins/Cargo.toml --all-targets --features kv-ttl/next -- -D warnings

# Every figure of docs/benchmarks.md, each beside a baseline in the same run.
# Wants an idle machine; some forty minutes after the build.
bench:
	@.ci/setup test
	cargo run --release -p aedile-tests-bench -- --write docs/benchmarks.md

# The same, a tenth as large, and written nowhere.
bench-quick:
	@.ci/setup test
	cargo run --release -p aedile-tests-bench -- --scale quick
