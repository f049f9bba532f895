# Start with `make demo` and `make test`. `make help` lists all targets.

SHELL := /bin/bash
.DEFAULT_GOAL := help

CARGO ?= cargo
SEEDS ?= 100000
SEED ?= 1
AUDIT_SEEDS ?= 1-30
HOST_SEEDS ?= 1 2 3 4 5 6 7 8 9 10
ROUNDS ?= 1
MINUTES ?= 10
FUZZ ?= template yaql heat hcl
FUZZ_SECONDS ?= 120
FUZZ_MIB ?= 1024
STORM ?= 150
SOAK ?= 30
MEMBERS ?= 3
LEARNERS ?= 0
LONG_MINUTES ?= 60
IMAGE ?= tiny
FLAVOR ?= m1.nano
PUBLIC_NETWORK ?= public
PREFIX ?= $(if $(filter 0,$(shell id -u)),/usr/local,$(HOME)/.local)

export CARGO_TARGET_DIR ?= $(CURDIR)/target
CHAOS_DIR = $(CARGO_TARGET_DIR)/chaos

# Every debug build selects the same features, so that no dependency is compiled twice.
ALL = --locked --workspace --all-features

# Settings that shorten builds. `EXTRA_CFLAGS` omits jemalloc's debug info. `MALLOC_CONF` lets rustc
# use huge pages, and is not exported because `anneal` reads the same variable.
FASTER = EXTRA_CFLAGS=-g0 MALLOC_CONF=thp:always,metadata_thp:always
BUILD = $(FASTER) $(CARGO) build

# Prints the cost of a cold build if nothing was built with this profile yet. Usage: PROFILE
first-build = @[ -d "$(CARGO_TARGET_DIR)/$(1)/build" ] || echo "This is the first build. $(COST_$(1))"
COST_debug = It takes about 20 minutes on two slow cores.
COST_release = A release build takes about 70 minutes of CPU time on slow cores.

# Prints the documented targets that start with PREFIX, without that prefix. Usage: PREFIX
list = sed -nE 's,^$(1)([a-z-]+):.*\#\# ,\1\t,p' $(MAKEFILE_LIST) | expand -t 16

help:
	@$(call list,)

# Installs missing system packages with apt, or lists them.
setup:
	@scripts/setup.sh

build: setup ## Build the release binary and print its path
	$(call first-build,release)
	@$(BUILD) --release --locked -p anneal --bin anneal
	@echo "$(CARGO_TARGET_DIR)/release/anneal"

# The client's own target directory keeps `release/anneal` intact, while the build directory, which
# holds the compiled dependencies, is shared.
CLIENT_DIR = $(CARGO_TARGET_DIR)/client
BUILD_CLIENT = CARGO_BUILD_BUILD_DIR="$(CARGO_TARGET_DIR)" $(BUILD) --target-dir "$(CLIENT_DIR)" --locked \
	-p anneal --bin anneal --no-default-features --features anneal/client

client: ## Build a release binary that only talks to a cluster, and print its path
	@scripts/setup.sh --client
	@$(BUILD_CLIENT) --release
	@echo "$(CLIENT_DIR)/release/anneal"

client-test: debug-binary ## Run the remote CLI tests with the client, against members of the full build
	@$(BUILD_CLIENT) -p anneal-test-features --features anneal-test-features/failpoints
	@CARGO="$(CARGO)" scripts/test-client.sh "$(CLIENT_DIR)/debug/anneal"

client-check: ## Check with Clippy that the client compiles for macOS (needs rustup and micromamba)
	@scripts/setup.sh --client
	@CARGO="$(CARGO)" scripts/check-macos.sh "$(CARGO_TARGET_DIR)/macos"

install: build ## Install `anneal`, man pages and completions under PREFIX (default: /usr/local for root, otherwise ~/.local)
	@scripts/install.sh "$(CARGO_TARGET_DIR)/release/anneal" "$(PREFIX)"

