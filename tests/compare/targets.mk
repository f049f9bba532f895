# The recipes of `make compare NAME=x`. The main Makefile includes this file.

LARGER_FLAVOR ?= m1.tiny
NETWORK ?= private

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
