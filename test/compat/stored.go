package main

import (
	"cmp"
	"fmt"
	"go/token"
	"go/types"
	"strings"
)

// storedTypes maps the name of each JSON format in docs/store.md to the package and the type that decode it. It omits
// plain values, lists and maps, which have no fields.
var storedTypes = map[string]struct{ pkg, expr string }{
	"/tripod/admin/series":         {"internal/auth/admincredential", "Series"},
	"/tripod/applications/":        {"controlplane/internal/apps", "storedRecord"},
	"/tripod/ceph/":                {"controlplane/internal/ceph", "connection"},
	"/tripod/cluster":              {"controlplane/seal", "Contents"},
	"/tripod/dns":                  {"internal/sitedns", "Record"},
	"/tripod/fencing/lease-time":   {"controlplane/internal/fencing", "storedLeaseTime"},
	"/tripod/fencing/leases/":      {"controlplane/internal/fencing", "record"},
	"/tripod/fencing/settings":     {"controlplane/internal/fencing", "settings"},
	"/tripod/kubernetes/peers/":    {"controlplane/internal/minorupgrade", "peerReport"},
	"/tripod/kubernetes/requests/": {"controlplane/internal/minorupgrade", "apiRequest"},
	"/tripod/kubernetes/version":   {"controlplane/internal/clusterversion", "Record"},
	"/tripod/operations/":          {"controlplane/internal/operations", "holder"},
	"/tripod/peer-tokens/":         {"controlplane/internal/membership", "peerToken"},
	"/tripod/peers/":               {"controlplane/authorities", "Report"},
	"/tripod/poweroff/pause":       {"controlplane/internal/power/poweroff", "pauseRecord"},
	"/tripod/poweroff/wait":        {"controlplane/internal/power/poweroff", "waitRecord"},
	"/tripod/readdress":            {"controlplane/internal/readdress", "progress"},
	"/tripod/replaced":             {"raftfsm", "replacementAgreement"},
	"/tripod/security":             {"internal/security", "Record"},
	"/tripod/security/peers/":      {"controlplane/internal/security/hardening", "peerReport"},
	"/tripod/supply/idle":          {"supply", "map[string]Idle"},
	"/tripod/supply/items/":        {"supply", "Item"},
	"/tripod/upgrade/plan":         {"controlplane/upgrade", "storedPlan"},
	"Application record":           {"applications", "Record"},
	"tripod.dev/finished-jobs":     {"applications", "finishedJobs"},
	"tripod.dev/release":           {"applications", "releaseState"},
	"autoscaling.tripod.dev/state": {"internal/power/autoscaling", "State"},

	"/tripod/backup/holds/":     {"internal/sitebackup", "Hold"},
	"/tripod/backup/passwords/": {"internal/sitebackup", "StoredPassword"},
	"/tripod/backup/restores/":  {"internal/sitebackup", "Restore"},
	"/tripod/backup/state":      {"internal/sitebackup", "State"},
	"/tripod/backup/volumes/":   {"internal/sitebackup", "VolumeStatus"},
	"backup-hooks/UID.json":     {"noded/internal/sitebackup", "pendingHook"},
	"checks/NAME.json":          {"internal/sitebackup", "Check"},
	"destination.json":          {"internal/sitebackup", "Marker"},
	"freeze-ID.json":            {"internal/disks/freeze", "request"},
	"sets/ID.json":              {"internal/sitebackup/catalog", "manifest"},
	"sets/ID.json with its set": {"internal/sitebackup", "Set"},
	"tripod-root-1":             {"internal/sitebackup/restic", "rootMetadata"},

	"tripod/captures":          {"internal/ceph", "CaptureRecord"},
	"tripod/owner":             {"internal/ceph", "OwnerRecord"},
	"tripod/snapshots":         {"internal/ceph", "SnapshotRecord"},
	"tripod/volumes":           {"internal/ceph", "VolumeRecord"},
	"/run/tripod-ceph/ID.json": {"noded/internal/ceph", "attachment"},

	".told":                {"applications", "ledger"},
	"KIND.jsonl":           {"controlplane/internal/diagnostics/timeline", "Entry"},
	"authorities.json":     {"pki", "[]Generation"},
	"last-run.json":        {"controlplane/internal/diagnostics/timeline/sources", "runState"},
	"lived.json":           {"raftfsm", "uptimeRecord"},
	"meta.json":            {"raftfsm", "snapMeta"},
	"peer.json":            {"controlplane/peer", "Identity"},
	"power-on.json":        {"controlplane/internal/power/poweroff", "powerOnFile"},
	"poweroff.json":        {"internal/power/sitepower", "state"},
	"raft.mark":            {"raftfsm", "watermark"},
	"raft/peer.json":       {"raftfsm", "identity"},
	"readdress-edits.json": {"controlplane/internal/readdress", "pendingEdits"},
	"readdress.json":       {"controlplane/internal/readdress", "storedState"},
	"replace.json":         {"raftfsm", "replacement"},
	"samples.jsonl":        {"controlplane/internal/diagnostics/timeline", "Sample"},
	"yields.json":          {"raftfsm", "yieldRecord"},

	"order.json":  {"upkeep", "acceptedTask"},
	"report.json": {"upkeep", "Report"},
	"status.json": {"internal/timesync", "status"},
	"time.json":   {"internal/timesync", "Settings"},
	"upkeep.json": {"upkeep", "DesiredState"},

	".ended":               {"nodeagent", "terminationRecord"},
	"allocation.json":      {"nodeagent", "allocation"},
	"bgp.json":             {"announce/services", "routePlan"},
	"claims/VOLUME.json":   {"nodeagent/volumes", "bindingCheckpoint"},
	"device-plugins.json":  {"nodeagent/deviceplugins", "map[string]resourceState"},
	"dns-settings.json":    {"internal/sitedns", "Record"},
	"dns.json":             {"nodeagent/clusterdns", "[]Service"},
	"finished-pods":        {"nodeagent", "podOutcome"},
	"hardware.json":        {"nodeagent/hardware", "allocationRecord"},
	"imported-images.json": {"nodeagent/images", "map[string]record"},
	"iscsi/VOLUME.json":    {"nodeagent/volumes/iscsi", "checkpoint"},
	"joined.json":          {"nodeagent/bootstrap", "Joined"},
	"lease.json":           {"noded/internal/fencing/fencingagent", "leaseState"},
	"machine.json":         {"nodeagent/bootstrap", "machineIdentity"},
	"networks.json":        {"networks", "Networks"},
	"noded-pods.json":      {"nodeagent/internal/podfence", "savedRecords"},
	"noded.json":           {"nodeagent/internal/podfence", "savedState"},
	"peers.json":           {"nodeagent/peers", "file"},
	"policies.json":        {"netpolicy", "State"},
	"pool.json":            {"disks/images", "poolIdentity"},
	"pulled-images.json":   {"nodeagent/images", "pullRecordsFile"},
	"resource-claims":      {"nodeagent/dra", "claimRecord"},
	"settings.json":        {"noded/internal/fencing/fencingagent/service", "settings"},
	"userns.json":          {"nodeagent/userns", "Range"},
	"volume.json":          {"disks/images", "imageMetadata"},
	"witness.json":         {"noded/internal/fencing/fencingagent/witness", "stateFile"},
	"workloads.json":       {"internal/fencing/agentapi", "Workloads"},
}

