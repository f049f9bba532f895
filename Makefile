# Everything a newcomer needs: `make demo` and `make test`. The rest is listed by `make help`.

SHELL := /bin/bash
.DEFAULT_GOAL := help

CARGO ?= cargo
SEEDS ?= 100000
N ?= 100000
SIZES ?= 1000,10000,100000
SEED ?= 1
MINUTES ?= 10
FUZZ ?= template yaql heat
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
PUBLIC_NETWORK ?= public
PREFIX ?= $(if $(filter 0,$(shell id -u)),/usr/local,$(HOME)/.local)

export CARGO_TARGET_DIR ?= $(CURDIR)/target
CHAOS_DIR = $(CARGO_TARGET_DIR)/chaos

# Every debug build selects the same features, so that no dependency is compiled twice.
ALL = --locked --workspace --all-features

# Prints the cost of a cold build if nothing was built with this profile yet. Usage: PROFILE
first-build = @[ -d "$(CARGO_TARGET_DIR)/$(1)/deps" ] || echo "Nothing is compiled yet. $(COST_$(1))"
COST_debug = make verify and make test together take 26 minutes and at least 3.4 GB on two cores of a 2.6 GHz AMD EPYC.
COST_demo = The demo takes 5 minutes and 1.5 GB on two cores of a 2.6 GHz AMD EPYC.
COST_release = A release build takes about 30 minutes on two slow cores.

# The demo's first output should not be long in coming: it is built quickly, and without OpenStack's types, unless there is a
# release build already.
DEMO = $(if $(wildcard $(CARGO_TARGET_DIR)/release/anneal),release,demo)
DEMO_FEATURES = $(if $(filter demo,$(DEMO)),--no-default-features)

.PHONY: help setup build install test test-openstack verify fix demo demo-aws demo-openstack cluster bench bench-curves bench-reaction bench-patch bench-restart bench-secure bench-idle bench-profile bench-browser bench-heat bench-flows bench-calls bench-beside bench-openstack openstack-cloud chaos-build chaos chaos-long upgrade-test mutants fuzz sim soak storm record-release deb tarball container package-test clean

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 16

setup: ## install the system packages that are missing (Debian; needs root or sudo only then)
	@scripts/setup.sh

build: setup ## build the release binaries and print the path of `anneal`
	$(call first-build,release)
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@echo "$(CARGO_TARGET_DIR)/release/anneal"

install: build ## copy `anneal`, its man pages and completions below PREFIX: /usr/local for root, ~/.local for others
	@scripts/install.sh "$(CARGO_TARGET_DIR)/release/anneal" "$(PREFIX)"

# A finished binary is packed without building one: ANNEAL=path for the package, STATIC=path for the tarball.
PACKAGES = $(CARGO_TARGET_DIR)/packages
deb = scripts/deb.sh "$(or $(ANNEAL),$(CARGO_TARGET_DIR)/release/anneal)" "$(PACKAGES)"
tarball = static=$(or $(STATIC),$$(CARGO="$(CARGO)" scripts/static.sh)) && scripts/tarball.sh "$$static" "$(PACKAGES)"

deb: $(if $(ANNEAL),,build) ## a Debian package with the service, man pages and completions; prints its path
	@$(deb)

tarball: $(if $(STATIC),,setup) ## an archive with one binary that needs no library, for any Linux of this architecture; prints its path
	@$(tarball)

container: $(if $(ANNEAL),,build) ## an image of a member, by podman, buildah or docker: BASE=debian:12-slim; prints its name
	@package=$$($(deb)) && scripts/container.sh "$$package"

package-test: $(if $(ANNEAL),,build) ## try package, tarball and image as a user would; FROM_GIT=yes: cargo install too
	@package=$$($(deb)) && tarball=$$($(tarball)) && CARGO="$(CARGO)" scripts/package-test.sh "$$package" "$$tarball"

