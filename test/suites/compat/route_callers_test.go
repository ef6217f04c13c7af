package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/test/harness/access"
)

// networkAccess is the part of a row that decides who can call it from another host.
type networkAccess struct {
	listener       hostapi.Listener
	caller         hostapi.Caller
	grantedToNodes bool
}

// releasedAccess has the paths that a release serves on the network. It is independent of the rows, from which the
// access test derives its expectations.
var releasedAccess = map[networkAccess][]string{
	{hostapi.PeerAPI, hostapi.Anonymous, false}: withPrefix("/tripod/v1/", "apt/ bootstrap discovery"),
	{hostapi.PeerAPI, hostapi.Authorized, false}: slices.Concat([]string{"/v2/"},
		withPrefix("/tripod/v1/", "authorities cis join namespaced-why node-probes problems setup supply/ vip-link whatif whatif-warnings why"),
		withPrefix("/tripod/v1/inspect/", "report status whatif whatif-warnings why")),
	{hostapi.PeerAPI, hostapi.Authorized, true}: withPrefix("/tripod/v1/", "networks security"),
	{hostapi.PeerAPI, hostapi.Nodes, true}: slices.Concat(
		withPrefix("/tripod/v1/", "backup/repositories/ fencing/lease fencing/suspects nodes policies reachability upkeep"),
		withPrefix("/tripod/v1/ceph/", "attach attachments job-attach job-snapshot release")),
	{hostapi.PeerAPI, hostapi.Peers, false}: slices.Concat(
		withPrefix("/tripod/v1/", "diagnostics doctor heartbeats poweroff timeline"),
		withPrefix("/tripod/v1/backup/", "cancel cancel-restores config-files create delete init restore sets status verify"),
		withPrefix("/tripod/v1/backup/directory/", "delete get list put remove-partial stat"),
		// 0.2.0 serves this only on the admin socket. Peers gain nothing by it, because they have the passwords of all sets.
		[]string{"/tripod/v1/backup/snapshot"},
		withPrefix("/tripod/v1/supply/", "add add-to-suites add-verified blobs/{digest} host-releases inventory keep offer remove shelf status store-revocations")),
	{hostapi.KubeletAPI, hostapi.Authorized, false}: {"/configz/cis", "/disks/", "/poweroff", "/supply/"},
	{hostapi.KubeletAPI, hostapi.Peers, false}: slices.Concat(
		withPrefix("/operations/", "diagnostics doctor/finish doctor/inspect doctor/probe doctor/start poweroff readdress warnings"),
		withPrefix("/operations/", "backup/config-files backup/job dns dns/check"),
		withPrefix("/operations/ceph/", "configure create-osd inspect install retire")),
	{hostapi.WitnessPort, hostapi.Nodes, false}: {"/v1/renew"},
	{hostapi.WitnessPort, hostapi.Peers, false}: {"/v1/revoke", "/v1/status"},
}

func withPrefix(prefix, names string) (paths []string) {
	for name := range strings.FieldsSeq(names) {
		paths = append(paths, prefix+name)
	}
	return paths
}

// The test also fails if a released route of a local socket is put on the network.
func TestRouteTable_ReleasedRoutesKeepTheirCallers(t *testing.T) {
	released := recordedPaths(t)
	for _, paths := range releasedAccess {
		released = append(released, paths...)
	}
	for _, row := range hostapi.Table(^hostapi.LocalSockets) {
		got := networkAccess{row.Listener &^ hostapi.LocalSockets, row.Caller, row.NodeRole != ""}
		if slices.Contains(released, row.Path) && !slices.Contains(releasedAccess[got], row.Path) {
			t.Errorf("%s: got the access %+v, want what releasedAccess states; after a release, add its new routes there", row.Pattern(), got)
		}
	}
}

func recordedPaths(t *testing.T) (paths []string) {
	files, err := filepath.Glob("testdata/*/routes.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("got %v, %v, want the routes of the releases", files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			paths = append(paths, access.PathOf(strings.TrimSpace(line)))
		}
	}
	return paths
}
