# `make` lists the targets.

# Selects the PostgreSQL.
PG_CONFIG ?= /usr/lib/postgresql/15/bin/pg_config
# The build profile of the extension in the tests. The performance tests need `release`.
QUEEN_TEST_PROFILE ?= release

export PG_CONFIG
export PGRX_PG_CONFIG_PATH := $(PG_CONFIG)

PG_MAJOR = $(shell $(PG_CONFIG) --version 2>/dev/null | sed 's/[^0-9]*\([0-9]*\).*/\1/')
PG_FEATURES = --no-default-features --features queen/pg$(PG_MAJOR)
CARGO ?= cargo

.DEFAULT_GOAL := help
.PHONY: help console console-packages python-packages pictures demo test test-assert test-sdk up shards down bench lint fmt install package prerequisites test-prerequisites

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-11s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo "PG_CONFIG selects the PostgreSQL (now: $(PG_CONFIG))."

demo: prerequisites ## show a tour in SQL and over HTTP, and then the web console, in a temporary cluster
	demo/run.sh

test: test-prerequisites ## run all tests, see tests/README.md
	$(CARGO) xtask install $(PG_CONFIG) $(QUEEN_TEST_PROFILE)
	$(CARGO) build -p queen-sidecar
	cd sidecar/console && npm test
	$(CARGO) test --no-fail-fast --workspace --exclude queen --exclude queen-tests --exclude queen-benches \
		--features queen-jobs/opentelemetry
	$(CARGO) test -p queen-tests --test performance -- --test-threads=1
	$(CARGO) test --no-fail-fast -p queen-tests --lib --test sql --test semantics --test dead_letters --test docs --test races --test model --test durability --test failover --test security --test jobs --test shards --test http

test-assert: prerequisites ## run tests on a PostgreSQL with assertions, which is built from source
	scripts/test-assert.sh

test-sdk: install ## run the tests of the published SDKs against the sidecar; needs network
	@scripts/prerequisites.sh python
	$(CARGO) build --release -p queen-sidecar
	tests/sdk/run.sh

up: prerequisites ## start PostgreSQL and the sidecar in the background, and print their URLs
	scripts/up.sh

shards: prerequisites ## start two shards, a router and a sidecar in the background, see docs/scale-out.md
	@scripts/prerequisites.sh plproxy
	scripts/shards.sh

down: ## stop them, and keep the data
	scripts/down.sh

bench: install ## run the benchmarks of the codec, and compare queen with other queues if the harness exists
	$(CARGO) bench -p queen-benches
	benches/sidebyside/run.sh

lint: prerequisites ## check formatting, clippy, the install script, layers, scripts, dependencies and the built console
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets $(PG_FEATURES) --locked -- -D warnings
	$(CARGO) xtask schema --check
	$(CARGO) xtask layers
	@for script in .ci/run scripts/*.sh demo/*.sh tests/*/*.sh; do bash -n $$script || exit 1; done
	@scripts/check-dependencies.sh
	@scripts/check-console.sh
	@$(MAKE) --silent python-packages
	cd clients/python && for check in 'ruff check -q' 'ruff format -q --check' mypy; do ../../target/python/bin/$$check || exit 1; done

fmt: ## format the code in Rust and Python, and write the install script to sql/full/
	$(CARGO) fmt --all
	$(CARGO) xtask schema --write
	@$(MAKE) --silent python-packages
	cd clients/python && ../../target/python/bin/ruff format -q

console: console-packages ## build the web console's files, which are committed; needs Node.js 18 and npm
	cd sidecar/console && npm run build

# Installs the packages that build and test the web console. npm writes this file last.
console-packages: sidecar/console/node_modules/.package-lock.json
sidecar/console/node_modules/.package-lock.json: sidecar/console/package-lock.json
	cd sidecar/console && npm ci --ignore-scripts --no-audit --no-fund

# Installs the package for jobs in Python, and the programs that check and test it, into a virtual environment.
python-packages: target/python/bin/pytest
target/python/bin/pytest: clients/python/pyproject.toml
	@scripts/prerequisites.sh python
	python3 -m venv --clear target/python
	target/python/bin/pip install -q --disable-pip-version-check --editable 'clients/python[test]'

pictures: install console-packages ## take the README's pictures of the web console
	@scripts/prerequisites.sh chromium
	$(CARGO) build --release -p queen-sidecar
	demo/pictures.sh

install: prerequisites ## build the extension, and install it into PostgreSQL; with DESTDIR, below that folder
	$(CARGO) xtask install $(PG_CONFIG) release
	@echo "To build the sidecar, queen's HTTP server, run: cargo build --release -p queen-sidecar"

package: prerequisites ## pack the extension and the sidecar as .tar.gz and .deb in target/package/
	$(CARGO) xtask package $(PG_CONFIG)

prerequisites:
	@scripts/prerequisites.sh

test-prerequisites:
	@scripts/prerequisites.sh python chromium node pgbouncer patroni plproxy
	@$(MAKE) --silent console-packages python-packages
