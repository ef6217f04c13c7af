# Tripod: everything that is built, tested and tried goes through here. `make help` lists it.
# Output is kept in .tripod (ignored by git), what outlives a clone in $(TRIPOD_CACHE), /var/cache/tripod.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

T := .tripod
FLEET := test/fleet/fleet
export CGO_ENABLED := 0
export GOFLAGS := -trimpath -buildvcs=false
# Fewer garbage collections make the compiler and the linker faster. Tests must not inherit this setting.
LESS_GC := GOGC=400 GOMEMLIMIT=2GiB
BUILD := $(LESS_GC) go build

# Versions: 0.1.0~COMMITS for packages, so that a later commit is a later version; +TIME while there is something
# uncommitted. The Kubernetes version is the one that go.mod requires.
COMMITS := $(shell git rev-list --count HEAD 2>/dev/null || echo 0)
DIRTY := $(shell test -z "$$(git status --porcelain 2>/dev/null | head -n 1)" || date +%s)
VERSION := 0.1.0~$(COMMITS)$(if $(DIRTY),+$(DIRTY))
COMMIT := $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
export SOURCE_DATE_EPOCH := $(shell git log -1 --format=%ct 2>/dev/null || echo 0)
KUBE := $(shell sed -n 's/^[[:space:]]*k8s.io\/kubernetes \(v[0-9.]*\).*/\1/p' go.mod | head -n 1)
# Stamped into the binaries by commits alone, so that an edit does not relink what it did not touch.
STAMP := $(foreach p,k8s.io/component-base/version k8s.io/client-go/pkg/version,\
  -X $(p).gitVersion=$(KUBE)+tripod.0.1.0-$(COMMITS) -X $(p).gitMajor=$(word 1,$(subst ., ,$(KUBE:v%=%))) \
  -X $(p).gitMinor=$(word 2,$(subst ., ,$(KUBE:v%=%))) -X $(p).gitCommit=$(COMMIT) -X $(p).gitTreeState=$(if $(DIRTY),dirty,clean) \
  -X $(p).buildDate=$(shell date -u -d @$(SOURCE_DATE_EPOCH) +%Y-%m-%dT%H:%M:%SZ))
LDFLAGS := -s -w -X main.version=$(KUBE)+tripod.0.1.0-$(COMMITS) $(STAMP)

# `make bundle ARCH=arm64` keeps what it builds on its way in .tripod/arm64. SIGNING_KEY: packaging/signing-key.
NATIVE := $(shell dpkg --print-architecture 2>/dev/null)
ARCH := $(NATIVE)
CROSS := $(filter-out $(NATIVE),$(ARCH))
A := $(T)$(if $(CROSS),/$(ARCH))
ifneq ($(CROSS),)
$(if $(filter-out amd64 arm64,$(ARCH)),$(error ARCH is amd64 or arm64, not $(ARCH)))
$(if $(filter-out build deb bundle,$(MAKECMDGOALS)),$(error ARCH=$(ARCH) is for build, deb and bundle: all else runs on this machine))
endif
PROGRAMS := ./cmd/controld ./cmd/noded ./cmd/kubectl ./cmd/tripod-pack

# System tests build the product in a subprocess or boot hosts. Go's test cache cannot see what they depend on.
SYSTEM := $(addprefix ./test/,benchapi benchpolicy benchscheduling benchservices benchstore compat etcdsuite fleet linearizability)
# The slowest packages start first. Tests that need the fleet or the guest are not unit tests.
SLOW := ./raftfsm ./announce/services ./netpolicy/rules ./dataplane/flow ./nodeagent/bootstrap ./apiserver
UNIT = $(filter-out $(shell go list $(SYSTEM)),$(shell go list $(SLOW) ./... | grep -v -E '/test/(e2e|examples|bench|benchnode|guesthost|site)(/|$$)|/test/upgrade$$'))

.PHONY: examples examples-test site chaos bench-supply runtimes claims upstream upstream-node conformance conformance-build conformance-quick etcd-suite overload help deps build deb repo bundle images up redeploy down test check vet unit race system guest guest-storage guest-node years upgrade e2e linearizability bench bench-store bench-api bench-scale bench-scheduling bench-node bench-dataplane powercuts fuzz lint clean

