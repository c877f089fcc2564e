# `make` lists the targets.

# Selects the PostgreSQL. Without it, make chooses one, and says which.
SAY_WHICH := $(if $(PG_CONFIG),,--say-which)
override PG_CONFIG := $(shell scripts/pg-config.sh "$(PG_CONFIG)")
# The build profile of `up` and `demo`. Use `release` for measurements.
PROFILE = quick
BIOME_VERSION = 2.6.13
PYTHON_LOCK = clients/python/tests/constraints.txt
PIP_INSTALL = target/python/bin/pip install -q --disable-pip-version-check --constraint $(PYTHON_LOCK)

export PG_CONFIG
export PGRX_PG_CONFIG_PATH := $(PG_CONFIG)
# The target `node` fills this folder.
export PATH := $(CURDIR)/target/node/bin:$(PATH)

PG_MAJOR = $(shell "$(PG_CONFIG)" --version 2>/dev/null | sed 's/[^0-9]*\([0-9]*\).*/\1/')
PG_FEATURES = --no-default-features --features queen/pg$(PG_MAJOR)
CARGO ?= cargo
# Runs a command that installs queen, in a private copy of PostgreSQL if this user cannot write to the original.
WRITABLE = PG_CONFIG=$$(scripts/writable-postgres.sh) && PGRX_PG_CONFIG_PATH=$$PG_CONFIG

.DEFAULT_GOAL := help
.PHONY: help console console-packages python-packages typescript-packages pictures demo test test-all test-rest test-job t python-lock test-long test-assert test-versions test-sdk up down bench lint fmt install package prerequisites test-prerequisites
.PHONY: lint-quick lint-rust lint-format lint-scripts lint-dependencies lint-console lint-clippy lint-schema lint-layers
.PHONY: platform check expected test-install package-libraries lint-workflows long-prerequisites assert-prerequisites lint-prerequisites test-programs lint-programs

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo "PG_CONFIG selects the PostgreSQL (now: $(PG_CONFIG))."

demo: prerequisites ## show a tour in SQL and over HTTP, and then the web console, in a temporary cluster
	@$(WRITABLE) QUEEN_PROFILE=$(PROFILE) examples/demo/run.sh

check: prerequisites lint-prerequisites ## run the linters and the quickest tests; do this before each commit
	@$(WRITABLE) scripts/check.sh

expected: prerequisites ## rewrite all generated files, and the expected output of tests
	@$(MAKE) --silent fmt
	@$(MAKE) --silent console
	@$(WRITABLE) scripts/write-expected.sh

test: prerequisites ## run the unit tests and the main layers, see tests/README.md
	@$(WRITABLE) scripts/test.sh short

test-all: test-prerequisites ## run all tests but the long ones; installs a browser and four servers
	@$(WRITABLE) scripts/test.sh all

# What test-all adds to test.
test-rest: test-prerequisites
	@$(WRITABLE) scripts/test.sh rest

# One of CI's parallel jobs: make test-job JOB=broker
test-job: test-prerequisites
	@$(WRITABLE) scripts/test.sh job "$$JOB"

t: prerequisites ## run the tests of the layer L that have F in their name, N times: make t L=semantics F=pause
	@$(WRITABLE) scripts/test-one.sh "$$L" "$$F" "$$N"

test-long: long-prerequisites ## run all tests on a release build, also on a PostgreSQL with assertions
	QUEEN_LONG=1 QUEEN_ASSERTIONS=also QUEEN_TEST_PROFILE=$${QUEEN_TEST_PROFILE:-release} scripts/test.sh all
	target/python/bin/python tests/databases/move.py
	@$(MAKE) test-live-upgrade
	SOAK_MINUTES=9 SOAK_RATE=500 benches/week/soak.sh
	@$(MAKE) test-languages
	@$(MAKE) test-rust-projects
	@$(MAKE) test-site
	@$(MAKE) test-install

test-install: package package-libraries ## install each part from its package and from git, and run the install guide and the scripts of the images
	tests/install/packages.sh
	tests/install/images.sh
	tests/install/guide.sh
	tests/install/cargo-pgrx.sh
	$(CARGO) test --locked --manifest-path tests/install/cloudnative-pg/Cargo.toml --target-dir target/cloudnative-pg

.PHONY: test-live-upgrade test-citus test-images test-languages test-rust-projects test-arm64
test-images: prerequisites ## build the Dockerfiles with buildah, and deliver messages through the images; needs root
	tests/install/dockerfiles.sh

test-citus: prerequisites python-packages typescript-packages ## run the guide for Citus through crashes and a rebalancing; needs an installed Citus
	@scripts/test-citus.sh

