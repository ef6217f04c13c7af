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
BUILD := $(LESS_GC) $(if $(FIPS_MODULE),GOFIPS140=$(FIPS_MODULE)) go build

# Versions: 0.1.0~COMMITS for packages, so that a later commit is a later version; +TIME while there is something
# uncommitted. The Kubernetes version is the one that go.mod requires.
COMMITS := $(shell git rev-list --count HEAD 2>/dev/null || echo 0)
DIRTY := $(shell test -z "$$(git status --porcelain 2>/dev/null | head -n 1)" || date +%s)
VERSION := 0.1.0~$(COMMITS)$(if $(DIRTY),+$(DIRTY))$(if $(FIPS_MODULE),+fips)
COMMIT := $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
export SOURCE_DATE_EPOCH := $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
KUBE := $(shell sed -n 's/^[[:space:]]*k8s.io\/kubernetes \(v[0-9.]*\).*/\1/p' go.mod | head -n 1)
# The version in the binaries depends only on the commit, so that an edit does not relink unaffected binaries.
STAMP := $(foreach p,k8s.io/component-base/version k8s.io/client-go/pkg/version,\
  -X $(p).gitVersion=$(KUBE)+tripod.0.1.0-$(COMMITS) -X $(p).gitMajor=$(word 1,$(subst ., ,$(KUBE:v%=%))) \
  -X $(p).gitMinor=$(word 2,$(subst ., ,$(KUBE:v%=%))) -X $(p).gitCommit=$(COMMIT) -X $(p).gitTreeState=$(if $(DIRTY),dirty,clean) \
  -X $(p).buildDate=$(shell date -u -d @$(SOURCE_DATE_EPOCH) +%Y-%m-%dT%H:%M:%SZ))
LDFLAGS := -s -w -X main.version=$(KUBE)+tripod.0.1.0-$(COMMITS) $(STAMP)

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

# System tests build the product in a subprocess or boot hosts. Go's test cache cannot see what they depend on.
SYSTEM_SHORT := $(addprefix ./test/,compat etcdsuite linearizability)
SYSTEM := $(addprefix ./test/,benchapi benchpolicy benchscheduling benchservices benchstore fleet internal/benchscale) $(SYSTEM_SHORT)
# The slowest packages start first. Tests that need the fleet or the guest are not unit tests.
SLOW := ./raftfsm ./announce/services ./netpolicy/rules ./dataplane/flow ./nodeagent/bootstrap ./apiserver
UNIT = $(filter-out $(shell go list $(SYSTEM)),$(shell go list $(SLOW) ./... | grep -v -E '/test/(autoscaling|doctor|poweroff|sitemove|e2e|examples|bench|benchnode|guesthost|site|releases|requirements|hosts|updates|automation|security)(/|$$)|/test/fencing$$|/test/upgrade$$'))

.PHONY: examples examples-test site chaos bench-supply runtimes claims upstream upstream-node conformance conformance-build conformance-quick etcd-suite overload help deps build deb repo bundle images up redeploy down test check vet unit race system guest guest-storage guest-node years upgrade e2e linearizability bench bench-store bench-api bench-scale bench-scheduling bench-node bench-dataplane powercuts fuzz lint clean

help: ## list the targets
	@sed -n -E 's/^([a-z0-9-]+):[^#]*## (.*)/  make \1 \t\2/p' $(MAKEFILE_LIST) | expand -t 18

deps: ## install the Debian packages that building and testing need
	@packaging/build-deps

build: ## build static controld, noded, kubectl, tripod-pack and etcdctl in .tripod/bin
	@mkdir -p $(T)/bin
	@echo "building $(VERSION) (a first build of Kubernetes' API takes about 15 minutes on 2 cores)"
	@$(BUILD) -ldflags '$(LDFLAGS)' -o $(T)/bin/ $(if $(CROSS),$(PROGRAMS),$(WITHOUT_PGO))
	@$(BUILD) -ldflags '-s -w' -o $(T)/bin/etcdctl go.etcd.io/etcd/etcdctl/v3
	@$(if $(CROSS),GOARCH=$(ARCH) $(BUILD) -ldflags '$(LDFLAGS)' -o $(A)/bin/ $(WITHOUT_PGO))
	@$(if $(PGO),$(if $(CROSS),GOARCH=$(ARCH)) $(BUILD) -pgo='$(PGO)' -ldflags '$(LDFLAGS)' -o $(A)/bin/ ./cmd/controld)