help: ## list what make can do
	@sed -n -E 's/^([a-z0-9-]+):[^#]*## (.*)/  make \1 \t\2/p' $(MAKEFILE_LIST) | expand -t 18

deps: ## install the Debian packages that building and testing need
	@packaging/build-deps

build: ## controld, noded, kubectl, tripod-pack and etcdctl, static, in .tripod/bin
	@mkdir -p $(T)/bin
	@echo "building $(VERSION) (a first build of Kubernetes' API takes about 15 minutes on 2 cores)"
	@$(BUILD) -ldflags '$(LDFLAGS)' -o $(T)/bin/ $(PROGRAMS)
	@$(BUILD) -ldflags '-s -w' -o $(T)/bin/etcdctl go.etcd.io/etcd/etcdctl/v3
	@$(if $(CROSS),GOARCH=$(ARCH) $(BUILD) -ldflags '$(LDFLAGS)' -o $(A)/bin/ $(PROGRAMS))

deb: deps build ## Debian packages in .tripod/deb
	@IMAGE_ARCH=$(ARCH) images/build $(A)/images pause web
	@packaging/build-debs '$(VERSION)' $(A)/bin $(A)/deb $(ARCH)

repo: deb ## signed apt repository of the packages and of what the fleet's hosts lack for them, in .tripod/repo
	@packaging/build-repo $(T)/deb $(T)/repo

# The version is the packages': they are not built again for a change that is not in them.
bundle: deb ## the one signed archive that a site needs, .tripod/tripod-VERSION-ARCH.tar; ARCH=arm64 SIGNING_KEY=file
	@packaging/build-repo $(A)/deb "$(T)/tripod-$$(dpkg-deb --field $(A)/deb/controld_*.deb Version)-$(ARCH).tar" $(A)/images

images: deps ## image archives for the demo and the tests, in .tripod/images
	@images/build $(T)/images

examples: deps build ## an ingress controller and Prometheus as packages, in .tripod/tripod-examples-VERSION-ARCH.tar; VALUES=file
	@examples/build '$(VERSION)' $(T)

examples-test: up examples ## those two on the fleet: installed by apt, asked from outside, removed
	@.ci/gotest examples go test ./test/examples -count=1 -v -timeout 30m || { $(FLEET) collect $(T)/logs/fleet; exit 1; }

up: repo images ## three hosts, a cluster installed from the packages, an application on it; FAMILIES=ipv6 or dual; PROXY_MODE=iptables; RUNTIME=1.7 or 2
	@$(if $(FAMILIES),FLEET_FAMILIES=$(FAMILIES)) $(if $(PROXY_MODE),FLEET_MODE=$(PROXY_MODE)) $(if $(RUNTIME),FLEET_RUNTIME=$(RUNTIME)) test/fleet/up.sh

redeploy: repo images ## upgrade the running fleet's packages to this tree
	@test/fleet/up.sh upgrade

down: ## remove the hosts and everything that up made on this machine
	@$(FLEET) down
	@rm -rf $(T)/kubeconfig $(T)/etcd
	@echo "down: the fleet is gone"

.PHONY: docs docs-test
docs: ## rewrite the generated parts of the manual: commands, configuration keys, metrics, benchmark tables and charts
	@go test -vet=off -timeout 60m ./test/figure/chart ./test/compat -run '^TestManual_' -update

vet: ## go vet
	@.ci/gotest vet go vet ./...

unit: deps ## unit tests, root's network namespaces included; WITHOUT_RACE=1: without the packages that `make race` covers
	@.ci/gotest unit go test -p 4 -vet=off -timeout 30m $(filter-out $(if $(WITHOUT_RACE),$(shell go list $(RACE))),$(UNIT))

# The race detector needs cgo, so these packages and their dependencies are compiled a second time.
RACE := ./raftfsm ./store ./apiserver/objects ./scheduling ./scheduling/cluster ./scheduling/engine ./dataplane ./dataplane/kube \
  ./nodeagent $(addprefix ./nodeagent/,node peers probes status)