test-live-upgrade: install python-packages typescript-packages ## upgrade from the last release under load, with its libraries and its sidecar
	bash -c 'source scripts/test-layers.sh && build_layers libraries'
	target/python/bin/python -uB tests/live_upgrade/run.py

test-languages: install ## run the examples in Java and Go
	tests/install/languages.sh

test-rust-projects: install ## run the example in Rust, and enqueue with Diesel and SeaORM; needs network
	tests/install/rust-projects.sh

test-arm64: prerequisites ## cross-compile the extension for arm64, and run the layers sql and semantics under emulation
	scripts/test-arm64.sh

test-assert: assert-prerequisites ## run tests on a PostgreSQL with assertions, which is built from source
	scripts/test-assert.sh

test-versions: prerequisites python-packages ## run tests on PostgreSQL 16 to 18, pg_upgrade, and the libraries' lowest versions; needs micromamba
	@scripts/prerequisites.sh chromium
	@$(MAKE) --silent console-packages
	scripts/test-versions.sh

test-sdk: install ## run the tests of the published SDKs against the sidecar; needs network
	@scripts/prerequisites.sh python
	$(CARGO) build --release -p queen-sidecar
	tests/sdk/run.sh

up: prerequisites ## start PostgreSQL and then the sidecar in the background, and print their URLs
	@$(WRITABLE) QUEEN_PROFILE=$(PROFILE) scripts/up.sh

down: ## stop them, and keep the data
	scripts/down.sh

bench: install ## compare queen with other queues, and rewrite the benchmarks page; see benches/sidebyside/README.md
	benches/sidebyside/run.sh $(BENCH)

lint: lint-quick lint-rust ## check formatting, scripts, dependencies, the built console, clippy, the install script and layers
lint-quick: lint-format lint-scripts lint-dependencies lint-console lint-workflows
lint-rust: lint-schema lint-layers lint-clippy

lint-format:
	$(CARGO) fmt --all --check
lint-scripts:
	scripts/lint-scripts.sh
lint-dependencies:
	scripts/check-dependencies.sh
# These workspaces use our crates, and no test builds them. To update their lock files, run the commands without --locked.
	$(CARGO) update --quiet --workspace --locked --manifest-path benches/jobs/libraries/Cargo.toml
	$(CARGO) update --quiet --workspace --locked --manifest-path tests/fuzz/Cargo.toml
lint-console:
	scripts/check-console.sh
lint-workflows:
	scripts/check-workflows.sh
lint-schema:
	$(CARGO) xtask schema --check
lint-layers:
	$(CARGO) xtask layers
# Each command has the profile with which the tests build its crates, so that macros and bindings are compiled only once.
lint-clippy: prerequisites
	$(CARGO) clippy --workspace --exclude queen --all-targets --locked --keep-going -- -D warnings
	$(CARGO) clippy -p queen $(PG_FEATURES) --profile quick --locked -- -D warnings

fmt: ## format the code in Rust and Python, and write the install script and the reference
	$(CARGO) fmt --all
	$(CARGO) xtask schema --write
	scripts/lint-scripts.sh --format

console: console-packages ## build the web console's files, which are committed
	$(CARGO) run --quiet -p queen-openapi | node sidecar/console/types.mjs
	cd sidecar/console && npm run build

# Finds or fetches Node.js 26 with npm. Each target that runs them, or installs packages for them, depends on it.
.PHONY: node
node:
	@scripts/node.sh

# Installs the packages that build and test the web console. npm writes this file last.
console-packages: sidecar/console/node_modules/.package-lock.json
sidecar/console/node_modules/.package-lock.json: sidecar/console/package-lock.json | node
	cd sidecar/console && npm ci --ignore-scripts --no-audit --no-fund

# Installs the package for jobs in Python, and the programs that check and test it, into a virtual environment.
python-packages: target/python/bin/pytest
target/python/bin/pytest: clients/python/pyproject.toml $(PYTHON_LOCK)
	@scripts/prerequisites.sh python
	python3 -m venv --clear target/python
	$(PIP_INSTALL) hatchling editables
	$(PIP_INSTALL) --no-build-isolation --editable 'clients/python[test]'

python-lock: ## lock the newest Python packages that the tests allow
	sed -i '/^#/!d' $(PYTHON_LOCK)
	@$(MAKE) python-packages
	target/python/bin/pip freeze --exclude-editable >>$(PYTHON_LOCK)
	touch target/python/bin/pytest

# Installs the packages that check and test the package for jobs in TypeScript, and compiles it and its tests.
typescript-packages: clients/typescript/test/prisma/node_modules/.prisma/client/index.js
typescript-packages: clients/typescript/node_modules/.package-lock.json clients/typescript/test/commonjs/node_modules/.package-lock.json
	cd clients/typescript && rm -rf dist build && npm run --silent build:tests