# To package an existing binary, set ANNEAL=path (Debian package, wheel) or STATIC=path (tarball,
# wheel). The Debian package is dynamically linked, so that it gets glibc's plugins and updates.
PACKAGES = $(CARGO_TARGET_DIR)/packages
deb = scripts/deb.sh "$(or $(ANNEAL),$(CARGO_TARGET_DIR)/release/anneal)" "$(PACKAGES)"
PREBUILT = $(or $(STATIC),$(ANNEAL))

deb: $(if $(ANNEAL),,build) ## Build a Debian package with the systemd unit, man pages and completions, and print its path
	@$(deb)

tarball: ## Build a tarball with a statically linked Linux binary, and print its path
wheel: ## Build a Python wheel that contains a statically linked `anneal`, and print its path
tarball wheel: $(if $(PREBUILT),,setup)
	@binary=$(or $(PREBUILT),$$(CARGO="$(CARGO)" scripts/static.sh)) && scripts/$@.sh "$$binary" "$(PACKAGES)"

container: $(if $(ANNEAL),,build) ## Build a container image with podman, buildah or docker, and print its name (BASE=debian:12-slim)
	@package=$$($(deb)) && scripts/container.sh "$$package"

release: $(if $(filter Linux,$(shell uname -s)),setup) ## Build this platform's packages with licence notices, SBOMs and checksums, and print their directory
	@CARGO="$(CARGO)" scripts/release.sh "$(PACKAGES)"

release-test: ## Install each result of `make release` in a clean Debian system, and run the tutorial (needs root)
	@scripts/setup.sh debootstrap iproute2
	@CARGO="$(CARGO)" scripts/release-test.sh "$(PACKAGES)/release"

advisories: ## Check Cargo.lock against the RustSec database (needs micromamba; ADVISORY_DB=DIR uses an existing clone)
	@scripts/conda.sh "$(CARGO_TARGET_DIR)/cargo-audit" cargo-audit=0.22.1
	@"$(CARGO_TARGET_DIR)/cargo-audit/bin/cargo-audit" audit $(if $(ADVISORY_DB),--db "$(ADVISORY_DB)" --no-fetch --stale)

lint-workflows: ## Check the GitHub workflows with actionlint and ShellCheck (needs micromamba)
	@scripts/conda.sh "$(CARGO_TARGET_DIR)/actionlint" actionlint=1.7.12 shellcheck
	@PATH="$(CARGO_TARGET_DIR)/actionlint/bin:$$PATH" actionlint

# tests/tiers.toml defines the tiers. A selection by CRATE or ONLY ignores them.
test: TIER = $(if $(CRATE)$(ONLY),all,test)
test-all: TIER = all
# CI's tests that neither `make verify` nor `make test` runs.
test-rest: TIER = rest
test-long: TIER = long

test: ## Run the unit and in-process tests and the main end-to-end tests, or any that you select (CRATE=node ONLY=members::)
test-all: ## Run every test, including the browser tests, chaos runs and simulations
test-long: ## Repeat the simulations, chaos runs and property tests at full size, and run the tests that CI omits (CRATE, ONLY)
test test-all test-rest test-long: test-setup
	@CARGO="$(CARGO)" python3 -B tests/tools/runner $(TIER) --crates "$$CRATE" --only "$$ONLY"

test-setup:
	@scripts/setup.sh git procps python3 python3-venv xz-utils
	$(call first-build,debug)

DEBUG_BINARY = $(CARGO_TARGET_DIR)/debug/anneal

debug-binary: setup
	$(call first-build,debug)
	@$(BUILD) --locked --all-features -p anneal -p anneal-test-features --bin anneal

chart-test: $(if $(ANNEAL),,debug-binary) ## Test the Helm chart with a real Kubernetes control plane (needs root and micromamba; ONLY=word selects scenarios)
	@scripts/chart-test.sh "$(or $(ANNEAL),$(DEBUG_BINARY))" $$ONLY

