# etcdtop: `make help` lists all targets.
SHELL := /bin/bash
CARGO ?= cargo
# The minimum Rust version. It must match rust-version in Cargo.toml.
RUST_NEEDED := 1.100

# Incremental compilation and debug information slow down the first build. Plain cargo still has both.
export CARGO_INCREMENTAL ?= 0
export CARGO_PROFILE_DEV_DEBUG ?= false

# The build directory of cargo.
TARGET := $(or $(CARGO_TARGET_DIR),target)
BUILD_TOOLS := $(CARGO) build --release --locked --bin etcdtop --example tools
TOOLS := $(TARGET)/release/examples/tools
# The benchmarks measure the program of `make dist`, unless BENCH_PROGRAM=FILE names another one. That needs micromamba and Go.
DIST_PROGRAM := target/static/$(shell uname -m)-unknown-linux-gnu/dist/etcdtop
MEASURED := $(or $(BENCH_PROGRAM),$(DIST_PROGRAM))
INSTALLED := $(TARGET)/release/etcdtop
BUILD_BENCH := $(BUILD_TOOLS) $(if $(BENCH_PROGRAM),,&& tools/scripts/build-dist)
BENCH := BENCH_PROGRAM=$(MEASURED) $(TOOLS) bench

.DEFAULT_GOAL := help
# The levels of tests must not share the machine.
.NOTPARALLEL:
.PHONY: help demo staging run build test test-guards test-all test-faults test-recoveries test-kubernetes test-guest test-dist lint lint-release check bench bench-reaction bench-fleet bench-defrag bench-size soak incident screenshots fuzz dist fetch rust clean

help: ## list all targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "%-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# $(call fetch-during,TOOLS,COMMAND) fetches the tools while the command runs. The first line fails at once if Go is missing.
# The two run in a pipe, so that Ctrl-C stops both.
define fetch-during
tools/scripts/fetch-tools --no-build $(1)
@set -o pipefail; tools/scripts/fetch-tools $(1) | $(2)
endef

demo: rust ## start a real, fragmented cluster of 3 members with Kubernetes-like load on this machine, and open the dashboard
	@$(call fetch-during,demo,$(CARGO) build --locked --config profile.dev.package.etcdtop.debug-assertions=false \
	--config profile.dev.package.etcdtop-diagnosis.debug-assertions=false)
	@$(TARGET)/debug/etcdtop lab --members 3 --load kubernetes --fragmented

# With setpriv, staging also stops if make gets SIGKILL.
staging: $(if $(STAGING_PROGRAM),,rust) ## start three test hosts with etcd and Kubernetes, and open a shell on the first; needs Debian, root and micromamba
	@$(if $(STAGING_PROGRAM),,$(CARGO) build --locked)
	@exec setpriv --pdeathsig TERM tools/staging/start

run: build ## open the dashboard; set its flags with ARGS="--endpoints ..."
	@$(TARGET)/release/etcdtop $(ARGS)

build: rust ## build the release program
	@$(CARGO) build --release --locked

test: rust ## run cargo test, and each operation, screen and promise on the newest etcd (built if it is missing)
	@$(call fetch-during,etcd-3.7 source-3.7 dump-wal,$(CARGO) test --locked --lib --test it --test clusters --no-run)
	@tools/scripts/run-tests test

test-guards: rust ## run the tests of data, quorum and secrets that are slow, or need test hosts or an older etcd; needs Debian and root
	@$(call fetch-during,all,$(CARGO) test --locked --lib --test it --test clusters --test hosts --no-run)
	@tools/scripts/fetch-hosts-tools hosts
	@tools/scripts/run-tests test-guards

test-all: test test-guards ## run all of these, and also older versions of etcd, commands in documents and all slow tests; needs Debian and root
	@tools/scripts/run-tests test-all

test-faults: rust ## run 200 random sequences of operations and faults on real clusters; for others: SEEDS=17 or SEEDS=201-400; needs root
	@$(call fetch-during,etcd-3.7,$(CARGO) test --locked --test clusters --no-run)
	@FAULT_SEEDS=$(or $(SEEDS),1-200) $(CARGO) test --locked --test clusters -- --ignored --nocapture random_faults::sequences

