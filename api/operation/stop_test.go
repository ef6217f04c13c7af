package operation

import (
	"fmt"
	"slices"
	"testing"
)

func TestMayStop_BySizeAndHealth(t *testing.T) {
	// The first peer stops. v is a voter and n a non-voter. Upper case means unhealthy.
	all := []Stop{PowerOff, Restart, Install}
	for cluster, want := range map[string][]Stop{
		"v": {Restart, Install}, "vn": {Restart, Install}, "vN": {Restart}, "nv": all,
		"vv": {Restart, Install}, "vV": nil, "vvn": {Restart, Install}, "vVn": nil,
		"vvv": all, "vvV": nil, "Vvv": all, "vvVnn": nil, "vvvN": {PowerOff, Restart}, "nvvV": {PowerOff, Restart},
		"vvvv": all, "vvvV": nil,
		"vvvvv": all, "vvvvV": {PowerOff, Restart}, "vvvVV": nil, "VvvvV": {PowerOff, Restart},
	} {
		var peers []Peer
		for i, c := range cluster {
			p := Peer{Name: fmt.Sprint(i), Voter: c == 'v' || c == 'V'}
			if c < 'a' {
				p.Problem = "is unreachable"
			}
			peers = append(peers, p)
		}
		for _, how := range all {
			if err := MayStop("0", how, peers); (err == nil) != slices.Contains(want, how) {
				t.Errorf("%s, way %d: got %v, want only the ways %v allowed", cluster, how, err, want)
			}
		}
	}
}

func TestMayStop_UnknownMembership(t *testing.T) {
	if MayStop("a", Restart, nil) == nil {
		t.Error("a peer may restart although it knows no voter")
	}
}
