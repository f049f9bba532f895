# Start with `make demo` and `make test`. `make help` lists all targets.

SHELL := /bin/bash
.DEFAULT_GOAL := help

CARGO ?= cargo
SEEDS ?= 100000
N ?= 100000
SIZES ?= 1000,10000,100000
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
GROUPS ?= 60
IMAGE ?= tiny
FLAVOR ?= m1.nano
LARGER_FLAVOR ?= m1.tiny
NETWORK ?= private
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
COST_debug = make test takes about half an hour on two slow cores.
COST_demo = The demo takes about 15 minutes on two slow cores.
COST_release = A release build takes about 70 minutes of CPU time on slow cores.

.PHONY: $(shell sed -nE 's,^([a-z][a-z/-]*):.*,\1,p' $(MAKEFILE_LIST))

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
# The tests that neither `make verify` nor `make test` runs.
test-rest: TIER = rest
test-long: TIER = long

test: ## Run the unit and in-process tests and the main end-to-end tests, or any that you select (CRATE=node ONLY=members::)
test-all: ## Run every test, including the browser tests, chaos runs and simulations
test-long: ## Repeat the simulations, chaos runs and property tests with all their seeds and at full size (CRATE, ONLY)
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
	@bin=$$(scripts/demo-binary.sh openpgp) && scripts/demo-aws.sh "$$bin" "$(CARGO_TARGET_DIR)/demo-aws"

# An unoptimized binary without optional features, which is the quickest to build from nothing.
demo-binary: setup
	$(call first-build,demo)
	@$(BUILD) --profile demo --locked -p anneal --bin anneal --no-default-features --features "server $(FEATURES)"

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

released-test: $(if $(ANNEAL),,debug-binary) ## Run the unedited Python tests and guide commands of earlier releases (RELEASE=0.2.0 ONLY=tutorial,test_worker ANNEAL=path)
	@scripts/setup.sh git jq openssl python3 python3-venv
	@python=$$(scripts/venv.sh test) && python3 -B scripts/released-test --anneal "$(or $(ANNEAL),$(DEBUG_BINARY))" \
		--python "$$python" --logs "$(CARGO_TARGET_DIR)/released-test" --release "$$RELEASE" --only "$$ONLY"

semver: ## Check the public Rust API against the last release with cargo-semver-checks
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

# The recipes of `make compare NAME=x`.

IDENTITY_PROVIDER = $(CARGO_TARGET_DIR)/identity-provider

compare/sso: node-setup ## Sign in with the CLI and Chromium at a real identity provider on loopback (needs Node.js)
	@scripts/setup.sh chromium chromium-driver
	@$(NPM_INSTALL) --prefix "$(IDENTITY_PROVIDER)" oidc-provider@9.17.0
	@cp tests/e2e/teams/identity-provider/server.mjs "$(IDENTITY_PROVIDER)"
	@IDENTITY_PROVIDER="$(abspath $(IDENTITY_PROVIDER))/server.mjs" \
		$(CARGO) test --locked --all-features -p anneal-test-teams -p anneal-test-features --test it sso:: -- --include-ignored

compare/openstack: openstack-cloud setup ## Test the OpenStack provider against the clouds.yaml entry named by OS_CLOUD
	@[ -n "$$OS_CLOUD" ] || { echo "OS_CLOUD is not set. The tests read the cloud configuration from clouds.yaml."; exit 1; }
	$(call first-build,debug)
	@CARGO="$(CARGO)" scripts/test-openstack.sh

compare/heat: debug-binary ## Run Heat's own functional tests from PyPI (ONLY=hooks filters by name; OS_CLOUD adds the cloud tests)
	@scripts/test-heat.sh "$(DEBUG_BINARY)" --only "$$ONLY" --image "$(IMAGE)" --flavor "$(FLAVOR)" \
		--larger-flavor "$(LARGER_FLAVOR)" --network "$(NETWORK)" --public-network "$(PUBLIC_NETWORK)"

compare/agent: debug-binary ## Run software deployments with the real guest agent from PyPI (an administrator's OS_CLOUD adds Nova servers)
	@scripts/test-agent.sh "$(DEBUG_BINARY)" --image "$(IMAGE)" --flavor "$(FLAVOR)"

