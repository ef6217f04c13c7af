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
var utilities = []string{"internal/operation", "internal/host/...", "internal/kube/...", "internal/hostapi/...", "internal/diagnostics/health"}

// isolated lists the packages that may not import utilities. The store does no I/O, and the
// others must share no code with the product.
var isolated = []string{"store", "images/...", "examples/...", "test/chaos/...", "test/figure/...", "test/fleet", "test/guest"}

// testSupport may be imported by every test file.
var testSupport = []string{"internal/testsupport/...", "cmd/internal/helptest"}

// rooms says which packages each package may import.
var rooms = []room{
	{pkgs: []string{"internal/host/..."}, test: []string{"dataplane/nettest"}, never: kubernetesMachinery, why: "a utility imports only other utilities"},
	{pkgs: []string{"internal/operation"}, only: nothing, why: "its rules do no I/O"},
	{pkgs: []string{"internal/kube/..."}, never: kubernetesMachinery, why: "a utility imports only other utilities"},
	{pkgs: []string{"internal/hostapi/..."}, own: []string{"pki", "internal/security", "internal/sockets"}, never: kubernetesMachinery, why: "it carries calls between hosts and knows no feature"},

	{pkgs: []string{"store"}, only: []string{"go.etcd.io/etcd/api/v3/...", "github.com/tidwall/btree", "google.golang.org/protobuf/proto", "google.golang.org/grpc/codes", "google.golang.org/grpc/status"},
		why: "store is a pure state machine: etcd's API types, a B-tree and the standard library"},
	{pkgs: []string{"pki"}, only: nothing, why: "pki needs the standard library alone"},
	{pkgs: []string{"networks"}, only: nothing, why: "the cluster's ranges are for node and control plane, and know neither"},
	{pkgs: []string{"raftfsm"}, own: []string{"store"}, never: everythingOfK8s, why: "raftfsm orders the store's requests and knows no API"},
	{pkgs: []string{"backup/etcddb"}, own: []string{"internal/security", "store"}, never: everythingOfK8s, why: "it is the store's state in etcd's file"},
	{pkgs: []string{"backup"}, test: []string{"internal/security"}, own: []string{"internal/storageclient", "backup/etcddb", "store"}, never: everythingOfK8s, why: "backups are of the store and know no API"},
	{pkgs: []string{"internal/sitebackup"}, never: everythingOfK8s, why: "it defines what peers, nodes and commands share"},
	{pkgs: []string{"internal/sitebackup/restic/...", "internal/sitebackup/transfer", "internal/sitebackup/gateway", "internal/sitebackup/catalog", "internal/sitebackup/configfiles"}, own: []string{"internal/sitebackup", "internal/sitebackup/restic"}, test: []string{"internal/sitebackup/..."}, never: everythingOfK8s, why: "they work with any destination, and without a cluster"},
	{pkgs: []string{"internal/sitebackup/destination/..."}, own: []string{"internal/sitebackup/...", "internal/storageclient", "controlplane/peer"}, test: []string{"backup"}, never: []string{"k8s.io/..."}, why: "it opens the destination that a peer's configuration names"},
	{pkgs: []string{"noded/internal/ceph/..."}, own: []string{"internal/ceph", "internal/ceph/cephapi", "internal/sitebackup", "internal/disks/blockdev", "internal/disks/freeze", "disks", "disks/filesystem", "nodeagent/mounts", "nodeagent/usage", "noded/internal/feature"}, never: kubernetesMachinery, why: "a node gets its keys only from a peer"},
	{pkgs: []string{"noded/internal/sitebackup"}, own: []string{"internal/diagnostics/health", "internal/sitebackup", "internal/sitebackup/restic", "internal/sitebackup/transfer", "internal/sitebackup/configfiles", "noded/internal/feature", "nodeagent/..."}, test: []string{"internal/auth/operationsauth", "internal/sitebackup/..."}, never: kubernetesMachinery, why: "a node reaches the destination only through a peer"},
	{pkgs: []string{"noded/internal/sitebackup/roundtrip"}, test: []string{"disks/...", "internal/disks/capture", "internal/sitebackup/...", "nodeagent/...", "noded/internal/feature", "noded/internal/sitebackup"}, why: "it tests a node's backups on real pools"},
	{pkgs: []string{"etcdapi"}, own: []string{"store", "backup/etcddb"}, never: everythingOfK8s, why: "etcdapi is a front door of the store, beside apiserver"},

	{pkgs: []string{"apiserver/inprocess", "apiserver/splice"}, why: "they know HTTP, and nothing of the store"},
	{pkgs: []string{"apiserver/objects"}, own: []string{"internal/auth/controllerauth", "apiserver/internal/requestmemory", "apiserver/splice", "store"}, test: []string{"apiserver/..."}, why: "lists and watches are made of the store's bytes"},
	{pkgs: []string{"apiserver/storage"}, own: []string{"apiserver/internal/requestmemory", "apiserver/objects", "internal/heap", "store"}, test: []string{"apiserver/..."}, why: "the API's storage is over the store"},
	{pkgs: []string{"apiserver/internal/restoredclaims"}, own: []string{"internal/auth/controllerauth", "internal/sitebackup", "internal/sitebackup/restoreclaim"}, why: "it recognizes restored PVCs, and knows nothing of the store"},
	{pkgs: []string{"apiserver/internal/..."}, own: []string{"apiserver/internal/requestlimits", "apiserver/internal/requestmemory", "apiserver/splice", "internal/nodefeed", "store"}, test: []string{"apiserver/..."}, why: "the API's storage is over the store"},
	{pkgs: []string{"metricsapi"}, why: "it knows nodes by what they serve"},
	{pkgs: []string{"apiserver"}, own: []string{"internal/heap", "internal/security/auditpolicy", "internal/nodefeed", "internal/sitebackup", "internal/peerapi", "internal/fencing", "internal/security/podsecurity", "internal/diagnostics/evidence", "internal/auth/controllerauth", "internal/security", "internal/records", "internal/auth/admincredential", "announce/pool", "apiserver/...", "internal/kubelog", "metricsapi", "store", "pki", "networks"}, test: []string{"internal/sitebackup/restoreclaim", "internal/power/machine", "etcdapi"}, why: "apiserver is a front door of the store, beside etcdapi"},

	{pkgs: []string{"controllers/runtime/..."}, own: []string{"controllers/internal/podindex", "controllers/runtime/...", "controllers/internal/podbackoff"}, never: kubernetesMachinery, why: "controllers see Kubernetes clients only"},
	{pkgs: []string{"controllers/internal/podbackoff", "controllers/internal/podindex"}, never: kubernetesMachinery, why: "they only look at pods"},
	{pkgs: []string{"controllers/kubedns", "controllers/nodeipam"}, own: []string{"controllers/runtime/...", "networks"}, never: kubernetesMachinery, why: "they divide the cluster's networks as nodes expect"},
	{pkgs: []string{"controllers/clusternetworkpolicy"}, own: []string{"controllers/runtime/...", "netpolicy/kube"}, never: kubernetesMachinery, why: "it tells of a policy what the nodes are told"},
	{pkgs: []string{"controllers/diskprovisioner"}, own: []string{"internal/ceph", "internal/ceph/cephapi", "internal/ceph/cephnode", "controllers/internal/podindex", "internal/sitebackup/restoreclaim", "internal/sitebackup", "controllers/runtime/...", "disks"}, never: kubernetesMachinery, why: "it asks nodes for volumes in the words of disks"},
	{pkgs: []string{"controllers/internal/power/cloudnode", "controllers/internal/power/machinepower"}, own: []string{"controllers/runtime/...", "internal/power/autoscaling", "internal/power/machine", "internal/power"}, never: kubernetesMachinery, why: "they reach hosts only through package power"},
	{pkgs: []string{"controllers/internal/power/autoscaler"}, own: []string{"controllers/internal/podindex", "announce/pool", "controllers/runtime/...", "internal/power/autoscaling", "internal/fencing/podclass", "internal/power/machine", "internal/whatif/simulation", "pki"}, test: []string{"scheduling/schedtest"}, never: kubernetesMachinery, why: "it decides by simulation, and switches hosts only through Machines"},
	{pkgs: []string{"controllers/daemonset", "controllers/nodelifecycle"}, own: []string{"controllers/internal/podindex", "controllers/runtime/...", "internal/power/autoscaling", "internal/power/machine"}, never: kubernetesMachinery, why: "they distinguish a host that is switched off from one that has failed"},
	{pkgs: []string{"internal/power/autoscaling"}, only: []string{"k8s.io/api/core/v1"}, why: "it only reads a Node"},
	{pkgs: []string{"internal/power/machine"}, own: []string{"internal/power/autoscaling"}, never: kubernetesMachinery, why: "it defines a resource and contacts no host"},
	{pkgs: []string{"internal/power/bmc"}, own: []string{"internal/power/machine"}, never: everythingOfK8s, why: "a BMC driver does not use the Kubernetes API"},
	{pkgs: []string{"internal/power"}, own: []string{"internal/power/hostshutdown", "internal/power/autoscaling", "internal/power/machine", "internal/power/bmc"}, never: kubernetesMachinery, why: "the controllers and every peer share it"},
	{pkgs: []string{"controlplane/internal/power/nodepower"}, own: []string{"controlplane/internal/operations", "controlplane/peer", "internal/power/machine", "internal/power", "raftfsm", "controlplane/internal/feature"}, why: "it connects the admin socket and Raft to package power"},
	{pkgs: []string{"controllers/loadbalancer"}, own: []string{"announce/pool", "controllers/runtime/..."}, never: kubernetesMachinery, why: "it gives addresses in the words that nodes know them by"},
	{pkgs: []string{"controllers/attachdetach", "controllers/podgc"}, own: []string{"controllers/internal/podindex", "controllers/runtime/...", "internal/fencing/fencednode"}, never: kubernetesMachinery, why: "they distinguish the taint of fencing from an operator's"},
	{pkgs: []string{"controllers/*"}, own: []string{"controllers/internal/podindex", "internal/sitebackup/restoreclaim", "controllers/internal/podbackoff", "controllers/runtime/..."}, never: kubernetesMachinery, why: "a controller sees Kubernetes clients and controllers/runtime, never another controller"},
	{pkgs: []string{"controllers"}, own: []string{"internal/sitebackup/restoreclaim", "internal/sitebackup", "internal/power/machine", "internal/power", "internal/auth/controllerauth", "controllers/..."}, test: []string{"disks"}, never: kubernetesMachinery, why: "controllers see Kubernetes clients only"},

	{pkgs: []string{"scheduling/cluster"}, never: kubernetesMachinery, why: "the scheduler's view stands alone"},
	{pkgs: []string{"scheduling/schedtest"}, own: []string{"scheduling/cluster", "scheduling/plugin"}, never: kubernetesMachinery, why: "it makes what plugins see"},
	{pkgs: []string{"scheduling/plugin"}, own: []string{"scheduling/cluster"}, never: kubernetesMachinery, why: "a plugin sees the scheduler's view"},
	{pkgs: []string{"scheduling/plugins/*"}, own: []string{"internal/sitebackup/restoreclaim", "internal/fencing/fencednode", "disks", "scheduling/cluster", "scheduling/plugin"}, test: []string{"scheduling/schedtest"}, never: kubernetesMachinery,
		why: "a plugin sees the scheduler's view, never another plugin"},
	{pkgs: []string{"scheduling/engine"}, own: []string{"scheduling/cluster", "scheduling/plugin"}, test: []string{"scheduling/..."}, never: kubernetesMachinery, why: "the engine decides and knows no plugin by name"},
	{pkgs: []string{"scheduling/extender"}, own: []string{"scheduling/plugin"}, never: kubernetesMachinery, why: "it asks other programs"},
	{pkgs: []string{"scheduling/profile"}, own: []string{"scheduling/engine", "scheduling/extender", "scheduling/plugin", "scheduling/plugins/..."}, never: kubernetesMachinery, why: "it makes profiles of plugins"},
	{pkgs: []string{"scheduling/standalone"}, own: []string{"scheduling", "scheduling/profile"}, never: kubernetesMachinery, why: "it runs a scheduler against an API"},
	{pkgs: []string{"internal/whatif/simulation"}, own: []string{"internal/power/autoscaling", "internal/fencing", "scheduling/cluster", "scheduling/engine", "scheduling/extender", "scheduling/plugin", "scheduling/profile"}, test: []string{"scheduling/schedtest"}, never: kubernetesMachinery, why: "it runs the scheduler's engine without the scheduler"},
	{pkgs: []string{"internal/sitedns/..."}, own: []string{"internal/sitedns", "networks"}, never: kubernetesMachinery, why: "it defines settings that peers and nodes share"},
	{pkgs: []string{"internal/whatif/report"}, only: behindHostAPI, why: "it defines the output of a command"},
	{pkgs: []string{"internal/whatif"}, own: []string{"announce/pool", "internal/power/autoscaling", "internal/fencing/...", "internal/power/machine", "internal/whatif/simulation", "internal/whatif/report"}, test: []string{"internal/security/podsecurity", "scheduling/schedtest"}, never: kubernetesMachinery, why: "it evaluates a simulation and does no I/O"},
	{pkgs: []string{"scheduling"}, own: []string{"internal/whatif/simulation", "scheduling/..."}, never: kubernetesMachinery, why: "the scheduler sees Kubernetes clients only"},

	{pkgs: []string{"nodeagent/blockdevice", "nodeagent/cgroups", "nodeagent/clustertime", "nodeagent/crilog", "nodeagent/mounts", "nodeagent/mounts/mountstest", "nodeagent/parts", "nodeagent/plugins", "nodeagent/pods", "nodeagent/providers", "nodeagent/recall", "nodeagent/shutdown", "nodeagent/tokens", "nodeagent/userns"}, own: []string{"nodeagent/mounts"}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/csidriver"}, never: kubernetesMachinery,
		why: "it stands on nothing of the node agent but mounts"},
	{pkgs: []string{"nodeagent/volumes/kind"}, own: []string{"nodeagent/pods"}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/csidriver"}, never: kubernetesMachinery,
		why: "it says what a volume is, and mounts none"},
	{pkgs: []string{"nodeagent/podfiles", "nodeagent/usage"}, own: []string{"nodeagent/mounts", "nodeagent/volumes/kind"}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/csidriver"}, never: kubernetesMachinery,
		why: "files on the host, whichever volume they are of"},
	{pkgs: []string{"nodeagent/volumes/*"}, own: []string{"nodeagent/blockdevice", "nodeagent/cri", "nodeagent/csi", "nodeagent/mounts", "nodeagent/podfiles", "nodeagent/pods", "nodeagent/tokens", "nodeagent/usage", "nodeagent/volumes/kind"}, test: []string{"controllers/attachdetach", "controllers/runtime/...", "dataplane/nettest", "nodeagent/...", "pki", "test/csidriver"}, never: kubernetesMachinery,
		why: "a kind of volume sees the host and what a volume is, never another kind, nor who asks it"},
	{pkgs: []string{"nodeagent/volumes"}, own: []string{"nodeagent/env", "nodeagent/images", "nodeagent/mounts", "nodeagent/parts", "nodeagent/podfiles", "nodeagent/pods", "nodeagent/tokens", "nodeagent/usage", "nodeagent/userns", "nodeagent/volumes/..."}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/csidriver"}, never: kubernetesMachinery,
		why: "it knows volumes, and neither the agent nor other parts"},
	{pkgs: []string{"nodeagent/stats"}, own: []string{"nodeagent/cgroups", "nodeagent/cri", "nodeagent/usage"}, never: kubernetesMachinery, why: "it measures pods, and runs none"},
	{pkgs: []string{"nodeagent/cri", "nodeagent/csi", "nodeagent/env", "nodeagent/eviction", "nodeagent/images", "nodeagent/node", "nodeagent/probes", "nodeagent/server", "nodeagent/status", "nodeagent/unmet"}, own: []string{"internal/auth/operationsauth", "internal/security", "internal/imagearchive", "nodeagent/cgroups", "nodeagent/cri", "nodeagent/crilog", "nodeagent/plugins", "nodeagent/pods", "nodeagent/providers", "nodeagent/stats", "nodeagent/userns"}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/csidriver"}, never: kubernetesMachinery,
		why: "the agent puts these together; they know it not"},
	{pkgs: []string{"nodeagent/bootstrap", "nodeagent/clusterdns", "nodeagent/config", "nodeagent/network", "nodeagent/peers"}, own: []string{"internal/sitedns/...", "nodeagent/internal/wireguard", "internal/security", "internal/diagnostics/preflight", "disks", "netrules", "networks", "nodeagent/cgroups", "nodeagent/node", "nodeagent/peers", "nodeagent/placement", "nodeagent/unmet", "nodeagent/userns", "pki"}, test: []string{"dataplane/modes", "dataplane", "dataplane/nettest", "nodeagent/...", "pki", "test/csidriver"}, never: kubernetesMachinery,
		why: "these run beside the agent, and without it"},
	{pkgs: []string{"nodeagent/placement"}, never: kubernetesMachinery, why: "it is a plan, and asks nobody"},
	{pkgs: []string{"nodeagent/deviceplugins/...", "nodeagent/hardware", "nodeagent/podresources"}, own: []string{"nodeagent/cri", "nodeagent/deviceplugins", "nodeagent/parts", "nodeagent/placement", "nodeagent/plugins", "nodeagent/pods"}, test: []string{"nodeagent/deviceplugins/plugintest"}, never: kubernetesMachinery,
		why: "they grant what placement plans, and know nothing of the agent"},
	{pkgs: []string{"nodeagent/bandwidth"}, own: []string{"nodeagent/parts"}, test: []string{"dataplane/nettest"}, never: kubernetesMachinery, why: "it is a part of pods, and knows their links alone"},
	{pkgs: []string{"nodeagent/static"}, own: []string{"nodeagent/pods"}, why: "it reads pods as the API would, and runs none"},
	{pkgs: []string{"nodeagent/cdi", "nodeagent/dra"}, own: []string{"nodeagent/parts", "nodeagent/plugins"}, never: kubernetesMachinery, why: "they give containers devices, and know drivers and their files alone"},
	{pkgs: []string{"internal/fencing/podclass"}, own: []string{"internal/fencing"}, only: []string{"k8s.io/api/core/v1"}, why: "nodes and the control plane share this decision"},
	{pkgs: []string{"internal/fencing/discard"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it works on the kernel's mounts, disks and sockets"},
	{pkgs: []string{"noded/internal/fencing/fencingguest"}, test: []string{"internal/fencing/...", "nodeagent/volumes/...", "noded/internal/fencing/fencingagent/..."}, why: "it has only tests"},
	{pkgs: []string{"nodeagent/internal/podfence"}, own: []string{"internal/fencing/...", "nodeagent/node", "nodeagent/pods"}, test: []string{"dataplane/nettest"}, never: kubernetesMachinery, why: "it reaches the pods and the fencing agent through interfaces"},
	{pkgs: []string{"nodeagent/internal/..."}, own: []string{"nodeagent/cri", "nodeagent/eviction", "nodeagent/internal/...", "nodeagent/node", "nodeagent/pods", "nodeagent/recall", "nodeagent/static", "nodeagent/usage", "nodeagent/volumes", "nodeagent/volumes/kind"}, never: kubernetesMachinery, why: "a component of the agent must not depend on the Agent that assembles it"},
	{pkgs: []string{"nodeagent"}, own: []string{"internal/fencing/...", "nodeagent/internal/...", "nodeagent/tokens", "nodeagent/bandwidth", "nodeagent/cdi", "nodeagent/cgroups", "nodeagent/cri", "nodeagent/env", "nodeagent/eviction", "nodeagent/images", "nodeagent/mounts", "nodeagent/node", "nodeagent/parts", "nodeagent/podfiles", "nodeagent/pods", "nodeagent/probes", "nodeagent/providers", "nodeagent/recall", "nodeagent/static", "nodeagent/stats", "nodeagent/status", "nodeagent/unmet", "nodeagent/usage", "nodeagent/userns", "nodeagent/volumes", "nodeagent/volumes/kind"}, test: []string{"dataplane/nettest", "nodeagent/...", "pki", "test/csidriver"}, never: kubernetesMachinery,
		why: "the agent asks parts, and knows no kind of volume by name"},

	{pkgs: []string{"netrules"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "the kernel's side stands alone"},
	{pkgs: []string{"dataplane/iptables", "dataplane/ipvs", "dataplane/nftables"}, own: []string{"dataplane", "netrules"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s,
		why: "a backend sees the service model, and neither Kubernetes types nor the other backend"},
	{pkgs: []string{"dataplane/xtables"}, own: []string{"netrules"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it only forwards to netrules"},
	{pkgs: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "the stage stands alone"},
	{pkgs: []string{"dataplane/conntrack"}, own: []string{"dataplane"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it cleans flows of the service model"},
	{pkgs: []string{"dataplane/kube"}, own: []string{"announce/pool", "dataplane"}, never: kubernetesMachinery, why: "it turns Kubernetes objects into the service model and knows no backend"},
	{pkgs: []string{"dataplane/modes"}, own: []string{"dataplane", "dataplane/iptables", "dataplane/ipvs", "dataplane/nftables"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it opens a backend by name"},
	{pkgs: []string{"dataplane/flow"}, test: []string{"dataplane/..."}, never: everythingOfK8s, why: "tests only"},
	{pkgs: []string{"dataplane/bench"}, test: []string{"dataplane/...", "test/figure"}, never: everythingOfK8s, why: "tests only"},
	{pkgs: []string{"dataplane"}, never: everythingOfK8s, why: "the service model has no Kubernetes types"},

	{pkgs: []string{"netpolicy"}, only: nothing, why: "the model of policies needs the standard library alone"},
	{pkgs: []string{"netpolicy/rules"}, own: []string{"netpolicy", "netrules"}, test: []string{"dataplane/..."}, never: everythingOfK8s, why: "it turns the model into rules"},
	{pkgs: []string{"netpolicy/guard"}, own: []string{"netpolicy", "netpolicy/rules", "netrules"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it keeps the model in force on a node, whoever tells it"},
	{pkgs: []string{"netpolicy/kube"}, own: []string{"netpolicy"}, never: kubernetesMachinery, why: "it turns Kubernetes objects into the model"},
	{pkgs: []string{"netpolicy/feed"}, own: []string{"netpolicy"}, never: everythingOfK8s, why: "it carries the model"},

	{pkgs: []string{"disks"}, only: nothing, why: "the model of pools is for node and control plane, and knows neither CSI nor Kubernetes"},
	{pkgs: []string{"disks/...", "internal/disks/..."}, own: []string{"internal/sitebackup", "disks/...", "internal/disks/..."}, test: []string{"nodeagent/mounts/mountstest"}, never: everythingOfK8s, why: "pools are of a host, whatever uses them"},

	{pkgs: []string{"announce/bgp", "announce/bgp/birdtest"}, never: everythingOfK8s, why: "it knows a router and no cluster"},
	{pkgs: []string{"announce/pool"}, only: nothing, why: "it is for node and control plane, and knows neither the kernel nor Kubernetes"},
	{pkgs: []string{"announce/services"}, own: []string{"announce", "announce/bgp", "announce/pool", "netrules"}, test: []string{"announce/bgp/birdtest", "dataplane/nettest"}, never: kubernetesMachinery, why: "it knows Services and the segment, and nothing of the node agent"},
	{pkgs: []string{"alive"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it knows hosts and no cluster"},
	{pkgs: []string{"announce"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it knows an address and no cluster"},
	{pkgs: []string{"supply/apt", "supply/archive", "supply/oci"}, own: []string{"internal/imagearchive", "supply/archive"}, never: everythingOfK8s, why: "formats, whoever reads them"},
	{pkgs: []string{"supply/relay", "upkeep"}, test: []string{"supply/apt"}, own: []string{"internal/timesync"}, only: []string{"golang.org/x/sys/unix"}, why: "they are a host's, and in noded too"},
	{pkgs: []string{"supply"}, own: []string{"internal/bundle/inventory", "internal/records", "supply/apt", "supply/oci"}, test: []string{"store", "supply/supplytest"}, never: everythingOfK8s, why: "the supply stores blobs, and its caller reports which ones are in use"},
	{pkgs: []string{"supply/intake", "supply/registry", "supply/repository"}, own: []string{"internal/bundle/signingkeys", "internal/bundle/inventory", "internal/bundle/updatebundle", "supply", "supply/apt", "supply/archive", "supply/oci", "supply/relay"}, test: []string{"internal/records", "supply/supplytest"}, never: everythingOfK8s, why: "doors of the supply"},
	{pkgs: []string{"supply/supplytest"}, own: []string{"internal/records", "store", "supply", "supply/oci"}, never: everythingOfK8s, why: "tests only"},
	{pkgs: []string{"applications/internal/manifest"}, never: kubernetesMachinery, why: "it parses text and needs no cluster"},
	{pkgs: []string{"applications"}, own: []string{"internal/bundle/generatedvalues", "applications/internal/manifest", "supply/apt"}, never: kubernetesMachinery, why: "it sees Kubernetes clients and a directory"},
	{pkgs: []string{"controlplane/upgrade"}, own: []string{"internal/sitebackup", "controlplane/internal/clusterversion", "controlplane/internal/operations", "internal/power/autoscaling", "internal/power/machine", "internal/security", "pki", "internal/records", "supply", "supply/apt", "upkeep"}, test: []string{"raftfsm", "store"}, never: kubernetesMachinery, why: "it decides whose turn it is, and installs nothing"},
	{pkgs: []string{"controlplane/internal/namespacerestore"}, test: []string{"controlplane", "internal/kubelog", "pki"}, own: []string{"controlplane/internal/feature", "controlplane/peer", "internal/diagnostics/health", "internal/namespacerestore"}, why: "it reads the labels of Namespaces, and predicts admission"},
	{pkgs: []string{"controlplane/vip"}, own: []string{"announce"}, never: everythingOfK8s, why: "it knows an address and no cluster"},
	{pkgs: []string{"controlplane/peer"}, own: []string{"internal/sitebackup", "internal/diagnostics/health", "internal/security", "announce/pool", "backup", "pki", "networks"}, never: []string{"k8s.io/..."}, why: "it reads, checks and writes what a peer is"},
	{pkgs: []string{"controlplane/seal"}, own: []string{"controlplane/peer", "pki"}, never: everythingOfK8s, why: "it seals what a cluster is, and stores nothing"},
	{pkgs: []string{"controlplane/authorities"}, own: []string{"controlplane/peer", "controlplane/seal", "pki", "store", "networks"}, never: everythingOfK8s, why: "it keeps what is sealed in the store, and a peer's directory"},
	{pkgs: []string{"internal/fencing/fencednode"}, own: []string{"internal/fencing"}, why: "it only reads and describes a Node"},
	{pkgs: []string{"controlplane/internal/feature"}, own: []string{"controlplane/internal/hostclient", "controlplane/internal/operations", "controlplane/internal/readiness", "controlplane/peer", "internal/diagnostics/evidence", "internal/nodefeed", "internal/records", "internal/security", "pki", "raftfsm", "store"}, never: kubernetesMachinery, why: "it knows no feature by name, and does not import the API server"},
	{pkgs: []string{"controlplane/internal/warmcache"}, test: []string{"scheduling", "scheduling/schedtest"}, never: kubernetesMachinery, why: "it sees only informers"},
	{pkgs: []string{"controlplane/internal/fencing"}, test: []string{"controlplane/internal/apiport"}, own: []string{"controlplane/internal/hostclient", "controlplane/internal/operations", "controlplane/peer", "internal/power/autoscaling", "internal/fencing/...", "internal/power/machine", "internal/records", "pki", "store", "controlplane/internal/feature"}, why: "it sees the store and Kubernetes clients, but not Raft or the API server"},
	{pkgs: []string{"controlplane/internal/restorestate"}, own: []string{"supply", "supply/oci", "internal/ceph/cephapi", "internal/sitebackup/restoreclaim", "disks", "internal/sitebackup", "applications", "controlplane/seal", "internal/auth/admincredential", "internal/bundle/generatedvalues", "internal/security", "controllers/attachdetach", "internal/fencing/fencednode", "internal/fencing/podclass", "internal/power/machine", "store"}, why: "it edits a store that does not serve yet"},
	{pkgs: []string{"controlplane/kubeconfig"}, own: []string{"internal/security", "internal/auth/admincredential", "controlplane/peer", "pki"}, never: []string{"k8s.io/..."}, why: "it makes files for users, and needs no cluster"},
	{pkgs: []string{"controlplane/members"}, own: []string{"etcdapi", "raftfsm", "store"}, never: []string{"k8s.io/..."}, why: "it shows raftfsm's members to etcdapi"},
	{pkgs: []string{"controlplane/enroll"}, test: []string{"backup"}, own: []string{"internal/sitebackup/...", "controlplane/internal/clusterversion", "internal/readdress/addressmap", "controlplane/internal/readdress", "controlplane/internal/diagnostics/timeline", "internal/timesync", "internal/records", "internal/security", "internal/auth/admincredential", "controlplane/kubeconfig", "announce/pool", "controlplane/internal/security/encryption", "controlplane/internal/restorestate", "controlplane/internal/hostidentity", "internal/auth/jointoken", "internal/diagnostics/preflight", "announce", "backup/etcddb", "controlplane/peer", "controlplane/seal", "pki", "raftfsm", "store", "networks"}, never: everythingOfK8s, why: "it runs where there is no cluster, or none that serves"},
	{pkgs: []string{"controlplane/internal/diagnostics/remote"}, own: []string{"controlplane/internal/feature", "controlplane/peer", "internal/diagnostics/...", "internal/whatif/report"}, why: "it gets the views as functions"},
	{pkgs: []string{"controlplane/internal/..."}, test: []string{"dataplane/nettest", "controlplane", "etcdapi", "internal/kubelog"}, own: []string{"internal/ceph/...", "controllers/diskprovisioner", "disks/filesystem", "internal/sitebackup/...", "internal/sitedns", "internal/peerapi", "internal/nodefeed", "disks", "internal/diagnostics/redact", "internal/fencing/fencednode", "internal/diagnostics/hostdiagnostics", "internal/readdress/addressmap", "internal/power", "internal/power/sitepower", "internal/auth/operationsauth", "internal/diagnostics/doctor", "internal/power/machine", "supply/oci", "internal/diagnostics/health", "internal/timesync", "internal/whatif/simulation", "internal/auth/controllerauth", "internal/security/podsecurity", "internal/diagnostics/evidence", "internal/security", "internal/auth/admincredential", "supply/intake", "announce/pool", "internal/auth/jointoken", "internal/diagnostics/preflight", "announce", "apiserver", "applications", "backup", "backup/etcddb", "controllers", "controllers/loadbalancer", "controlplane/authorities", "controlplane/internal/...", "controlplane/peer", "controlplane/seal", "controlplane/upgrade", "controlplane/vip", "internal/records", "internal/sockets", "networks", "pki", "raftfsm", "scheduling", "scheduling/profile", "store", "supply", "supply/apt", "supply/registry", "supply/relay", "supply/repository", "upkeep", "controlplane/kubeconfig", "internal/diagnostics/doctor/hostprobe", "internal/diagnostics/health/healthmetrics", "internal/power/autoscaling", "internal/whatif", "internal/whatif/report", "netpolicy/feed", "netpolicy/kube"}, why: "a component of a peer must not depend on the Peer that assembles it"},
	{pkgs: []string{"controlplane"}, own: []string{"internal/sitebackup/...", "internal/kubelog", "internal/whatif/simulation", "internal/power/sitepower", "internal/heap", "internal/power", "internal/whatif/...", "internal/security/podsecurity", "internal/security", "controlplane/kubeconfig", "internal/diagnostics/preflight", "controlplane/upgrade", "internal/records", "supply/...", "backup/...", "controlplane/internal/...", "controlplane/members", "controlplane/peer", "controlplane/seal", "apiserver", "etcdapi", "raftfsm", "store", "pki", "controllers", "controllers/clusternetworkpolicy", "scheduling/profile"}, why: "it assembles a peer"},

	{pkgs: []string{"cmd/controld"}, own: []string{"internal/ceph", "internal/ceph/cephapi", "disks", "internal/sitebackup/...", "supply/apt", "internal/sitedns", "internal/readdress/addressmap", "internal/diagnostics/doctor", "internal/diagnostics/health", "internal/timesync/joinclock", "internal/namespacerestore", "internal/power/sitepower", "internal/timesync", "internal/power/machine", "internal/whatif/report", "internal/auth/admincredential", "internal/security", "internal/bundle/signingkeys", "internal/bundle/inventory", "internal/auth/jointoken", "applications", "supply", "supply/intake", "upkeep", "backup/...", "controlplane/...", "internal/heap", "cmd/internal/...", "pki", "scheduling/profile", "scheduling/standalone", "networks"}, why: "flags, configuration, wiring"},
	{pkgs: []string{"noded"}, own: []string{"internal/ceph/cephapi", "internal/disks/capture", "internal/sitebackup/...", "internal/sitedns/...", "internal/peerapi", "internal/readdress/addressmap", "internal/diagnostics/doctor", "internal/diagnostics/doctor/hostprobe", "internal/diagnostics/health", "internal/diagnostics/health/healthmetrics", "internal/diagnostics/hostdiagnostics", "internal/power/sitepower", "internal/timesync", "internal/nodefeed", "internal/power/autoscaling", "internal/fencing/agentapi", "internal/security", "internal/diagnostics/evidence", "internal/diagnostics/preflight", "noded/internal/...", "supply/relay", "upkeep", "alive", "announce/services", "dataplane/...", "disks/...", "internal/kubelog", "internal/sockets", "netpolicy", "netpolicy/feed", "netpolicy/guard", "nodeagent/...", "pki", "networks"}, never: kubernetesMachinery, why: "it assembles a node; nothing of the control plane"},
	{pkgs: []string{"noded/internal/fencing/fencingagent/..."}, own: []string{"internal/fencing/...", "internal/security", "netrules", "nodeagent/bootstrap", "nodeagent/config", "nodeagent/peers", "noded/internal/fencing/fencingagent/..."}, test: []string{"dataplane/...", "pki"}, never: []string{"k8s.io/..."}, why: "the fencing agent reads noded's files, and works without noded and the Kubernetes API"},
	{pkgs: []string{"noded/internal/power/wakeonlan"}, own: []string{"internal/power/hostshutdown"}, test: []string{"dataplane/nettest"}, never: everythingOfK8s, why: "it acts only on the host"},
	{pkgs: []string{"noded/internal/feature"}, test: []string{"pki"}, own: []string{"internal/diagnostics/health", "internal/nodefeed", "nodeagent/config", "nodeagent/peers"}, never: kubernetesMachinery, why: "it knows no feature by name"},
	{pkgs: []string{"noded/internal/artifacts", "noded/internal/diagnostics", "noded/internal/failuredetector", "noded/internal/networks", "noded/internal/power", "noded/internal/readdress", "noded/internal/security/...", "noded/internal/sitedns"}, test: []string{"dataplane/nettest"},
		own:   []string{"internal/sitedns/...", "internal/power/hostshutdown", "alive", "internal/auth/operationsauth", "internal/diagnostics/...", "internal/fencing/agentapi", "internal/nodefeed", "internal/power/autoscaling", "internal/power/sitepower", "internal/readdress/addressmap", "internal/security", "netpolicy/guard", "networks", "nodeagent/...", "noded/internal/...", "pki", "supply/relay", "upkeep"},
		never: kubernetesMachinery, why: "a feature of a node must not depend on the daemon that assembles it"},
	{pkgs: []string{"noded/internal/diagnostics/nodeprobe"}, test: []string{"dataplane/nettest", "disks/driver", "disks/images"}, own: []string{"internal/sitedns/...", "internal/diagnostics/doctor/hostprobe", "announce", "disks", "internal/diagnostics/doctor", "internal/diagnostics/health", "nodeagent/network", "nodeagent/peers", "supply/relay"}, never: kubernetesMachinery, why: "it probes the node as a pod would use it"},
	{pkgs: []string{"noded/internal/power/sitephases"}, own: []string{"internal/power/sitepower", "noded/internal/power/wakeonlan"}, never: kubernetesMachinery, why: "it stops pods through an interface, without an API server"},
	{pkgs: []string{"noded/internal/..."}, test: []string{"dataplane/nettest"}, own: []string{"internal/diagnostics/preflight", "nodeagent/bootstrap", "nodeagent/cgroups", "nodeagent/config", "nodeagent/cri"}, never: kubernetesMachinery, why: "a node's preflight checks run without the agent"},
	{pkgs: []string{"cmd/noded"}, own: []string{"internal/diagnostics/health", "internal/timesync/joinclock", "internal/timesync", "internal/fencing/agentapi", "internal/auth/jointoken", "internal/diagnostics/preflight", "upkeep", "dataplane/modes", "disks", "internal/disks/capture", "internal/sitebackup/transfer", "disks/pools", "cmd/internal/...", "netpolicy/guard", "nodeagent/...", "noded", "pki"}, test: []string{"dataplane/...", "disks/..."}, never: kubernetesMachinery, why: "flags, the operator's commands; nothing of the control plane"},
	{pkgs: []string{"cmd/internal/appinstall"}, own: []string{"applications", "cmd/internal/cli"}, why: "it writes one file and calls the admin socket"},
	{pkgs: []string{"cmd/internal/cli"}, never: everythingOfK8s, why: "every program shares it, so it knows no feature"},
	{pkgs: []string{"cmd/internal/helptest"}, own: []string{"cmd/internal/cli"}, why: "it checks any command tree"},
	{pkgs: []string{"cmd/kubectl"}, own: []string{"cmd/internal/kubectlplugin"}, why: "it is Kubernetes' own program with one plugin"},
	{pkgs: []string{"cmd/internal/inspect", "cmd/internal/kubectlplugin"}, own: []string{"backup", "internal/sitebackup", "cmd/internal/cli", "cmd/internal/inspect", "controlplane/peer", "internal/diagnostics/inspectapi", "internal/whatif/report"}, never: kubernetesMachinery, why: "kubectl needs only the types of the control plane's answers"},
	{pkgs: []string{"internal/diagnostics/inspectapi"}, own: []string{"controlplane/peer", "internal/whatif/report"}, only: behindHostAPI, why: "it has only routes and their types"},
	{pkgs: []string{"pack/..."}, own: []string{"internal/bundle/generatedvalues", "internal/bundle/inventory", "internal/bundle/updatebundle", "applications", "pack/...", "supply/apt", "supply/archive", "supply/intake", "supply/oci"}, test: []string{"supply"}, never: kubernetesMachinery, why: "it writes what the supply and applications read, and needs no cluster"},
	{pkgs: []string{"cmd/tripod-pack"}, own: []string{"internal/bundle/inventory", "internal/bundle/updatebundle", "supply/archive", "cmd/internal/...", "pack", "pack/application"}, test: []string{"supply", "supply/intake", "supply/supplytest", "pack/packtest"}, never: kubernetesMachinery, why: "flags alone"},

	{pkgs: []string{"images/*", "examples/*"}, only: nothing, why: "programs of images need the standard library alone"},
	{pkgs: []string{"internal/testsupport/testyaml"}, own: []string{"internal/testsupport/testalloc"}, only: nothing, why: "tests only"},
	{pkgs: []string{"internal/testsupport/docgen"}, only: nothing, why: "it compares and formats text"},
	{pkgs: []string{"internal/bundle/inventory", "internal/bundle/updatebundle"}, own: []string{"internal/imagearchive", "supply/archive", "supply/oci"}, never: everythingOfK8s, why: "these are file formats that controld and tripod-pack share"},
	{pkgs: []string{"internal/security/auditpolicy"}, own: []string{"internal/auth/controllerauth", "internal/fencing", "internal/sitebackup"}, why: "it names the users and routes whose requests are routine"},
	{pkgs: []string{"internal/auth/jointoken"}, own: []string{"pki"}, never: kubernetesMachinery, why: "both daemons read join tokens before they are part of a cluster"},
	{pkgs: []string{"internal/diagnostics/preflight"}, never: everythingOfK8s, why: "the shared checks inspect only the host"},
	{pkgs: []string{"internal/bundle/signingkeys"}, own: []string{"supply", "supply/apt"}, test: []string{"supply/supplytest"}, never: everythingOfK8s, why: "the command and the daemon read the same key files"},
	{pkgs: []string{"internal/auth/admincredential", "internal/security"}, why: "they define a record and its copy on disk"},
	{pkgs: []string{"internal/peerapi"}, own: []string{"internal/security", "networks", "pki", "upkeep"}, never: everythingOfK8s, why: "it has only routes and their types"},
	{pkgs: []string{"internal/nodefeed"}, own: []string{"internal/sitedns", "announce/pool", "internal/power/autoscaling", "internal/security", "internal/timesync", "networks", "pki", "upkeep"}, never: kubernetesMachinery, why: "both daemons use it, and it needs only the names of annotations and taints, and the types of the settings"},
	{pkgs: []string{"internal/ceph"}, only: []string{"golang.org/x/sync/errgroup"}, test: []string{"internal/ceph/cephtest"}, why: "it only runs Ceph's programs"},
	{pkgs: []string{"internal/ceph/cephapi"}, own: []string{"internal/ceph"}, never: everythingOfK8s, why: "it defines what peers, nodes and commands share"},
	{pkgs: []string{"internal/ceph/cephnode"}, own: []string{"internal/ceph/cephapi"}, never: kubernetesMachinery, why: "it only reads Nodes"},
	{pkgs: []string{"internal/ceph/cephtest"}, own: []string{"internal/ceph", "internal/testsupport/..."}, never: kubernetesMachinery, why: "it runs Ceph without a Kubernetes cluster"},
	{pkgs: []string{"internal/records"}, own: []string{"store"}, never: everythingOfK8s, why: "it is JSON in the store, whoever's"},
	{pkgs: []string{"packaging"}, test: []string{"supply/apt"}, why: "its tests sign a bundle for setup"},
	{pkgs: []string{"packaging/internal/manual"}, only: []string{"github.com/yuin/goldmark/..."}, why: "the manual's generator needs only a Markdown library"},
	{pkgs: []string{"internal/readdress/addressmap"}, own: []string{"announce/pool"}, why: "both daemons apply an address mapping"},
	{pkgs: []string{"internal/diagnostics/doctor/..."}, own: []string{"announce", "internal/diagnostics/doctor", "internal/diagnostics/preflight", "internal/diagnostics/health"}, test: []string{"dataplane/nettest"}, why: "both daemons report checks as health warnings"},
	{pkgs: []string{"internal/diagnostics/health/..."}, own: []string{"internal/diagnostics/health"}, why: "every component may report a health warning"},
	{pkgs: []string{"internal/diagnostics/hostdiagnostics"}, own: []string{"internal/diagnostics/health", "internal/diagnostics/redact"}, why: "it reads a host, and needs neither daemon"},
	{pkgs: []string{"internal/timesync/joinclock"}, own: []string{"internal/auth/jointoken", "internal/diagnostics/preflight", "pki"}, why: "both join commands use it before the host has an identity"},
	{pkgs: []string{"internal/sitebackup/restoreclaim"}, own: []string{"internal/sitebackup"}, never: kubernetesMachinery, why: "it only reads and edits PVCs"},
	{pkgs: []string{"internal/sitebackup/sitefiles"}, own: []string{"internal/sitebackup/..."}, never: everythingOfK8s, why: "it reads a set without a cluster"},
	{pkgs: []string{"internal/namespacerestore"}, test: []string{"store"}, own: []string{"internal/auth/controllerauth", "internal/sitebackup/restoreclaim", "internal/sitebackup", "announce/pool", "backup/etcddb", "internal/sitedns"}, why: "it reads a snapshot file or another cluster, and writes only through the Kubernetes API"},
	{pkgs: []string{"internal/power/sitepower"}, why: "both daemons run the same power-off sequence"},
	{pkgs: []string{"internal/timesync"}, own: []string{"internal/diagnostics/health", "internal/diagnostics/preflight"}, why: "both daemons configure chrony"},
	{pkgs: []string{"internal/testsupport/property"}, own: []string{"internal/testsupport/testseed"}, never: everythingOfK8s, why: "tests only"},
	{pkgs: []string{"internal/testsupport/testrelease"}, own: []string{"backup/etcddb", "store"}, never: everythingOfK8s, why: "tests only"},
	{pkgs: []string{"internal/..."}, why: "nothing of the product"},
	{pkgs: []string{"test/figure"}, only: nothing, why: "the form of benchmarks' results, for every package's benchmarks"},
	{pkgs: []string{"test/figure/chart"}, test: []string{"test/figure"}, only: nothing, why: "it reads result files, and needs nothing of the product"},
	{pkgs: []string{"test/fleet", "test/guest"}, why: "tools that know nothing of the product"},
	{pkgs: []string{"test/chaos/internal/bmc"}, own: []string{"test/chaos/internal/driver", "test/internal/bmcsim"}, why: "it connects the BMC simulator to the fleet"},
	{pkgs: []string{"test/chaos"}, own: []string{"test/chaos/...", "test/fleet", "test/internal/testbed", "test/internal/cephsite"}, why: "only the command starts the testbed, which imports the product"},
	{pkgs: []string{"test/chaos/..."}, own: []string{"test/chaos/...", "test/fleet"}, why: "its checkers share no code with the product"},
	{pkgs: []string{"test/..."}, own: []string{"..."}, why: "tests of the whole"},
}

// kubernetesUsers are those who may import k8s.io/kubernetes, whose build takes
// minutes that the tests of everything else must not pay for.
var kubernetesUsers = []string{
	"apiserver/...", "controlplane/...", "cmd/controld",
	"nodeagent/static",     // a pod's defaults and checks alone
	"test/conformance/...", // runs upstream's own tests
	"test/plane",           // runs upstream's programs; only a file that no build has names them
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