test-recoveries: rust ## run 200 random sequences of partitions and recoveries on test hosts; for others: SEEDS=17; needs Debian and root
	@$(call fetch-during,all,$(CARGO) test --locked --test hosts --no-run)
	@tools/scripts/fetch-hosts-tools hosts
	@RECOVERY_SEEDS=$(or $(SEEDS),1-200) $(CARGO) test --locked --test hosts -- --include-ignored --nocapture random_recoveries::

test-kubernetes: dist ## run the tests on a real kubeadm control plane; needs Debian, root, cgroup v1, an idle machine and an hour
	@tools/scripts/fetch-tools etcd-3.6 etcd-3.7 prometheus
	@tools/scripts/fetch-hosts-tools kubernetes
	@$(CARGO) test --locked --test hosts -- --ignored --test-threads=1 kubernetes:: supervisors:: operator::incidents::container

test-guest: rust ## run the tests in a Debian with its own kernel, systemd and cgroup v2; with KVM: GUEST_KVM=1; needs Debian, root, ssh and micromamba
	@tools/scripts/fetch-tools etcd-3.6
	@tools/scripts/fetch-hosts-tools guest
	@$(CARGO) test --locked --test hosts -- --ignored --test-threads=1 guest::

test-dist: dist ## install, run and remove the files of make dist on old and empty systems; needs Debian and root
	@tools/scripts/fetch-tools etcd-3.7
	@tools/scripts/fetch-hosts-tools dist
	@$(CARGO) test --locked --test hosts -- --ignored --test-threads=2 dist::

# Only the first call of clippy lacks the methods for tests, as a release does.
# With --all-targets, cargo leaves out the targets that have `test = false`, even if they are named.
lint: rust ## check formatting and lints, also of the fuzz targets
	@$(CARGO) fmt --version >/dev/null 2>&1 || { echo "make lint needs rustfmt: rustup component add rustfmt" >&2; exit 1; }
	@$(CARGO) clippy --version >/dev/null 2>&1 || { echo "make lint needs clippy: rustup component add clippy" >&2; exit 1; }
	@$(CARGO) fmt --all --check
	@$(CARGO) clippy --locked -- -D warnings
	@$(CARGO) clippy --locked --all-targets -- -D warnings
	@$(CARGO) clippy --locked --test clusters --test hosts --test fuzz_targets -- -D warnings

