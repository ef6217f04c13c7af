package peer

import (
	"fmt"
	"strings"
	"testing"
)

const reverseMapping = "198.51.100.0/24=192.0.2.0/24"

func expectError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want one with %q", err, text)
	}
}

// startedSite returns a site whose last peers have made a planned move.
func startedSite(t *testing.T, moved int, routed bool) *site {
	s := newSite(t)
	s.routed = routed
	must(t, s.peers[0].readdress(siteMapping))
	s.move(newNet, s.peers[3-moved:]...)
	return s
}

func TestCancel_AtEveryPoint(t *testing.T) {
	for moved := 1; moved <= 3; moved++ {
		for variant := range 8 {
			routed, returnFirst, operator := variant&1 != 0, variant&2 != 0, variant>>2*2
			if moved == 3 && !returnFirst {
				continue // That change is complete.
			}
			t.Run(fmt.Sprintf("moved=%d,routed=%t,returnFirst=%t,operator=%d", moved, routed, returnFirst, operator), func(t *testing.T) {
				t.Parallel()
				s := startedSite(t, moved, routed)
				if returnFirst {
					s.move(oldNet, s.peers...)
				}
				for range 2 {
					must(t, s.peers[operator].cancel())
					s.settle()
				}
				s.move(oldNet, s.peers...)
				s.expectAt(oldNet)
				if got, want := s.objectsChanged(), moved > 1; got != want {
					t.Errorf("got changed objects=%t, want %t", got, want)
				}
				if moved < 3 && s.peers[0].starts != 1 {
					t.Errorf("got %d starts of a peer that has not moved, want 1", s.peers[0].starts)
				}
				must(t, s.peers[0].readdress(siteMapping))
				s.move(newNet, s.peers...)
				s.expectAt(newNet)
			})
		}
	}
}

func TestCancel_BySwappingOldAndNew(t *testing.T) {
	s := startedSite(t, 1, false)
	s.move(oldNet, s.peers...)
	if got := fmt.Sprint(s.peers[2].State.Warnings()); !strings.Contains(got, "readdress --cancel") {
		t.Errorf("got the warnings %s, want the advice to cancel", got)
	}
	expectError(t, s.peers[0].readdress("198.51.100.13=192.0.2.13"), "--cancel")
	must(t, s.peers[0].readdress(reverseMapping))
	s.settle()
	s.expectAt(oldNet)
	if s.objectsChanged() {
		t.Error("got changed objects, want none")
	}
}

func TestCancel_IncludesACorrectedMapping(t *testing.T) {
	s := startedSite(t, 1, true)
	must(t, s.peers[0].readdress("198.51.100.13=203.0.113.13"))
	s.move("203.0.113", s.peers[2])
	must(t, s.peers[0].cancel())
	s.move(oldNet, s.peers...)
	s.expectAt(oldNet)
}

func TestCancel_LeavesACompleteChangeAlone(t *testing.T) {
	s := startedSite(t, 3, false)
	must(t, s.peers[0].readdress("198.51.100.13=198.51.100.23"))
	must(t, s.peers[0].cancel())
	expectError(t, s.peers[0].cancel(), reverseMapping)
	s.settle()
	s.expectAt(newNet)
}

func TestCancel_IsWithdrawnByTheSameMapping(t *testing.T) {
	s := startedSite(t, 3, false)
	must(t, s.records.Write(t.Context(), map[string]any{progressKey: nil})) // The leader has not finished.
	must(t, s.peers[0].cancel())
	must(t, s.peers[0].readdress(siteMapping))
	s.settle()
	s.expectAt(newNet)
}
