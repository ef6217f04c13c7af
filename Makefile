# Entry point for building, testing and trying Tripod. `make help` lists the targets.
# Output goes to .tripod (ignored by git). Caches shared between clones are in $(TRIPOD_CACHE), /var/cache/tripod.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

T := .tripod
FLEET := test/fleet/fleet
export CGO_ENABLED := 0
export GOFLAGS := $(shell cat packaging/goenv/flags)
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
$(if $(shell test -f '$(PGO)' -a -s '$(PGO)' && echo ok),,$(error PGO=$(PGO) is missing or empty: docs/develop/releasing.md shows how to record a profile))
$(if $(filter-out build deb bundle,$(MAKECMDGOALS)),$(error PGO applies only to the targets build, deb and bundle))
endif
WITHOUT_PGO := $(filter-out $(if $(PGO),./cmd/controld),$(PROGRAMS))

# $(call only_goals,TARGETS) is not empty if the command line names no other target.
only_goals = $(if $(filter-out $(1) down clean,$(MAKECMDGOALS)),,1)
# DEPS is the smallest set of packaging/build-deps that serves the targets on the command line.
BUILD_GOALS := build deb repo bundle plugins images examples
DEPS := $(strip $(if $(call only_goals,$(BUILD_GOALS)),build,$(if $(call only_goals,$(BUILD_GOALS) up redeploy),fleet,\
  $(if $(filter deps,$(MAKECMDGOALS)),full,test))))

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

# No target is a file.
.PHONY: $(shell sed -n -E 's/^([a-z0-9-]+):.*/\1/p' Makefile)

##@ Start here

FLEET_OPTIONS = $(if $(SECURITY_PROFILE),FLEET_PROFILE=$(SECURITY_PROFILE)) $(if $(RELEASE),FLEET_RELEASE=$(RELEASE)) \
  $(if $(FAMILIES),FLEET_FAMILIES=$(FAMILIES)) $(if $(PROXY_MODE),FLEET_MODE=$(PROXY_MODE)) $(if $(RUNTIME),FLEET_RUNTIME=$(RUNTIME))
# It is exported, because suites that start a fleet of their own need it too.
export FLEET_OCI_RUNTIME ?= $(OCI_RUNTIME)
up: preflight repo images ## start a three-host test cluster (the fleet) with a demo application; RELEASE=bookworm or trixie; FAMILIES=ipv6 or dual; PROXY_MODE=iptables; RUNTIME=1.7 or 2; OCI_RUNTIME=crun; SECURITY_PROFILE=cis
	@$(FLEET_OPTIONS) test/fleet/up.sh

down: ## remove the fleet, but keep the build output and the caches
	@$(FLEET) down
	@rm -rf $(T)/kubeconfig $(T)/etcd
	@echo "down: the fleet is gone"

check: ## lint and test the changed packages and their importers, without root; BASE=commit
	@.ci/check

test: ## run the unit tests, the compatibility checks and the life of one cluster; FULL=1: also lint, the race detector and all shards; STAGES='unit compat' NO_BUILD=1
	@.ci/all test $(if $(filter-out 0,$(FULL)),ci shards)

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
WORKSTATIONS := $(filter windows macos,$(BUNDLED))
APPLICATIONS := $(filter-out ceph $(WORKSTATIONS),$(BUNDLED))
bundle: check-release deb $(if $(WORKSTATIONS),plugins) ## build the signed air-gap bundle .tripod/tripod-VERSION-ARCH.tar; RELEASE=bookworm,trixie WITH=ceph,ingress,prometheus,windows,macos IMAGE_SOURCE=packages ARCH=arm64 FIPS=1 PGO=file SIGNING_KEY=file
	@extra=$$($(if $(APPLICATIONS),IMAGE_ARCH=$(ARCH) examples/build-packages '$(VERSION)' $(A)/examples '$(APPLICATIONS)')); \
	  BUNDLE_CEPH=$(filter ceph,$(BUNDLED)) BUNDLE_EXTRA="$$extra$(if $(WORKSTATIONS), $$(echo $(T)/plugins/kubectl-tripod-*))" BUNDLE_RELEASES='$(RELEASE)' packaging/build-repo $(A)/deb "$(BUNDLE_DIR)/tripod-$$(dpkg-deb --field $(A)/deb/controld_*.deb Version)-$(ARCH).tar" $(A)/images

