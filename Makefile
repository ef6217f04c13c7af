# Entry point for building, testing and trying Tripod. `make help` lists the targets.
# Output goes to .tripod (ignored by git). Caches shared between clones are in $(TRIPOD_CACHE), /var/cache/tripod.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

T := .tripod
FLEET := test/fleet/fleet
export CGO_ENABLED := 0
export GOFLAGS := -trimpath -buildvcs=false
# Debian 13 keeps /tmp in memory, but tests need a real disk for fsync and for large files.
ifeq ($(shell stat -f -c %T /tmp),tmpfs)
export TMPDIR ?= /var/tmp
endif
# Fewer garbage collections make the compiler and the linker faster. Tests must not inherit this setting.
LESS_GC := GOGC=400 GOMEMLIMIT=2GiB
# FIPS=1 links the frozen version of Go's FIPS 140-3 module and enables it. See docs/security/fips.md.
$(if $(filter-out 0 1,$(FIPS)),$(error FIPS is 0 or 1, not $(FIPS)))
FIPS_MODULE := $(if $(filter 1,$(FIPS)),v1.0.0)
BUILD := $(LESS_GC) $(if $(FIPS_MODULE),GOFIPS140=$(FIPS_MODULE)) .ci/gobuild

# A source archive has no history, even if it was unpacked inside another repository.
GIT := $(if $(wildcard .git),git,false)
COMMIT := $(shell $(GIT) rev-parse HEAD 2>/dev/null || echo unknown)
export SOURCE_DATE_EPOCH := $(shell $(GIT) log -1 --format=%ct 2>/dev/null || stat -c %Y go.mod)
# docs/develop/releasing.md explains the versions. The Kubernetes version is the one that go.mod requires.
COMMIT_VERSION := $(or $(shell packaging/version VERSION $(SOURCE_DATE_EPOCH)),$(error cannot tell the version))
DIRTY := $(shell test -z "$$($(GIT) status --porcelain 2>/dev/null | head -n 1)" || date +%s)
VERSION := $(COMMIT_VERSION)$(if $(DIRTY),+$(DIRTY))$(if $(FIPS_MODULE),+fips)
KUBE := $(shell sed -n 's/^[[:space:]]*k8s.io\/kubernetes \(v[0-9.]*\).*/\1/p' go.mod | head -n 1)
# The version in the binaries depends only on the commit, so that an edit does not relink unaffected binaries.
# It must be a semantic version, which allows neither ~ nor a second +.
BINARY_VERSION := $(KUBE)+tripod.$(subst +,.,$(subst ~,-,$(COMMIT_VERSION)))
STAMP := $(foreach p,k8s.io/component-base/version k8s.io/client-go/pkg/version,\
  -X $(p).gitVersion=$(BINARY_VERSION) -X $(p).gitMajor=$(word 1,$(subst ., ,$(KUBE:v%=%))) \
  -X $(p).gitMinor=$(word 2,$(subst ., ,$(KUBE:v%=%))) -X $(p).gitCommit=$(COMMIT) -X $(p).gitTreeState=$(if $(DIRTY),dirty,clean) \
  -X $(p).buildDate=$(shell date -u -d @$(SOURCE_DATE_EPOCH) +%Y-%m-%dT%H:%M:%SZ))
LDFLAGS := -s -w -X main.version=$(BINARY_VERSION) $(STAMP)

# `make bundle ARCH=arm64` keeps intermediate files in .tripod/arm64. See packaging/signing-key for SIGNING_KEY.
NATIVE := $(shell dpkg --print-architecture 2>/dev/null)
ARCH := $(NATIVE)
CROSS := $(filter-out $(NATIVE),$(ARCH))
A := $(T)$(if $(CROSS),/$(ARCH))
ifneq ($(CROSS),)
$(if $(filter-out amd64 arm64,$(ARCH)),$(error ARCH is amd64 or arm64, not $(ARCH)))
$(if $(filter-out build deb bundle,$(MAKECMDGOALS)),$(error ARCH=$(ARCH) is for build, deb and bundle: all else runs on this machine))
endif
PROGRAMS := ./cmd/controld ./cmd/noded ./cmd/kubectl ./cmd/tripod-pack

# PGO=FILE optimizes controld with a CPU profile. That recompiles all its dependencies, so it is only for releases.
ifneq ($(PGO),)
$(if $(shell test -f '$(PGO)' -a -s '$(PGO)' && echo ok),,$(error PGO=$(PGO) is missing or empty: docs/applications/packing.md shows how to record a profile))
$(if $(filter-out build deb bundle,$(MAKECMDGOALS)),$(error PGO applies only to the targets build, deb and bundle))
endif
WITHOUT_PGO := $(filter-out $(if $(PGO),./cmd/controld),$(PROGRAMS))

# $(call only_goals,TARGETS) is not empty if the command line names no other target.
only_goals = $(if $(filter-out $(1) down clean,$(MAKECMDGOALS)),,1)
# DEPS is the smallest set of packaging/build-deps that serves the targets on the command line.
BUILD_GOALS := build deb repo bundle images examples
DEPS := $(strip $(if $(call only_goals,$(BUILD_GOALS)),build,$(if $(call only_goals,$(BUILD_GOALS) up redeploy),fleet,\
  $(if $(filter deps automation-test ceph-test,$(MAKECMDGOALS)),full,test))))

