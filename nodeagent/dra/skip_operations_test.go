package dra

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
)

type skipped = []resourceapi.SkipNodeOperation

func TestClaims_SkipACallOnlyIfAllDevicesOfTheDriverDo(t *testing.T) {
	all := skipped{resourceapi.SkipNodeOperationAll}
	unprepare := skipped{resourceapi.SkipNodeOperationNodeUnprepareResources}
	both := skipped{resourceapi.SkipNodeOperationNodePrepareResources, resourceapi.SkipNodeOperationNodeUnprepareResources}
	for name, c := range map[string]struct {
		first, second skipped
		wantCalls     []string
	}{
		"all calls":              {first: all, second: all},
		"all calls by name":      {first: both, second: all},
		"unprepare":              {first: unprepare, second: all, wantCalls: []string{"prepare x"}},
		"only the first device":  {first: all, wantCalls: []string{"prepare x", "unprepare x"}},
		"only the second device": {second: all, wantCalls: []string{"prepare x", "unprepare x"}},
	} {
		t.Run(name, func(t *testing.T) {
			n, p := newNode(t, nil), podWithClaims("p", "x")
			a, b := n.startDriver("a", ""), n.startDriver("b", "")
			devices := n.addClaim("x", []*v1.Pod{p}, "r a 1", "r b 2", "r a 3").Status.Allocation.Devices.Results
			devices[0].SkipNodeOperations, devices[2].SkipNodeOperations = c.first, c.second
			n.expectPrepare(p, "")
			n.expectRelease(p, "")
			a.expectCalls(c.wantCalls...)
			b.expectCalls("prepare x", "unprepare x")
			n.expectNoState()
		})
	}
}

func TestClaims_SkippedCallsNeedNoDriverOnTheNode(t *testing.T) {
	n, p := newNode(t, nil), podWithClaims("p", "x")
	n.addClaim("x", []*v1.Pod{p}, "r absent 1").Status.Allocation.Devices.Results[0].SkipNodeOperations = skipped{resourceapi.SkipNodeOperationAll}
	n.expectPrepare(p, "")
	n.restart()
	n.setAPIDown(true)
	n.expectPrepare(p, "")
	n.expectDevices(p, "c", "")
	n.expectRelease(p, "")
	n.expectNoState()
}
