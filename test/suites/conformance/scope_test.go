package main

import (
	"os"
	"strings"
	"testing"
)

func TestNonConformanceFilter_SelectsRunnableTests(t *testing.T) {
	isOther := nonConformanceFilter(environment{})
	for name, want := range map[string]bool{
		"[sig-apps] Job should run a job to completion [Conformance]":                                   false,
		"[sig-apps] Job should delete pods when suspended":                                              true,
		"[sig-apps] Job something [FeatureGate:Something] [Beta]":                                       true,
		"[sig-apps] Job something [FeatureGate:Something] [Alpha] [Feature:OffByDefault]":               false,
		"[sig-apps] Daemon set [Serial] should rollback":                                                true,
		"[sig-storage] HostPathType Socket Should fail [Slow]":                                          true,
		"[sig-node] Pod InPlace Resize Container [Feature:InPlacePodVerticalScaling] cpu":               true,
		"[sig-storage] CSI Volumes [Driver: csi-hostpath] should store data":                            false,
		"[sig-storage] In-tree Volumes [Driver: local] [LocalVolumeType: dir] should access the volume": true,
		"[sig-windows] Density": false,
		"[sig-node] SSH [Provider:gce,aws,local,azure] should SSH to all nodes":         true,
		"[sig-node] Something [Provider:gce,aws,local,azure] [Provider:gce] should run": false,
	} {
		if got := isOther(name); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestNonConformanceFilter_SidecarImagesPresent(t *testing.T) {
	const name = "[sig-storage] CSI Volumes [Driver: csi-hostpath] should store data"
	if why := exclusionReason(name, environment{}); why != needsSidecarsReason {
		t.Errorf("got the exclusion reason %q, want the missing sidecar images", why)
	}
	if !nonConformanceFilter(environment{sidecars: true})(name) {
		t.Error("the test is excluded although its images are present")
	}
}

func TestNonConformanceFilter_NeedsEveryPrerequisite(t *testing.T) {
	const name = "External Storage [Driver: shared.ceph.tripod.dev] snapshottable [Feature:VolumeSnapshotDataSource] should restore"
	for e, want := range map[environment]bool{{ceph: true}: false, {snapshots: true}: false, {ceph: true, snapshots: true}: true} {
		if got := nonConformanceFilter(e)(name); got != want {
			t.Errorf("%+v: got %v, want %v", e, got, want)
		}
	}
}

func TestNonConformanceFilter_FollowsTheClustersSettings(t *testing.T) {
	const (
		gated = "[sig-node] Probes [FeatureGate:H2CContainerProbe] [Alpha] [Feature:OffByDefault] [FeatureGate:PodLevelResources]"
		query = "[sig-node] kubelet [Feature:NodeLogQuery] should return the kubelet logs since the current date and time"
	)
	withH2C := enabledGates(map[string]bool{"H2CContainerProbe": true})
	for _, c := range []struct {
		name string
		e    environment
		want bool
	}{
		{name: gated},
		{name: gated, e: environment{gates: enabledGates(map[string]bool{"PodLevelResources": true})}},
		{name: gated, e: environment{gates: enabledGates(map[string]bool{"H2CContainerProbe": true, "PodLevelResources": false})}},
		{name: gated, e: environment{gates: withH2C}, want: true},
		{name: gated + " [Flaky]", e: environment{gates: withH2C}},
		{name: query},
		{name: query, e: environment{logQuery: true}, want: true},
	} {
		if got := nonConformanceFilter(c.e)(c.name); got != c.want {
			t.Errorf("%s with %+v: got %v, want %v", c.name, c.e, got, c.want)
		}
	}
}

func TestHasGatesOf_DefaultGatesLiftNoExclusion(t *testing.T) {
	recorded, err := os.ReadFile("zz_upstream.txt")
	if err != nil {
		t.Fatal(err)
	}
	defaults := environment{gates: enabledGates(nil)}
	for line := range strings.Lines(string(recorded)) {
		if defaults.hasGatesOf(line) {
			t.Errorf("the default gates lift the exclusion of %s", line)
		}
	}
}

func TestInScope_ExcludesCloudsAndWindows(t *testing.T) {
	for name, want := range map[string]bool{
		"[sig-storage] In-tree Volumes [Driver: vsphere] should store data":  false,
		"[sig-storage] CSI Volumes [Driver: pd.csi.storage.gke.io] …":        false,
		"[sig-storage] CSI Volumes [Driver: csi-hostpath] should store data": true,
		"[sig-windows] Density": false,
		"[sig-node] SSH [Provider:gce,aws,local,azure] should SSH to all nodes": true,
	} {
		if got := inScope(name); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}