# The demo needs one image besides those of `make deb`, and only the packages of the hosts' Debian release.
# Releases that are already in the repository stay there, because running hosts may use them.
IMAGES :=
ifneq ($(call only_goals,up redeploy),)
IMAGES := nginx
export BUNDLE_RELEASES ?= $(sort $(or $(RELEASE),$(FLEET_RELEASE),$(shell . /etc/os-release; echo "$${VERSION_CODENAME-}")) \
  $(patsubst $(T)/repo/dists/debian-%,%,$(wildcard $(T)/repo/dists/debian-*)))
endif
# `make up` installs and downloads while it compiles.
ifeq ($(MAKECMDGOALS),up)
MAKEFLAGS += -j2
deps build: | preflight check-release
repo: prefetch
endif

TAGS := -tags cluster,system
IS_SHORT := $(filter-out 0,$(SHORT))
# $(call suite,PACKAGES,TIMEOUT,FLAGS) runs a Go suite with the build tags, and names its log and results after the
# target. It bypasses Go's test cache, which cannot see the programs and hosts that a suite depends on.
suite = .ci/gotest $@ go test $(1) -count=1 -v -timeout $(2) $(3)
# fleet_suite is for suites on the fleet of `make test-fleet`. After a failure, it collects the hosts' logs.
fleet_suite = $(call suite,$(1),$(2),$(3)) || { $(FLEET) collect $(T)/logs/fleet; exit 1; }

# No target is a file.
.PHONY: $(shell sed -n -E 's/^([a-z0-9-]+):.*/\1/p' Makefile)

##@ Start here

FLEET_OPTIONS = $(if $(SECURITY_PROFILE),FLEET_PROFILE=$(SECURITY_PROFILE)) $(if $(RELEASE),FLEET_RELEASE=$(RELEASE)) \
  $(if $(FAMILIES),FLEET_FAMILIES=$(FAMILIES)) $(if $(PROXY_MODE),FLEET_MODE=$(PROXY_MODE)) $(if $(RUNTIME),FLEET_RUNTIME=$(RUNTIME))
up: preflight repo images ## start a three-host test cluster (the fleet) with a demo application; RELEASE=bookworm or trixie; FAMILIES=ipv6 or dual; PROXY_MODE=iptables; RUNTIME=1.7 or 2; SECURITY_PROFILE=cis
	@$(FLEET_OPTIONS) test/fleet/up.sh

down: ## remove the fleet, but keep the build output and the caches
	@$(FLEET) down
	@rm -rf $(T)/kubeconfig $(T)/etcd
	@echo "down: the fleet is gone"

check: ## lint and test the changed packages and their importers, without root; BASE=commit
	@.ci/check

test: ## run unit tests, lint, the race detector, compatibility checks and the life of one cluster; FULL=1: also all shards; SERIAL=1: no lint in the background; STAGES='unit race'; NO_BUILD=1
	@.ci/all test $(if $(filter-out 0,$(FULL)),shards)

help: ## list the targets
	@awk '/^##@/ { printf "%s%s\n", groups++ ? "\n" : "", substr($$0, 5) } \
	  /^[a-z0-9-]+:.* ## / { name = $$1; sub(/:/, "", name); sub(/^[^#]*## /, ""); sub(/; [A-Z]/, "\n&"); sub(/\n; /, sprintf("\n%28s", "")); \
	    printf "  make %-18s %s\n", name, $$0 }' Makefile

##@ Build

build: ## build static controld, noded, kubectl, tripod-pack and etcdctl in .tripod/bin
	@mkdir -p $(T)/bin
	@echo "building $(VERSION)"
	@$(BUILD) -ldflags '$(LDFLAGS)' -o $(T)/bin/ $(if $(CROSS),$(PROGRAMS),$(WITHOUT_PGO))
	@$(BUILD) -ldflags '-s -w' -o $(T)/bin/etcdctl go.etcd.io/etcd/etcdctl/v3
	@$(if $(CROSS),GOARCH=$(ARCH) $(BUILD) -ldflags '$(LDFLAGS)' -o $(A)/bin/ $(WITHOUT_PGO))
	@$(if $(PGO),$(if $(CROSS),GOARCH=$(ARCH)) $(BUILD) -pgo='$(PGO)' -ldflags '$(LDFLAGS)' -o $(A)/bin/ ./cmd/controld)

deb: deps build ## build the Debian packages in .tripod/deb
	@IMAGE_ARCH=$(ARCH) packaging/images/build $(A)/images pause web
	@packaging/build-debs '$(VERSION)' $(A)/bin $(A)/deb $(ARCH)

repo: deb ## build a signed apt repository of the packages and their dependencies in .tripod/repo
	@packaging/build-repo $(T)/deb $(T)/repo

# The bundle takes its version from the packages, which are not rebuilt for changes that do not affect them.
BUNDLE_DIR := $(T)
COMMA := ,
BUNDLED := $(sort $(subst $(COMMA), ,$(WITH)))
APPLICATIONS := $(filter-out ceph,$(BUNDLED))
bundle: check-release deb ## build the signed air-gap bundle .tripod/tripod-VERSION-ARCH.tar; RELEASE=bookworm,trixie WITH=ceph,ingress,prometheus IMAGE_SOURCE=packages ARCH=arm64 FIPS=1 PGO=file SIGNING_KEY=file
	@extra=$$($(if $(APPLICATIONS),IMAGE_ARCH=$(ARCH) examples/build-packages '$(VERSION)' $(A)/examples '$(APPLICATIONS)')); \
	  BUNDLE_CEPH=$(filter ceph,$(BUNDLED)) BUNDLE_EXTRA=$$extra BUNDLE_RELEASES='$(RELEASE)' packaging/build-repo $(A)/deb "$(BUNDLE_DIR)/tripod-$$(dpkg-deb --field $(A)/deb/controld_*.deb Version)-$(ARCH).tar" $(A)/images