race: deps ## unit tests of the most concurrent packages under Go's race detector; RACE=packages
	@CGO_ENABLED=1 $(LESS_GC) go list -race -export $(RACE) >/dev/null
	@CGO_ENABLED=1 .ci/gotest race go test -race -p 2 -vet=off -timeout 30m $(RACE)

system: deps ## tests that start the product's processes or boot hosts: etcd's suite, linearizability, short runs of the benchmarks
	@.ci/gotest system go test -p 2 -count=1 -vet=off -timeout 30m $(SYSTEM)

check: deps ## for daily work: vet, lint and the unit tests of changed packages and their importers; BASE=commit
	@.ci/check $(UNIT)

# The guest has no files of this tree and no mkfs, and its root is no ordinary mount; unit runs these.
ON_A_HOST := ^Test(Purge|Reset|PodsHaveVolumes)
guest: repo images ## tests that need a kernel of their own, under QEMU: packet flow in every service mode, noded's reload, volumes
	@GUEST_FLAGS='-timeout 25m' .ci/gotest guest test/guest/run ./dataplane/flow,./cmd/noded -test.v -test.skip '$(ON_A_HOST)'
	@GUEST_FLAGS='-timeout 30m' .ci/gotest guest-volumes test/guest/storage ./nodeagent/volumes/nfs,./nodeagent/volumes/iscsi -test.v -test.run '^TestKernelPods'

guest-storage: deps ## all tests of volumes that need a kernel of their own: LVM, servers of NFS and iSCSI that fail, a mounted ext4 that grows, SELinux
	@GUEST_FLAGS='-timeout 1h' .ci/gotest guest-storage test/guest/storage ./nodeagent/volumes/nfs,./nodeagent/volumes/iscsi,./disks/lvm,./disks/images -test.v -test.run 'Kernel|Group|Crash|RealSize'
	@GUEST_FLAGS='-append security=selinux' .ci/gotest guest-selinux test/guest/storage ./nodeagent/volumes/csi -test.v -test.run 'WithTheLabel'

guest-node: up ## noded on cgroup v2 with systemd and swap, in a virtual machine that joins the fleet; SHORT=1: eviction and swap
	@.ci/gotest guest-node go test ./test/guesthost -count=1 -v -timeout 90m $(if $(SHORT),-short -run 'IsEvicted|StayOutOfSwap')

e2e: up ## end-to-end tests on the fleet
	@.ci/gotest e2e go test -p 1 ./test/e2e/... ./test/benchnode -count=1 -v -timeout 60m || { $(FLEET) collect $(T)/logs/fleet; exit 1; }

# As many as a node takes; e2e has fewer.
CLAIMS ?= 110
claims: up ## pods with claims come and go on one host, and leave nothing; CLAIMS=110
	@CLAIMS=$(CLAIMS) .ci/gotest claims go test ./test/e2e -count=1 -v -run '^TestNothingIsLeftOfClaims$$' -timeout 120m || { $(FLEET) collect $(T)/logs/fleet; exit 1; }
	@grep -h -E 'round [0-9]' $(T)/logs/claims.log

RUNTIMES ?= 1.7 2
runtimes: up ## a host goes from Debian's containerd to 1.7 and 2 under its pods: user namespaces, checkpoints; RUNTIMES='1.7 2'
	@for v in $(RUNTIMES); do test/fleet/runtime build $$v >/dev/null; done
	@RUNTIMES='$(RUNTIMES)' .ci/gotest runtimes go test ./test/e2e -count=1 -v -run '^TestANodeDoesWhatItsContainerdCan$$' -timeout 45m || { $(FLEET) collect $(T)/logs/fleet; exit 1; }

# A step takes about 10 s; STEPS=5 for a short run.
years: repo images ## a cluster lives for eleven years by a clock that is set on, with no hand on it; STEPS=67 DAYS=60
	@.ci/gotest years test/years/run -steps $(or $(STEPS),67) -days $(or $(DAYS),60)

upgrade: repo images ## three hosts of each release, upgraded to this tree host by host under writes; on a fleet of its own; RELEASE=commit
	@test/upgrade/run