CALLERS_VENV = $(CARGO_TARGET_DIR)/heat-callers

$(CALLERS_VENV)/ready: tests/compare/heat/callers/requirements.txt tests/compare/heat/requirements.txt
	@python3 -m venv --clear "$(@D)"
	@"$(@D)/bin/pip" install --quiet $(addprefix --requirement ,$^) && touch "$@"

compare/callers: openstack-cloud debug-binary $(CALLERS_VENV)/ready ## Compare the results of openstacksdk and Ansible with those from the Heat of OS_CLOUD
	@"$(CALLERS_VENV)/bin/python" -B tests/compare/heat/callers/compare.py --anneal "$(DEBUG_BINARY)"

compare/heat-move: openstack-cloud debug-binary $(CALLERS_VENV)/ready ## Move live stacks from the Heat of OS_CLOUD to Anneal and back
	@"$(CALLERS_VENV)/bin/python" -B tests/compare/heat/move.py --anneal "$(DEBUG_BINARY)"

compare/heat-updates: openstack-cloud debug-binary ## Compare updates with real Heat; source an administrator's openrc first (ONLY=pattern selects cases)
	@PYTHONPATH=tests/compare/heat python3 -B -m differential compare --anneal "$(DEBUG_BINARY)" --only "$$ONLY" \
		--cache "$(CARGO_TARGET_DIR)/heat-differential"

compare/heat-histories: openstack-cloud debug-binary ## Compare the final statuses of random failures, cancellations and rollbacks with real Heat; source an administrator's openrc first
	@PYTHONPATH=tests/compare/heat python3 -B -m differential.histories --anneal "$(DEBUG_BINARY)" --cache "$(CARGO_TARGET_DIR)/heat-differential"

compare/heat-imports: openstack-cloud debug-binary ## Move objects with edge values from real Heat, and require empty plans; source an administrator's openrc first (ONLY=pattern)
	@PYTHONPATH=tests/compare/heat python3 -B -m differential import --anneal "$(DEBUG_BINARY)" --only "$$ONLY"

MOTO_FLAG = --moto "$$(command -v moto_server || scripts/moto.sh "$(CARGO_TARGET_DIR)/demo-aws/moto")"
HCL_FLAGS = $(if $(REGISTRY),--registry "$(REGISTRY)") $(MOTO_FLAG)