# Refuses an unknown release before the long build.
check-release:
	@for release in $$(tr , ' ' <<<'$(RELEASE)'); do FETCH_RELEASE=$$release packaging/debian-sources --suite >/dev/null; done

# Refuses a shallow clone or a source archive before the long build.
check-history:
	@test/tools/released history

images: deps ## build the image archives for the demo and the tests in .tripod/images
	@packaging/images/build $(T)/images $(IMAGES)

examples: deps build ## package an Ingress controller and Prometheus in .tripod/tripod-examples-VERSION-ARCH.tar; VALUES=file
	@examples/build '$(VERSION)' $(T)

docs: ## rewrite the generated parts of the manual: commands, configuration keys, metrics, health warnings and their alerts, benchmark tables and charts
	@go test $(TAGS) -vet=off -timeout 60m ./test/bench/figure/chart ./test/bench/scalereport ./api/health ./test/suites/compat -run '^TestManual_' -update

deps: ## install the Debian packages for building and testing; DEPS=build, fleet, test or full (the default)
	@packaging/build-deps $(DEPS)

# $(call check_choice,VARIABLE,VALUES) stops make if the variable is set to another value.
check_choice = $(if $(filter-out $(2),$($(1))),$(error $(1)=$($(1)) is not valid. Choose one of: $(2)))
preflight:
	$(call check_choice,FAMILIES,ipv4 ipv6 dual)
	$(call check_choice,PROXY_MODE,nftables iptables ipvs none)
	$(call check_choice,RUNTIME,debian 1.7 2)
	$(call check_choice,SECURITY_PROFILE,standard cis)
	@.ci/preflight fleet

prefetch: deps
	@$(FLEET_OPTIONS) .ci/prefetch

redeploy: repo images ## upgrade the running fleet's packages to this tree
	@test/fleet/up.sh upgrade

clean: down ## remove the fleet and all build output
	@rm -rf $(T)

##@ More testing

test-long: ## run one shard of the other suites, which test/tiers.txt lists; SHARD=n
	@.ci/all '$(SHARD)'

release-test: ## run every tier, except for the stages that have already passed; RECORD=file
	@.ci/all test shards release

lint: lint-go lintian ## run the linters for Go code and for Debian packages

vet: ## go vet on all code, which lint-go includes
	@.ci/gotest vet go vet $(TAGS) ./...

# Hosts get their images when they join, so those of an earlier `make up` lack the test images.
test-fleet: preflight repo images ## start the fleet as `make up` does, with the images and packages that the suites need
	@$(FLEET_OPTIONS) test/fleet/up.sh
	@for host in 1 2 3; do $(FLEET) in $$host sh -euc 'cd /var/lib/noded/images; for file in /srv/images/*.tar; do name=$${file##*/}; \
	  [ $$name = pause.tar ] || [ -e $$name ] || { cp $$file .$$name.part; mv .$$name.part $$name; }; done' </dev/null; done

lint-setup:
	@! test/tools/released history 2>/dev/null || $(LESS_GC) .ci/lint-setup >/dev/null || echo "cannot download or build golangci-lint: lint will fail, but the tests still run"

released-packages: build
	@! test/tools/released history || RELEASE=$$(test/tools/released last) test/tools/released packages >/dev/null

##@ Suites without a cluster

lint-go: ## gofmt, go vet, and golangci-lint on the code that is newer than the first release
	@.ci/gotest lint .ci/lint all