# Runs only the Python package's tests (ONLY=wheel filters by file name).
test-python: debug-binary
	@scripts/test-python.sh "$(DEBUG_BINARY)" "$$ONLY"

openstack-cloud:
	@[ -n "$$OS_CLOUD$$OS_AUTH_URL$(FAKE)" ] || { echo "No OpenStack cloud is configured. Set OS_CLOUD to an entry in clouds.yaml, or source an openrc file."; exit 1; }

check: test-setup ## Run formatting, clippy, the fast tests of changed crates and ten end-to-end tests (BASE=main compares with another commit)
	@CARGO="$(CARGO)" scripts/check.sh "$$BASE"

# Rustdoc needs every crate checked. With the environment that `cargo clippy -- -Dwarnings` sets, Cargo
# reuses Clippy's results. Should that environment change, the crates are only checked twice.
AS_CLIPPY = RUSTC_WORKSPACE_WRAPPER="$$(rustc --print sysroot)/bin/clippy-driver" CLIPPY_ARGS=-Dwarnings__CLIPPY_HACKERY__

TYPESCRIPT_VERSION = 7.1.2
TYPESCRIPT = $(CARGO_TARGET_DIR)/typescript-$(TYPESCRIPT_VERSION)
NPM_INSTALL = npm install --ignore-scripts --no-audit --no-fund

$(TYPESCRIPT)/ready: | node-setup
	@$(NPM_INSTALL) --prefix "$(@D)" typescript@$(TYPESCRIPT_VERSION) && touch "$@"

node-setup:
	@scripts/setup.sh --node

verify: $(TYPESCRIPT)/ready ## Check formatting, clippy, web UI types, architecture rules, docs and the code map, without changing files (needs Node.js)
	@scripts/setup.sh
	@$(CARGO) fmt --all --check
	$(call first-build,debug)
	@"$(TYPESCRIPT)/node_modules/.bin/tsc" --project interfaces/ui
	@$(FASTER) $(CARGO) clippy $(ALL) --all-targets -- -Dwarnings
	@$(FASTER) $(AS_CLIPPY) RUSTDOC="$(CURDIR)/scripts/rustdoc-check.sh" RUSTDOCFLAGS="-D warnings" \
		$(CARGO) doc $(ALL) --no-deps --document-private-items --quiet
	@$(CARGO) test --locked --all-features -p anneal-test-architecture -p anneal-test-features --tests
	@echo "verify: all checks passed"

fix: setup ## Apply rustfmt and clippy fixes
	@$(CARGO) fmt --all
	@$(CARGO) clippy --fix --allow-dirty --allow-staged --workspace --all-targets

demo: ## Run the demo: three members apply stacks, lose their leader's host, repair drift, and clean up
	@bin=$$(scripts/demo-binary.sh) && scripts/demo.sh "$$bin"

demo-aws: ## Run the demo with the Terraform AWS provider against a local AWS mock
	@scripts/setup.sh curl
	@bin=$$(scripts/demo-binary.sh) && scripts/demo-aws.sh "$$bin" "$(CARGO_TARGET_DIR)/demo-aws"

demo-openstack: openstack-cloud setup ## Run the demo on the OpenStack cloud set in the environment (IMAGE=tiny FLAVOR=m1.nano PUBLIC_NETWORK=public)
	$(call first-build,release)
	@$(BUILD) --release --locked -p anneal --bin anneal
	@IMAGE="$(IMAGE)" FLAVOR="$(FLAVOR)" PUBLIC_NETWORK="$(PUBLIC_NETWORK)" scripts/demo-openstack.sh "$(CARGO_TARGET_DIR)/release"

cluster: build ## Run a local three-member cluster until Ctrl-C
	@scripts/cluster.sh "$(CARGO_TARGET_DIR)/release/anneal"