deb: deps build ## build the Debian packages in .tripod/deb
	@IMAGE_ARCH=$(ARCH) images/build $(A)/images pause web
	@packaging/build-debs '$(VERSION)' $(A)/bin $(A)/deb $(ARCH)

repo: deb ## build a signed apt repository of the packages and their dependencies in .tripod/repo
	@packaging/build-repo $(T)/deb $(T)/repo

# The bundle takes its version from the packages, which are not rebuilt for changes that do not affect them.
BUNDLE_DIR := $(T)
bundle: check-release deb ## build the signed air-gap bundle .tripod/tripod-VERSION-ARCH.tar; RELEASE=bookworm,trixie WITH=ingress,prometheus IMAGE_SOURCE=packages ARCH=arm64 FIPS=1 PGO=file SIGNING_KEY=file
	@extra=$$($(if $(WITH),IMAGE_ARCH=$(ARCH) examples/build-packages '$(VERSION)' $(A)/examples '$(WITH)')); \
	  BUNDLE_EXTRA=$$extra BUNDLE_RELEASES='$(RELEASE)' packaging/build-repo $(A)/deb "$(BUNDLE_DIR)/tripod-$$(dpkg-deb --field $(A)/deb/controld_*.deb Version)-$(ARCH).tar" $(A)/images

# Refuses an unknown release before the long build.
.PHONY: check-release
check-release:
	@for release in $$(tr , ' ' <<<'$(RELEASE)'); do FETCH_RELEASE=$$release packaging/debian-sources --suite >/dev/null; done

images: deps ## build the image archives for the demo and the tests in .tripod/images
	@images/build $(T)/images

examples: deps build ## package an Ingress controller and Prometheus in .tripod/tripod-examples-VERSION-ARCH.tar; VALUES=file
	@examples/build '$(VERSION)' $(T)

examples-test: export IMAGE_SOURCE ?= packages,registry
examples-test: up examples ## install, test and remove the example packages on the fleet
	@.ci/gotest examples go test ./test/examples -count=1 -v -timeout 30m || { $(FLEET) collect $(T)/logs/fleet; exit 1; }

up: repo images ## start a three-host test cluster (the fleet) with a demo application; RELEASE=bookworm or trixie; FAMILIES=ipv6 or dual; PROXY_MODE=iptables; RUNTIME=1.7 or 2; SECURITY_PROFILE=cis
	@$(if $(SECURITY_PROFILE),FLEET_PROFILE=$(SECURITY_PROFILE)) $(if $(RELEASE),FLEET_RELEASE=$(RELEASE)) $(if $(FAMILIES),FLEET_FAMILIES=$(FAMILIES)) $(if $(PROXY_MODE),FLEET_MODE=$(PROXY_MODE)) $(if $(RUNTIME),FLEET_RUNTIME=$(RUNTIME)) test/fleet/up.sh

redeploy: repo images ## upgrade the running fleet's packages to this tree
	@test/fleet/up.sh upgrade

down: ## remove the fleet and everything else that `make up` created on this machine
	@$(FLEET) down
	@rm -rf $(T)/kubeconfig $(T)/etcd
	@echo "down: the fleet is gone"

.PHONY: docs docs-test
docs: ## rewrite the generated parts of the manual: commands, configuration keys, metrics, health warnings and their alerts, benchmark tables and charts
	@go test -vet=off -timeout 60m ./test/figure/chart ./test/internal/scalereport ./internal/health ./test/compat -run '^TestManual_' -update

vet: ## go vet
	@.ci/gotest vet go vet ./...

unit: deps ## unit tests, including those that need root for network namespaces; WITHOUT_RACE=1: omit the packages that `make race` covers
	@.ci/gotest unit go test -p 4 -vet=off -timeout 30m $(filter-out $(if $(WITHOUT_RACE),$(shell go list $(RACE))),$(UNIT))