lintian: deb ## lintian on the Debian packages
	@lintian --allow-root --fail-on error $(T)/deb/*.deb

# SOURCE_DATE_EPOCH changes with every commit, which would invalidate the cached results of the tests that read it.
CACHED_TEST = env -u SOURCE_DATE_EPOCH .ci/gotest $@ go test -tags= -timeout 30m
# The slowest packages start first.
UNIT := ./raftfsm ./dataplane/announce/services ./dataplane/netpolicy/rules ./dataplane/flow ./nodeagent/bootstrap ./controlplane/apiserver ./...
unit: deps ## all tests without a build tag; WITHOUT_RACE=1: omit the packages that `make race` covers
	@$(CACHED_TEST) -p 4 $(if $(filter-out 0,$(WITHOUT_RACE)),$$(go list -e -find $(UNIT) | grep -v -x -F "$$(go list -find $(RACE))"),$(UNIT))

# The race detector needs cgo, so these packages and their dependencies are compiled a second time.
# `make test` has only those that do not import Kubernetes' clients, which take ten minutes to compile. Shards have the rest.
RACE := ./raftfsm ./store
RACE_WITH_CLIENTS := ./controlplane/apiserver/objects ./scheduling ./scheduling/cluster ./scheduling/engine ./dataplane ./dataplane/kube \
  ./nodeagent $(addprefix ./nodeagent/,node peers probes status)
# Race reports take their stack traces from Go's own tables, not from DWARF.
RACE_FLAGS := -race -gcflags=all=-dwarf=false
race-clients: ## the scheduler, the node agent, the dataplane and the watch cache under the race detector
	@$(MAKE) race RACE='$(RACE_WITH_CLIENTS)'

race: deps ## unit tests of the store and Raft under Go's race detector; RACE=packages
	@echo "compiling for the race detector"
	@CGO_ENABLED=1 $(LESS_GC) go list $(RACE_FLAGS) -export $(RACE) >/dev/null
	@CGO_ENABLED=1 $(CACHED_TEST) -p 2 $(RACE_FLAGS) $(RACE)

compat: ## compare the interfaces with those of each release, and the generated pages with their sources
	@$(call suite,./test/suites/compat,30m)

SYSTEM_SHORT := ./test/suites/etcdsuite ./test/suites/linearizability
SYSTEM := ./test/bench/api ./test/bench/policy ./test/bench/scheduling ./test/bench/services ./test/bench/store ./test/fleet \
  ./test/bench/scale $(SYSTEM_SHORT)
system: deps build $(if $(WITHOUT_COMPAT),,compat) ## short runs of etcd's suite, linearizability and the benchmarks, and the tests of the fleet itself; SHORT=1: only the first two; WITHOUT_COMPAT=1: omit `make compat`
	@$(call suite,$(if $(IS_SHORT),$(SYSTEM_SHORT),$(SYSTEM)),30m,-p 2)
	@.ci/gotest examples-build go test ./test/suites/examples -count=1 -run '^TestBuild'

etcd-suite: deps ## run etcd's tests against the store through an etcd-compatible server; output in .tripod/etcd-suite
	@rm -rf $(T)/etcd-suite && mkdir -p $(T)/etcd-suite
	@TRIPOD_ETCD_SUITE=$(CURDIR)/$(T)/etcd-suite $(call suite,./test/suites/etcdsuite,180m)

linearizability: ## check three or five store servers under faults with etcd's robustness validators; TIME=30m (default 10m) SEED=n
	@mkdir -p $(T)/linearizability
	@$(call suite,./test/suites/linearizability,24h,-run '^TestLong$$' -time $(or $(TIME),10m) -seed $(or $(SEED),0) -keep $(CURDIR)/$(T)/linearizability)

# CUTS=300 sets the number of power cuts, and SEED=N replays a run.
CUTS ?= 100
backup-destinations: deps ## back up with restic to MinIO, OpenSSH and a directory, also when they are full; needs micromamba
	@$(call suite,./features/backup/destination,15m)

ceph-test: deps ## test volumes and the blocklist on a Ceph cluster on loopback, with librbd and ceph-fuse; RUN=pattern
	@$(call suite,./features/ceph ./features/ceph/peer,30m,-p 1 -run '$(RUN)')

powercuts: ## check that simulated power cuts under load lose no acknowledged write; CUTS=100 SEED=n
	@RAFTFSM_CUTS=$(CUTS) RAFTFSM_SEED=$(or $(SEED),$$SRANDOM) $(call suite,./raftfsm,60m,-run '^TestPowerCut')
	@grep -h -E 'acknowledged over|seed' $(T)/logs/powercuts.log

fencing-model: ## check the fencing lease protocol under simulated faults; SCHEDULES=100000 SEED=n
	@TRIPOD_TEST_SEED=$(SEED) $(call suite,./api/fencing,24h,-run '^TestModel_' -schedules $(or $(SCHEDULES),100000))

# FACTOR multiplies the numbers of clients and objects that the unit tests use.
FACTOR ?= 4
overload: ## test the API server with stalled watches, watch storms and unpaginated lists, and starved peers with 300 nodes; FACTOR=4 PHASE=3m
	@TRIPOD_OVERLOAD_FACTOR=$(FACTOR) $(call suite,./controlplane/apiserver,30m,-run 'HurtNobody|AtOnce')
	@.ci/gotest overload-nodes go test ./test/suites/overload -count=1 -vet=off -v -timeout 60m -nodes 300 -phase $(or $(PHASE),3m)
	@grep -h -E 'watches|lists' $(T)/logs/overload.log

memory-limit: ## flood a peer that has 1 GiB of memory with objects, restart it and delete them
	@TRIPOD_MEMORY_LIMIT=1 $(call suite,./test/suites/memorylimit,60m)

PROPERTIES = $(addprefix ./,$(sort $(shell grep -rl --include='*_test.go' '^func TestProperty_' */ | xargs dirname)))
properties: deps ## run each property with more inputs; ROUNDS=2 or TIME=20m; SEED=n RUN=pattern PROPERTIES=./features/restore
	@TRIPOD_PROPERTY_ROUNDS=$(or $(ROUNDS),2) TRIPOD_PROPERTY_TIME=$(TIME) TRIPOD_TEST_SEED=$(or $(SEED),1000) \
	  $(call suite,$(PROPERTIES),24h,-p 2 -run '^TestProperty_.*($(RUN))')
	@grep -h -E 'property: [0-9]+ cases' $(T)/logs/$@.log

FUZZTIME ?= 2m
FUZZ = $(sort $(shell grep -rl --include='*_test.go' '^func Fuzz' */ | xargs dirname))
fuzz: ## each fuzz target of the store and the parsers in turn, for FUZZTIME (2m); FUZZ=./features/supply/oci
	@.ci/fuzz $(FUZZTIME) $(FUZZ)

##@ Suites on the fleet of `make up`