test: ## run all tests; select a crate with CRATE=node, filter by name with ONLY=members::
	@scripts/setup.sh chromium chromium-driver
	$(call first-build,debug)
	@CARGO="$(CARGO)" scripts/test.sh "$$CRATE" "$$ONLY"

openstack-cloud:
	@[ -n "$$OS_CLOUD$$OS_AUTH_URL$(STAND_IN)" ] || { echo "This needs an OpenStack cloud: set OS_CLOUD to one of clouds.yaml, or source an openrc file."; exit 1; }

test-openstack: openstack-cloud setup ## the tests of the OpenStack provider on the cloud of clouds.yaml that OS_CLOUD names
	@[ -n "$$OS_CLOUD" ] || { echo "Set OS_CLOUD: the tests take their cloud from clouds.yaml."; exit 1; }
	$(call first-build,debug)
	@CARGO="$(CARGO)" scripts/test-openstack.sh

verify: ## format, clippy, types of the pages, architecture lints, docs, code map; writes nothing to the tree
	@scripts/setup.sh node-typescript
	@$(CARGO) fmt --all --check
	$(call first-build,debug)
	@tsc --project interfaces/ui
	@$(CARGO) clippy $(ALL) --all-targets -- -D warnings
	@RUSTDOCFLAGS="-D warnings" $(CARGO) doc $(ALL) --no-deps --document-private-items --quiet
	@$(CARGO) test --locked --all-features -p anneal-tests -p anneal-test-features --test it architecture::
	@echo "verify: all good"

fix: setup ## repair what format and clippy can repair
	@$(CARGO) fmt --all
	@$(CARGO) clippy --fix --allow-dirty --allow-staged --workspace --all-targets

demo: ## build, converge a real stack, change it, break it, take it down
	$(call first-build,$(DEMO))
	@$(MAKE) --no-print-directory setup
	@$(CARGO) build --profile $(DEMO) --locked -p anneal --bin anneal $(DEMO_FEATURES)
	@scripts/demo.sh "$(CARGO_TARGET_DIR)/$(DEMO)"

demo-aws: ## the same with Terraform's provider for AWS and a stand-in for its cloud, on this machine
	$(call first-build,$(DEMO))
	@$(MAKE) --no-print-directory setup
	@$(CARGO) build --profile $(DEMO) --locked -p anneal --bin anneal $(DEMO_FEATURES) --features openpgp
	@scripts/demo-aws.sh "$(CARGO_TARGET_DIR)/$(DEMO)" "$(CARGO_TARGET_DIR)/demo-aws"

demo-openstack: openstack-cloud setup ## the same with a web server in the OpenStack cloud that the environment names: IMAGE=tiny FLAVOR=m1.nano PUBLIC_NETWORK=public
	$(call first-build,release)
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@IMAGE="$(IMAGE)" FLAVOR="$(FLAVOR)" PUBLIC_NETWORK="$(PUBLIC_NETWORK)" scripts/demo-openstack.sh "$(CARGO_TARGET_DIR)/release"

cluster: build ## three members on this machine, to play with; Ctrl-C ends them
	@scripts/cluster.sh "$(CARGO_TARGET_DIR)/release/anneal"

bench: setup ## the benchmark table (N=100000 resources)
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@$(CARGO) run --release --locked -p anneal-tests --bin bench -- --resources $(N)

bench-curves: setup ## every operation by shape and size, with slopes and a plot: SIZES=1000,10000,100000
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@$(CARGO) run --release --locked -p anneal-tests --bin bench -- curves --sizes $(SIZES) \
		--json "$(CARGO_TARGET_DIR)/curves.json" --svg "$(CARGO_TARGET_DIR)/curves.svg"