audit: debug-binary ## Run random histories through the CLI, and check every cloud call against the permits (AUDIT_SEEDS=1-30)
	@$(BUILD) --locked --all-features -p anneal-test-provider -p anneal-test-features --bin terraform-provider-rehearsal
	@python3 -B tests/e2e/audit --anneal "$(DEBUG_BINARY)" --provider "$(CARGO_TARGET_DIR)/debug/terraform-provider-rehearsal" \
		--seeds $(AUDIT_SEEDS)

chaos-build: setup
	@$(BUILD) --release --locked -p anneal --bin anneal --features failpoints
	@$(BUILD) --release --locked -p anneal-test-cluster -p anneal-test-chaos --bin cloud --bin chaos
	@$(BUILD) --release --locked -p anneal-test-provider
	@mkdir -p "$(CHAOS_DIR)"
	@cd "$(CARGO_TARGET_DIR)/release" && cp anneal cloud chaos terraform-provider-rehearsal "$(CHAOS_DIR)"
	@rm "$(CARGO_TARGET_DIR)/release/anneal" # this binary has failpoints, so other targets must not use it

chaos: chaos-build ## Inject faults into a cluster (SEED=1 MINUTES=10 MEMBERS=3 LEARNERS=0 POINTS=yes; as root, PARTITIONS=yes DISKS=yes; OPENSTACK=yes uses the cloud set in the environment)
	@"$(CHAOS_DIR)/chaos" --seed $(SEED) --minutes $(MINUTES) \
		--members $(MEMBERS) --learners $(LEARNERS) $(if $(PARTITIONS),--partitions) \
		$(if $(POINTS)$(DISKS),--failpoints) $(if $(DISKS),--disks) \
		$(if $(OPENSTACK),--openstack --image "$(IMAGE)" --flavor "$(FLAVOR)") \
		--report "$(CARGO_TARGET_DIR)/chaos-$(SEED).json" --keep "$(CARGO_TARGET_DIR)/chaos-$(SEED)"

chaos-hosts: debug-binary ## Lose, rebuild, stop and freeze separate hosts during applies, and test a rolling restart (HOST_SEEDS="1 2 3" ROUNDS=1)
	@$(BUILD) --locked --all-features -p anneal-test-cluster -p anneal-test-provider -p anneal-test-features \
		--bin hosts --bin terraform-provider-rehearsal
	@set -e; for seed in $(HOST_SEEDS); do "$(CARGO_TARGET_DIR)/debug/hosts" chaos --seed $$seed --rounds $(ROUNDS); done
	@"$(CARGO_TARGET_DIR)/debug/hosts" rolling-restart

# Runs chaos tests in the background for LONG_MINUTES, starting at SEED. See scripts/chaos-long.sh
# to report or stop.
chaos-long: chaos-build
	@export RELEASED; RELEASED=$$(scripts/released.sh) || true; scripts/chaos-long.sh start "$(CHAOS_DIR)" "$(CARGO_TARGET_DIR)/chaos-long" $(LONG_MINUTES) $(SEED)

upgrade-test: MINUTES = 4
upgrade-test: chaos-build ## Test a rolling upgrade from the last release, and a downgrade, under load (SEED=1 MINUTES=4 RELEASED=path)
	@released=$$(scripts/released.sh) && "$(CHAOS_DIR)/chaos" --released "$$released" --seed $(SEED) --minutes $(MINUTES) \
		--members $(MEMBERS) --learners $(LEARNERS) --only kill_leader,kill_follower,kill_all,restart,hand,one_more \
		--report "$(CARGO_TARGET_DIR)/upgrade-$(SEED).json" --keep "$(CARGO_TARGET_DIR)/upgrade-$(SEED)"

released-test: $(if $(ANNEAL),,debug-binary) ## Run the unedited guide commands and Python tests of the last release (ONLY=tutorial,test_waiting ANNEAL=path)
	@scripts/setup.sh git jq openssl python3 python3-venv
	@python=$$(scripts/venv.sh test) && python3 -B scripts/released-test --anneal "$(or $(ANNEAL),$(DEBUG_BINARY))" \
		--python "$$python" --logs "$(CARGO_TARGET_DIR)/released-test" --only "$$ONLY"