e2e: test-fleet ## end-to-end tests on the fleet; SHORT=1: the tests in test/suites/e2e/short.txt; SLICE=1/3: a third of the others; RUN=pattern
	@pattern=$(if $(IS_SHORT),$$(test/suites/e2e/short-pattern),$(if $(SLICE),$$(.ci/e2e-slice '$(SLICE)'),'$(RUN)')); \
	  $(call fleet_suite,./test/suites/e2e $(if $(IS_SHORT)$(SLICE)$(RUN),,./test/bench/node -p 1),60m,-run "$$pattern")

benchnode-test: test-fleet ## a short run of the node benchmark, which a whole `make e2e` includes
	@$(call suite,./test/bench/node,30m)

# The default is a node's pod limit. `make e2e` uses fewer.
CLAIMS ?= 110
claims: test-fleet ## create and delete pods with PVCs on one host and check for leaks; CLAIMS=110
	@CLAIMS=$(CLAIMS) $(call suite,./test/suites/e2e,120m,-run '^TestPVCChurn_NoLeaks$$')
	@grep -h -E 'round [0-9]' $(T)/logs/claims.log

RUNTIMES ?= 1.7 2
runtimes: test-fleet ## upgrade a host to containerd 1.7 and 2 under running pods; test user namespaces and checkpoints; RUNTIMES='1.7 2'
	@for v in $(RUNTIMES); do test/fleet/runtime build $$v >/dev/null; done
	@RUNTIMES='$(RUNTIMES)' $(call suite,./test/suites/e2e,45m,-run '^TestContainerd_FeaturesByVersion$$')

examples-test: export IMAGE_SOURCE ?= packages,registry
examples-test: test-fleet examples ## install, test and remove the example packages on the fleet
	@$(call suite,./test/suites/examples,30m)

# Upstream's tests get their Kubernetes version from linker flags.
conformance-build: deps
	@mkdir -p $(T)/bin
	@echo "building Kubernetes' conformance tests $(KUBE) (a first build takes about 5 minutes on 2 cores)"
	@go build -ldflags '-s -w' -o $(T)/bin/ github.com/onsi/ginkgo/v2/ginkgo
	@$(LESS_GC) go test -c -vet=off -ldflags '-s -w $(foreach p,k8s.io/component-base/version k8s.io/client-go/pkg/version,-X $(p).gitVersion=$(KUBE) \
	  -X $(p).gitMajor=$(word 1,$(subst ., ,$(KUBE:v%=%))) -X $(p).gitMinor=$(word 2,$(subst ., ,$(KUBE:v%=%))))' -o $(T)/bin/e2e.test k8s.io/kubernetes/test/e2e
	@packaging/images/build $(T)/images/conformance conformance

CONFORMANCE = go run ./test/suites/conformance -bin $(T)/bin -kubectl $(T)/bin/kubectl -images $(T)/images/conformance

# FOCUS='\[sig-apps\]' SKIP=… choose, RESUME=1 runs only what failed or did not run last time, PROCS=4 tests at a time.
conformance: test-fleet conformance-build ## Kubernetes' conformance tests; FOCUS=… SKIP=… RESUME=1 KILL=2m; summary and junit in .tripod/conformance
	@$(CONFORMANCE) -out $(T)/conformance -focus '$(FOCUS)' -skip '$(SKIP)' -procs $(or $(PROCS),4) $(if $(RESUME),-resume) $(if $(KILL),-kill $(KILL))

conformance-quick: test-fleet conformance-build ## some conformance tests of every SIG, in a few minutes
	@$(CONFORMANCE) -out $(T)/conformance-quick -quick

upstream: test-fleet conformance-build ## upstream e2e tests beyond conformance, by default apps, auth and api-machinery; FOCUS SKIP RESUME PROCS as for conformance; ROUTED=1: behind a BGP router
	@$(if $(ROUTED),test/fleet/routed) $(CONFORMANCE) -out $(T)/upstream -others -focus '$(or $(FOCUS),\[sig-(apps|auth|api-machinery)\])' -skip '$(SKIP)' -procs $(or $(PROCS),4) $(if $(RESUME),-resume)

upstream-node: test-fleet conformance-build ## upstream e2e_node tests that need no kubelet process, on host 1; FOCUS SKIP RESUME PROCS as for conformance
	@mkdir -p $(T)/images/conformance/node && cp $(T)/bin/ginkgo $(T)/images/conformance/node/
	@go test -c -vet=off -ldflags '-s -w' -o $(T)/images/conformance/node/ k8s.io/kubernetes/test/e2e_node
	@$(CONFORMANCE) -out $(T)/upstream-node -others -node -focus '$(FOCUS)' -skip '$(SKIP)' -procs $(or $(PROCS),4) $(if $(RESUME),-resume)

##@ Suites on a fleet of their own

lifecycle-test: repo images bundle released-packages ## one cluster from the last release through an upgrade, the short e2e tests, fencing, recovery and a restore; RUN=step
	@$(call suite,./test/suites/lifecycle,60m,-run '/($(RUN))')

testbed-test: repo images ## test the testbed that the other suites are built on
	@$(call suite,./test/harness/testbed,30m)

upgrade: check-history repo images ## test a rolling upgrade from each release under write load; RELEASE=commit
	@$(call suite,./test/suites/upgrade,135m,-run '^TestUpgrade_UnderWrites$$')
	@grep -h 'longest time' $(T)/logs/upgrade.log

upgrade-rollback: check-history repo images bundle ## test mixed versions and a rollback to the last release under write load
	@$(call suite,./test/suites/upgrade,45m,-run '^TestUpgrade_RunsMixedAndRollsBack$$')

