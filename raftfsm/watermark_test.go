package raftfsm

import "testing"

func TestWatermark_ProgressBelongsToOneCluster(t *testing.T) {
	const peer PeerID = 2
	seen := peerProgress{Boot: 3, Term: 4, LastTerm: 4, LastIndex: 613}
	for name, c := range map[string]struct {
		recordedIn, current uint64
		want                peerProgress
	}{
		"same cluster":             {7, 7, seen},
		"restored cluster":         {7, 8, peerProgress{}},
		"current ID not yet known": {7, 0, seen},
		"recorded without an ID":   {0, 7, seen},
	} {
		stored := watermark{Cluster: c.recordedIn, Others: map[PeerID]peerProgress{peer: seen}}
		if got := stored.progressIn(c.current, peer); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