semver: ## Check the documented Rust API against the last release with cargo-semver-checks
	@scripts/setup.sh git python3
	@CARGO="$(CARGO)" scripts/semver.sh

mutants: setup ## Run mutation tests: the tests, as CI runs them, must detect every injected bug (ONLY=name,name)
	@$(BUILD) --locked --all-features -p anneal-test-mutants -p anneal-test-features --bin mutants
	@"$(CARGO_TARGET_DIR)/debug/mutants" $(if $(ONLY),--only "$(ONLY)") --directory "$(CARGO_TARGET_DIR)/mutants" \
		--report "$(CARGO_TARGET_DIR)/mutants.json"

# The crates have no unsafe code, so no sanitizer is needed, and stable Rust is enough.
fuzz: ## Fuzz the parsers under a memory limit (FUZZ="template yaql heat hcl" FUZZ_SECONDS=120 FUZZ_MIB=1024)
	@$(CARGO) fuzz --version >/dev/null 2>&1 || { echo "cargo-fuzz is not installed. Run: cargo install --locked cargo-fuzz"; exit 1; }
	@cp Cargo.lock fuzz/Cargo.lock
	@set -e; for target in $(FUZZ); do \
		mkdir -p "fuzz/corpus/$$target"; \
		$(CARGO) fuzz run --sanitizer none --target-dir "$(CARGO_TARGET_DIR)/fuzz" $(FUZZ_FLAGS) \
			$$([ "$$target" != heat ] || echo --features heat) "$$target" "fuzz/corpus/$$target" "fuzz/seeds/$$target" -- \
			-max_total_time=$(FUZZ_SECONDS) -rss_limit_mb=$(FUZZ_MIB) -timeout=30; \
	done

sim: setup ## Run randomized simulations of the state machine and the dispatcher (SEEDS=100000)
	@ANNEAL_SIM_SEEDS=$(SEEDS) $(CARGO) test --release --locked -p anneal-statemachine --test it -- simulation:: --nocapture
	@ANNEAL_SIM_SEEDS=$$(( ($(SEEDS) + 19) / 20 )) $(CARGO) test --release --locked -p anneal-node --test it -- dispatch:: --nocapture

soak: setup ## Run three members under load for SOAK=30 minutes, and check for memory, disk and file descriptor leaks
	@$(BUILD) --release --locked -p anneal --bin anneal
	@$(CARGO) run --release --locked -p anneal-test-chaos --bin soak -- --minutes $(SOAK) --report "$(CARGO_TARGET_DIR)/soak.json"

storm: setup ## Stress-test proposals, log purges and checkpoints for STORM=150 seconds
	@ANNEAL_STORM_SECONDS=$(STORM) $(CARGO) test --release --locked -p anneal-node --test it -- storm:: --nocapture

# Records this release's data directories as fixtures for compatibility tests (NAME is its commit).
record-release: build
	@$(BUILD) --release --locked -p anneal-test-provider
	@scripts/record-release.sh "$(NAME)" "$(CARGO_TARGET_DIR)/release/anneal" "$(CARGO_TARGET_DIR)/release/terraform-provider-rehearsal"

bench: bench/$(or $(NAME),main) ## Run a benchmark (NAME=list lists them; default: the main benchmark with N=100000 resources)

compare: compare/$(or $(NAME),list) ## Check against a real counterpart, such as Heat or OpenTofu (NAME=list lists the checks)

clean: ## Remove build artifacts
	@$(CARGO) clean

bench/list compare/list:
	@$(call list,$(@D)/)

bench/% compare/%:
	@{ echo "make $(@D) has no NAME=$*. The valid names are:"; $(call list,$(@D)/); } >&2; exit 1

include tests/compare/targets.mk tests/bench/targets.mk

.PHONY: $(shell sed -nE 's,^([a-z][a-z/-]*):.*,\1,p' $(MAKEFILE_LIST))