minor-upgrade-test: repo images ## move a cluster from an emulated Kubernetes 1.36 to 1.37 under load; RUN=step
	@$(call suite,./test/suites/upgrade,60m,-run '^TestMinorUpgrade_UnderLoad$$/($(RUN))')

upgrade-flat: check-history bundle ## test `controld upgrade` from 5edfa3c and its flat repository
	@$(call suite,./test/suites/upgrade,45m,-run '^TestUpgrade_FromFlatBundle$$')

print_figures = sed -n 's/.*figure: /figure: /p' $(T)/logs/$@.log
site: check-history bundle ## test air-gapped installation, the supply, applications and upgrades on a separate fleet; EARLIER=commit; SHORT=1: no kills or reboots
	@$(call suite,./test/suites/site,90m,-skip '^Test(Pages|Readme)_' $(if $(IS_SHORT),-short))
	@$(print_figures)

docs-test: check-history bundle ## run the commands of the quick start, installation, backup and upgrade pages on fleets; removes the fleet of `make up`
	@$(call suite,./test/suites/site,60m,-run '^TestPages_')

readme-test: deb ## run the README's installation on bare hosts; RELEASE=trixie; SHORT=1: two hosts, without Prometheus
	@$(if $(RELEASE),FLEET_RELEASE=$(RELEASE)) $(call suite,./test/suites/site,45m,-run '^TestReadme_' $(if $(IS_SHORT),-short))

updates-test: bundle ## test an update bundle that is built from a site's inventory
	@$(call suite,./test/suites/updates,30m)
	@$(print_figures)

automation-test: bundle ## run the manual's Ansible playbook twice
	@$(call suite,./test/suites/automation,60m,-bundle "$(BUNDLE_DIR)/tripod-$$(dpkg-deb --field $(T)/deb/controld_*.deb Version)-$(ARCH).tar")

releases-test: deb images ## test a cluster of Debian 12 and 13 hosts; SHORT=1: without the upgrade of a host from 12 to 13
	@$(call suite,./test/suites/releases,60m,$(if $(IS_SHORT),-short))

hosts-test: repo images ## test hosts with several networks, a proxy, a changed address or a cloned disk
	@$(call suite,./test/suites/hosts,40m)

monitoring-test: repo images ## check alerts and dashboards with Prometheus through a rolling restart; CHART=directory of kube-prometheus-stack; RUN=step
	@$(call suite,./test/suites/monitoring,30m,-run '/($(RUN))')

import-test: repo images ## move an application from upstream's control plane with `controld import`; RUN=steps
	@$(call suite,./test/suites/clusterimport,60m,-run '/($(RUN))')

doctor-test: repo images ## inject faults that `controld doctor` must name; RUN=subtest pattern
	@$(call suite,./test/suites/doctor,40m,-run '/($(RUN))')

site-move-test: repo images ## move a site with PostgreSQL to other addresses; RUN=pattern; SHORT=1: one move
	@$(call suite,./test/suites/readdress,70m,-failfast -run '$(RUN)' $(if $(IS_SHORT),-short))

site-backup-test: repo images bundle ## back up to a directory, S3 and SFTP under faults, and restore a PVC, a namespace and a site with PostgreSQL; RUN=step
	@$(call suite,./test/suites/backup,90m,-run '/($(RUN))')

security-test: repo images ## test trust boundaries, security profiles, encryption at rest and a site CA; RUN=pattern; SHORT=1: the access table
	@$(call suite,./test/suites/security,60m,-run '$(if $(IS_SHORT),^TestAccess_,$(RUN))')

requirements-test: repo images ## test five peers, role labels, standalone schedulers, packing, the latency alert and the HPA; RUN=pattern; SHORT=1: the loss of two peers
	@$(call suite,./test/suites/requirements,40m,-run '$(if $(IS_SHORT),^TestFivePeers_,$(RUN))')

autoscaling-test: repo images ## test the autoscaler and power commands on six hosts with simulated BMCs; SHORT=1: two hosts
	@$(call suite,./test/suites/autoscaling,40m,$(if $(IS_SHORT),-short))
	@sed -n 's/.*: measured: //p' $(T)/logs/$@.log

poweroff-test: repo images ## test controld poweroff and the power-on with simulated BMCs
	@$(call suite,./test/suites/poweroff,40m)

ceph-fleet-test: repo images ## set up Ceph on three hosts, and test its volumes under failovers, an upgrade, a restore and a full cluster; RUN=steps
	@$(call suite,./test/suites/ceph,240m,-run '/^($(RUN))' $(if $(RUN),,-skip '/^(guest|upstream)-'))
	@$(print_figures)

ceph-guest-test: ## test the kernel's RBD and CephFS clients, and an OSD on a block device, in two virtual machines; needs two idle CPUs
	@$(MAKE) ceph-fleet-test RUN='enable|guest-'

upstream-ceph: conformance-build ## upstream's storage tests on the class shared, and a sample on replicated in a virtual machine; FOCUS SKIP RESUME PROCS as for conformance
	@$(MAKE) ceph-fleet-test RUN='enable|upstream-'

fencing-test: repo images ## test and time the failover of PostgreSQL, and maintenance with fencing on; RUN=pattern; SHORT=1: one cable cut
	@$(call suite,./test/suites/fencing,100m,-failfast -run '$(RUN)' $(if $(IS_SHORT),-short))
	@sed -n 's/.*: measured: //p' $(T)/logs/$@.log

