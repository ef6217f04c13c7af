package main

import (
	"cmp"
	"fmt"
	"go/token"
	"go/types"
	"strings"
)

// storedTypes maps the name of each JSON format in docs/develop/stored-formats.md to the package and the type that decode it. It omits
// plain values, lists and maps, which have no fields.
var storedTypes = map[string]struct{ pkg, expr string }{
	"/tripod/admin/series":         {"api/auth/admincredential", "Series"},
	"/tripod/application-restore":  {"features/applications", "LostChanges"},
	"/tripod/applications/":        {"features/applications/peer", "storedRecord"},
	"/tripod/ceph/":                {"features/ceph/peer", "connection"},
	"/tripod/certificates/":        {"api/auth/credentials", "Certificate"},
	"/tripod/revoked-users/":       {"api/auth/credentials", "Revocation"},
	"/tripod/cluster":              {"controlplane/seal", "Contents"},
	"/tripod/dns":                  {"api/sitedns", "Record"},
	"/tripod/fencing/lease-time":   {"features/fencing/peer", "storedLeaseTime"},
	"/tripod/fencing/leases/":      {"features/fencing/peer", "record"},
	"/tripod/fencing/settings":     {"features/fencing/peer", "settings"},
	"/tripod/kubernetes/peers/":    {"features/upgrade/minorupgrade", "peerReport"},
	"/tripod/kubernetes/requests/": {"features/upgrade/minorupgrade", "apiRequest"},
	"/tripod/kubernetes/version":   {"controlplane/clusterversion", "Record"},
	"/tripod/operations/":          {"controlplane/operations", "holder"},
	"/tripod/peer-tokens/":         {"features/membership/peer", "peerToken"},
	"/tripod/peers/":               {"features/security/authorities", "Report"},
	"/tripod/poweroff/pause":       {"features/power/peer/poweroff", "pauseRecord"},
	"/tripod/poweroff/wait":        {"features/power/peer/poweroff", "waitRecord"},
	"/tripod/readdress":            {"features/readdress/peer", "progress"},
	"/tripod/replaced":             {"raftfsm", "replacementAgreement"},
	"/tripod/security":             {"api/security", "Record"},
	"/tripod/security/peers/":      {"features/security/peer/hardening", "peerReport"},
	"/tripod/storage/changes/":     {"features/ceph/peer", "Change"},
	"/tripod/supply/idle":          {"features/supply", "map[string]Idle"},
	"/tripod/supply/items/":        {"features/supply", "Item"},
	"/tripod/upgrade/plan":         {"features/upgrade", "storedPlan"},
	"Application record":           {"features/applications", "Record"},
	"tripod.dev/files":             {"features/applications", "fileIndex"},
	"tripod.dev/finished-jobs":     {"features/applications", "finishedJobs"},
	"tripod.dev/release":           {"features/applications", "releaseState"},
	"autoscaling.tripod.dev/state": {"api/autoscaling", "State"},

	"/tripod/backup/holds/":     {"api/sitebackup", "Hold"},
	"/tripod/backup/passwords/": {"api/sitebackup", "StoredPassword"},
	"/tripod/backup/restores/":  {"api/sitebackup", "Restore"},
	"/tripod/backup/state":      {"api/sitebackup", "State"},
	"/tripod/backup/volumes/":   {"api/sitebackup", "VolumeStatus"},
	"backup-hooks/UID.json":     {"features/backup/node", "pendingHook"},
	"checks/NAME.json":          {"api/sitebackup", "Check"},
	"destination.json":          {"api/sitebackup", "Marker"},
	"freeze-ID.json":            {"features/disks/freeze", "request"},
	"sets/ID.json":              {"features/backup/catalog", "manifest"},
	"sets/ID.json with its set": {"api/sitebackup", "Set"},
	"tripod-root-1":             {"features/backup/restic", "rootMetadata"},

	"tripod/captures":          {"features/ceph", "CaptureRecord"},
	"tripod/owner":             {"features/ceph", "OwnerRecord"},
	"tripod/snapshots":         {"features/ceph", "SnapshotRecord"},
	"tripod/trash":             {"features/ceph", "TrashRecord"},
	"tripod/volumes":           {"features/ceph", "VolumeRecord"},
	"/run/tripod-ceph/ID.json": {"features/ceph/node", "attachment"},

	".told":                {"features/applications", "ledger"},
	"KIND.jsonl":           {"features/diagnostics/peer/timeline", "Entry"},
	"authorities.json":     {"internal/pki", "[]Generation"},
	"last-run.json":        {"features/diagnostics/peer/timeline/sources", "runState"},
	"load-N.json":          {"features/usage/peer", "sample"},
	"lived.json":           {"raftfsm", "uptimeRecord"},
	"meta.json":            {"raftfsm", "snapMeta"},
	"peer.json":            {"api/peer", "Identity"},
	"power-on.json":        {"features/power/peer/poweroff", "powerOnFile"},
	"poweroff.json":        {"features/power/sitepower", "state"},
	"raft.mark":            {"raftfsm", "watermark"},
	"raft/peer.json":       {"raftfsm", "identity"},
	"readdress-edits.json": {"features/readdress/peer", "pendingEdits"},
	"readdress.json":       {"features/readdress/peer", "storedState"},
	"replace.json":         {"raftfsm", "replacement"},
	"samples.jsonl":        {"features/diagnostics/peer/timeline", "Sample"},
	"usage.json":           {"features/usage/peer", "state"},
	"yields.json":          {"raftfsm", "yieldRecord"},

	"order.json":  {"features/upgrade/upkeep", "acceptedTask"},
	"report.json": {"api/upkeepapi", "Report"},
	"status.json": {"features/timesync", "status"},
	"time.json":   {"api/timeapi", "Settings"},
	"upkeep.json": {"api/upkeepapi", "DesiredState"},

	".ended":               {"nodeagent", "terminationRecord"},
	"allocation.json":      {"nodeagent", "allocation"},
	"bgp.json":             {"dataplane/announce/services", "routePlan"},
	"claims/VOLUME.json":   {"nodeagent/volumes", "bindingCheckpoint"},
	"device-plugins.json":  {"nodeagent/deviceplugins", "map[string]resourceState"},
	"dns-settings.json":    {"api/sitedns", "Record"},
	"dns.json":             {"nodeagent/clusterdns", "[]Service"},
	"finished-pods":        {"nodeagent", "podOutcome"},
	"hardware.json":        {"nodeagent/hardware", "allocationRecord"},
	"imported-images.json": {"nodeagent/images", "map[string]record"},
	"iscsi/VOLUME.json":    {"nodeagent/volumes/iscsi", "checkpoint"},
	"joined.json":          {"nodeagent/bootstrap", "Joined"},
	"lease.json":           {"features/fencing/node/fencingagent", "leaseState"},
	"machine.json":         {"nodeagent/bootstrap", "machineIdentity"},
	"networks.json":        {"api/networks", "Networks"},
	"noded-pods.json":      {"nodeagent/internal/podfence", "savedRecords"},
	"noded.json":           {"nodeagent/internal/podfence", "savedState"},
	"peers.json":           {"nodeagent/peers", "file"},
	"policies.json":        {"dataplane/netpolicy", "State"},
	"pool.json":            {"features/disks/images", "poolIdentity"},
	"pulled-images.json":   {"nodeagent/images", "pullRecordsFile"},
	"resource-claims":      {"nodeagent/dra", "claimRecord"},
	"settings.json":        {"features/fencing/node/fencingagent/service", "settings"},
	"site-settings.json":   {"features/siteconfig/node", "state"},
	"takeover.json":        {"nodeagent/standby", "savedState"},
	"userns.json":          {"nodeagent/userns", "Range"},
	"volume.json":          {"features/disks/images", "imageMetadata"},
	"witness.json":         {"features/fencing/node/fencingagent/witness", "stateFile"},
	"workloads.json":       {"api/fencing/agentapi", "Workloads"},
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