bench-reaction: ## how soon a change is heeded while N=100000 resources converge, and what small stacks feel
bench-patch: ## a patch of one resource in a stack of N=100000 against one in a small stack
bench-restart: ## a member restarted, the leader killed, an engine killed, with N=100000 resources
bench-secure: ## what certificates and encryption cost with N=100000 resources
bench-idle: ## what N=100000 settled resources cost
bench-profile: ## where the CPU time goes while N=100000 resources are made, by stage; needs perf
bench-browser: ## how soon the page of a stack of N=100000 is there, and how smoothly it moves; needs chromium-driver
bench-reaction bench-patch bench-restart bench-secure bench-idle bench-profile bench-browser: bench-%: setup
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@$(CARGO) run --release --locked -p anneal-tests --bin bench -- $* --resources $(N)

bench-heat: setup ## Heat's API: 10,000 small stacks made by several clients, lists of them, and questions about a large one
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@$(CARGO) run --release --locked -p anneal-tests --bin bench -- heat

bench-flows: setup ## many small flows of Python steps, beside TaskFlow
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@test -f "$(CARGO_TARGET_DIR)/bench-flows/ready" || { \
		python3 -m venv --clear "$(CARGO_TARGET_DIR)/bench-flows" \
		&& "$(CARGO_TARGET_DIR)/bench-flows/bin/pip" install --quiet grpcio protobuf taskflow sqlalchemy sqlalchemy-utils alembic \
		&& touch "$(CARGO_TARGET_DIR)/bench-flows/ready"; }
	@PYTHONPATH=python/src PYTHONDONTWRITEBYTECODE=1 ANNEAL_BINARY="$(CARGO_TARGET_DIR)/release/anneal" \
		"$(CARGO_TARGET_DIR)/bench-flows/bin/python" python/bench.py

bench-calls: setup ## calls of the simulated cloud: how many at a time, and was each made once
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@$(CARGO) build --release --locked -p anneal-tests --bin cloud
	@$(CARGO) run --release --locked -p anneal-tests --bin bench -- calls

bench-beside: setup ## the same graphs, and objects of its provider for AWS, with Terraform or OpenTofu, if one is installed
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@moto=$$(scripts/moto.sh "$(CARGO_TARGET_DIR)/demo-aws/moto") && \
		$(CARGO) run --release --locked -p anneal-tests --bin bench -- beside --moto "$$moto"

bench-openstack: openstack-cloud setup ## GROUPS=60 servers, each with network, subnet, port and volume, beside the bare calls; IMAGE, FLAVOR; STAND_IN=yes needs no cloud
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@$(CARGO) run --release --locked -p anneal-tests --bin bench -- openstack --groups $(GROUPS) --image "$(IMAGE)" --flavor "$(FLAVOR)" \
		$(if $(STAND_IN),--stand-in) --json "$(CARGO_TARGET_DIR)/openstack.json"

chaos-build: setup
	@$(CARGO) build --release --locked -p anneal --bin anneal --features failpoints
	@$(CARGO) build --release --locked -p anneal-tests --bin cloud --bin chaos
	@$(CARGO) build --release --locked -p anneal-test-provider
	@mkdir -p "$(CHAOS_DIR)"
	@cd "$(CARGO_TARGET_DIR)/release" && cp anneal cloud chaos terraform-provider-rehearsal "$(CHAOS_DIR)"
	@rm "$(CARGO_TARGET_DIR)/release/anneal" # it can be told to die, and nobody else should use it

chaos: chaos-build ## break a cluster on purpose: SEED=1 MINUTES=10 MEMBERS=3 LEARNERS=0 POINTS=yes, as root PARTITIONS=yes DISKS=yes; OPENSTACK=yes: in the cloud that the environment names
	@"$(CHAOS_DIR)/chaos" --seed $(SEED) --minutes $(MINUTES) \
		--members $(MEMBERS) --learners $(LEARNERS) $(if $(PARTITIONS),--partitions) \
		$(if $(POINTS)$(DISKS),--failpoints) $(if $(DISKS),--disks) \
		$(if $(OPENSTACK),--openstack --image "$(IMAGE)" --flavor "$(FLAVOR)") \
		--report "$(CARGO_TARGET_DIR)/chaos-$(SEED).json" --keep "$(CARGO_TARGET_DIR)/chaos-$(SEED)"