# A step takes about 10 s; STEPS=5 for a short run.
years: repo images ## simulate eleven years of unattended certificate renewal with an offset clock; STEPS=67 DAYS=60
	@$(call suite,./test/suites/years,24h,-run '^TestYears_' -steps $(or $(STEPS),67) -days $(or $(DAYS),60))

chaos: SCHEDULE ?= $(if $(IS_SHORT),test/suites/chaos/schedules/short.txt)
chaos: repo images ## operator actions and accidents on a fleet of its own, with invariants checked; TIME=30m (default 10m) SEED=n SCHEDULE=file PEERS=5 WORKERS=2 WITH=ceph; SHORT=1: a fixed schedule of two minutes
	$(if $(and $(SCHEDULE),$(TIME)$(SEED)$(PEERS)$(WORKERS)$(WITH)),$(error a schedule file sets the time, seed and hosts: use either SCHEDULE or SHORT, or TIME, SEED, PEERS, WORKERS and WITH))
	@go build -ldflags '-s -w' -o $(T)/bin/chaos ./test/suites/chaos
	@exec $(T)/bin/chaos $(if $(SCHEDULE),-replay '$(SCHEDULE)',-time $(or $(TIME),10m) -seed $(or $(SEED),0) -peers $(or $(PEERS),3) -workers $(or $(WORKERS),1) $(if $(filter ceph,$(WITH)),-ceph))

##@ Suites under emulation

# `make unit` sends packets through the nftables and iptables modes on this machine's kernel, which may lack IPVS.
guest-ipvs: deps ## packets through a ClusterIP and a NodePort in IPVS mode, under QEMU
	@GUEST_FLAGS='-timeout 10m' .ci/gotest $@ test/harness/guest/run ./dataplane/flow -test.v -test.run '^TestFlows$$/ipvs/ipv4/./(a_pod_reaches_a_cluster|node_port_from_outside)'
	@grep -q -e '--- PASS: TestFlows/ipvs/ipv4/' $(T)/logs/$@.log || { echo "$@: no scenario ran: correct the pattern in the Makefile" >&2; exit 1; }

# These tests need the source tree, mkfs or a regular root mount, which the guest lacks. `make unit` runs them.
ON_A_HOST := ^Test(Purge|Reset|PodsHaveVolumes)
guest: repo images ## tests that need a kernel of their own, under QEMU: packet flow in every service mode, noded's reload, volumes
	@GUEST_FLAGS='-timeout 25m' .ci/gotest guest test/harness/guest/run ./dataplane/ipvs,./dataplane/flow,./cmd/noded -test.v -test.skip '$(ON_A_HOST)'
	@GUEST_FLAGS='-timeout 20m' .ci/gotest guest-network test/harness/guest/network ./nodeagent/network -test.v -test.run '^Test(WireGuard|SourceChecks)_'
	@GUEST_FLAGS='-timeout 30m' .ci/gotest guest-volumes test/harness/guest/storage ./nodeagent/volumes/nfs,./nodeagent/volumes/iscsi -test.v -test.run '^TestKernelPods'

guest-storage: deps ## all volume tests that need QEMU: LVM, NFS and iSCSI server failures, online ext4 expansion, SELinux
	@GUEST_FLAGS='-timeout 1h' .ci/gotest guest-storage test/harness/guest/storage ./nodeagent/volumes/nfs,./nodeagent/volumes/iscsi,./features/disks/lvm,./features/disks/images -test.v -test.run 'Kernel|Group|Crash|RealSize|OfOtherPool|HoldsSpaceLock|WithoutZeroing|WithoutLVMCommands|KeepsOpenedVolume'
	@GUEST_FLAGS='-append security=selinux' .ci/gotest guest-selinux test/harness/guest/storage ./nodeagent/volumes/csi -test.v -test.run 'WithTheLabel'
	@GUEST_FLAGS='-timeout 30m' .ci/gotest guest-fencing test/harness/guest/fencing discard

fencing-watchdog: deps ## under QEMU, the watchdog resets a host whose fencing agent hangs, and no other
	@.ci/gotest fencing-watchdog test/harness/guest/fencing watchdog

guest-node: test-fleet ## noded on cgroup v2 with systemd and swap, in a virtual machine that joins the fleet; SHORT=1: eviction and swap
	@$(call suite,./test/suites/guesthost,90m,$(if $(IS_SHORT),-short -run 'Platform|IsEvicted|StayOutOfSwap'))

guest-conformance: test-fleet conformance-build ## the quick conformance set with its pods in the Debian 13 virtual machine
	@test/harness/guest/conformance

arm64: deb ## run the arm64 programs under emulation: init, writes, a restart and a crash
	@$(MAKE) build ARCH=arm64
	@test/suites/arm64/run

##@ Benchmarks

bench: test-fleet ## run the benchmarks, print tables and write .tripod/bench/NAME.json
	@mkdir -p $(T)/bench
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test $(TAGS) -vet=off -p 1 ./test/bench/dataplane ./test/bench/cluster -count=1 -v -run '^TestBench' -timeout 60m

# To run one part: make bench-store PART=puts (puts, reads, watch, embedded, million).
PART ?= .
bench-store: ## benchmark the store against etcd, three processes each; .tripod/bench/store.json
	@mkdir -p $(T)/bench
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test $(TAGS) -vet=off ./test/bench/store -count=1 -v -run '^TestBench/$(PART)' -timeout 30m