clients/typescript/node_modules/.package-lock.json: clients/typescript/package-lock.json
clients/typescript/test/commonjs/node_modules/.package-lock.json: clients/typescript/test/commonjs/package-lock.json
clients/typescript/node_modules/.package-lock.json clients/typescript/test/commonjs/node_modules/.package-lock.json: | node
	cd $(dir $(@D)) && npm ci --loglevel=error --ignore-scripts --no-audit --no-fund
clients/typescript/test/prisma/node_modules/.prisma/client/index.js: $(addprefix clients/typescript/test/prisma/,package-lock.json schema.prisma) | node
	cd clients/typescript/test/prisma && npm run --silent setup

# Fetches pgmq and pg-boss, from which the layer docs imports jobs.
.PHONY: import-packages
import-packages: target/pgmq.sql tests/docs/imports/node_modules/.package-lock.json
target/pgmq.sql: scripts/pgmq.sh
	mkdir -p target && folder=$$(scripts/pgmq.sh) && cp "$$folder/sql/pgmq.sql" $@
tests/docs/imports/node_modules/.package-lock.json: tests/docs/imports/package-lock.json | node
	cd tests/docs/imports && npm ci --loglevel=error --ignore-scripts --no-audit --no-fund

# Installs the generator of HTTP clients that CI runs.
.PHONY: generator-packages
generator-packages: target/generators/bin/openapi-python-client
target/generators/bin/openapi-python-client: tests/http/generated/requirements.txt
	python3 -m venv --clear target/generators
	target/generators/bin/pip install -q --disable-pip-version-check --requirement $<

.PHONY: docs test-site
docs: target/docs-python/bin/zensical scripts/site/node_modules/.package-lock.json clients/typescript/node_modules/.package-lock.json ## build the manual as a site with search, in target/docs/site/
	PATH="$(CURDIR)/target/docs-python/bin:$$PATH" python scripts/site/build.py
target/docs-python/bin/zensical: scripts/site/requirements.txt
	@scripts/prerequisites.sh python
	python3 -m venv --clear target/docs-python
	target/docs-python/bin/pip install -q --disable-pip-version-check --no-compile --requirement $<
scripts/site/node_modules/.package-lock.json: scripts/site/package-lock.json | node
	cd scripts/site && npm ci --loglevel=error --ignore-scripts --no-audit --no-fund

test-site: docs ## search and read that site in a browser
	@scripts/prerequisites.sh chromium
	node --test tests/docs/site.mjs

pictures: install console-packages ## take the manual's pictures of the web console
	@scripts/prerequisites.sh chromium
	$(CARGO) build --release -p queen-sidecar
	examples/demo/pictures.sh

install: prerequisites ## build the extension, and install it into PostgreSQL; with DESTDIR, below that folder
	$(CARGO) xtask install "$(PG_CONFIG)" release
	@echo "To build the sidecar, queen's HTTP server, run: cargo build --release -p queen-sidecar"

# Builds the extension for the tests, and does not install it.
.PHONY: build-quick
build-quick:
	$(CARGO) build --lib -p queen $(PG_FEATURES) --profile quick

package: prerequisites ## pack the extension and the sidecar as .tar.gz and .deb in target/package/
	$(CARGO) xtask package "$(PG_CONFIG)"

package-libraries: ## pack the libraries for jobs in target/package/
	scripts/package-libraries.sh

platform:
	@scripts/check-platform.sh $(SAY_WHICH)

prerequisites: platform
	@scripts/prerequisites.sh

test-programs: platform
	@scripts/prerequisites.sh python chromium pgbouncer promtool nginx dpkg-dev valgrind

test-prerequisites: test-programs
	@$(MAKE) --silent --jobs=2 python-packages console-packages typescript-packages import-packages generator-packages

long-prerequisites: test-prerequisites assert-prerequisites
	@scripts/prerequisites.sh patroni java go
	target/generators/bin/pip install -q --disable-pip-version-check openapi-generator-cli==7.26.0
	cd tests/http/generated && npm ci --loglevel=error --ignore-scripts --no-audit --no-fund
	@scripts/conda.sh target/oauth2-proxy oauth2-proxy=7.15.1

assert-prerequisites: platform
	@scripts/prerequisites.sh python bzip2

lint-programs:
	@scripts/prerequisites.sh python shellcheck

lint-prerequisites: lint-programs
	@$(MAKE) --silent python-packages clients/typescript/node_modules/.package-lock.json target/biome/$(BIOME_VERSION)

target/biome/$(BIOME_VERSION): | node
	npm install --prefix target/biome --silent --ignore-scripts --no-audit --no-fund @biomejs/biome@$(BIOME_VERSION)
	touch $@
