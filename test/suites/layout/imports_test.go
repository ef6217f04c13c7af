package layout

import (
	"fmt"
	"slices"
	"strings"
)

// room says what a package may import. The first room that holds a package counts.
type room struct {
	pkgs []string // patterns, see within
	own  []string // of this module
	test []string // of this module, by its tests beside what own allows
	// only, where it is set, lists all of others' packages that it may import, the
	// standard library apart; never lists what it may not. Tests are free in both.
	only  []string
	never []string
	why   string // the rule in words
}

var (
	kubernetesMachinery = []string{"k8s.io/apiserver/...", "k8s.io/kubernetes/...", "go.etcd.io/...", "github.com/hashicorp/raft/..."}
	everythingOfK8s     = []string{"k8s.io/...", "sigs.k8s.io/..."}
	nothing             = []string{}
	// behindHostAPI is what internal/hostapi brings with it, through its input limits.
	behindHostAPI = []string{"go.yaml.in/yaml/...", "google.golang.org/protobuf/encoding/protowire"}
)

// utilities may be imported without an entry in rooms by every package that is not isolated.
// The importer's only and never lists then also apply to everything that the utility imports.
var utilities = []string{"api/operation", "internal/host/...", "internal/kube/...", "internal/hostapi/...", "api/health"}

// isolated lists the packages that may not import utilities. The store does no I/O, and the
// others must share no code with the product.
var isolated = []string{"store", "images/...", "examples/...", "test/suites/chaos/...", "test/bench/figure/...", "test/fleet", "test/harness/guest"}

// testSupport may be imported by every test file.
var testSupport = []string{"internal/testsupport/...", "cmd/internal/helptest"}

