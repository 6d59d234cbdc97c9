# etcdtop: `make help` lists all targets.
SHELL := /bin/bash
CARGO ?= cargo
# The minimum Rust version. It must match rust-version in Cargo.toml.
RUST_NEEDED := 1.88

# The build folder of cargo.
TARGET := $(or $(CARGO_TARGET_DIR),target)

.DEFAULT_GOAL := help
.PHONY: help demo run build test test-rest test-all check bench bench-fleet bench-defrag soak incident screenshots fuzz deb fetch rust clean

help: ## list all targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | column -t -s "$$(printf '\t')"

demo: rust ## start a real, fragmented cluster of 3 members with Kubernetes-like load on this machine, and open the dashboard
	@scripts/fetch-tools demo
	@export PROTOC="$$(scripts/fetch-tools --protoc-path)"; $(CARGO) build --release --locked
	@$(TARGET)/release/etcdtop lab --members 3 --load kubernetes --fragmented

run: build ## open the dashboard; set its flags with ARGS="--endpoints ..."
	@$(TARGET)/release/etcdtop $(ARGS)

build: rust ## build the release program
	@export PROTOC="$$(scripts/fetch-tools --protoc-path)"; $(CARGO) build --release --locked

# $(call run-tests,FLAGS): examples and benches are not linked. Tests that run etcd wait more than they compute, so there
# are more threads than cores; tests/it/support/capacity.rs limits how many members run at once.
define run-tests
set -e; scripts/fetch-tools all; export PROTOC="$$(scripts/fetch-tools --protoc-path)"; \
$(CARGO) test --locked --lib --bins --test it --no-run; \
rm -f $(TARGET)/tmp/durations.txt; status=0; \
$(CARGO) test --locked --lib --bins -- $(1) || status=$$?; \
$(CARGO) test --locked --test it -- --test-threads=24 $(1) || status=$$?; \
echo "Slowest tests on real clusters:"; sort -rn $(TARGET)/tmp/durations.txt | head -n 15; \
exit $$status
endef

test: rust ## run the tests with real etcd 3.4, 3.5, 3.6 and 3.7 (downloaded if missing)
	@$(call run-tests,)

test-rest: rust ## run the slow tests that make test skips, and check examples and benches
	@$(call run-tests,--ignored)
	@export PROTOC="$$(scripts/fetch-tools --protoc-path)"; $(CARGO) check --locked --examples --benches

test-all: rust ## run all tests, also the slow ones
	@$(call run-tests,--include-ignored)

check: rust ## check formatting and lints, then run make test
	@$(CARGO) fmt --version >/dev/null 2>&1 || { echo "make check needs rustfmt: rustup component add rustfmt (or Debian's rustfmt package)" >&2; exit 1; }
	@$(CARGO) clippy --version >/dev/null 2>&1 || { echo "make check needs clippy: rustup component add clippy (or Debian's rust-clippy package)" >&2; exit 1; }
	@$(CARGO) fmt --check
	@export PROTOC="$$(scripts/fetch-tools --protoc-path)"; $(CARGO) clippy --locked --all-targets -- -D warnings
	@$(MAKE) --no-print-directory test

bench: build ## measure the whole program, compared with htop and btop
	@scripts/fetch-tools demo
	@export PROTOC="$$(scripts/fetch-tools --protoc-path)"; $(CARGO) build --release --locked --example bench --example defrag --example snapshot --example keys
	@$(TARGET)/release/examples/bench
	@$(TARGET)/release/examples/defrag --overhead
	@$(TARGET)/release/examples/snapshot
	@$(TARGET)/release/examples/keys

bench-fleet: build ## measure CPU, memory and output with a hundred simulated clusters
	@export PROTOC="$$(scripts/fetch-tools --protoc-path)"; $(CARGO) build --release --locked --example fleet
	@$(TARGET)/release/examples/fleet

bench-defrag: build ## compare a rolling defragmentation of 1 GiB files with etcdctl, while clients write
	@scripts/fetch-tools demo
	@export PROTOC="$$(scripts/fetch-tools --protoc-path)"; $(CARGO) build --release --locked --example defrag
	@$(TARGET)/release/examples/defrag

soak: rust ## poll healthy clusters of all versions for 45 minutes; a finding above a note is an error
	@scripts/fetch-tools all
	@export PROTOC="$$(scripts/fetch-tools --protoc-path)"; $(CARGO) build --release --locked --example soak
	@$(TARGET)/release/examples/soak

incident: build ## record assets/incident.etcdtop again; `etcdtop replay` shows it if no file is given
	@scripts/fetch-tools demo
	@export PROTOC="$$(scripts/fetch-tools --protoc-path)"; $(CARGO) build --release --locked --example screenshots
	@rm -f $(TARGET)/incident.etcdtop; $(TARGET)/release/examples/screenshots incident $(TARGET)/incident.etcdtop
	@rm -f assets/incident.etcdtop; $(TARGET)/release/etcdtop replay $(TARGET)/incident.etcdtop --anonymise assets/incident.etcdtop
	@chmod 644 assets/incident.etcdtop

screenshots: build ## create the files in screenshots/ again, from real runs
	@scripts/fetch-tools demo
	@export PROTOC="$$(scripts/fetch-tools --protoc-path)"; $(CARGO) build --release --locked --example screenshots
	@$(TARGET)/release/examples/screenshots screenshots

fuzz: ## fuzz all parsers, 10 minutes each; for a shorter run: MINUTES=1 TARGETS="config text"
	@scripts/fuzz $(or $(MINUTES),10) $(TARGETS)

deb: build ## build a Debian package of the release program, in target/
	@scripts/build-deb --binary $(TARGET)/release/etcdtop $(TARGET)

fetch: ## download protoc, etcd 3.4 to 3.7 and the other tools of the tests into the cache
	@scripts/fetch-tools all

rust:
	@command -v $(CARGO) >/dev/null || { echo "etcdtop needs Rust $(RUST_NEEDED) or later: install it with rustup" >&2; exit 1; }
	@found=$$($(CARGO) --version | sed 's/^cargo \([0-9.]*\).*/\1/'); \
	[ "$$(printf '%s\n%s\n' $(RUST_NEEDED) "$$found" | sort -V | head -n 1)" = $(RUST_NEEDED) ] || \
	{ echo "etcdtop needs Rust $(RUST_NEEDED) or later, this is $$found: rustup update" >&2; exit 1; }

clean: ## remove the build folder, but not the cache of tools
	@$(CARGO) clean