bench-api: ## benchmark the Kubernetes API against upstream's control plane, three peers and one; PART=writes (pods, watches, deployment); .tripod/bench/api.json
	@mkdir -p $(T)/bench
	@echo "building upstream's control plane $(KUBE) (a first build takes about 10 minutes on 2 cores)"
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test $(TAGS) -vet=off ./test/bench/api -count=1 -v -run '^TestBench/$(PART)' -timeout 90m

# test/bench/scale/doc.go describes these variables.
SCALE_OPTIONS := SIDES NODES MILLION_NODES PARTS FILL QUIET WINDOW STALL LIMIT APPEND
SCALE_DIR := $(CURDIR)/$(T)/bench
bench-cost: ## count the requests, writes and bytes for each pod and node, in two minutes; NODES=200 CONTROLD=file PROFILES=1; .tripod/bench/cost/scale.json
	@$(MAKE) bench-scale SIDES=cost SCALE_DIR=$(SCALE_DIR)/cost

bench-scale: ## benchmark up to 5000 simulated nodes against upstream, and a million pods; SIDES=tripod NODES=100,1000; .tripod/bench/scale.json
	@mkdir -p $(SCALE_DIR) $(T)/plane
ifneq ($(findstring 5edfa3c,$(SIDES)),)
	@packages=$$(RELEASE=5edfa3c test/tools/released packages) && dpkg-deb -x "$$packages"/controld_*.deb $(T)/plane/release
endif
	@echo "building the control planes (a first build takes about 10 minutes on 2 cores)"
	@TRIPOD_BENCH=$(SCALE_DIR) TRIPOD_BENCH_CONTROLD=$(abspath $(CONTROLD)) TRIPOD_SCALE_RELEASE=$(CURDIR)/$(T)/plane/release/usr/bin/controld \
	  $(foreach v,$(SCALE_OPTIONS),TRIPOD_SCALE_$(v)='$($(v))') $(if $(filter 1,$(PROFILES)),TRIPOD_BENCH_PROFILES=$(SCALE_DIR)/scale-profiles) \
	  go test $(TAGS) -vet=off ./test/bench/scale -count=1 -v -run '^TestBench$$' -timeout 0

bench-scheduling: ## benchmark the scheduler against kube-scheduler, on one API server; PART=growth (plain, spread, …); .tripod/bench/scheduling.json
	@mkdir -p $(T)/bench
	@echo "building kube-scheduler $(KUBE) (a first build takes minutes)"
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test $(TAGS) -vet=off ./test/bench/scheduling -count=1 -v -run '^TestBench/$(PART)' -timeout 120m

bench-node: test-fleet ## benchmark noded against upstream's kubelet and kube-proxy, on two hosts of the fleet; PART=pods (rest, volumes); BASELINE=5edfa3c: against that release instead; .tripod/bench/node.json
	@mkdir -p $(T)/bench $(T)/plane
ifeq ($(BASELINE),)
	@echo "building kubelet and kube-proxy $(KUBE) (a first build takes minutes)"
	@go build -ldflags '-s -w' -o $(T)/plane/ k8s.io/kubernetes/cmd/kubelet k8s.io/kubernetes/cmd/kube-proxy
endif
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench TRIPOD_BENCH_BASELINE=$(BASELINE) go test $(TAGS) -vet=off ./test/bench/node -count=1 -v -run '^TestBench/$(PART)' -timeout 150m

bench-supply: check-history bundle ## benchmark ten 200 MB image pulls from the supply against a single registry, and idle peers with up to 250 nodes
	@$(call suite,./test/suites/site,60m,-run '^TestSite_' -pulls)
	@$(print_figures)

bench-backup: repo ## benchmark a volume's backup against plain restic on one host, with 15 GB of disk; PART=xfs (ext4, 500MiB, xfs-5120MiB); .tripod/bench/backup.json
	@mkdir -p $(T)/bench
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench $(call suite,./test/bench/backup,90m,-failfast -run '^TestBench/$(PART)')
	@$(print_figures)

bench-dataplane: deps ## benchmark service rules against kube-proxy, and network policies; PART=services (policies), MODES=iptables,ipvs, SERVICES=1000; .tripod/bench/PART.json
	@mkdir -p $(T)/bench $(T)/plane
ifneq ($(PART),policies)
	@echo "building kube-proxy $(KUBE) (a first build takes minutes)"
	@go build -ldflags '-s -w' -o $(T)/plane/ k8s.io/kubernetes/cmd/kube-proxy
	@$(if $(findstring ipvs,$(or $(MODES),ipvs)),test/harness/guest/kernel $${GUEST_RELEASE:-bookworm} >/dev/null)
	@$(if $(MODES),TRIPOD_BENCH_MODES=$(MODES)) $(if $(SERVICES),TRIPOD_BENCH_SERVICES=$(SERVICES)) \
		TRIPOD_BENCH=$(CURDIR)/$(T)/bench TRIPOD_BENCH_PEER=$${TRIPOD_BENCH_PEER:-$(CURDIR)/$(T)/plane/kube-proxy} go test $(TAGS) -vet=off ./test/bench/services -count=1 -v -run '^TestBench/$(PART)' -timeout 120m
endif
ifneq ($(PART),services)
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test $(TAGS) -vet=off ./test/bench/policy -count=1 -v -run '^TestBench/$(PART)' -timeout 60m
endif
