package cluster

import (
	"reflect"
	"testing"
)

func TestResourcesForScore_ReplacesOnlyZeroRequests(t *testing.T) {
	for _, c := range []struct{ requests, want Resources }{
		{Resources{}, Resources{MilliCPU: 100, Memory: 200 << 20}},
		{Resources{MilliCPU: 1, Pods: 1}, Resources{MilliCPU: 1, Memory: 200 << 20, Pods: 1}},
		{Resources{Memory: 1}, Resources{MilliCPU: 100, Memory: 1}},
	} {
		if got := c.requests.ForScore(); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%+v: got %+v, want %+v", c.requests, got, c.want)
		}
	}
}