# The race detector needs cgo, so these packages and their dependencies are compiled a second time.
RACE := ./raftfsm ./store ./apiserver/objects ./scheduling ./scheduling/cluster ./scheduling/engine ./dataplane ./dataplane/kube \
  ./nodeagent $(addprefix ./nodeagent/,node peers probes status)
race: deps ## unit tests of the most concurrent packages under Go's race detector; RACE=packages
	@CGO_ENABLED=1 $(LESS_GC) go list -race -export $(RACE) >/dev/null
	@CGO_ENABLED=1 .ci/gotest race go test -race -p 2 -vet=off -timeout 30m $(RACE)

system: deps build ## tests that start the product's processes or boot hosts: etcd's suite, linearizability, short runs of the benchmarks; SHORT=1: without the benchmarks and test/fleet
	@.ci/gotest system go test -p 2 -count=1 -vet=off -timeout 30m $(if $(filter-out 0,$(SHORT)),$(SYSTEM_SHORT),$(SYSTEM))
	@.ci/gotest examples-build go test ./test/examples -count=1 -vet=off -run '^TestBuild'

check: deps ## for daily work: vet, lint and the unit tests of changed packages and their importers; BASE=commit
	@.ci/check $(UNIT)

# These tests need the source tree, mkfs or a regular root mount, which the guest lacks. `make unit` runs them.
ON_A_HOST := ^Test(Purge|Reset|PodsHaveVolumes)
guest: repo images ## tests that need a kernel of their own, under QEMU: packet flow in every service mode, noded's reload, volumes
	@GUEST_FLAGS='-timeout 25m' .ci/gotest guest test/guest/run ./dataplane/ipvs,./dataplane/flow,./cmd/noded -test.v -test.skip '$(ON_A_HOST)'
	@GUEST_FLAGS='-timeout 20m' .ci/gotest guest-network test/guest/network ./nodeagent/network -test.v -test.run '^Test(WireGuard|SourceChecks)_'
	@GUEST_FLAGS='-timeout 30m' .ci/gotest guest-volumes test/guest/storage ./nodeagent/volumes/nfs,./nodeagent/volumes/iscsi -test.v -test.run '^TestKernelPods'

guest-storage: deps ## all volume tests that need QEMU: LVM, NFS and iSCSI server failures, online ext4 expansion, SELinux
	@GUEST_FLAGS='-timeout 1h' .ci/gotest guest-storage test/guest/storage ./nodeagent/volumes/nfs,./nodeagent/volumes/iscsi,./disks/lvm,./disks/images -test.v -test.run 'Kernel|Group|Crash|RealSize'
	@GUEST_FLAGS='-append security=selinux' .ci/gotest guest-selinux test/guest/storage ./nodeagent/volumes/csi -test.v -test.run 'WithTheLabel'
	@GUEST_FLAGS='-timeout 30m' .ci/gotest guest-fencing test/guest/fencing discard

.PHONY: fencing-watchdog
fencing-watchdog: deps ## under QEMU, the watchdog resets a host whose fencing agent hangs, and no other
	@.ci/gotest fencing-watchdog test/guest/fencing watchdog

guest-node: up ## noded on cgroup v2 with systemd and swap, in a virtual machine that joins the fleet; SHORT=1: eviction and swap
	@.ci/gotest guest-node go test ./test/guesthost -count=1 -v -timeout 90m $(if $(SHORT),-short -run 'Platform|IsEvicted|StayOutOfSwap')

.PHONY: guest-conformance arm64
guest-conformance: up conformance-build ## the quick conformance set with its pods in the Debian 13 virtual machine
	@test/guest/conformance

arm64: deb ## run the arm64 programs under emulation: init, writes, a restart and a crash
	@$(MAKE) build ARCH=arm64
	@test/arm64/run

e2e: up ## end-to-end tests on the fleet; SHORT=1: the tests in test/e2e/short.txt
	@pattern=$(if $(filter-out 0,$(SHORT)),$$(test/e2e/short-pattern)); \
	  .ci/gotest e2e go test -p 1 ./test/e2e/... $(if $(filter-out 0,$(SHORT)),,./test/benchnode) -run "$$pattern" -count=1 -v -timeout 60m || { $(FLEET) collect $(T)/logs/fleet; exit 1; }