site: bundle ## bare hosts and a bundle, on a fleet of their own: supply, applications, upgrades; EARLIER=commit; SHORT=1: without kills and reboots
	@test/site/run $(if $(SHORT),-short)

docs-test: bundle ## run the commands of the quick start, installation, backup and upgrade pages on fleets; removes the fleet of `make up`
	@test/site/run pages

chaos: SCHEDULE ?= $(if $(filter-out 0,$(SHORT)),test/chaos/schedules/short.txt)
chaos: repo images ## operator actions and accidents on a fleet of its own, with invariants checked; TIME=30m (default 10m) SEED=n SCHEDULE=file PEERS=5 WORKERS=2; SHORT=1: a fixed schedule of two minutes
	$(if $(and $(SCHEDULE),$(TIME)$(SEED)$(PEERS)$(WORKERS)),$(error a schedule file sets the time, seed and hosts: use either SCHEDULE or SHORT, or TIME, SEED, PEERS and WORKERS))
	@test/chaos/run $(if $(SCHEDULE),-replay '$(SCHEDULE)',-time $(or $(TIME),10m) -seed $(or $(SEED),0) -peers $(or $(PEERS),3) -workers $(or $(WORKERS),1))

test: deps ## everything that CI runs, with the time of each stage; SERIAL=1: one stage at a time
	@.ci/all

# Upstream's tests take the version that they are for from the link.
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

upstream: up conformance-build ## upstream's other tests, by default of apps, auth and api-machinery; FOCUS SKIP RESUME PROCS as there; ROUTED=1: behind a router
	@$(if $(ROUTED),test/fleet/routed) $(CONFORMANCE) -out $(T)/upstream -others -focus '$(or $(FOCUS),\[sig-(apps|auth|api-machinery)\])' -skip '$(SKIP)' -procs $(or $(PROCS),4) $(if $(RESUME),-resume)

upstream-node: up conformance-build ## of upstream's test/e2e_node what needs no kubelet's own process, on host 1; FOCUS SKIP RESUME PROCS as there
	@mkdir -p $(T)/images/conformance/node && cp $(T)/bin/ginkgo $(T)/images/conformance/node/
	@go test -c -vet=off -ldflags '-s -w' -o $(T)/images/conformance/node/ k8s.io/kubernetes/test/e2e_node
	@$(CONFORMANCE) -out $(T)/upstream-node -others -node -focus '$(FOCUS)' -skip '$(SKIP)' -procs $(or $(PROCS),4) $(if $(RESUME),-resume)

conformance-quick: up conformance-build ## some conformance tests of every SIG, in a few minutes
	@$(CONFORMANCE) -out $(T)/conformance-quick -quick

linearizability: ## three store servers under faults, judged by etcd's robustness validators; TIME=30m (default 10m) SEED=n
	@mkdir -p $(T)/linearizability
	@go test ./test/linearizability -run '^TestLong$$' -count=1 -v -timeout 24h -time $(or $(TIME),10m) -seed $(or $(SEED),0) -keep $(CURDIR)/$(T)/linearizability

# FACTOR=4: as many clients and objects as the unit tests have, four times.
FACTOR ?= 4
overload: ## the API under watches that nobody reads, storms of watches, and lists without limits
	@TRIPOD_OVERLOAD_FACTOR=$(FACTOR) .ci/gotest overload go test ./apiserver -count=1 -v -run 'HurtNobody|AtOnce' -timeout 30m
	@grep -h -E 'watches|lists' $(T)/logs/overload.log

etcd-suite: deps ## etcd's own tests against the store behind etcd's flags; output of each in .tripod/etcd-suite
	@rm -rf $(T)/etcd-suite && mkdir -p $(T)/etcd-suite
	@TRIPOD_ETCD_SUITE=$(CURDIR)/$(T)/etcd-suite go test ./test/etcdsuite -count=1 -v -timeout 180m

bench: up ## measure; tables on screen, .tripod/bench/NAME.json
	@mkdir -p $(T)/bench
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test -p 1 $$(go list ./... | grep '/bench$$') -count=1 -v -run '^TestBench' -timeout 60m

