package main

import (
	"slices"
	"testing"
)

func TestNonConformanceFilter_SelectsRunnableTests(t *testing.T) {
	isOther := nonConformanceFilter(slices.Values([]string{"registry.k8s.io/pause:1"}))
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
	} {
		if got := isOther(name); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestNonConformanceFilter_SidecarImagesPresent(t *testing.T) {
	const name = "[sig-storage] CSI Volumes [Driver: csi-hostpath] should store data"
	if why := exclusionReason(name); why != needsSidecarsReason {
		t.Errorf("got the exclusion reason %q, want the missing sidecar images", why)
	}
	if !nonConformanceFilter(slices.Values([]string{"registry.k8s.io/sig-storage/csi-attacher:v4"}))(name) {
		t.Error("the test is excluded although its images are present")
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