// rooms says which packages each package may import.
var rooms = []room{
	{pkgs: []string{"internal/host/..."}, test: []string{"dataplane/nettest"}, never: kubernetesMachinery, why: "a utility imports only other utilities"},
	{pkgs: []string{"api/operation"}, only: nothing, why: "its rules do no I/O"},
	{pkgs: []string{"internal/kube/..."}, never: kubernetesMachinery, why: "a utility imports only other utilities"},
	{pkgs: []string{"internal/hostapi/..."}, own: []string{"pki", "api/security", "internal/sockets"}, never: kubernetesMachinery, why: "it carries calls between hosts and knows no feature"},

	{pkgs: []string{"store"}, only: []string{"go.etcd.io/etcd/api/v3/...", "github.com/tidwall/btree", "google.golang.org/protobuf/proto", "google.golang.org/grpc/codes", "google.golang.org/grpc/status"},
		why: "store is a pure state machine: etcd's API types, a B-tree and the standard library"},
	{pkgs: []string{"pki"}, only: nothing, why: "pki needs the standard library alone"},
	{pkgs: []string{"networks"}, only: nothing, why: "the cluster's ranges are for node and control plane, and know neither"},
	{pkgs: []string{"raftfsm"}, own: []string{"store"}, never: everythingOfK8s, why: "raftfsm orders the store's requests and knows no API"},
	{pkgs: []string{"etcdapi/etcddb"}, own: []string{"api/security", "store"}, never: everythingOfK8s, why: "it is the store's state in etcd's file"},
	{pkgs: []string{"backup"}, test: []string{"api/security"}, own: []string{"features/backup/storageclient", "etcdapi/etcddb", "store"}, never: everythingOfK8s, why: "backups are of the store and know no API"},
	{pkgs: []string{"api/sitebackup"}, never: everythingOfK8s, why: "it defines what peers, nodes and commands share"},
	{pkgs: []string{"features/backup/restic/...", "features/backup/transfer", "features/backup/gateway", "features/backup/catalog", "features/backup/configfiles"}, own: []string{"api/sitebackup", "features/backup/restic"}, test: []string{"api/sitebackup/..."}, never: everythingOfK8s, why: "they work with any destination, and without a cluster"},
	{pkgs: []string{"features/backup/destination/..."}, own: []string{"api/sitebackup/...", "features/backup/storageclient", "api/peer"}, test: []string{"backup"}, never: []string{"k8s.io/..."}, why: "it opens the destination that a peer's configuration names"},
	{pkgs: []string{"features/ceph/node/..."}, own: []string{"features/ceph", "api/cephapi", "api/sitebackup", "features/disks/blockdev", "features/disks/freeze", "disks", "features/disks/filesystem", "nodeagent/mounts", "nodeagent/usage", "nodeagent/feature"}, never: kubernetesMachinery, why: "a node gets its keys only from a peer"},
	{pkgs: []string{"features/backup/node"}, own: []string{"api/health", "api/sitebackup", "features/backup/restic", "features/backup/transfer", "features/backup/configfiles", "nodeagent/feature", "nodeagent/..."}, test: []string{"api/auth/operationsauth", "api/sitebackup/..."}, never: kubernetesMachinery, why: "a node reaches the destination only through a peer"},
	{pkgs: []string{"features/backup/node/roundtrip"}, test: []string{"disks/...", "features/disks/capture", "api/sitebackup/...", "nodeagent/...", "nodeagent/feature", "features/backup/node"}, why: "it tests a node's backups on real pools"},
	{pkgs: []string{"etcdapi"}, own: []string{"store", "etcdapi/etcddb"}, never: everythingOfK8s, why: "etcdapi is a front door of the store, beside apiserver"},

	{pkgs: []string{"controlplane/apiserver/inprocess", "controlplane/apiserver/splice"}, why: "they know HTTP, and nothing of the store"},
	{pkgs: []string{"controlplane/apiserver/objects"}, own: []string{"api/auth/controllerauth", "controlplane/apiserver/internal/requestmemory", "controlplane/apiserver/splice", "store"}, test: []string{"apiserver/..."}, why: "lists and watches are made of the store's bytes"},
	{pkgs: []string{"controlplane/apiserver/storage"}, own: []string{"controlplane/apiserver/internal/requestmemory", "controlplane/apiserver/objects", "internal/heap", "store"}, test: []string{"apiserver/..."}, why: "the API's storage is over the store"},
	{pkgs: []string{"controlplane/apiserver/internal/restoredclaims"}, own: []string{"api/auth/controllerauth", "api/sitebackup", "api/restoreclaim"}, why: "it recognizes restored PVCs, and knows nothing of the store"},
	{pkgs: []string{"controlplane/apiserver/internal/..."}, own: []string{"controlplane/apiserver/internal/requestlimits", "controlplane/apiserver/internal/requestmemory", "controlplane/apiserver/splice", "api/nodefeed", "store"}, test: []string{"apiserver/..."}, why: "the API's storage is over the store"},
	{pkgs: []string{"metricsapi"}, why: "it knows nodes by what they serve"},
	{pkgs: []string{"apiserver"}, own: []string{"internal/heap", "api/security/auditpolicy", "api/nodefeed", "api/sitebackup", "api/peerapi", "api/fencing", "api/security/podsecurity", "api/evidence", "api/auth/controllerauth", "api/security", "internal/records", "api/auth/admincredential", "api/pool", "apiserver/...", "internal/kubelog", "metricsapi", "store", "pki", "networks"}, test: []string{"api/restoreclaim", "api/machine", "etcdapi"}, why: "apiserver is a front door of the store, beside etcdapi"},

	{pkgs: []string{"controllers/runtime/..."}, own: []string{"controllers/runtime/podindex", "controllers/runtime/...", "controllers/internal/podbackoff"}, never: kubernetesMachinery, why: "controllers see Kubernetes clients only"},
	{pkgs: []string{"controllers/internal/podbackoff", "controllers/runtime/podindex"}, never: kubernetesMachinery, why: "they only look at pods"},
	{pkgs: []string{"controllers/kubedns", "controllers/nodeipam"}, own: []string{"controllers/runtime/...", "networks"}, never: kubernetesMachinery, why: "they divide the cluster's networks as nodes expect"},
	{pkgs: []string{"controllers/clusternetworkpolicy"}, own: []string{"controllers/runtime/...", "dataplane/netpolicy/kube"}, never: kubernetesMachinery, why: "it tells of a policy what the nodes are told"},
	{pkgs: []string{"controllers/diskprovisioner"}, own: []string{"features/ceph", "api/cephapi", "api/cephnode", "controllers/runtime/podindex", "api/restoreclaim", "api/sitebackup", "controllers/runtime/...", "disks"}, never: kubernetesMachinery, why: "it asks nodes for volumes in the words of disks"},
	{pkgs: []string{"features/power/controllers/cloudnode", "features/power/controllers/machinepower"}, own: []string{"controllers/runtime/...", "api/autoscaling", "api/machine", "features/power"}, never: kubernetesMachinery, why: "they reach hosts only through package power"},
	{pkgs: []string{"features/power/controllers/autoscaler"}, own: []string{"controllers/runtime/podindex", "api/pool", "controllers/runtime/...", "api/autoscaling", "api/fencing/podclass", "api/machine", "scheduling/simulation", "pki"}, test: []string{"scheduling/schedtest"}, never: kubernetesMachinery, why: "it decides by simulation, and switches hosts only through Machines"},
	{pkgs: []string{"controllers/daemonset", "controllers/nodelifecycle"}, own: []string{"controllers/runtime/podindex", "controllers/runtime/...", "api/autoscaling", "api/machine"}, never: kubernetesMachinery, why: "they distinguish a host that is switched off from one that has failed"},
	{pkgs: []string{"api/autoscaling"}, only: []string{"k8s.io/api/core/v1"}, why: "it only reads a Node"},
	{pkgs: []string{"api/machine"}, own: []string{"api/autoscaling"}, never: kubernetesMachinery, why: "it defines a resource and contacts no host"},
	{pkgs: []string{"features/power/bmc"}, own: []string{"api/machine"}, never: everythingOfK8s, why: "a BMC driver does not use the Kubernetes API"},
	{pkgs: []string{"features/power"}, own: []string{"features/power/hostshutdown", "api/autoscaling", "api/machine", "features/power/bmc"}, never: kubernetesMachinery, why: "the controllers and every peer share it"},
	{pkgs: []string{"features/power/peer/nodepower"}, own: []string{"controlplane/operations", "api/peer", "api/machine", "features/power", "raftfsm", "controlplane/feature"}, why: "it connects the admin socket and Raft to package power"},
	{pkgs: []string{"controllers/loadbalancer"}, own: []string{"api/pool", "controllers/runtime/..."}, never: kubernetesMachinery, why: "it gives addresses in the words that nodes know them by"},
	{pkgs: []string{"controllers/attachdetach", "controllers/podgc"}, own: []string{"controllers/runtime/podindex", "controllers/runtime/...", "api/fencing/fencednode"}, never: kubernetesMachinery, why: "they distinguish the taint of fencing from an operator's"},
	{pkgs: []string{"controllers/*"}, own: []string{"controllers/runtime/podindex", "api/restoreclaim", "controllers/internal/podbackoff", "controllers/runtime/..."}, never: kubernetesMachinery, why: "a controller sees Kubernetes clients and controllers/runtime, never another controller"},
	{pkgs: []string{"controllers"}, own: []string{"api/restoreclaim", "api/sitebackup", "api/machine", "features/power", "api/auth/controllerauth", "controllers/..."}, test: []string{"disks"}, never: kubernetesMachinery, why: "controllers see Kubernetes clients only"},

	{pkgs: []string{"scheduling/cluster"}, never: kubernetesMachinery, why: "the scheduler's view stands alone"},
	{pkgs: []string{"scheduling/schedtest"}, own: []string{"scheduling/cluster", "scheduling/plugin"}, never: kubernetesMachinery, why: "it makes what plugins see"},
	{pkgs: []string{"scheduling/plugin"}, own: []string{"scheduling/cluster"}, never: kubernetesMachinery, why: "a plugin sees the scheduler's view"},
	{pkgs: []string{"scheduling/plugins/*"}, own: []string{"api/restoreclaim", "api/fencing/fencednode", "disks", "scheduling/cluster", "scheduling/plugin"}, test: []string{"scheduling/schedtest"}, never: kubernetesMachinery,
		why: "a plugin sees the scheduler's view, never another plugin"},
	{pkgs: []string{"scheduling/engine"}, own: []string{"scheduling/cluster", "scheduling/plugin"}, test: []string{"scheduling/..."}, never: kubernetesMachinery, why: "the engine decides and knows no plugin by name"},
	{pkgs: []string{"scheduling/extender"}, own: []string{"scheduling/plugin"}, never: kubernetesMachinery, why: "it asks other programs"},
	{pkgs: []string{"scheduling/profile"}, own: []string{"scheduling/engine", "scheduling/extender", "scheduling/plugin", "scheduling/plugins/..."}, never: kubernetesMachinery, why: "it makes profiles of plugins"},
	{pkgs: []string{"scheduling/standalone"}, own: []string{"scheduling", "scheduling/profile"}, never: kubernetesMachinery, why: "it runs a scheduler against an API"},
	{pkgs: []string{"scheduling/simulation"}, own: []string{"api/autoscaling", "api/fencing", "scheduling/cluster", "scheduling/engine", "scheduling/extender", "scheduling/plugin", "scheduling/profile"}, test: []string{"scheduling/schedtest"}, never: kubernetesMachinery, why: "it runs the scheduler's engine without the scheduler"},
	{pkgs: []string{"api/sitedns/..."}, own: []string{"api/sitedns", "networks"}, never: kubernetesMachinery, why: "it defines settings that peers and nodes share"},
	{pkgs: []string{"features/whatif/report"}, only: behindHostAPI, why: "it defines the output of a command"},
	{pkgs: []string{"features/whatif"}, own: []string{"api/pool", "api/autoscaling", "api/fencing/...", "api/machine", "scheduling/simulation", "features/whatif/report"}, test: []string{"api/security/podsecurity", "scheduling/schedtest"}, never: kubernetesMachinery, why: "it evaluates a simulation and does no I/O"},
	{pkgs: []string{"scheduling"}, own: []string{"scheduling/simulation", "scheduling/..."}, never: kubernetesMachinery, why: "the scheduler sees Kubernetes clients only"},

	{pkgs: []string{"nodeagent/blockdevice", "nodeagent/cgroups", "nodeagent/clustertime", "nodeagent/crilog", "nodeagent/mounts", "nodeagent/mounts/mountstest", "nodeagent/parts", "nodeagent/plugins", "nodeagent/pods", "nodeagent/providers", "nodeagent/recall", "nodeagent/shutdown", "nodeagent/tokens", "nodeagent/userns"}, own: []string{"nodeagent/mounts"}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/tools/csidriver"}, never: kubernetesMachinery,
		why: "it stands on nothing of the node agent but mounts"},
	{pkgs: []string{"nodeagent/volumes/kind"}, own: []string{"nodeagent/pods"}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/tools/csidriver"}, never: kubernetesMachinery,
		why: "it says what a volume is, and mounts none"},
	{pkgs: []string{"nodeagent/podfiles", "nodeagent/usage"}, own: []string{"nodeagent/mounts", "nodeagent/volumes/kind"}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/tools/csidriver"}, never: kubernetesMachinery,
		why: "files on the host, whichever volume they are of"},
	{pkgs: []string{"nodeagent/volumes/*"}, own: []string{"nodeagent/blockdevice", "nodeagent/cri", "nodeagent/csi", "nodeagent/mounts", "nodeagent/podfiles", "nodeagent/pods", "nodeagent/tokens", "nodeagent/usage", "nodeagent/volumes/kind"}, test: []string{"controllers/attachdetach", "controllers/runtime/...", "dataplane/nettest", "nodeagent/...", "pki", "test/tools/csidriver"}, never: kubernetesMachinery,
		why: "a kind of volume sees the host and what a volume is, never another kind, nor who asks it"},
	{pkgs: []string{"nodeagent/volumes"}, own: []string{"nodeagent/env", "nodeagent/images", "nodeagent/mounts", "nodeagent/parts", "nodeagent/podfiles", "nodeagent/pods", "nodeagent/tokens", "nodeagent/usage", "nodeagent/userns", "nodeagent/volumes/..."}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/tools/csidriver"}, never: kubernetesMachinery,
		why: "it knows volumes, and neither the agent nor other parts"},
	{pkgs: []string{"nodeagent/stats"}, own: []string{"nodeagent/cgroups", "nodeagent/cri", "nodeagent/usage"}, never: kubernetesMachinery, why: "it measures pods, and runs none"},
	{pkgs: []string{"nodeagent/cri", "nodeagent/csi", "nodeagent/env", "nodeagent/eviction", "nodeagent/images", "nodeagent/node", "nodeagent/probes", "nodeagent/server", "nodeagent/status", "nodeagent/unmet"}, own: []string{"api/auth/operationsauth", "api/security", "internal/imagearchive", "nodeagent/cgroups", "nodeagent/cri", "nodeagent/crilog", "nodeagent/plugins", "nodeagent/pods", "nodeagent/providers", "nodeagent/stats", "nodeagent/userns"}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/tools/csidriver"}, never: kubernetesMachinery,
		why: "the agent puts these together; they know it not"},
	{pkgs: []string{"nodeagent/bootstrap", "nodeagent/clusterdns", "nodeagent/config", "nodeagent/network", "nodeagent/peers"}, own: []string{"api/sitedns/...", "nodeagent/internal/wireguard", "api/security", "api/preflight", "disks", "netrules", "networks", "nodeagent/cgroups", "nodeagent/node", "nodeagent/peers", "nodeagent/placement", "nodeagent/unmet", "nodeagent/userns", "pki"}, test: []string{"dataplane/modes", "dataplane", "dataplane/nettest", "nodeagent/...", "pki", "test/tools/csidriver"}, never: kubernetesMachinery,
		why: "these run beside the agent, and without it"},
	{pkgs: []string{"nodeagent/placement"}, never: kubernetesMachinery, why: "it is a plan, and asks nobody"},
	{pkgs: []string{"nodeagent/deviceplugins/...", "nodeagent/hardware", "nodeagent/podresources"}, own: []string{"nodeagent/cri", "nodeagent/deviceplugins", "nodeagent/parts", "nodeagent/placement", "nodeagent/plugins", "nodeagent/pods"}, test: []string{"nodeagent/deviceplugins/plugintest"}, never: kubernetesMachinery,
		why: "they grant what placement plans, and know nothing of the agent"},
	{pkgs: []string{"nodeagent/bandwidth"}, own: []string{"nodeagent/parts"}, test: []string{"dataplane/nettest"}, never: kubernetesMachinery, why: "it is a part of pods, and knows their links alone"},
	{pkgs: []string{"nodeagent/static"}, own: []string{"nodeagent/pods"}, why: "it reads pods as the API would, and runs none"},
	{pkgs: []string{"nodeagent/cdi", "nodeagent/dra"}, own: []string{"nodeagent/parts", "nodeagent/plugins"}, never: kubernetesMachinery, why: "they give containers devices, and know drivers and their files alone"},
	{pkgs: []string{"api/fencing/podclass"}, own: []string{"api/fencing"}, only: []string{"k8s.io/api/core/v1"}, why: "nodes and the control plane share this decision"},
	{pkgs: []string{"nodeagent/discard"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it works on the kernel's mounts, disks and sockets"},
	{pkgs: []string{"features/fencing/node/fencingguest"}, test: []string{"api/fencing/...", "nodeagent/volumes/...", "features/fencing/node/fencingagent/..."}, why: "it has only tests"},
	{pkgs: []string{"nodeagent/internal/podfence"}, own: []string{"api/fencing/...", "nodeagent/node", "nodeagent/pods"}, test: []string{"dataplane/nettest"}, never: kubernetesMachinery, why: "it reaches the pods and the fencing agent through interfaces"},
	{pkgs: []string{"nodeagent/internal/..."}, own: []string{"nodeagent/cri", "nodeagent/eviction", "nodeagent/internal/...", "nodeagent/node", "nodeagent/pods", "nodeagent/recall", "nodeagent/static", "nodeagent/usage", "nodeagent/volumes", "nodeagent/volumes/kind"}, never: kubernetesMachinery, why: "a component of the agent must not depend on the Agent that assembles it"},
	{pkgs: []string{"nodeagent"}, own: []string{"api/fencing/...", "nodeagent/internal/...", "nodeagent/tokens", "nodeagent/bandwidth", "nodeagent/cdi", "nodeagent/cgroups", "nodeagent/cri", "nodeagent/env", "nodeagent/eviction", "nodeagent/images", "nodeagent/mounts", "nodeagent/node", "nodeagent/parts", "nodeagent/podfiles", "nodeagent/pods", "nodeagent/probes", "nodeagent/providers", "nodeagent/recall", "nodeagent/static", "nodeagent/stats", "nodeagent/status", "nodeagent/unmet", "nodeagent/usage", "nodeagent/userns", "nodeagent/volumes", "nodeagent/volumes/kind"}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/tools/csidriver"}, never: kubernetesMachinery,
		why: "the agent asks parts, and knows no kind of volume by name"},

	{pkgs: []string{"netrules"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "the kernel's side stands alone"},
	{pkgs: []string{"dataplane/iptables", "dataplane/ipvs", "dataplane/nftables"}, own: []string{"dataplane", "netrules"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s,
		why: "a backend sees the service model, and neither Kubernetes types nor the other backend"},
	{pkgs: []string{"dataplane/xtables"}, own: []string{"netrules"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it only forwards to netrules"},
	{pkgs: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "the stage stands alone"},
	{pkgs: []string{"dataplane/conntrack"}, own: []string{"dataplane"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it cleans flows of the service model"},
	{pkgs: []string{"dataplane/kube"}, own: []string{"api/pool", "dataplane"}, never: kubernetesMachinery, why: "it turns Kubernetes objects into the service model and knows no backend"},
	{pkgs: []string{"dataplane/modes"}, own: []string{"dataplane", "dataplane/iptables", "dataplane/ipvs", "dataplane/nftables"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it opens a backend by name"},
	{pkgs: []string{"dataplane/flow"}, test: []string{"dataplane/..."}, never: everythingOfK8s, why: "tests only"},
	{pkgs: []string{"test/bench/dataplane"}, test: []string{"dataplane/...", "test/bench/figure"}, never: everythingOfK8s, why: "tests only"},
	{pkgs: []string{"dataplane"}, never: everythingOfK8s, why: "the service model has no Kubernetes types"},

	{pkgs: []string{"netpolicy"}, only: nothing, why: "the model of policies needs the standard library alone"},
	{pkgs: []string{"dataplane/netpolicy/rules"}, own: []string{"netpolicy", "netrules"}, test: []string{"dataplane/..."}, never: everythingOfK8s, why: "it turns the model into rules"},
	{pkgs: []string{"dataplane/netpolicy/guard"}, own: []string{"netpolicy", "dataplane/netpolicy/rules", "netrules"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it keeps the model in force on a node, whoever tells it"},
	{pkgs: []string{"dataplane/netpolicy/kube"}, own: []string{"netpolicy"}, never: kubernetesMachinery, why: "it turns Kubernetes objects into the model"},
	{pkgs: []string{"dataplane/netpolicy/feed"}, own: []string{"netpolicy"}, never: everythingOfK8s, why: "it carries the model"},

	{pkgs: []string{"disks"}, only: nothing, why: "the model of pools is for node and control plane, and knows neither CSI nor Kubernetes"},
	{pkgs: []string{"disks/...", "features/disks/..."}, own: []string{"api/sitebackup", "disks/...", "features/disks/..."}, test: []string{"nodeagent/mounts/mountstest"}, never: everythingOfK8s, why: "pools are of a host, whatever uses them"},

	{pkgs: []string{"dataplane/announce/bgp", "dataplane/announce/bgp/birdtest"}, never: everythingOfK8s, why: "it knows a router and no cluster"},
	{pkgs: []string{"api/pool"}, only: nothing, why: "it is for node and control plane, and knows neither the kernel nor Kubernetes"},
	{pkgs: []string{"dataplane/announce/services"}, own: []string{"announce", "dataplane/announce/bgp", "api/pool", "netrules"}, test: []string{"dataplane/announce/bgp/birdtest", "dataplane/nettest"}, never: kubernetesMachinery, why: "it knows Services and the segment, and nothing of the node agent"},
	{pkgs: []string{"alive"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it knows hosts and no cluster"},
	{pkgs: []string{"announce"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it knows an address and no cluster"},
	{pkgs: []string{"features/supply/apt", "features/supply/archive", "features/supply/oci"}, own: []string{"internal/imagearchive", "features/supply/archive"}, never: everythingOfK8s, why: "formats, whoever reads them"},
	{pkgs: []string{"features/supply/relay", "upkeep"}, test: []string{"features/supply/apt"}, own: []string{"features/timesync"}, only: []string{"golang.org/x/sys/unix"}, why: "they are a host's, and in noded too"},
	{pkgs: []string{"supply"}, own: []string{"features/supply/bundle/inventory", "internal/records", "features/supply/apt", "features/supply/oci"}, test: []string{"store", "features/supply/supplytest"}, never: everythingOfK8s, why: "the supply stores blobs, and its caller reports which ones are in use"},
	{pkgs: []string{"features/supply/intake", "features/supply/registry", "features/supply/repository"}, own: []string{"features/supply/bundle/signingkeys", "features/supply/bundle/inventory", "features/supply/bundle/updatebundle", "supply", "features/supply/apt", "features/supply/archive", "features/supply/oci", "features/supply/relay"}, test: []string{"internal/records", "features/supply/supplytest"}, never: everythingOfK8s, why: "doors of the supply"},
	{pkgs: []string{"features/supply/supplytest"}, own: []string{"internal/records", "store", "supply", "features/supply/oci"}, never: everythingOfK8s, why: "tests only"},
	{pkgs: []string{"features/applications/internal/manifest"}, never: kubernetesMachinery, why: "it parses text and needs no cluster"},
	{pkgs: []string{"applications"}, own: []string{"features/supply/bundle/generatedvalues", "features/applications/internal/manifest", "features/supply/apt"}, never: kubernetesMachinery, why: "it sees Kubernetes clients and a directory"},
	{pkgs: []string{"features/upgrade"}, own: []string{"api/sitebackup", "controlplane/clusterversion", "controlplane/operations", "api/autoscaling", "api/machine", "api/security", "pki", "internal/records", "supply", "features/supply/apt", "upkeep"}, test: []string{"raftfsm", "store"}, never: kubernetesMachinery, why: "it decides whose turn it is, and installs nothing"},
	{pkgs: []string{"features/restore/peer"}, test: []string{"controlplane", "internal/kubelog", "pki"}, own: []string{"controlplane/feature", "api/peer", "api/health", "features/restore"}, why: "it reads the labels of Namespaces, and predicts admission"},
	{pkgs: []string{"features/networks/vip"}, own: []string{"announce"}, never: everythingOfK8s, why: "it knows an address and no cluster"},
	{pkgs: []string{"api/peer"}, own: []string{"api/sitebackup", "api/health", "api/security", "api/pool", "backup", "pki", "networks"}, never: []string{"k8s.io/..."}, why: "it reads, checks and writes what a peer is"},
	{pkgs: []string{"controlplane/seal"}, own: []string{"api/peer", "pki"}, never: everythingOfK8s, why: "it seals what a cluster is, and stores nothing"},
	{pkgs: []string{"features/security/authorities"}, own: []string{"api/peer", "controlplane/seal", "pki", "store", "networks"}, never: everythingOfK8s, why: "it keeps what is sealed in the store, and a peer's directory"},
	{pkgs: []string{"api/fencing/fencednode"}, own: []string{"api/fencing"}, why: "it only reads and describes a Node"},
	{pkgs: []string{"controlplane/feature"}, own: []string{"controlplane/hostclient", "controlplane/operations", "controlplane/readiness", "api/peer", "api/evidence", "api/nodefeed", "internal/records", "api/security", "pki", "raftfsm", "store"}, never: kubernetesMachinery, why: "it knows no feature by name, and does not import the API server"},
	{pkgs: []string{"controlplane/warmcache"}, test: []string{"scheduling", "scheduling/schedtest"}, never: kubernetesMachinery, why: "it sees only informers"},
	{pkgs: []string{"features/fencing/peer"}, test: []string{"controlplane/apiport"}, own: []string{"controlplane/hostclient", "controlplane/operations", "api/peer", "api/autoscaling", "api/fencing/...", "api/machine", "internal/records", "pki", "store", "controlplane/feature"}, why: "it sees the store and Kubernetes clients, but not Raft or the API server"},
	{pkgs: []string{"features/restore/restorestate"}, own: []string{"supply", "features/supply/oci", "api/cephapi", "api/restoreclaim", "disks", "api/sitebackup", "applications", "controlplane/seal", "api/auth/admincredential", "features/supply/bundle/generatedvalues", "api/security", "controllers/attachdetach", "api/fencing/fencednode", "api/fencing/podclass", "api/machine", "store"}, why: "it edits a store that does not serve yet"},
	{pkgs: []string{"features/security/kubeconfig"}, own: []string{"api/security", "api/auth/admincredential", "api/peer", "pki"}, never: []string{"k8s.io/..."}, why: "it makes files for users, and needs no cluster"},
	{pkgs: []string{"controlplane/members"}, own: []string{"etcdapi", "raftfsm", "store"}, never: []string{"k8s.io/..."}, why: "it shows raftfsm's members to etcdapi"},
	{pkgs: []string{"features/membership/enroll"}, test: []string{"backup"}, own: []string{"api/sitebackup/...", "controlplane/clusterversion", "features/readdress/addressmap", "features/readdress/peer", "features/diagnostics/peer/timeline", "features/timesync", "internal/records", "api/security", "api/auth/admincredential", "features/security/kubeconfig", "api/pool", "features/security/peer/encryption", "features/restore/restorestate", "controlplane/hostidentity", "api/auth/jointoken", "api/preflight", "announce", "etcdapi/etcddb", "api/peer", "controlplane/seal", "pki", "raftfsm", "store", "networks"}, never: everythingOfK8s, why: "it runs where there is no cluster, or none that serves"},
	{pkgs: []string{"features/diagnostics/peer/remote"}, own: []string{"controlplane/feature", "api/peer", "features/diagnostics/...", "features/whatif/report"}, why: "it gets the views as functions"},
	{pkgs: []string{"controlplane/..."}, test: []string{"dataplane/nettest", "controlplane", "etcdapi", "internal/kubelog"}, own: []string{"features/ceph/...", "controllers/diskprovisioner", "features/disks/filesystem", "api/sitebackup/...", "api/sitedns", "api/peerapi", "api/nodefeed", "disks", "features/diagnostics/redact", "api/fencing/fencednode", "features/diagnostics/hostdiagnostics", "features/readdress/addressmap", "features/power", "features/power/sitepower", "api/auth/operationsauth", "features/diagnostics/doctor", "api/machine", "features/supply/oci", "api/health", "features/timesync", "scheduling/simulation", "api/auth/controllerauth", "api/security/podsecurity", "api/evidence", "api/security", "api/auth/admincredential", "features/supply/intake", "api/pool", "api/auth/jointoken", "api/preflight", "announce", "apiserver", "applications", "backup", "etcdapi/etcddb", "controllers", "controllers/loadbalancer", "features/security/authorities", "controlplane/...", "api/peer", "controlplane/seal", "features/upgrade", "features/networks/vip", "internal/records", "internal/sockets", "networks", "pki", "raftfsm", "scheduling", "scheduling/profile", "store", "supply", "features/supply/apt", "features/supply/registry", "features/supply/relay", "features/supply/repository", "upkeep", "features/security/kubeconfig", "features/diagnostics/doctor/hostprobe", "api/health/healthmetrics", "api/autoscaling", "features/whatif", "features/whatif/report", "dataplane/netpolicy/feed", "dataplane/netpolicy/kube"}, why: "a component of a peer must not depend on the Peer that assembles it"},
	{pkgs: []string{"controlplane"}, own: []string{"api/sitebackup/...", "internal/kubelog", "scheduling/simulation", "features/power/sitepower", "internal/heap", "features/power", "features/whatif/...", "api/security/podsecurity", "api/security", "features/security/kubeconfig", "api/preflight", "features/upgrade", "internal/records", "supply/...", "backup/...", "controlplane/...", "controlplane/members", "api/peer", "controlplane/seal", "apiserver", "etcdapi", "raftfsm", "store", "pki", "controllers", "controllers/clusternetworkpolicy", "scheduling/profile"}, why: "it assembles a peer"},

	{pkgs: []string{"cmd/controld"}, own: []string{"features/ceph", "api/cephapi", "disks", "api/sitebackup/...", "features/supply/apt", "api/sitedns", "features/readdress/addressmap", "features/diagnostics/doctor", "api/health", "features/timesync/joinclock", "features/restore", "features/power/sitepower", "features/timesync", "api/machine", "features/whatif/report", "api/auth/admincredential", "api/security", "features/supply/bundle/signingkeys", "features/supply/bundle/inventory", "api/auth/jointoken", "applications", "supply", "features/supply/intake", "upkeep", "backup/...", "controlplane/...", "internal/heap", "cmd/internal/...", "pki", "scheduling/profile", "scheduling/standalone", "networks"}, why: "flags, configuration, wiring"},
	{pkgs: []string{"noded"}, own: []string{"api/cephapi", "features/disks/capture", "api/sitebackup/...", "api/sitedns/...", "api/peerapi", "features/readdress/addressmap", "features/diagnostics/doctor", "features/diagnostics/doctor/hostprobe", "api/health", "api/health/healthmetrics", "features/diagnostics/hostdiagnostics", "features/power/sitepower", "features/timesync", "api/nodefeed", "api/autoscaling", "api/fencing/agentapi", "api/security", "api/evidence", "api/preflight", "noded/internal/...", "features/supply/relay", "upkeep", "alive", "dataplane/announce/services", "dataplane/...", "disks/...", "internal/kubelog", "internal/sockets", "netpolicy", "dataplane/netpolicy/feed", "dataplane/netpolicy/guard", "nodeagent/...", "pki", "networks"}, never: kubernetesMachinery, why: "it assembles a node; nothing of the control plane"},
	{pkgs: []string{"features/fencing/node/fencingagent/..."}, own: []string{"api/fencing/...", "api/security", "netrules", "nodeagent/bootstrap", "nodeagent/config", "nodeagent/peers", "features/fencing/node/fencingagent/..."}, test: []string{"dataplane/...", "pki"}, never: []string{"k8s.io/..."}, why: "the fencing agent reads noded's files, and works without noded and the Kubernetes API"},
	{pkgs: []string{"features/power/node/wakeonlan"}, own: []string{"features/power/hostshutdown"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it acts only on the host"},
	{pkgs: []string{"nodeagent/feature"}, test: []string{"pki"}, own: []string{"api/health", "api/nodefeed", "nodeagent/config", "nodeagent/peers"}, never: kubernetesMachinery, why: "it knows no feature by name"},
	{pkgs: []string{"features/upgrade/node", "features/diagnostics/node", "features/fencing/failuredetector", "features/networks/node", "features/power/node", "features/readdress/node", "features/security/node/...", "features/sitedns/node"}, test: []string{"dataplane/nettest"},
		own:   []string{"api/sitedns/...", "features/power/hostshutdown", "alive", "api/auth/operationsauth", "features/diagnostics/...", "api/fencing/agentapi", "api/nodefeed", "api/autoscaling", "features/power/sitepower", "features/readdress/addressmap", "api/security", "dataplane/netpolicy/guard", "networks", "nodeagent/...", "noded/internal/...", "pki", "features/supply/relay", "upkeep"},
		never: kubernetesMachinery, why: "a feature of a node must not depend on the daemon that assembles it"},
	{pkgs: []string{"features/diagnostics/node/nodeprobe"}, test: []string{"dataplane/nettest", "features/disks/driver", "features/disks/images"}, own: []string{"api/sitedns/...", "features/diagnostics/doctor/hostprobe", "announce", "disks", "features/diagnostics/doctor", "api/health", "nodeagent/network", "nodeagent/peers", "features/supply/relay"}, never: kubernetesMachinery, why: "it probes the node as a pod would use it"},
	{pkgs: []string{"features/power/node/sitephases"}, own: []string{"features/power/sitepower", "features/power/node/wakeonlan"}, never: kubernetesMachinery, why: "it stops pods through an interface, without an API server"},
	{pkgs: []string{"noded/internal/..."}, test: []string{"dataplane/nettest"}, own: []string{"api/preflight", "nodeagent/bootstrap", "nodeagent/cgroups", "nodeagent/config", "nodeagent/cri"}, never: kubernetesMachinery, why: "a node's preflight checks run without the agent"},
	{pkgs: []string{"cmd/noded"}, own: []string{"api/health", "features/timesync/joinclock", "features/timesync", "api/fencing/agentapi", "api/auth/jointoken", "api/preflight", "upkeep", "dataplane/modes", "disks", "features/disks/capture", "features/backup/transfer", "features/disks/pools", "cmd/internal/...", "dataplane/netpolicy/guard", "nodeagent/...", "noded", "pki"}, test: []string{"dataplane/...", "disks/..."}, never: kubernetesMachinery, why: "flags, the operator's commands; nothing of the control plane"},
	{pkgs: []string{"cmd/internal/appinstall"}, own: []string{"applications", "cmd/internal/cli"}, why: "it writes one file and calls the admin socket"},
	{pkgs: []string{"cmd/internal/cli"}, never: everythingOfK8s, why: "every program shares it, so it knows no feature"},
	{pkgs: []string{"cmd/internal/helptest"}, own: []string{"cmd/internal/cli"}, why: "it checks any command tree"},
	{pkgs: []string{"cmd/kubectl"}, own: []string{"cmd/internal/kubectlplugin"}, why: "it is Kubernetes' own program with one plugin"},
	{pkgs: []string{"cmd/internal/inspect", "cmd/internal/kubectlplugin"}, own: []string{"backup", "api/sitebackup", "cmd/internal/cli", "cmd/internal/inspect", "api/peer", "features/diagnostics/inspectapi", "features/whatif/report"}, never: kubernetesMachinery, why: "kubectl needs only the types of the control plane's answers"},
	{pkgs: []string{"features/diagnostics/inspectapi"}, own: []string{"api/peer", "features/whatif/report"}, only: behindHostAPI, why: "it has only routes and their types"},
	{pkgs: []string{"pack/..."}, own: []string{"features/supply/bundle/generatedvalues", "features/supply/bundle/inventory", "features/supply/bundle/updatebundle", "applications", "pack/...", "features/supply/apt", "features/supply/archive", "features/supply/intake", "features/supply/oci"}, test: []string{"supply"}, never: kubernetesMachinery, why: "it writes what the supply and applications read, and needs no cluster"},
	{pkgs: []string{"cmd/tripod-pack"}, own: []string{"features/supply/bundle/inventory", "features/supply/bundle/updatebundle", "features/supply/archive", "cmd/internal/...", "pack", "cmd/tripod-pack/pack/application"}, test: []string{"supply", "features/supply/intake", "features/supply/supplytest", "cmd/tripod-pack/pack/packtest"}, never: kubernetesMachinery, why: "flags alone"},

	{pkgs: []string{"images/*", "examples/*"}, only: nothing, why: "programs of images need the standard library alone"},
	{pkgs: []string{"internal/testsupport/testyaml"}, own: []string{"internal/testsupport/testalloc"}, only: nothing, why: "tests only"},
	{pkgs: []string{"internal/testsupport/docgen"}, only: nothing, why: "it compares and formats text"},
	{pkgs: []string{"features/supply/bundle/inventory", "features/supply/bundle/updatebundle"}, own: []string{"internal/imagearchive", "features/supply/archive", "features/supply/oci"}, never: everythingOfK8s, why: "these are file formats that controld and tripod-pack share"},
	{pkgs: []string{"api/security/auditpolicy"}, own: []string{"api/auth/controllerauth", "api/fencing", "api/sitebackup"}, why: "it names the users and routes whose requests are routine"},
	{pkgs: []string{"api/auth/jointoken"}, own: []string{"pki"}, never: kubernetesMachinery, why: "both daemons read join tokens before they are part of a cluster"},
	{pkgs: []string{"api/preflight"}, never: everythingOfK8s, why: "the shared checks inspect only the host"},
	{pkgs: []string{"features/supply/bundle/signingkeys"}, own: []string{"supply", "features/supply/apt"}, test: []string{"features/supply/supplytest"}, never: everythingOfK8s, why: "the command and the daemon read the same key files"},
	{pkgs: []string{"api/auth/admincredential", "api/security"}, why: "they define a record and its copy on disk"},
	{pkgs: []string{"api/peerapi"}, own: []string{"api/security", "networks", "pki", "upkeep"}, never: everythingOfK8s, why: "it has only routes and their types"},
	{pkgs: []string{"api/nodefeed"}, own: []string{"api/sitedns", "api/pool", "api/autoscaling", "api/security", "features/timesync", "networks", "pki", "upkeep"}, never: kubernetesMachinery, why: "both daemons use it, and it needs only the names of annotations and taints, and the types of the settings"},
	{pkgs: []string{"features/ceph"}, only: []string{"golang.org/x/sync/errgroup"}, test: []string{"features/ceph/cephtest"}, why: "it only runs Ceph's programs"},
	{pkgs: []string{"api/cephapi"}, own: []string{"features/ceph"}, never: everythingOfK8s, why: "it defines what peers, nodes and commands share"},
	{pkgs: []string{"api/cephnode"}, own: []string{"api/cephapi"}, never: kubernetesMachinery, why: "it only reads Nodes"},
	{pkgs: []string{"features/ceph/cephtest"}, own: []string{"features/ceph", "internal/testsupport/..."}, never: kubernetesMachinery, why: "it runs Ceph without a Kubernetes cluster"},
	{pkgs: []string{"internal/records"}, own: []string{"store"}, never: everythingOfK8s, why: "it is JSON in the store, whoever's"},
	{pkgs: []string{"packaging"}, test: []string{"features/supply/apt"}, why: "its tests sign a bundle for setup"},
	{pkgs: []string{"packaging/internal/manual"}, only: []string{"github.com/yuin/goldmark/..."}, why: "the manual's generator needs only a Markdown library"},
	{pkgs: []string{"features/readdress/addressmap"}, own: []string{"api/pool"}, why: "both daemons apply an address mapping"},
	{pkgs: []string{"features/diagnostics/doctor/..."}, own: []string{"announce", "features/diagnostics/doctor", "api/preflight", "api/health"}, test: []string{"dataplane/nettest"}, why: "both daemons report checks as health warnings"},
	{pkgs: []string{"api/health/..."}, own: []string{"api/health"}, why: "every component may report a health warning"},
	{pkgs: []string{"features/diagnostics/hostdiagnostics"}, own: []string{"api/health", "features/diagnostics/redact"}, why: "it reads a host, and needs neither daemon"},
	{pkgs: []string{"features/timesync/joinclock"}, own: []string{"api/auth/jointoken", "api/preflight", "pki"}, why: "both join commands use it before the host has an identity"},
	{pkgs: []string{"api/restoreclaim"}, own: []string{"api/sitebackup"}, never: kubernetesMachinery, why: "it only reads and edits PVCs"},
	{pkgs: []string{"features/backup/sitefiles"}, own: []string{"api/sitebackup/..."}, never: everythingOfK8s, why: "it reads a set without a cluster"},
	{pkgs: []string{"features/restore"}, test: []string{"store"}, own: []string{"api/auth/controllerauth", "api/restoreclaim", "api/sitebackup", "api/pool", "etcdapi/etcddb", "api/sitedns"}, why: "it reads a snapshot file or another cluster, and writes only through the Kubernetes API"},
	{pkgs: []string{"features/power/sitepower"}, why: "both daemons run the same power-off sequence"},
	{pkgs: []string{"features/timesync"}, own: []string{"api/health", "api/preflight"}, why: "both daemons configure chrony"},
	{pkgs: []string{"internal/testsupport/property"}, own: []string{"internal/testsupport/testseed"}, never: everythingOfK8s, why: "tests only"},
	{pkgs: []string{"test/harness/testrelease"}, own: []string{"etcdapi/etcddb", "store"}, never: everythingOfK8s, why: "tests only"},
	{pkgs: []string{"internal/..."}, why: "nothing of the product"},
	{pkgs: []string{"test/bench/figure"}, only: nothing, why: "the form of benchmarks' results, for every package's benchmarks"},
	{pkgs: []string{"test/bench/figure/chart"}, test: []string{"test/bench/figure"}, only: nothing, why: "it reads result files, and needs nothing of the product"},
	{pkgs: []string{"test/fleet", "test/harness/guest"}, why: "tools that know nothing of the product"},
	{pkgs: []string{"test/suites/chaos/internal/bmc"}, own: []string{"test/suites/chaos/internal/driver", "test/harness/bmcsim"}, why: "it connects the BMC simulator to the fleet"},
	{pkgs: []string{"test/suites/chaos"}, own: []string{"test/suites/chaos/...", "test/fleet", "test/harness/testbed", "test/harness/cephsite"}, why: "only the command starts the testbed, which imports the product"},
	{pkgs: []string{"test/suites/chaos/..."}, own: []string{"test/suites/chaos/...", "test/fleet"}, why: "its checkers share no code with the product"},
	{pkgs: []string{"test/..."}, own: []string{"..."}, why: "tests of the whole"},
}

// kubernetesUsers are those who may import k8s.io/kubernetes, whose build takes
// minutes that the tests of everything else must not pay for.
var kubernetesUsers = []string{
	"apiserver/...", "controlplane/...", "cmd/controld",
	"nodeagent/static",            // a pod's defaults and checks alone
	"test/suites/conformance/...", // runs upstream's own tests
	"test/harness/plane",          // runs upstream's programs; only a file that no build has names them
}

// pollingTestSupport lists the packages that only tests use and that may therefore import
// internal/testsupport/poll, as every test file may.
var pollingTestSupport = []string{"controllers/runtime/runtimetest", "nodeagent/deviceplugins/plugintest"}

// neverImported are those whom we are measured against.
var neverImported = []string{"k8s.io/kubernetes/pkg/scheduler/...", "k8s.io/kubernetes/pkg/controller/...", "k8s.io/kubernetes/pkg/kubelet/...", "k8s.io/kubernetes/pkg/proxy/..."}

// forbids reports whether the room excludes a package from outside this module.
func (r room) forbids(imp string) bool {
	if host, _, _ := strings.Cut(imp, "/"); !strings.Contains(host, ".") { // the standard library
		return false
	}
	return r.only != nil && !within(imp, r.only) || within(imp, r.never)
}

// externalImports lists what pkg imports from outside this module, directly or through
// other packages of this module. It ignores tests.
func externalImports(files []goFile, pkg string) []string {
	var external []string
	pkgs := []string{pkg}
	for i := 0; i < len(pkgs); i++ {
		for _, f := range files {
			if f.test || f.dir != pkgs[i] {
				continue
			}
			external = append(external, f.others...)
			for _, imp := range f.own {
				if !slices.Contains(pkgs, imp) {
					pkgs = append(pkgs, imp)
				}
			}
		}
	}
	return external
}

func checkImports(tr tree) ([]string, error) {
	files, err := tr.goFiles()
	if err != nil {
		return nil, err
	}
	var bad []string
	for _, f := range files {
		say := func(imp, why string) { bad = append(bad, fmt.Sprintf("%s imports %s: %s", f.name, imp, why)) }
		i := slices.IndexFunc(rooms, func(r room) bool { return within(f.dir, r.pkgs) })
		if i < 0 {
			bad = append(bad, fmt.Sprintf("%s: the package is in no room: add its allowed imports to rooms in imports_test.go", f.name))
			continue
		}
		r := rooms[i]
		for _, imp := range f.own {
			if imp == "internal/testsupport/poll" && within(f.dir, pollingTestSupport) {
				continue
			}
			if imp == "internal/testsupport/prerequisite" && slices.Contains(f.others, "testing") {
				continue
			}
			if f.test && within(imp, testSupport) {
				continue
			}
			// A test of the package's own API is in the directory that it imports.
			if imp == f.dir && f.test || slices.Contains(r.own, "...") || within(imp, r.own) || f.test && within(imp, r.test) {
				continue
			}
			if !within(imp, utilities) || within(f.dir, isolated) {
				say(imp, r.why)
				continue
			}
			indirect := externalImports(files, imp)
			if j := slices.IndexFunc(indirect, r.forbids); j >= 0 && !f.test {
				say(imp+", and through it "+indirect[j], r.why)
			}
		}
		for _, imp := range f.others {
			switch {
			case within(imp, neverImported):
				say(imp, "never, not even in tests")
			case within(imp, []string{"k8s.io/kubernetes/..."}) && !within(f.dir, kubernetesUsers):
				say(imp, "only apiserver, controlplane and cmd/controld do, and nodeagent/static")
			case !f.test && r.forbids(imp):
				say(imp, r.why)
			}
		}
	}
	return bad, nil
}
