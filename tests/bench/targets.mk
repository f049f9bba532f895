# The recipes of `make bench NAME=x`. The main Makefile includes this file after
# `tests/compare/targets.mk`, which defines the tools that both use.

N ?= 100000
SIZES ?= 1000,10000,100000
GROUPS ?= 60

release-binary: setup
	@$(BUILD) --release --locked -p anneal --bin anneal

bench/main: release-binary ## Run the main benchmarks (N=100000 resources)
	@$(CARGO) run --release --locked -p anneal-bench -- --resources $(N)

bench/release: build ## Compare wall time, CPU time and memory with a release (RELEASE=0.5.0 N=100000)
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

bench/fleet: $(if $(ANNEAL),,build) ## Serve the CI jobs of ROOTS=200 roots from three hosts (needs root and micromamba; ONLY=waiting,hung,aws,churn,repository,repository-aws MINUTES=10)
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