# The default is a node's pod limit. `make e2e` uses fewer.
CLAIMS ?= 110
claims: up ## create and delete pods with PVCs on one host and check for leaks; CLAIMS=110
	@CLAIMS=$(CLAIMS) .ci/gotest claims go test ./test/e2e -count=1 -v -run '^TestPVCChurn_NoLeaks$$' -timeout 120m || { $(FLEET) collect $(T)/logs/fleet; exit 1; }
	@grep -h -E 'round [0-9]' $(T)/logs/claims.log

RUNTIMES ?= 1.7 2
runtimes: up ## upgrade a host to containerd 1.7 and 2 under running pods; test user namespaces and checkpoints; RUNTIMES='1.7 2'
	@for v in $(RUNTIMES); do test/fleet/runtime build $$v >/dev/null; done
	@RUNTIMES='$(RUNTIMES)' .ci/gotest runtimes go test ./test/e2e -count=1 -v -run '^TestContainerd_FeaturesByVersion$$' -timeout 45m || { $(FLEET) collect $(T)/logs/fleet; exit 1; }

# A step takes about 10 s; STEPS=5 for a short run.
years: repo images ## simulate eleven years of unattended certificate renewal with an offset clock; STEPS=67 DAYS=60
	@.ci/gotest years test/years/run -steps $(or $(STEPS),67) -days $(or $(DAYS),60)

upgrade: repo images ## test a rolling upgrade from each release under write load, on a separate fleet; RELEASE=commit
	@test/upgrade/run

.PHONY: upgrade-flat
upgrade-flat: bundle ## test `controld upgrade` from 5edfa3c and its flat repository, on a separate fleet
	@test/upgrade/from-flat-bundle

site: bundle ## test air-gapped installation, the supply, applications and upgrades on a separate fleet; EARLIER=commit; SHORT=1: no kills or reboots
	@test/site/run $(if $(SHORT),-short)

docs-test: bundle ## run the commands of the quick start, installation, backup and upgrade pages on fleets; removes the fleet of `make up`
	@test/site/run pages

.PHONY: readme-test releases-test hosts-test security-test updates-test automation-test
readme-test: deb ## run the README's installation on bare hosts, on a separate fleet; RELEASE=trixie; SHORT=1: two hosts, without Prometheus
	@$(if $(RELEASE),FLEET_RELEASE=$(RELEASE)) test/site/run-readme $(if $(SHORT),-short)

releases-test: deb images ## test a cluster of Debian 12 and 13 hosts, on a separate fleet; SHORT=1: without the upgrade of a host from 12 to 13
	@test/releases/run $(if $(SHORT),-short)

hosts-test: repo images ## test hosts with several networks, a proxy, a changed address or a cloned disk, on a separate fleet
	@test/hosts/run

.PHONY: doctor-test site-move-test
doctor-test: repo images ## inject faults that `controld doctor` must name, on a separate fleet; RUN=subtest pattern
	@test/doctor/run -run '/($(RUN))'

site-move-test: repo images ## move a site with PostgreSQL to other addresses, on a separate fleet; RUN=pattern; SHORT=1: one move
	@test/sitemove/run -run '$(RUN)' $(if $(filter-out 0,$(SHORT)),-short)

security-test: repo images ## test trust boundaries, security profiles, encryption at rest and a site CA, on a separate fleet; RUN=pattern; SHORT=1: the access table
	@test/security/run -run '$(if $(SHORT),^TestAccess_,$(RUN))'

.PHONY: requirements-test
requirements-test: repo images ## test five peers, role labels, standalone schedulers, packing, the latency alert and the HPA, on a separate fleet; RUN=pattern; SHORT=1: the loss of two peers
	@test/requirements/run -run '$(if $(SHORT),^TestFivePeers_,$(RUN))'

.PHONY: autoscaling-test
autoscaling-test: repo images ## test the autoscaler and power commands on six hosts with simulated BMCs, on a separate fleet; SHORT=1: two hosts
	@test/autoscaling/run $(if $(filter-out 0,$(SHORT)),-short)

.PHONY: poweroff-test
poweroff-test: repo images ## test controld poweroff and the power-on with simulated BMCs, on a separate fleet
	@test/poweroff/run

