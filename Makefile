# `make demo` and `make test` install what they need. Run `make` for a list of all targets.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

TARGET := $(or $(CARGO_TARGET_DIR),target)
LAB := $(TARGET)/release/tanist-lab
# The program with optimised simulations, which run six times faster. It shares all dependencies with the debug build.
SIMULATOR := $(TARGET)/simulator/debug/tanist
PURE := $(filter-out kafka-client measure platform store,$(subst _,-,$(notdir $(wildcard crates/*))))
OPTIMISE := $(foreach crate,$(filter-out text,$(PURE)) sim,--config profile.dev.package.tanist-$(crate).opt-level=1)
# Random worlds need the speed of a release build, and `debug_assert!`.
ASSERT := $(foreach crate,$(PURE),--config profile.release.package.tanist-$(crate).debug-assertions=true)
# A machine that cannot build librdkafka checks only the default members.
WORKSPACE = $(shell source tests/setup/tools.sh; has librdkafka && echo --workspace)
# The faults of `bench-clients` that also measure new connections.
PROBED_FAULTS := kill-probed,kill-probed-many,hang-probed,hang-probed-many
# Its kills in clusters of other shapes. Each gets a command of its own, so that its runs share the cluster.
OTHER_KILLS := kill-among-150 kill-among-10000 kill-among-30000 kill-replicated kill-in-use kill-with-controller

.PHONY: help setup lint test check soak demo bless simulator checked scenarios simulate injected-bugs differential deny \
	bench bench-applications bench-audit bench-clients bench-lag bench-node bench-sim release dist dist-test clean

help: ## lists the targets
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /\1\t/' | expand -t 18

setup: ## installs what all tests need
	@tests/setup/setup.sh all

# Clippy shares the results of build scripts with the tests, so librdkafka is built only once.
lint: ## checks the scripts and the format, runs Clippy on all targets, and builds the documentation of the code
	@tests/setup/setup.sh lint
	tests/runners/lint_scripts.sh
	cargo fmt --all --check
	MAKEFILES="$(CURDIR)/tests/setup/unoptimised.mk" cargo clippy --locked $(WORKSPACE) --all-targets -- --deny warnings
	MAKEFILES="$(CURDIR)/tests/setup/unoptimised.mk" RUSTDOCFLAGS="--deny warnings" \
		cargo doc --locked $(WORKSPACE) --no-deps --document-private-items

test: ## runs `cargo test`, a failover and a change on real Kafka, and one page in a browser
	@tests/setup/setup.sh test
	@tests/runners/run.sh test

check: setup lint scenarios ## adds the lints, all scenarios, 100 random worlds, a real language model, Prometheus, all pages, and more on Kafka
	tests/measurements/random_worlds.py $(SIMULATOR) --worlds 100 --minutes 1 --first 1
	tests/measurements/fault_matrix.py $(SIMULATOR) --only '^calm:'
	@tests/runners/run.sh check

soak: setup ## runs every case on real clusters, the random worlds and all injected bugs; takes hours, and continues where it stopped (PART=name BUDGET=minutes ONLY=regex SCALE=1)
	@exec tests/runners/soak.py $(if $(PART),--part=$(PART)) $(if $(BUDGET),--budget=$(BUDGET)) $(if $(SCALE),--scale=$(SCALE)) --only='$(value ONLY)'

demo: ## starts a real Kafka cluster and Tanist, and kills a leader (KEEP=1 keeps them running, SECURE=1 uses TLS and SCRAM, LLM=off asks no model)
	@LLM=$(LLM) tests/setup/setup.sh demo
	@echo "Building Tanist. The first build takes about 10 minutes on two cores."
	cargo build --locked --workspace
	$(TARGET)/debug/tanist-lab demo $(if $(filter-out 0,$(KEEP)),--keep) $(if $(filter-out 0,$(SECURE)),--secure) $(if $(LLM),--llm $(LLM))

bless: simulator ## writes the expected output of tests and scenarios; read the diff before you commit it
	UPDATE_EXPECT=1 cargo test --locked --workspace --lib
	find simulations/scenarios -name '*.scn' -print0 | xargs -0 -P "$$(getconf _NPROCESSORS_ONLN)" -n 1 $(SIMULATOR) simulate --rewrite
	@git diff --stat

simulator:
	CARGO_BUILD_BUILD_DIR=$(TARGET) cargo build --locked --bin tanist --target-dir $(TARGET)/simulator $(OPTIMISE)

scenarios: simulator ## plays all scenarios and compares the output with the files
	@mkdir -p $(TARGET)/tmp
	find simulations/scenarios -name '*.scn' -print0 | \
		xargs -0 -P "$$(getconf _NPROCESSORS_ONLN)" -n 1 $(SIMULATOR) simulate --no-summary -o json >$(TARGET)/tmp/scenarios.ndjson

checked:
	CARGO_BUILD_BUILD_DIR=$(TARGET) cargo build --locked --release --target-dir $(TARGET)/checked $(ASSERT)

simulate: scenarios checked ## plays all scenarios, the soak's random worlds and the fault matrix, and writes BENCHMARKS.md and the budgets (NEW_DRAWS=1 lets them rise)
	tests/measurements/random_worlds.py $(TARGET)/checked/release/tanist --soak 1 --publish $(if $(filter-out 0,$(NEW_DRAWS)),--new-draws)
	tests/measurements/random_ratio.py $(TARGET)/checked/release/tanist 100 10
	tests/measurements/fault_matrix.py $(TARGET)/checked/release/tanist --publish

injected-bugs: release ## finds out which check reports which injected bug, and writes docs/internals/injected-bugs.md
	$(TARGET)/release/tanist simulate --injected-bugs simulations/scenarios --seeds $(or $(SEEDS),40) --report docs/internals/injected-bugs.md

differential: setup ## records how real Kafka 3.9 to 4.4 behave, for the simulated one; can be continued
	cargo build --locked --workspace
	$(TARGET)/debug/tanist-lab differential --kafka 4.4.0,4.3.1,4.2.0,4.1.0,4.0.0,3.9.1 --record tests/fixtures/kafka_behaviour

deny: ## checks licences and sources of the dependencies
	@command -v cargo-deny >/dev/null || cargo install --quiet --locked cargo-deny
	cargo deny --locked check --hide-inclusion-graph --allow duplicate bans licenses sources

bench: ## measures the decision code and the optimiser (minutes)
	cargo bench --locked --bench decisions --bench balance

bench-clients bench-node: release ## measures failovers (hours, needs root) and the cost of a node
	@tests/setup/setup.sh demo
	cargo build --locked --release --workspace
	$(LAB) $@
	$(if $(filter bench-node,$@),$(LAB) $@ --partitions 150 --in-use)
	$(if $(filter bench-clients,$@),$(LAB) $@ --row stock --row tuned --row tanist --fault $(PROBED_FAULTS))
	$(if $(filter bench-clients,$@),for fault in $(OTHER_KILLS); do $(LAB) $@ --row stock --row tanist --fault $$fault; done)

bench-applications: release ## measures a kill and a hang with eight client libraries (needs root, Go and Node.js)
	@LLM=off tests/setup/setup.sh demo
	benches/applications/run.sh install
	cargo build --locked --release --workspace
	$(LAB) $@

bench-lag: release ## measures the noise between healthy followers, and failovers beside one that lags (needs root)
	@LLM=off tests/setup/setup.sh demo
	cargo build --locked --workspace
	$(TARGET)/debug/tanist-lab bench-noise
	$(TARGET)/debug/tanist-lab bench-lag --program $(TARGET)/release/tanist --runs 3

bench-audit: release ## measures the commands that read a long audit log (minutes; needs 8 GB in TMPDIR)
	tests/measurements/bench_audit.py $(TARGET)/release/tanist --publish

bench-sim: release ## measures large simulated clusters and the simulator (half an hour)
	tests/measurements/bench_sim.py $(TARGET)/release/tanist

release: ## builds the program without debug checks
	cargo build --locked --release

dist: ## writes the archive, the Debian package, the container image (with Docker), the Helm chart and their contents to target/dist
	cargo build --locked --profile lto --package tanist --package tanist-measure --features tanist-measure/static-openssl
	@! ldd $(TARGET)/lto/tanist | grep -vE 'linux-vdso|lib(c|m|gcc_s)\.so|ld-linux' # it needs only the C library
	@! ldd $(TARGET)/lto/tanist-measure | grep -vE 'linux-vdso|lib(c|m|gcc_s)\.so|ld-linux'
	packaging/dist.sh $(TARGET)/lto/tanist $(TARGET)/dist

dist-test: dist ## installs and starts all packages, restarts a trio node by node, and tests the compose file and the chart (needs root)
	@LLM=off tests/setup/setup.sh demo
	cargo build --locked --workspace
	packaging/test.py $(TARGET)/dist $(TARGET)/debug/tanist-lab
	packaging/containers/run.sh compose $(TARGET)/lto/tanist
	packaging/containers/run.sh chart $(TARGET)/lto/tanist

clean: ## removes what was built; the cache in ~/.cache/tanist stays
	cargo clean
