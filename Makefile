# tests/README.md describes each target.

.PHONY: demo test test-all check test-services test-integration test-ecosystem \
	test-install test-binaries tools real-time-tests basic-tests contract-tests process-tests \
	deployment-tests language-tests module-tests toy-benchmarks \
	compute-tests guest-tests advisories chaos simulation conformance plugins generated fuzz mutants bench bench-quick

demo:
	cargo run -- demo

# `make test-all` uses `thorough`, which optimises Cranelift and the simulator.
TEST_PROFILE = dev
# The whole workspace has the same features as its default members, so nothing is compiled twice.
# A lint in xtask checks that each test binary is in one of these lists.
TEST = cargo test --workspace --no-fail-fast --profile $(TEST_PROFILE)
UNIT = --lib --exclude 'aedile-bench-*'
# `make test` runs the unit and documentation tests of the host crates.
WITHOUT_HOST = $(addprefix --exclude ,aedile $(patsubst host/%,aedile-%,$(filter-out host/cli,$(wildcard host/*))))
BASIC = --test conformance --test engine --test scenarios --test simulation
COMPUTE = --test bounded --test memory --test model
LINTS = --test repository
CONTRACT = --test contract
CLI = --test cli
INTEGRATION = --test isolation --test compile --test admin --test e2e --test service
SLOW = --test examples
# Tests that need a server, a tool or optimisation are marked `#[ignore]`. Only `make chaos` runs `chaos::`.
EVERY = --include-ignored --skip chaos::
# The modules of `admin` and `e2e` that need a browser or deployment tools.
ECOSYSTEM = browser:: monitoring:: containers:: install:: schema::generated
# The simulations whose length `AEDILE_SIM_SEEDS` sets.
CAMPAIGNS = seeds::random_
GUESTS = --manifest-path plugins/Cargo.toml
# All guests are built here, so that the bindings generator is compiled once.
GUEST_DIR = $(CURDIR)/target/guests
TARGET_DIR = $(abspath $(or $(CARGO_TARGET_DIR),target))
BIN_DIR = $(TARGET_DIR)/$(patsubst dev,debug,$(TEST_PROFILE))
PHASE = .ci/timing.sh phase
CONCURRENTLY = make --jobs 2 --keep-going TEST_PROFILE=$(TEST_PROFILE)
TIMED = --config 'target."cfg(all())".runner = ["$(CURDIR)/.ci/timing.sh", "tests"]'
# With the binary named, tests do not wait for cargo's lock. MAKEFLAGS would limit cargo to one job.
REAL_TIME = AEDILE_TEST_BINARY=$${AEDILE_TEST_BINARY:-$(BIN_DIR)/aedile} MAKEFLAGS= \
	$(BIN_DIR)/xtask servers

# Most tests wait for servers and clocks more than they compute.
test test-services test-integration test-ecosystem: export RUST_TEST_THREADS ?= $(shell echo $$((4 * $$(getconf _NPROCESSORS_ONLN))))

# These values fail any test that uses a database server or a tool without being marked `#[ignore]`.
test: export AEDILE_TEST_WITHOUT_TOOLS = 1
test: export AEDILE_TEST_POSTGRES_URL = unavailable-in-make-test
test: export AEDILE_TEST_MARIADB_URL = unavailable-in-make-test
test: export AEDILE_SIM_SEEDS = 4
test:
	cargo test --no-fail-fast --profile $(TEST_PROFILE) -- $(addprefix --skip ,$(TEST_SKIP))
	@echo 'Passed. Left to `make test-all`: PostgreSQL, MariaDB, S3 and registry contracts, end-to-end'
	@echo 'and API tests, alert rules, model checks, more seeds, guest languages, the browser and linters.'

test-all: TEST_PROFILE = thorough
test-all: export AEDILE_SIM_SEEDS ?= 50
test-all:
	@.ci/timing.sh reset
	$(PHASE) 'install system packages' .ci/setup system
	$(PHASE) 'compile and install tools' $(CONCURRENTLY) timed/tools timed/test-binaries
	$(MAKE) -o test-binaries test-services TEST_PROFILE=$(TEST_PROFILE)

# Each phase keeps two cores busy. The language tests use the build directory of `module-tests`, and
# would time out if they waited for it.
test-services: test-binaries
	status=0; \
	$(PHASE) 'servers and processes' $(CONCURRENTLY) timed/real-time-tests timed/module-tests || status=1; \
	$(PHASE) 'guest languages' $(MAKE) language-tests TEST_PROFILE=$(TEST_PROFILE) || status=1; \
	$(PHASE) 'linters and simulations' $(CONCURRENTLY) --output-sync timed/check timed/guest-tests timed/compute-tests || status=1; \
	exit $$status

timed/%:
	MAKEFLAGS= $(PHASE) '  $*' make $* TEST_PROFILE=$(TEST_PROFILE)

tools:
	@.ci/setup test

real-time-tests:
	$(MAKE) --keep-going -o test-binaries test-integration deployment-tests BESIDE=basic-tests

# `process-tests` takes longest. The others run beside it, one after another.
test-integration: test-binaries
	@.ci/setup test
	$(REAL_TIME) $(MAKE) --jobs 2 --keep-going --output-sync process-tests $(BESIDE) contract-tests TEST_PROFILE=$(TEST_PROFILE)

# `compute-tests` runs the campaigns, with more seeds.
basic-tests:
	MAKEFLAGS= $(PHASE) '    make test' make test TEST_SKIP=$(CAMPAIGNS) TEST_PROFILE=$(TEST_PROFILE)

contract-tests:
	MAKEFLAGS= $(PHASE) '    contracts' $(TEST) $(TIMED) $(BASIC) $(CONTRACT) $(CLI) -- --ignored
	MAKEFLAGS= $(PHASE) '    ignored units' $(TEST) $(TIMED) $(UNIT) -- --ignored
	MAKEFLAGS= $(PHASE) '    units of the test packages' $(TEST) $(TIMED) $(UNIT) $(WITHOUT_HOST)

process-tests:
	MAKEFLAGS= $(PHASE) '    API and end-to-end tests' $(TEST) $(TIMED) $(INTEGRATION) -- $(EVERY) $(addprefix --skip ,$(ECOSYSTEM))

test-ecosystem: test-binaries tools
	$(MAKE) deployment-tests language-tests

deployment-tests:
	$(PHASE) '    browser and deployment files' env $(REAL_TIME) $(TEST) $(TIMED) --test admin --test e2e -- $(EVERY) $(ECOSYSTEM)

language-tests:
	$(REAL_TIME) $(TEST) $(TIMED) $(SLOW) -- $(EVERY)

test-binaries:
	@.ci/setup build
	$(TEST) --no-run $(UNIT) $(BASIC) $(COMPUTE) $(LINTS) $(CONTRACT) $(CLI) $(INTEGRATION) $(SLOW)

compute-tests:
	$(TEST) $(TIMED) $(COMPUTE)
	$(TEST) $(TIMED) --test simulation -- $(CAMPAIGNS)
	$(TEST) --doc $(WITHOUT_HOST)

guest-tests check: export CARGO_PROFILE_DEV_DEBUG ?= false
guest-tests:
	cargo test $(GUESTS) --target-dir $(GUEST_DIR) --features kv-ttl/next
	for project in examples/rust-dead-letter-redrive tests/examples/guests/behaviours; do \
		cargo test --locked --manifest-path $$project/Cargo.toml --target-dir $(GUEST_DIR) || exit; \
	done

# Uses the time in which the real-time tests wait.
module-tests:
	CARGO_TARGET_DIR=$(GUEST_DIR) nice -n 19 plugins/build.sh --check

test-install:
	tests/packages/build.sh
	tests/packages/install.sh

# Fetches the RustSec database, so it is not part of `check`.
advisories: export PATH := $(PATH):$(CURDIR)/target/toolchains/deny/bin
advisories:
	@.ci/setup test
	cargo deny check --config deny.toml advisories
	cargo deny $(GUESTS) check --config deny.toml advisories

# The host without the simulator's features. The other packages keep the dependencies as Clippy built them.
RELEASED = --bin aedile --no-default-features -p aedile $(addprefix -p aedile-tests-,features s3 support)
DENY = check --config deny.toml --allow license-not-encountered licenses bans sources
# In the profile of the tests, the linters reuse their macros and the output of build scripts.
check: export PATH := $(PATH):$(CURDIR)/target/toolchains/deny/bin
check: export RUSTDOCFLAGS += -D warnings
check:
	@.ci/setup test
	cargo fmt --all --check
	cargo fmt --all --check $(GUESTS)
	cargo clippy --profile $(TEST_PROFILE) --workspace --all-targets -- -D warnings
	cargo clippy --profile $(TEST_PROFILE) --workspace $(INTEGRATION) -- -D warnings
	cargo check --profile $(TEST_PROFILE) $(RELEASED)
	cargo clippy $(GUESTS) --target-dir $(GUEST_DIR) --all-targets --features kv-ttl/next -- -D warnings
	cargo doc --profile $(TEST_PROFILE) --workspace --no-deps $(UNIT)
	cargo doc $(GUESTS) --target-dir $(GUEST_DIR) --no-deps -p aedile-plugin
	cargo deny $(DENY)
	cargo deny $(GUESTS) $(DENY)
	.ci/lint/scripts.sh
	$(TEST) $(LINTS)

chaos: export AEDILE_CHAOS_SECONDS ?= 300
chaos: export AEDILE_HANDOVERS ?= 300
chaos:
	@.ci/setup test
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

generated:
	cargo build --quiet --workspace --bin xtask
	$(TARGET_DIR)/debug/xtask generate
	sdk/generate.sh

# Ten minutes per decoder. FUZZ="60 uri row" sets the seconds and the decoders.
fuzz:
	tests/fuzz/run $(FUZZ)

# Takes hours. MUTANTS="--shard 0/20 --sharding round-robin" tries every twentieth mutant.
mutants:
	tests/mutants $(MUTANTS)

# Checks that every benchmark yields its figures, in the build of `make test-all`.
toy-benchmarks: TEST_PROFILE = thorough
toy-benchmarks:
	@.ci/setup test
	cargo build --workspace --profile $(TEST_PROFILE) --bin aedile --bin xtask
	$(REAL_TIME) $(TEST) --test runs

# BENCH has the names and flags, such as BENCH='pass --write'.
bench: BENCH ?= --write
bench-quick: BENCH ?= --scale quick
bench-quick: toy-benchmarks
bench bench-quick:
	@.ci/setup test
	cargo build $(OPTIMISED)
	AEDILE_TEST_BINARY=$(TARGET_DIR)/release/aedile $(TARGET_DIR)/release/aedile-tests-bench $(BENCH)