.PHONY: fencing-test
fencing-test: repo images ## test and time the failover of PostgreSQL, and maintenance with fencing on, on a separate fleet; RUN=pattern; SHORT=1: one cable cut
	@test/fencing/run -run '$(RUN)' $(if $(filter-out 0,$(SHORT)),-short)

updates-test: bundle ## test an update bundle that is built from a site's inventory, on a separate fleet
	@test/updates/run

automation-test: bundle ## run the manual's Ansible playbook twice, on a separate fleet
	@test/automation/run "$(BUNDLE_DIR)/tripod-$$(dpkg-deb --field $(T)/deb/controld_*.deb Version)-$(ARCH).tar"

chaos: SCHEDULE ?= $(if $(filter-out 0,$(SHORT)),test/chaos/schedules/short.txt)
chaos: repo images ## operator actions and accidents on a fleet of its own, with invariants checked; TIME=30m (default 10m) SEED=n SCHEDULE=file PEERS=5 WORKERS=2; SHORT=1: a fixed schedule of two minutes
	$(if $(and $(SCHEDULE),$(TIME)$(SEED)$(PEERS)$(WORKERS)),$(error a schedule file sets the time, seed and hosts: use either SCHEDULE or SHORT, or TIME, SEED, PEERS and WORKERS))
	@test/chaos/run $(if $(SCHEDULE),-replay '$(SCHEDULE)',-time $(or $(TIME),10m) -seed $(or $(SEED),0) -peers $(or $(PEERS),3) -workers $(or $(WORKERS),1))

test: deps ## everything that CI runs, with the time of each stage; FULL=1: also the long stages; SERIAL=1: one stage at a time
	@.ci/all

# Upstream's tests get their Kubernetes version from linker flags.
conformance-build: deps
	@mkdir -p $(T)/bin
	@echo "building Kubernetes' conformance tests $(KUBE) (a first build takes about 5 minutes on 2 cores)"
	@go build -ldflags '-s -w' -o $(T)/bin/ github.com/onsi/ginkgo/v2/ginkgo
	@$(LESS_GC) go test -c -vet=off -ldflags '-s -w $(foreach p,k8s.io/component-base/version k8s.io/client-go/pkg/version,-X $(p).gitVersion=$(KUBE) \
	  -X $(p).gitMajor=$(word 1,$(subst ., ,$(KUBE:v%=%))) -X $(p).gitMinor=$(word 2,$(subst ., ,$(KUBE:v%=%))))' -o $(T)/bin/e2e.test k8s.io/kubernetes/test/e2e
	@images/build $(T)/images/conformance conformance

CONFORMANCE = go run ./test/conformance -bin $(T)/bin -kubectl $(T)/bin/kubectl -images $(T)/images/conformance

# FOCUS='\[sig-apps\]' SKIP=… choose, RESUME=1 runs only what failed or did not run last time, PROCS=4 tests at a time.
conformance: up conformance-build ## Kubernetes' conformance tests; FOCUS=… SKIP=… RESUME=1 KILL=2m; summary and junit in .tripod/conformance
	@$(CONFORMANCE) -out $(T)/conformance -focus '$(FOCUS)' -skip '$(SKIP)' -procs $(or $(PROCS),4) $(if $(RESUME),-resume) $(if $(KILL),-kill $(KILL))

upstream: up conformance-build ## upstream e2e tests beyond conformance, by default apps, auth and api-machinery; FOCUS SKIP RESUME PROCS as for conformance; ROUTED=1: behind a BGP router
	@$(if $(ROUTED),test/fleet/routed) $(CONFORMANCE) -out $(T)/upstream -others -focus '$(or $(FOCUS),\[sig-(apps|auth|api-machinery)\])' -skip '$(SKIP)' -procs $(or $(PROCS),4) $(if $(RESUME),-resume)

upstream-node: up conformance-build ## upstream e2e_node tests that need no kubelet process, on host 1; FOCUS SKIP RESUME PROCS as for conformance
	@mkdir -p $(T)/images/conformance/node && cp $(T)/bin/ginkgo $(T)/images/conformance/node/
	@go test -c -vet=off -ldflags '-s -w' -o $(T)/images/conformance/node/ k8s.io/kubernetes/test/e2e_node
	@$(CONFORMANCE) -out $(T)/upstream-node -others -node -focus '$(FOCUS)' -skip '$(SKIP)' -procs $(or $(PROCS),4) $(if $(RESUME),-resume)

