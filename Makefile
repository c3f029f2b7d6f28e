# docs/design/testing.md describes the gate and the suites, and tests/README.md the other targets.

.PHONY: demo dist test gate reset-timings check-format check gate-binaries test-repository test-plugins test-databases test-smoke \
	test-all test-integration test-languages test-simulation test-deployment \
	test-install advisories chaos simulation conformance plugins generated interface fuzz mutants toy-benchmarks bench bench-quick
# Prerequisites run in their order, even with `-j`.
.NOTPARALLEL:

# `make test` shares its build with `make demo`. The gate and the suites share another, which
# optimises Cranelift and the simulator.
TEST_PROFILE = dev
gate gate-binaries check test-% interface toy-benchmarks: TEST_PROFILE = thorough
KEEP_GOING = --no-fail-fast
TARGET_DIR = $(abspath $(or $(CARGO_TARGET_DIR),target))
BIN_DIR = $(TARGET_DIR)/$(patsubst dev,debug,$(TEST_PROFILE))
# All guests are built here, so that the bindings generator is compiled once.
GUEST_DIR = $(or $(AEDILE_GUEST_TARGET_DIR),$(CURDIR)/target/guests)
GUESTS = --manifest-path plugins/Cargo.toml
# Guests with a workspace of their own.
GUEST_PROJECTS = $(wildcard examples/rust-*/Cargo.toml tests/examples/guests/*/Cargo.toml)
HOST = aedile $(patsubst host/%,aedile-%,$(filter-out host/cli,$(wildcard host/*)))
LIBRARIES = --lib --exclude 'aedile-bench-*'
# Every test binary but `mutants`, which needs a build with injected bugs.
TEST_BINARIES = $(filter-out mutants,$(or $(shell .ci/test-binaries.py),$(error cannot list the test binaries)))

PHASE = @.ci/timing.sh phase $@
TIMED = --config 'target."cfg(all())".runner = ["$(CURDIR)/.ci/timing.sh", "tests"]'
# The whole workspace has the same features as its default members, so nothing is compiled twice.
TEST = cargo test --workspace $(KEEP_GOING) --profile $(TEST_PROFILE) $(TIMED)
BUILD_PROGRAMS = cargo build --workspace --profile $(TEST_PROFILE) --bin aedile --bin xtask
# Most tests wait for servers and clocks more than they compute.
THREADS := RUST_TEST_THREADS=$(or $(RUST_TEST_THREADS),$(shell echo $$((4 * $$(getconf _NPROCESSORS_ONLN)))))
# Runs a command beside private database servers, after BUILD_PROGRAMS.
WITH_SERVERS = $(THREADS) AEDILE_TEST_BINARY=$(or $(AEDILE_TEST_BINARY),$(BIN_DIR)/aedile) $(BIN_DIR)/xtask servers
skip = $(addprefix --skip ,$(1))
binaries = $(addprefix --test ,$(1))

tools/%:
	$(PHASE)
	.ci/setup $*

# ---- The README's commands, which need only Rust

demo:
	cargo run -- demo

# Selecting one package keeps the features of tests out of the binary.
dist:
	cargo build --locked --release -p aedile
	xtask/dist.sh $(TARGET_DIR)/release/aedile $(TARGET_DIR)/dist

# These values fail any test that uses a database server or a tool without being marked `#[ignore]`.
test: export AEDILE_TEST_WITHOUT_TOOLS = 1
test: export AEDILE_TEST_POSTGRES_URL = unavailable-in-make-test
test: export AEDILE_TEST_MARIADB_URL = unavailable-in-make-test
test: export AEDILE_SIM_SEEDS = 4
test:
	$(PHASE)
	$(THREADS) cargo test $(KEEP_GOING) --profile $(TEST_PROFILE)
	@echo '`make test` passed. `make gate` and `make test-all` add the linters and the tests that need servers or tools.'

# ---- The gate, which stops at the first failure

SUITES = test-integration test-languages test-simulation test-deployment

gate: KEEP_GOING =
gate: reset-timings check tools/gate gate-binaries test-repository test test-plugins test-databases test-smoke
	@.ci/timing.sh report
	@echo 'The gate passed. It left out these suites, which `make test-all` adds; CONTRIBUTING.md says when to run each:'
	@printf '  make %s\n' $(SUITES)

reset-timings:
	@.ci/timing.sh reset

check-format:
	$(PHASE)
	cargo fmt --all --check
	cargo fmt --all --check $(GUESTS)
	for manifest in $(GUEST_PROJECTS); do cargo fmt --check --manifest-path $$manifest || exit; done

# The host without the simulator's features and the OpenAPI schemas. The other packages keep the dependencies as Clippy built them.
RELEASED = --bin aedile --no-default-features -p aedile $(addprefix -p aedile-tests-,features s3 support)
DENY = check --config deny.toml --allow license-not-encountered licenses bans sources
check advisories: export PATH := $(PATH):$(CURDIR)/target/toolchains/deny/bin
check test-plugins: export CARGO_PROFILE_DEV_DEBUG ?= false
check: export RUSTDOCFLAGS += -D warnings
# The quickest checks come first. Clippy also compiles the manual's Rust snippets, in tests/compat.
check: check-format tools/lint
	$(PHASE)
	.ci/lint/scripts.sh
	cargo deny $(DENY)
	cargo deny $(GUESTS) $(DENY)
	cargo clippy --profile $(TEST_PROFILE) --workspace --all-targets -- -D warnings
	cargo clippy --profile $(TEST_PROFILE) --workspace $(call binaries,$(TEST_BINARIES)) -- -D warnings
	cargo clippy --profile $(TEST_PROFILE) $(RELEASED) -- -D warnings
	cargo clippy $(GUESTS) --target-dir $(GUEST_DIR) --all-targets --features kv-ttl/next -- -D warnings
	cargo doc --profile $(TEST_PROFILE) --workspace --no-deps $(LIBRARIES)
	cargo doc $(GUESTS) --target-dir $(GUEST_DIR) --no-deps -p aedile-plugin

# One build keeps the cores busier than a build for each step. Beside `--tests`, Cargo would ignore `--test e2e`.
GATE_PACKAGES = $(addprefix -p ,$(HOST) $(addprefix aedile-tests-,features integration sim) xtask)
gate-binaries:
	$(PHASE)
	cargo test --no-run --profile $(TEST_PROFILE) $(GATE_PACKAGES) --lib $(call binaries,$(BASIC) repository e2e)

test-repository:
	$(PHASE)
	$(TEST) --test repository -- --include-ignored

# Native tests of the built-in plugins and of the Rust SDK.
test-plugins:
	$(PHASE)
	cargo test $(GUESTS) --target-dir $(GUEST_DIR) --features kv-ttl/next -- --include-ignored

# Tests that need a server, a tool or optimisation are marked `#[ignore]`. `make test` runs the others.
STORE_CONTRACTS = registry:: storage_compose:: storage_moto::
test-databases: tools/gate
	$(PHASE)
	$(BUILD_PROGRAMS)
	$(WITH_SERVERS) $(TEST) --test contract -- --ignored $(call skip,$(STORE_CONTRACTS))

# The interface that the manual shows, and every release's stored data.
SMOKE = interface:: upgrade::
# The README and the guide to deploying, each with a hot swap.
SMOKE += manual::readme manual::deploying
# Handovers.
SMOKE += handovers:: takeover::
# Plugins' SQL.
SMOKE += sql_calls::
# The built-in jobs and their file.
SMOKE += manual::jobs jobs_file::
# What keeps `row-ttl` from deleting the wrong rows.
SMOKE += row_ttl::limits:: row_ttl::row_security:: row_ttl::random_families::
SMOKE += row_ttl::holds:: row_ttl::random_graphs:: row_ttl::random_holds::
# Named secrets.
SMOKE += secrets::
# Restores, standalone and beside PicoMQ.
SMOKE += manual::standalone manual::recovery recovery::archive_is_restored_into_any_database
test-smoke: tools/gate
	$(PHASE)
	$(BUILD_PROGRAMS)
	$(WITH_SERVERS) $(TEST) --test e2e -- --include-ignored $(SMOKE)

# ---- The suites, each of which also runs alone

test-all: gate $(SUITES)
	@.ci/timing.sh report
	@echo 'The gate and all suites passed.'

test-languages: tools/languages
	$(PHASE)
	CARGO_TARGET_DIR=$(GUEST_DIR) plugins/build.sh --check
	for manifest in $(GUEST_PROJECTS); do \
		CARGO_PROFILE_DEV_DEBUG=false cargo test --locked --manifest-path $$manifest --target-dir $(GUEST_DIR) -- --include-ignored || exit; \
	done
	$(BUILD_PROGRAMS)
	$(WITH_SERVERS) $(TEST) --test examples -- --include-ignored

# The fuzz targets and the model checks.
COMPUTE = bounded memory model
test-simulation: export AEDILE_SIM_SEEDS ?= 50
test-simulation: tools/build
	$(PHASE)
	$(TEST) $(call binaries,$(COMPUTE)) -- --include-ignored
	$(TEST) --test simulation -- --ignored
	$(TEST) --test simulation -- seeds::random_

ALERT_RULES = alerts::
DEPLOYMENT_ADMIN = browser:: monitoring:: prometheus:: schema::generated
DEPLOYMENT_E2E = containers:: installation::
test-deployment: tools/deployment
	$(PHASE)
	$(BUILD_PROGRAMS)
	$(THREADS) $(TEST) --test scenarios -- --ignored $(ALERT_RULES)
	$(WITH_SERVERS) $(TEST) --test admin -- --include-ignored $(DEPLOYMENT_ADMIN)
	$(WITH_SERVERS) $(TEST) --test e2e -- --include-ignored $(DEPLOYMENT_E2E)
	tests/packages/rusqlite.sh

# The test binaries of `make test`, of which only the ignored tests are left.
BASIC = cli conformance contract engine scenarios simulation
# This suite runs whatever the lists above leave, including new test binaries. The exceptions are
# `chaos::`, `mutants` and `runs`, which `make chaos`, `make simulation` and `make bench-quick` run.
UNLISTED = $(filter-out $(BASIC) $(COMPUTE) repository examples admin e2e runs,$(TEST_BINARIES))
# `make test` runs the unit and documentation tests of the host crates.
WITHOUT_HOST = $(addprefix --exclude ,$(HOST))
test-integration: tools/integration
	$(PHASE)
	$(BUILD_PROGRAMS)
	$(WITH_SERVERS) $(TEST) --test e2e -- --include-ignored $(call skip,$(SMOKE) $(DEPLOYMENT_E2E) chaos::)
	$(WITH_SERVERS) $(TEST) --test admin -- --include-ignored $(call skip,$(DEPLOYMENT_ADMIN))
	$(WITH_SERVERS) $(TEST) --bins $(call binaries,$(UNLISTED)) -- --include-ignored
	$(WITH_SERVERS) $(TEST) --test contract -- --ignored $(STORE_CONTRACTS)
	$(WITH_SERVERS) $(TEST) --test scenarios -- --ignored $(call skip,$(ALERT_RULES))
	$(WITH_SERVERS) $(TEST) $(LIBRARIES) $(call binaries,$(filter-out contract scenarios simulation,$(BASIC))) -- --ignored
	$(WITH_SERVERS) $(TEST) $(LIBRARIES) $(WITHOUT_HOST)
	cargo test --workspace --profile $(TEST_PROFILE) --doc $(WITHOUT_HOST)

# ---- On demand

test-install:
	tests/packages/build.sh
	tests/packages/install.sh

# Fetches the RustSec database, so it is not part of `check`.
advisories: tools/lint
	cargo deny check --config deny.toml advisories
	cargo deny $(GUESTS) check --config deny.toml advisories

chaos: export AEDILE_CHAOS_SECONDS ?= 300
chaos: export AEDILE_HANDOVERS ?= 300
chaos: tools/integration
	$(TEST) --test e2e -- --include-ignored --nocapture --test-threads 1 chaos:: handovers::

# Selecting these packages gives the dependencies the same features in `simulation` and `bench`, so
# they are compiled once.
OPTIMISED = --release -p aedile -p aedile-tests-bench
# An injected bug is inert until a test enables it, so one build serves both commands. Only the
# workspace's crates are compiled with it, beside the copies that `bench` uses.
SIMULATE = cargo test $(OPTIMISED) -p aedile-tests-sim --features aedile-tests-sim/mutants
simulation: export AEDILE_SIM_SEEDS ?= 2000
simulation: export AEDILE_FAULT_INJECTION = 1
# SUITE=random_commands runs one suite.
simulation:
	AEDILE_SIM_SEEDS= $(SIMULATE) --test mutants
	$(SIMULATE) --test simulation -- --include-ignored --nocapture seeds::$(SUITE)

conformance:
	$(TEST) --test conformance -- --nocapture

plugins:
	plugins/build.sh

generated: tools/bindings
	cargo build --quiet --workspace --bin xtask
	$(TARGET_DIR)/debug/xtask generate
	sdk/generate.sh

# Rewrites tests/compat/interface.txt. A name that leaves the file needs an upgrade step in the changelog.
interface:
	AEDILE_WRITE_INTERFACE=1 $(TEST) --test e2e -- interface::

# Ten minutes per decoder. FUZZ="60 uri row" sets the seconds and the decoders.
fuzz:
	tests/fuzz/run $(FUZZ)

# Takes hours. MUTANTS="--shard 0/20 --sharding round-robin" tries every twentieth mutant.
mutants:
	tests/mutants $(MUTANTS)

# Checks that every benchmark yields its figures, in the build of `make test-all`.
toy-benchmarks: tools/test
	$(BUILD_PROGRAMS)
	$(WITH_SERVERS) $(TEST) --test runs

# BENCH has the names and flags, such as BENCH='pass --write'.
bench: BENCH ?= --write
bench-quick: BENCH ?= --scale quick
bench-quick: toy-benchmarks
bench bench-quick: tools/test
	cargo build $(OPTIMISED)
	AEDILE_TEST_BINARY=$(TARGET_DIR)/release/aedile $(TARGET_DIR)/release/aedile-tests-bench $(BENCH)