// kubernetesFields are the fields that hold Kubernetes API types, which upstream keeps compatible.
var kubernetesFields = map[string][]string{
	"allocation.json":    {".granted.*", ".held.*"},
	"claims/VOLUME.json": {".claim", ".volume"},
	"finished-pods":      {".containers[]", ".initContainers[]"},
}

// storedFields lists the fields of the JSON that peers and nodes store.
func storedFields(tree *sourceTree, _ features) (features, error) {
	out := features{}
	for name, stored := range storedTypes {
		packages, err := tree.typeCheck(func(p *sourcePackage) bool { return p.path() == stored.pkg })
		if err != nil {
			return nil, err
		}
		if len(packages) == 0 {
			return nil, fmt.Errorf("the package %s of %s does not exist: update storedTypes", stored.pkg, name)
		}
		t, err := types.Eval(tree.fset, packages[0].types, token.NoPos, stored.expr)
		if err != nil {
			return nil, fmt.Errorf("find the type of %s: %w: update storedTypes", name, err)
		}
		visitJSONFields(func(path, kind string, _ types.Type) {
			for _, field := range kubernetesFields[name] {
				if strings.HasPrefix(path, field+".") {
					path, kind = field, "kubernetes"
				}
			}
			out.add(name, "%s %s", cmp.Or(path, "."), kind)
		}, "", t.Type, nil)
	}
	return out, nil
}