conformance-quick: up conformance-build ## some conformance tests of every SIG, in a few minutes
	@$(CONFORMANCE) -out $(T)/conformance-quick -quick

linearizability: ## check three or five store servers under faults with etcd's robustness validators; TIME=30m (default 10m) SEED=n
	@mkdir -p $(T)/linearizability
	@go test ./test/linearizability -run '^TestLong$$' -count=1 -v -timeout 24h -time $(or $(TIME),10m) -seed $(or $(SEED),0) -keep $(CURDIR)/$(T)/linearizability

.PHONY: fencing-model
fencing-model: ## check the fencing lease protocol under simulated faults; SCHEDULES=100000 SEED=n
	@TRIPOD_TEST_SEED=$(SEED) go test ./internal/fencing -count=1 -v -timeout 24h -run '^TestModel_' -schedules $(or $(SCHEDULES),100000)

# FACTOR multiplies the numbers of clients and objects that the unit tests use.
FACTOR ?= 4
overload: ## test the API server with stalled watches, watch storms and unpaginated lists, and starved peers with 300 nodes; PHASE=3m
	@TRIPOD_OVERLOAD_FACTOR=$(FACTOR) .ci/gotest overload go test ./apiserver -count=1 -v -run 'HurtNobody|AtOnce' -timeout 30m
	@.ci/gotest overload-nodes go test ./test/internal/overload -count=1 -vet=off -v -timeout 60m -nodes 300 -phase $(or $(PHASE),3m)
	@grep -h -E 'watches|lists' $(T)/logs/overload.log

.PHONY: memory-limit
memory-limit: ## flood a peer that has 1 GiB of memory with objects, restart it and delete them
	@TRIPOD_MEMORY_LIMIT=1 .ci/gotest memory-limit go test ./test/internal/memorylimit -count=1 -vet=off -v -timeout 60m

etcd-suite: deps ## run etcd's tests against the store through an etcd-compatible server; output in .tripod/etcd-suite
	@rm -rf $(T)/etcd-suite && mkdir -p $(T)/etcd-suite
	@TRIPOD_ETCD_SUITE=$(CURDIR)/$(T)/etcd-suite go test ./test/etcdsuite -count=1 -v -timeout 180m

bench: up ## run the benchmarks, print tables and write .tripod/bench/NAME.json
	@mkdir -p $(T)/bench
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test -p 1 $$(go list ./... | grep '/bench$$') -count=1 -v -run '^TestBench' -timeout 60m

# To run one part: make bench-store PART=puts (puts, reads, watch, embedded, million).
PART ?= .
bench-store: ## benchmark the store against etcd, three processes each; .tripod/bench/store.json
	@mkdir -p $(T)/bench
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test ./test/benchstore -count=1 -v -run '^TestBench/$(PART)' -timeout 30m

bench-api: ## benchmark the Kubernetes API against upstream's control plane, three peers and one; PART=writes (pods, watches, deployment); .tripod/bench/api.json
	@mkdir -p $(T)/bench
	@echo "building upstream's control plane $(KUBE) (a first build takes about 10 minutes on 2 cores)"
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test ./test/benchapi -count=1 -v -run '^TestBench/$(PART)' -timeout 90m

# test/internal/benchscale/doc.go describes these variables.
SCALE_OPTIONS := SIDES NODES MILLION_NODES PARTS FILL WINDOW STALL LIMIT APPEND
bench-scale: ## benchmark up to 5000 simulated nodes against the last release and upstream, and a million pods; SIDES=tripod NODES=100,1000; .tripod/bench/scale.json
	@mkdir -p $(T)/bench $(T)/plane
ifneq ($(findstring 5edfa3c,$(or $(SIDES),5edfa3c)),)
	@packages=$$(RELEASE=5edfa3c test/upgrade/released packages) && dpkg-deb -x "$$packages"/controld_*.deb $(T)/plane/release
