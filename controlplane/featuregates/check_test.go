package featuregates

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/internal/kube/apisupport"
)

func TestCheck_RefusesWhatTripodWouldNotFollow(t *testing.T) {
	type gates = map[string]bool
	support := apisupport.Support{
		DefaultGates:     sets.New("AllowServiceExternalIPs", "AtomicFIFO", "StaleControllerConsistencyJob"),
		GateDependencies: map[string][]string{"StaleControllerConsistencyJob": {"AtomicFIFO"}},
	}
	for name, c := range map[string]struct {
		settings gates
		want     []string // Each is a part of one line of the error.
	}{
		"no settings":                 {},
		"unknown":                     {settings: gates{"Flying": true}},
		"API server":                  {settings: gates{"CBORServingAndStorage": true, "WatchList": false}},
		"implemented":                 {settings: gates{"StatefulSetRecreateStrategy": true, "EnvFiles": false}},
		"missing, off":                {settings: gates{"GenericWorkload": false}},
		"missing, on":                 {settings: gates{"GenericWorkload": true, "WorkloadWithJob": true}, want: []string{"GenericWorkload=true asks for", "WorkloadWithJob=true asks for"}},
		"always on, on":               {settings: gates{"AllowServiceExternalIPs": true}},
		"always on, off":              {settings: gates{"AllowServiceExternalIPs": false}, want: []string{"AllowServiceExternalIPs=false asks to turn off"}},
		"off in the emulated version": {settings: gates{"ClusterTrustBundle": false}},
		"not applicable, the default": {settings: gates{"EventedPLEG": false, "StaleControllerConsistencyJob": true}},
		"not applicable, on":          {settings: gates{"EventedPLEG": true}, want: []string{"EventedPLEG=true has no effect"}},
		"not applicable, off":         {settings: gates{"StaleControllerConsistencyJob": false}, want: []string{"Job=false has no effect"}},
		"off with its dependency":     {settings: gates{"StaleControllerConsistencyJob": false, "AtomicFIFO": false}},
		"no alpha gates":              {settings: gates{"AllAlpha": false}},
		"all alpha and no beta gates": {settings: gates{"AllAlpha": true, "AllBeta": false}, want: []string{"AllAlpha=true also", "AllBeta=false also"}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			if err := Check(c.settings, support); err != nil {
				got = strings.Split(err.Error(), "\n")
			}
			if len(got) != len(c.want) {
				t.Fatalf("got %q, want %q", got, c.want)
			}
			for i, want := range c.want {
				if !strings.Contains(got[i], want) || !strings.Contains(got[i], "remove that entry") {
					t.Errorf("got %q, want %q and the next step", got[i], want)
				}
			}
		})
	}
}