plugins: ## cross-compile kubectl with the plugin for Windows and macOS in .tripod/plugins; WITH=windows or macos
	@$(LESS_GC) $(if $(FIPS_MODULE),GOFIPS140=$(FIPS_MODULE)) packaging/build-plugins $(T)/plugins '$(LDFLAGS)' $(or $(WORKSTATIONS),windows macos)

# Refuses an unknown release before the long build.
check-release:
	@for release in $$(tr , ' ' <<<'$(RELEASE)'); do FETCH_RELEASE=$$release packaging/debian-sources --suite >/dev/null; done

images: deps ## build the image archives for the demo and the tests in .tripod/images
	@packaging/images/build $(T)/images $(IMAGES)

examples: deps build ## package an Ingress controller and Prometheus in .tripod/tripod-examples-VERSION-ARCH.tar; VALUES=file
	@examples/build '$(VERSION)' $(T)

docs: ## rewrite the generated parts of the manual: commands, configuration keys, metrics, health warnings and their alerts, benchmark tables and charts
	@go test -tags cluster,system -vet=off -timeout 60m ./test/bench/figure/chart ./test/bench/scalereport ./api/health ./features/siteconfig/sitefile ./test/suites/compat -run '^TestManual_' -update

deps: ## install the Debian packages for building and testing; DEPS=build, fleet, test or full (the default)
	@packaging/build-deps $(DEPS)

# $(call check_choice,VARIABLE,VALUES) stops make if the variable is set to another value.
check_choice = $(if $(filter-out $(2),$($(1))),$(error $(1)=$($(1)) is not valid. Choose one of: $(2)))
preflight:
	$(call check_choice,FAMILIES,ipv4 ipv6 dual)
	$(call check_choice,PROXY_MODE,nftables iptables ipvs none)
	$(call check_choice,RUNTIME,debian 1.7 2)
	$(call check_choice,OCI_RUNTIME,runc crun)
	$(call check_choice,SECURITY_PROFILE,standard cis)
	@.ci/preflight fleet

prefetch: deps
	@$(FLEET_OPTIONS) .ci/prefetch

redeploy: repo images ## upgrade the running fleet's packages to this tree
	@test/fleet/up.sh upgrade

clean: down ## remove the fleet and all build output
	@rm -rf $(T)

##@ More testing

suite: ## run one suite of test/tiers.txt, or list them with their options; NAME=ceph NO_BUILD=1
	@exec test/tools/suite run '$(NAME)'

bench: ## run one benchmark of test/tiers.txt, or list them with their options; NAME=api NO_BUILD=1
	@exec test/tools/suite bench '$(NAME)'

lint: ## run gofmt, go vet and golangci-lint
	@exec test/tools/suite run lint

test-long: ## run one shard of the other suites; SHARD=n
	@.ci/all '$(SHARD)'

release-test: ## run every tier, except for the stages that have already passed; RECORD=file
	@.ci/all test ci shards release

# Hosts get their images when they join, so those of an earlier `make up` lack the test images.
test-fleet: preflight repo images ## start the fleet as `make up` does, with the images and packages that the suites need
	@$(FLEET_OPTIONS) test/fleet/up.sh
	@for host in 1 2 3; do $(FLEET) in $$host sh -euc 'cd /var/lib/noded/images; for file in /srv/images/*.tar; do name=$${file##*/}; \
	  [ $$name = pause.tar ] || [ -e $$name ] || { cp $$file .$$name.part; mv .$$name.part $$name; }; done' </dev/null; done