# The scripts of staging read their variables from a path that only its hosts have (SC1091, SC2154).
lint-release: ## check licences, bans, workflows and shell scripts, and compile for macOS; needs micromamba, Go and the target aarch64-apple-darwin
	@tools=$$(tools/scripts/fetch-dist-tools) && export PATH=$$tools:$$PATH && \
	cargo deny --locked check --hide-inclusion-graph licenses bans sources && actionlint && \
	shellcheck .ci/run $$(grep -l '^#!.*sh$$' tools/scripts/*) packaging/*.sh assets/lab/shell.sh && \
	shellcheck --exclude=SC1091,SC2154 $$(find tools/staging -type f ! -name '*.c')
	@tools/scripts/build-macos

check: lint test ## make lint, then make test

bench: rust ## measure the whole program, compared with etcdctl, htop, btop, jq and ss; for saves to a second disk: BENCH_OTHER_DISK=DIRECTORY; the last part takes MINUTES=120
	@tools/scripts/fetch-tools demo
	@$(BUILD_BENCH)
	@for program in $(INSTALLED) $(MEASURED); do echo "$$program:"; \
	for part in status dashboard; do BENCH_PROGRAM=$$program $(TOOLS) bench $$part || exit; done; done
	@$(BENCH) commands
	@$(BENCH) aged
	@$(BENCH) defrag --overhead
	@$(BENCH) snapshot
	@$(BENCH) keys
	@$(BENCH) browser
	@$(BENCH) log
	@$(BENCH) load
	@$(BENCH) reaction
	@$(BENCH) memory $(or $(MINUTES),120) $(INSTALLED) $(MEASURED)

bench-reaction: rust ## measure only how fast the dashboard follows the faults of the lab; for a part: CASES="slow-disk leader"; for each change: BENCH_VERBOSE=1; needs strace
	@tools/scripts/fetch-tools demo
	@$(BUILD_BENCH)
	@$(BENCH) reaction $(CASES)

bench-fleet: rust ## measure a hundred simulated clusters, and up to 5,000 from Prometheus, compared with curl; needs Debian
	@tools/scripts/fetch-tools prometheus promtool victoria-metrics
	@$(BUILD_BENCH)
	@$(BENCH) fleet
	@$(BENCH) prometheus

bench-defrag: rust ## compare a rolling defragmentation with etcdctl: failed writes, lost leases, times and forecasts; for a part: CASES="2s leader"; needs root and strace
	@tools/scripts/fetch-tools demo
	@$(BUILD_BENCH)
	@$(BENCH) defrag-clients $(CASES)
ifndef CASES
	@$(BENCH) defrag-forecast
	@$(BENCH) defrag
endif

bench-size: rust ## measure three members of 1, 4 and 8 GiB, and seven distant members, compared with etcdctl; needs 50 GB of disk space
	@tools/scripts/fetch-tools demo
	@$(BUILD_BENCH)
	@for gib in 1 4 8; do $(BENCH) size $$gib 3 0 || exit; done
	@$(BENCH) size 1 7 200

soak: rust ## poll healthy clusters of all versions for 45 minutes; a finding above a note is an error; needs Debian and an idle machine
	@tools/scripts/fetch-tools etcd-3.4 etcd-3.5 etcd-3.6 etcd-3.7
	@$(BUILD_TOOLS)
	@$(TOOLS) soak

# A recording contains the user, the name of the host and the id of its boot. So the lab runs with neutral ones.
incident: rust ## record assets/incident.etcdtop again, which `etcdtop replay` shows if no file is given; needs root
	@tools/scripts/fetch-tools demo
	@$(BUILD_TOOLS)
	@rm -f $(TARGET)/incident.etcdtop
	@unshare --uts --mount sh -ec 'hostname lab; mount --bind /dev/null /proc/sys/kernel/random/boot_id; \
	unset SUDO_USER SSH_CONNECTION; USER=operator TMPDIR=/tmp $(TOOLS) incident $(TARGET)/incident.etcdtop'
	@install -m 644 $(TARGET)/incident.etcdtop assets/incident.etcdtop

screenshots: rust ## create the files in screenshots/ again, from real runs; for a part: PART=tour; needs Debian, root, cgroup v1 and micromamba
	@tools/scripts/fetch-tools demo
	@$(BUILD_TOOLS)
	@$(TOOLS) screenshots screenshots $(PART)

fuzz: ## fuzz all parsers, 10 minutes each; for a shorter run: MINUTES=1 TARGETS="config text"
	@tools/scripts/fuzz $(or $(MINUTES),10) $(TARGETS)

dist: rust ## build the static programs, archives and packages of a release in target/packages, for each installed target; to require all: ALL=1; needs micromamba and Go
	@tools/scripts/build-dist $(if $(ALL),--all)

fetch: ## download etcd 3.4 to 3.7 and the other tools of make test-all into the cache; needs Debian
	@tools/scripts/fetch-tools all

rust:
	@command -v $(CARGO) >/dev/null || { echo "etcdtop needs Rust $(RUST_NEEDED) or later: install it with rustup" >&2; exit 1; }
	@found=$$($(CARGO) --version | sed 's/^cargo \([0-9.]*\).*/\1/'); \
	[ "$$(printf '%s\n%s\n' $(RUST_NEEDED) "$$found" | sort -V | head -n 1)" = $(RUST_NEEDED) ] || \
	{ echo "etcdtop needs Rust $(RUST_NEEDED) or later, this is $$found: rustup update" >&2; exit 1; }

clean: ## remove the build directory, but not the cache of tools
	@$(CARGO) clean