chaos-long: chaos-build ## the same for an hour in the background, from SEED=1 on; scripts/chaos-long.sh says how to look and to stop
	@export RELEASED; RELEASED=$$(scripts/released.sh) || true; scripts/chaos-long.sh start "$(CHAOS_DIR)" "$(CARGO_TARGET_DIR)/chaos-long" $(LONG_MINUTES) $(SEED)

upgrade-test: MINUTES = 4
upgrade-test: chaos-build ## replace members of the released build by today's and back, under load: SEED=1 MINUTES=4 RELEASED=path
	@released=$$(scripts/released.sh) && "$(CHAOS_DIR)/chaos" --released "$$released" --seed $(SEED) --minutes $(MINUTES) \
		--members $(MEMBERS) --learners $(LEARNERS) --only kill_leader,kill_follower,kill_all,restart,hand,one_more \
		--report "$(CARGO_TARGET_DIR)/upgrade-$(SEED).json" --keep "$(CARGO_TARGET_DIR)/upgrade-$(SEED)"

mutants: setup ## break the code on purpose; each break must be noticed: ONLY=name,name
	@$(CARGO) build --locked -p anneal-tests --bin mutants
	@"$(CARGO_TARGET_DIR)/debug/mutants" $(if $(ONLY),--only "$(ONLY)") --directory "$(CARGO_TARGET_DIR)/mutants" \
		--report "$(CARGO_TARGET_DIR)/mutants.json"

# The crates have no unsafe code, so no sanitizer is needed, and stable Rust is enough.
fuzz: ## fuzz the parsers under a memory cap: FUZZ="template yaql heat" FUZZ_SECONDS=120 FUZZ_MIB=1024
	@$(CARGO) fuzz --version >/dev/null 2>&1 || { echo "This needs cargo-fuzz: cargo install --locked cargo-fuzz"; exit 1; }
	@cp Cargo.lock fuzz/Cargo.lock
	@set -e; for target in $(FUZZ); do \
		mkdir -p "fuzz/corpus/$$target"; \
		$(CARGO) fuzz run --sanitizer none --target-dir "$(CARGO_TARGET_DIR)/fuzz" $(FUZZ_FLAGS) \
			$$([ "$$target" != heat ] || echo --features heat) "$$target" "fuzz/corpus/$$target" "fuzz/seeds/$$target" -- \
			-max_total_time=$(FUZZ_SECONDS) -rss_limit_mb=$(FUZZ_MIB) -timeout=30; \
	done

sim: setup ## random histories of the state machine, and some under the dispatcher: SEEDS=100000
	@ANNEAL_SIM_SEEDS=$(SEEDS) $(CARGO) test --release --locked -p anneal-statemachine --test it -- simulation:: --nocapture
	@ANNEAL_SIM_SEEDS=$$(( ($(SEEDS) + 19) / 20 )) $(CARGO) test --release --locked -p anneal-node --test it -- dispatch:: --nocapture

soak: setup ## three members busy for SOAK=30 minutes: are memory, disk and descriptors flat?
	@$(CARGO) build --release --locked -p anneal --bin anneal
	@$(CARGO) run --release --locked -p anneal-tests --bin soak -- --minutes $(SOAK) --report "$(CARGO_TARGET_DIR)/soak.json"

storm: setup ## proposals, purges and checkpoints at the highest rate: STORM=150
	@ANNEAL_STORM_SECONDS=$(STORM) $(CARGO) test --release --locked -p anneal-node --test it -- storm:: --nocapture

record-release: build ## keep what this release writes among the tests' data, for later ones: NAME=0.2.0
	@scripts/record-release.sh "$(NAME)" "$(CARGO_TARGET_DIR)/release/anneal"

clean: ## remove the build
	@$(CARGO) clean