endif
	@echo "building the control planes (a first build takes about 10 minutes on 2 cores)"
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench TRIPOD_SCALE_RELEASE=$(CURDIR)/$(T)/plane/release/usr/bin/controld \
	  $(foreach v,$(SCALE_OPTIONS),TRIPOD_SCALE_$(v)='$($(v))') $(if $(filter 1,$(PROFILES)),TRIPOD_BENCH_PROFILES=$(CURDIR)/$(T)/bench/scale-profiles) \
	  go test ./test/internal/benchscale -count=1 -vet=off -v -run '^TestBench$$' -timeout 0

bench-scheduling: ## benchmark the scheduler against kube-scheduler, on one API server; PART=growth (plain, spread, …); .tripod/bench/scheduling.json
	@mkdir -p $(T)/bench
	@echo "building kube-scheduler $(KUBE) (a first build takes minutes)"
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test ./test/benchscheduling -count=1 -v -run '^TestBench/$(PART)' -timeout 120m

bench-node: up ## benchmark noded against upstream's kubelet and kube-proxy, on two hosts of the fleet; PART=pods (rest, volumes); .tripod/bench/node.json
	@mkdir -p $(T)/bench $(T)/plane
	@echo "building kubelet and kube-proxy $(KUBE) (a first build takes minutes)"
	@go build -ldflags '-s -w' -o $(T)/plane/ k8s.io/kubernetes/cmd/kubelet k8s.io/kubernetes/cmd/kube-proxy
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test ./test/benchnode -count=1 -v -run '^TestBench/$(PART)' -timeout 150m

bench-supply: bundle ## benchmark ten 200 MB image pulls from the supply against a single registry, and idle peers with up to 250 nodes
	@test/site/run -pulls

bench-dataplane: deps ## benchmark service rules against kube-proxy, and network policies; PART=services (policies), MODES=iptables,ipvs, SERVICES=1000; .tripod/bench/PART.json
	@mkdir -p $(T)/bench $(T)/plane
ifneq ($(PART),policies)
	@echo "building kube-proxy $(KUBE) (a first build takes minutes)"
	@go build -ldflags '-s -w' -o $(T)/plane/ k8s.io/kubernetes/cmd/kube-proxy
	@$(if $(findstring ipvs,$(or $(MODES),ipvs)),test/guest/kernel $${GUEST_RELEASE:-bookworm} >/dev/null)
	@$(if $(MODES),TRIPOD_BENCH_MODES=$(MODES)) $(if $(SERVICES),TRIPOD_BENCH_SERVICES=$(SERVICES)) \
		TRIPOD_BENCH=$(CURDIR)/$(T)/bench TRIPOD_BENCH_PEER=$${TRIPOD_BENCH_PEER:-$(CURDIR)/$(T)/plane/kube-proxy} go test ./test/benchservices -count=1 -v -run '^TestBench/$(PART)' -timeout 120m
endif
ifneq ($(PART),services)
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test ./test/benchpolicy -count=1 -v -run '^TestBench/$(PART)' -timeout 60m
endif

# CUTS=300 sets the number of power cuts, and SEED=N replays a run.
CUTS ?= 100
powercuts: ## check that simulated power cuts under load lose no acknowledged write
	@RAFTFSM_CUTS=$(CUTS) RAFTFSM_SEED=$(or $(SEED),$$SRANDOM) .ci/gotest powercuts go test ./raftfsm -count=1 -v -run '^TestPowerCut' -timeout 60m
	@grep -h -E 'acknowledged over|seed' $(T)/logs/powercuts.log

FUZZTIME ?= 2m
FUZZ := ./store ./raftfsm ./etcdapi $(wildcard ./backup ./backup/*) ./supply/archive ./internal/updatebundle ./supply/oci ./supply/apt ./applications/internal/manifest ./announce ./announce/bgp ./alive
fuzz: ## each fuzz target of the store and the parsers in turn, for FUZZTIME (2m)
	@.ci/fuzz $(FUZZTIME) $(FUZZ)

lint: deb ## gofmt, go vet, golangci-lint on new code, lintian
	@.ci/lint all
	@lintian --allow-root --fail-on error $(T)/deb/*.deb

clean: down ## remove the fleet and all build output
	@rm -rf $(T)
