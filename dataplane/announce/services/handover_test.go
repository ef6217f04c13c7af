package services

import "testing"

// The node sends its gratuitous ARP as soon as the address probe ends. The forwarding rule must
// exist by then, or the node resets the connections that began at the previous holder.
func TestL2_ForwardsOpenConnectionsAsSoonAsAProbeEnds(t *testing.T) {
	h := newL2Network(t, 1)[0]
	first, second := nodesByOwnerPreference(web)
	k := h.manualAnnouncer(t, second, nil, loadBalancer("web", nil), "a", "b")
	k.advance(t, 0) // less than minOwnershipToSkipProbe, so the move needs a probe
	cordoned := node(first)
	cordoned.Spec.Unschedulable = true
	must(t, k.cfg.Nodes.Informer().GetStore().Update(cordoned))
	if k.advance(t, 0); h.addressLifetime(t, web) > 0 {
		t.Fatal("got the address at once, want a probe first")
	}
	if k.advance(t, (probeCount+1)*probeInterval); h.addressLifetime(t, web) == 0 {
		t.Fatal("got no address after the probe, want it taken")
	}
	var forwards bool
	h.inNetns(t, func() error { forwards = k.handoverRules.exist(); return nil })
	if !forwards {
		t.Errorf("got no table %s, want it before the address is announced", handoverTable)
	}
}