# A part alone: make bench-store PART=puts (puts, reads, watch, embedded, million).
PART ?= .
bench-store: ## measure the store beside etcd, three processes each; .tripod/bench/store.json
	@mkdir -p $(T)/bench
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test ./test/benchstore -count=1 -v -run '^TestBench/$(PART)' -timeout 30m

bench-api: ## measure the Kubernetes API beside upstream's control plane, three peers and one; PART=writes (pods, watches, deployment); .tripod/bench/api.json
	@mkdir -p $(T)/bench
	@echo "building upstream's control plane $(KUBE) (a first build takes about 10 minutes on 2 cores)"
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test ./test/benchapi -count=1 -v -run '^TestBench/$(PART)' -timeout 90m

bench-scale: ## three peers grow to 5000 hollow nodes with 150,000 pods, and are restarted; NODES=1000; .tripod/bench/scale.json
	@mkdir -p $(T)/bench
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench TRIPOD_BENCH_PEER=none TRIPOD_BENCH_NODES=$(or $(NODES),5000) go test ./test/benchapi -count=1 -v -run '^TestBench$$' -timeout 90m

bench-scheduling: ## measure the scheduler beside kube-scheduler, on one API server; PART=growth (plain, spread, …); .tripod/bench/scheduling.json
	@mkdir -p $(T)/bench
	@echo "building kube-scheduler $(KUBE) (a first build takes minutes)"
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test ./test/benchscheduling -count=1 -v -run '^TestBench/$(PART)' -timeout 120m

bench-node: up ## measure noded beside upstream's kubelet and kube-proxy, on two hosts of the fleet; PART=pods (rest, volumes); .tripod/bench/node.json
	@mkdir -p $(T)/bench $(T)/plane
	@echo "building kubelet and kube-proxy $(KUBE) (a first build takes minutes)"
	@go build -ldflags '-s -w' -o $(T)/plane/ k8s.io/kubernetes/cmd/kubelet k8s.io/kubernetes/cmd/kube-proxy
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test ./test/benchnode -count=1 -v -run '^TestBench/$(PART)' -timeout 150m

bench-supply: bundle ## measure ten pulls of 200 MB from the supply, beside ten from one registry; and the peers with up to 250 nodes
	@test/site/run -pulls

bench-dataplane: deps ## measure service rules beside kube-proxy, and network policies; PART=services (policies); .tripod/bench/PART.json
	@mkdir -p $(T)/bench $(T)/plane
ifneq ($(PART),policies)
	@echo "building kube-proxy $(KUBE) (a first build takes minutes)"
	@go build -ldflags '-s -w' -o $(T)/plane/ k8s.io/kubernetes/cmd/kube-proxy
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench TRIPOD_BENCH_PEER=$${TRIPOD_BENCH_PEER:-$(CURDIR)/$(T)/plane/kube-proxy} go test ./test/benchservices -count=1 -v -run '^TestBench/$(PART)' -timeout 120m
endif
ifneq ($(PART),services)
	@TRIPOD_BENCH=$(CURDIR)/$(T)/bench go test ./test/benchpolicy -count=1 -v -run '^TestBench/$(PART)' -timeout 60m
endif

# CUTS=300 for more of them, SEED=N to see one run again.
CUTS ?= 100
powercuts: ## power cuts under load: no acknowledged write lost
	@RAFTFSM_CUTS=$(CUTS) RAFTFSM_SEED=$(or $(SEED),$$SRANDOM) .ci/gotest powercuts go test ./raftfsm -count=1 -v -run '^TestPowerCut' -timeout 60m
	@grep -h -E 'acknowledged over|seed' $(T)/logs/powercuts.log

FUZZTIME ?= 2m
FUZZ := ./store ./raftfsm ./etcdapi $(wildcard ./backup ./backup/*)
fuzz: ## each fuzz target of the store in turn, for FUZZTIME (2m)
	@.ci/fuzz $(FUZZTIME) $(FUZZ)

lint: deb ## gofmt, go vet, golangci-lint on new code, lintian
	@.ci/lint all
	@lintian --allow-root --fail-on error $(T)/deb/*.deb

clean: down ## down, and everything built
	@rm -rf $(T)