compare/hcl: debug-binary ## Compare plans with those of tofu for the Terraform configurations in DIRS (REGISTRY=DIR holds registry modules)
	@python3 -B tests/compare/hcl/compare.py --anneal "$(DEBUG_BINARY)" --cache "$(CARGO_TARGET_DIR)/hcl" $(HCL_FLAGS) \
		$(or $(DIRS),tests/compare/hcl/configurations/*)

compare/hcl-edits: debug-binary ## Apply random edits with tofu and Anneal, and compare the provider's changes (SEED=1 SEQUENCES=20)
	@$(BUILD) --locked --all-features -p anneal-test-provider -p anneal-test-features --bin terraform-provider-rehearsal
	@python3 -B tests/compare/hcl/differential.py --anneal "$(DEBUG_BINARY)" --provider "$(CARGO_TARGET_DIR)/debug/terraform-provider-rehearsal" \
		--seed $(SEED) $(if $(SEQUENCES),--sequences $(SEQUENCES))

compare/hcl-incremental: debug-binary ## Check incremental against full plans, with random edits to public modules (SEED=1 SEQUENCES=5; AWS=yes uses moto; CLONES=DIR holds OWNER/NAME/)
	@$(BUILD) --locked --all-features -p anneal-test-provider -p anneal-test-features --bin terraform-provider-rehearsal
	@python3 -B tests/compare/hcl/incremental.py --anneal "$(DEBUG_BINARY)" --provider "$(CARGO_TARGET_DIR)/debug/terraform-provider-rehearsal" \
		--clones "$(or $(CLONES),$(CARGO_TARGET_DIR)/public-modules)" --seed $(SEED) $(if $(SEQUENCES),--sequences $(SEQUENCES)) $(if $(AWS),$(MOTO_FLAG))

compare/providers: export PROVIDER_RELEASES = $(CARGO_TARGET_DIR)/provider-releases
compare/providers: setup ## Apply with a 2023 release of a real provider, and upgrade to its current release (needs micromamba)
	@scripts/conda.sh "$$PROVIDER_RELEASES/old" --no-deps terraform-provider-random=3.5.1
	@scripts/conda.sh "$$PROVIDER_RELEASES/current" --no-deps terraform-provider-random
	@$(CARGO) test --locked --all-features -p anneal-test-configurations -p anneal-test-features --test it -- --ignored real_provider

compare/hcl-round-trip: debug-binary ## Move the objects of the configurations in DIRS from tofu to Anneal and back, on moto
	@python3 -B tests/compare/hcl/round_trip.py --anneal "$(DEBUG_BINARY)" $(HCL_FLAGS) $(or $(DIRS),tests/compare/hcl/round-trip)

compare/linked: debug-binary ## Compare the downstream plan of examples/linked/aws with what applying the stacks does, on moto
	@python3 -B tests/compare/hcl/linked.py --anneal "$(DEBUG_BINARY)" $(HCL_FLAGS)

compare/hcl-openstack: openstack-cloud debug-binary ## Move a network and a server from tofu to Anneal and back, with Terraform's OpenStack provider (IMAGE, FLAVOR)
	@TF_VAR_image="$(IMAGE)" TF_VAR_flavor="$(FLAVOR)" \
		python3 -B tests/compare/hcl/round_trip.py --anneal "$(DEBUG_BINARY)" --openstack tests/compare/hcl/openstack

compare/hcl-expressions: ## Compare the results of 100,000 random expressions with those of tofu
	@$(BUILD) --release --locked -p anneal-tf-eval --example answers
	@python3 -B tests/compare/hcl/expressions/compare.py --cases 100000 --anneal "$(CARGO_TARGET_DIR)/release/examples/answers"

TOFU_TOOLS = $(CARGO_TARGET_DIR)/tofu-tools
TOFU_PACKAGES = opentofu terragrunt conftest rclone terraform-provider-aws terraform-provider-random

compare/fmt: debug-binary ## Compare fmt with tofu's on ten public repositories and on mangled copies (CLONES=DIR holds OWNER/NAME/; ONLY=pattern)
	@python3 -B tests/compare/hcl/fmt.py --anneal "$(DEBUG_BINARY)" --only "$$ONLY" --seed $(SEED) \
		--clones "$(or $(CLONES),$(CARGO_TARGET_DIR)/fmt-repositories)"

compare/lock-files: $(if $(ANNEAL),,debug-binary) ## Compare the lock files of init with tofu's, for combinations of caches, mirrors and registries (ONLY=pattern)
	@scripts/setup.sh openssl gpg gpg-agent
	@PYTHONPATH=tests/compare/hcl python3 -B tests/compare/hcl/lock_files --anneal "$(or $(ANNEAL),$(DEBUG_BINARY))" --only "$$ONLY"

AZURITE_VERSION = 3.38.0
AZURITE = $(CARGO_TARGET_DIR)/azurite-$(AZURITE_VERSION)

$(AZURITE)/ready: | node-setup
	@scripts/setup.sh openssl
	@$(NPM_INSTALL) --prefix "$(@D)" azurite@$(AZURITE_VERSION) && touch "$@"

compare/wrappers: debug-binary $(AZURITE)/ready ## Run Terragrunt, Ansible, tftest and conftest on Anneal, and share remote states with tofu (needs micromamba and Node.js; ONLY=pattern)
	@scripts/conda.sh "$(TOFU_TOOLS)" $(TOFU_PACKAGES)
	@python=$$(scripts/venv.sh wrappers) && PATH="$(abspath $(AZURITE))/node_modules/.bin:$$PATH" PYTHONPATH=tests/compare/hcl \
		"$$python" -B tests/compare/hcl/wrappers --anneal "$(DEBUG_BINARY)" \
		--tools "$(TOFU_TOOLS)" $(MOTO_FLAG) --only "$$ONLY" $(if $(ENGINE),--engine "$(ENGINE)")

compare/aws-types: setup ## Lose and recover a create of every tested AWS type, with the real provider on moto (needs micromamba; ONLY=type,type)
	@scripts/conda.sh "$(TOFU_TOOLS)" $(TOFU_PACKAGES)
	@$(CARGO) test --locked --all-features -p anneal-test-provider -p anneal-test-features --test it --no-run
	@python3 -B tests/compare/hcl/aws_types.py --mirror "$(TOFU_TOOLS)/plugins" $(MOTO_FLAG) -- \
		$(CARGO) test --locked --all-features -p anneal-test-provider -p anneal-test-features --test it -- --ignored --nocapture aws::types

PIPELINE_TOOLS = $(CARGO_TARGET_DIR)/pipeline-tools

compare/pipeline: debug-binary ## Run a month of CI jobs with tofu and with three members, on a Kubernetes API server (needs micromamba; ONLY=pattern)
	@scripts/setup.sh openssl
	@scripts/conda.sh "$(PIPELINE_TOOLS)" kubernetes-server=1.34 etcd bubblewrap opentofu \
		$(addprefix terraform-provider-,archive external kubernetes local random)
	@PYTHONPATH=tests/compare/hcl:tests/e2e/kubernetes python3 -B tests/compare/hcl/pipeline --anneal "$(DEBUG_BINARY)" \
		--tools "$(PIPELINE_TOOLS)" $(MOTO_FLAG) --only "$$ONLY"

SERVER_TOOLS = $(CARGO_TARGET_DIR)/server-tools

compare/servers: $(if $(ANNEAL),,debug-binary) ## Compare a member with tofu on real PostgreSQL, Vault and Kubernetes servers (needs micromamba; ONLY=pattern)
	@scripts/conda.sh "$(SERVER_TOOLS)" opentofu=1.11 postgresql vault kubernetes-server=1.34 etcd openssl bubblewrap \
		$(addprefix terraform-provider-,azurerm=4 helm=3 kubernetes=3 postgresql vault=5)
	@PYTHONPATH=tests/compare/hcl:tests/e2e/kubernetes python3 -B tests/compare/hcl/servers --anneal "$(or $(ANNEAL),$(DEBUG_BINARY))" \
		--tools "$(SERVER_TOOLS)" --only "$$ONLY"

HOST_LOSS_TOOLS = $(CARGO_TARGET_DIR)/host-loss-tools

compare/host-loss: $(if $(ANNEAL),,debug-binary) ## Lose the host of ten applies on moto, and count those that finish unattended (needs micromamba; SPREAD=time or writes; DIRS=DIR)
	@scripts/conda.sh "$(HOST_LOSS_TOOLS)" bubblewrap terraform-provider-aws
	@moto=$$(scripts/moto.sh "$(CARGO_TARGET_DIR)/demo-aws/moto") && PYTHONPATH=tests/compare/hcl:tests/e2e/kubernetes \
		"$${moto%/*}/python" -B tests/compare/hcl/host_loss --anneal "$(or $(ANNEAL),$(DEBUG_BINARY))" --tools "$(HOST_LOSS_TOOLS)" \
		--moto "$$moto" --spread $(or $(SPREAD),time) $(or $(DIRS),tests/compare/hcl/host_loss/configuration)

ISSUER_TOOLS = $(CARGO_TARGET_DIR)/issuer-tools

compare/issuer: $(if $(ANNEAL),,debug-binary) ## Log in to a real Vault, and to moto, with the tokens that a cluster issues (needs micromamba; ONLY=pattern)
	@scripts/conda.sh "$(ISSUER_TOOLS)" opentofu=1.11 vault bubblewrap $(addprefix terraform-provider-,aws external time vault=5)
	@moto=$$(scripts/moto.sh "$(CARGO_TARGET_DIR)/demo-aws/moto") && PYTHONPATH=tests/compare/hcl:tests/compare/hcl/servers:tests/e2e/kubernetes \
		"$${moto%/*}/python" -B tests/compare/hcl/issuer --anneal "$(or $(ANNEAL),$(DEBUG_BINARY))" --tools "$(ISSUER_TOOLS)" \
		--moto "$$moto" --only "$$ONLY"

AZURE_TOOLS = $(CARGO_TARGET_DIR)/azure-tools

compare/azure: ## Try the Azure rows of the identity table with the real provider and a mock (needs micromamba; ONLY=pattern)
	@scripts/conda.sh "$(AZURE_TOOLS)" terraform-provider-azurerm=4 grpcio msgpack-python openssl
	@PATH="$(abspath $(AZURE_TOOLS))/bin:$$PATH" PYTHONPATH=tests/compare/hcl:tests/compare/hcl/servers:tests/e2e/kubernetes \
		python3 -B tests/compare/hcl/azure_rows --tools "$(AZURE_TOOLS)" --only "$$ONLY"

# The recipes of `make bench NAME=x`.

release-binary: setup
	@$(BUILD) --release --locked -p anneal --bin anneal

bench/main: release-binary ## Run the main benchmarks (N=100000 resources)
	@$(CARGO) run --release --locked -p anneal-bench -- --resources $(N)

bench/release: build ## Compare wall time, CPU time and memory with a release (RELEASE=0.4.0 N=100000)
	@released=$$(scripts/released.sh) && $(CARGO) run --release --locked -p anneal-bench -- compare --released "$$released" --resources $(N)

bench/curves: release-binary ## Measure and plot how each operation scales with graph shape and size (SIZES=1000,10000,100000)
	@$(CARGO) run --release --locked -p anneal-bench -- curves --sizes $(SIZES) \
		--json "$(CARGO_TARGET_DIR)/curves.json" --svg "$(CARGO_TARGET_DIR)/curves.svg"

bench/reaction: ## Measure the latency of updates and of small stacks while N=100000 resources converge
bench/patch: ## Compare patching a single resource in a large stack (N=100000) and in a small stack
bench/groups: ## Compare adding a member to a large group of nested templates (N=100000) and to a small group
bench/modules: ## Compare changing a module's input in a large Terraform configuration (N=100000) and in a small one
bench/workflows: ## Compare a saved plan, a review and an edit beside a for_each in a large configuration (N=100000) and in a small one
bench/dependencies: ## Measure the slowest log entry in stacks of each shape (N=100000)
bench/restart: ## Measure recovery from a member restart, a leader crash and an engine crash (N=100000)
bench/secure: ## Measure the overhead of TLS and encryption (N=100000)
bench/idle: ## Measure the idle cost of N=100000 settled resources
bench/profile: ## Profile CPU time by stage while N=100000 resources are created (needs perf)
bench/browser: ## Measure web UI load time and responsiveness for a stack of N=100000 (needs chromium-driver)
bench/reaction bench/patch bench/groups bench/modules bench/workflows bench/dependencies bench/restart bench/secure bench/idle bench/profile bench/browser: bench/%: release-binary
	@$(CARGO) run --release --locked -p anneal-bench -- $* --resources $(N)

bench/heat: release-binary ## Benchmark the Heat API: create 10,000 small stacks concurrently, list them, and query a large stack
	@$(CARGO) run --release --locked -p anneal-bench -- heat

bench/flows: $(if $(ANNEAL),,build) ## Compare small flows of Python steps with Temporal and TaskFlow (FLOWS=3000 CONCURRENCY=32; needs temporal or micromamba)
	@temporal=$$(scripts/temporal.sh "$(CARGO_TARGET_DIR)/temporal") && python=$$(scripts/venv.sh bench) && \
		TEMPORAL="$$temporal" PYTHONPATH=python/src PYTHONDONTWRITEBYTECODE=1 \
		ANNEAL_BINARY="$(abspath $(or $(ANNEAL),$(CARGO_TARGET_DIR)/release/anneal))" \
		"$$python" python/bench $(if $(FLOWS),--flows $(FLOWS)) $(if $(CONCURRENCY),--concurrency $(CONCURRENCY))

bench/calls: ## Compare slow provider calls with the limit that concurrency allows (PROVIDER=http, hosted or openstack)
bench/drift: ## Measure the CPU time of background drift checks of 100,000 objects (PROVIDER=file or hosted)
bench/calls bench/drift: bench/%: build
	@$(BUILD) --release --locked -p anneal-test-cluster --bin cloud
	@$(BUILD) --release --locked -p anneal-test-provider
	@$(CARGO) run --release --locked -p anneal-bench -- $* $(if $(PROVIDER),--provider $(PROVIDER))

bench/beside: build ## Compare a member and local state with tofu: create, change and destroy AWS objects on moto (ENVIRONMENTS=4 of 50 objects each; LATENCY_MS=50 delays each call)
	@python3 -B tests/compare/hcl/beside.py --anneal "$(CARGO_TARGET_DIR)/release/anneal" $(HCL_FLAGS) \
		--environments $(or $(ENVIRONMENTS),4) --latency-ms $(or $(LATENCY_MS),0)

bench/plugins: build ## Measure the plugin memory and drift checks of 500 small AWS stacks on moto
	@python3 -B tests/compare/hcl/stacks.py --anneal "$(CARGO_TARGET_DIR)/release/anneal" $(HCL_FLAGS)

FLEET_PROVIDERS = $(CARGO_TARGET_DIR)/fleet-providers
FLEET_HAS_AWS = $(findstring aws,$(or $(ONLY),aws))
FLEET_HAS_TOFU = $(findstring repository,$(or $(ONLY),repository))

bench/fleet: $(if $(ANNEAL),,build) ## Serve the CI jobs of ROOTS=200 roots from three hosts (needs root and micromamba; ONLY=waiting,hung,aws,churn,disk,repository,repository-aws MINUTES=10)
	@scripts/setup.sh git
	@$(BUILD) --release --locked -p anneal-test-fleet -p anneal-test-provider --bins
	@$(if $(FLEET_HAS_AWS),scripts/conda.sh "$(FLEET_PROVIDERS)" --no-deps terraform-provider-aws)
	@$(if $(FLEET_HAS_TOFU),scripts/conda.sh "$(TOFU_TOOLS)" $(TOFU_PACKAGES))
	@"$(CARGO_TARGET_DIR)/release/fleet" bench --anneal "$(or $(ANNEAL),$(CARGO_TARGET_DIR)/release/anneal)" \
		--roots $(or $(ROOTS),200) --minutes $(MINUTES) --seed $(SEED) $(if $(ONLY),--only "$(ONLY)") \
		$(if $(FLEET_HAS_AWS),--mirror "$(FLEET_PROVIDERS)/plugins" $(MOTO_FLAG)) \
		$(if $(FLEET_HAS_TOFU),--tofu "$(TOFU_TOOLS)/bin/tofu")

bench/teams: build ## Measure one team's small applies while another team works against the limits of its policy
	@$(CARGO) run --release --locked -p anneal-bench -- teams

bench/beside-graphs: build ## Compare templates with Terraform or OpenTofu, if installed, on the same dependency graphs
	@$(CARGO) run --release --locked -p anneal-bench -- beside

bench/beside-modules: build ## Compare CPU time with that of TOFU=tofu on 1,000 resources in 100 modules, with a member and with local state
	@$(CARGO) run --release --locked -p anneal-bench -- beside-modules --tofu "$(or $(TOFU),tofu)"

bench/downstream: build ## Compare a downstream plan among 11 and 1,000 stacks, and with Terragrunt on 50 units (needs micromamba)
	@scripts/conda.sh "$(TOFU_TOOLS)" $(TOFU_PACKAGES)
	@$(CARGO) run --release --locked -p anneal-bench -- downstream --tools "$(TOFU_TOOLS)/bin"

bench/hcl: build ## Compare validate and plan with tofu on the configurations in DIRS and on 10,000 instances
	@python3 -B tests/compare/hcl/bench.py --anneal "$(CARGO_TARGET_DIR)/release/anneal" $(HCL_FLAGS) $(DIRS)

bench/openstack: openstack-cloud release-binary ## Compare with direct API calls for GROUPS=60 servers, each with a network, subnet, port and volume (IMAGE, FLAVOR; FAKE=yes uses a fake cloud)
	@$(CARGO) run --release --locked -p anneal-bench -- openstack --groups $(GROUPS) --image "$(IMAGE)" --flavor "$(FLAVOR)" \
		$(if $(FAKE),--fake) --json "$(CARGO_TARGET_DIR)/openstack.json"

bench/beside-heat: openstack-cloud build $(CALLERS_VENV)/ready ## Compare with the Heat of OS_CLOUD on the OpenStack examples (START_HEAT and STOP_HEAT also count Heat's API calls)
	@"$(CALLERS_VENV)/bin/python" -B tests/compare/heat/bench.py --anneal "$(CARGO_TARGET_DIR)/release/anneal" --image "$(IMAGE)" --flavor "$(FLAVOR)" \
		--public-network "$(PUBLIC_NETWORK)" --start-heat "$$START_HEAT" --stop-heat "$$STOP_HEAT"
