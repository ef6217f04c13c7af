package services

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"k8s.io/client-go/tools/record"
)

func TestSpeaker_OnlyOneNodeEmitsEvents(t *testing.T) {
	at, events := twoNodeSnapshot(), record.NewFakeRecorder(100)
	for _, name := range []string{"c", "d", "e"} {
		at.nodes = append(at.nodes, node(name))
	}
	at.addresses = allocatedAddresses(at.services, nil)
	for _, at.self = range at.nodes {
		s := NewSpeaker(SpeakerConfig{Cluster: Cluster{NodeName: at.self.Name, Events: events}})
		said, _ := at.plan(nil)
		s.recordRouteEvents(at, nil, said.addresses())
		s.recordRouteEvents(at, said.addresses(), said.addresses())
		s.recordRouteEvents(at, said.addresses(), map[netip.Addr]bool{})
		_ = s.reportPeerErrors(at, []peerError{{peer: "top", reason: reasonNoPassword}})
	}
	got := map[string]int{}
	for len(events.Events) > 0 {
		got[strings.Fields(<-events.Events)[1]]++
	}
	if want := map[string]int{"Announced": 2, "Withdrawn": 2, reasonNoPassword: 1}; !maps.Equal(got, want) {
		t.Errorf("got events %v from %d nodes for %v, want %v", got, len(at.nodes), slices.Collect(maps.Keys(at.addresses)), want)
	}
}
