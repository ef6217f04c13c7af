package peer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
)

// Warnings reports a pending address change, and the result of the last comparison of the peers' settings.
func (s *State) Warnings() []health.Warning {
	s.mu.Lock()
	stored, warnings := s.stored, slices.Clone(s.comparison)
	s.mu.Unlock()
	name := s.identity.Name
	if pending := (history{Moves: stored.pending()}).last(); pending.isCancellation() {
		return append(warnings, health.Newf(health.ReaddressPlanned, name, "an address change was cancelled, and peer %s has not switched back yet: see `controld readdress`", name))
	} else if pending.ID != "" {
		return append(warnings, health.Newf(health.ReaddressPlanned, name, "the address change %.200s is planned, and peer %s has not switched yet: see `controld readdress`", pending, name))
	}
	if last := stored.lastApplied(); !last.isCancellation() && last.Peers[s.identity.ID].changes() {
		previous := last.Peers[s.identity.ID].From
		if own, err := s.hostAddresses(); err == nil && has(own, previous) && !has(own, s.identity.Address) {
			warnings = append(warnings, health.Newf(health.ReaddressFailing, name, "the host of peer %s has its previous address %s again: to undo the address change, run `controld readdress --cancel`", name, previous))
		}
	}
	return warnings
}

// compareSettings returns a warning if the peers disagree on the virtual IP, and one if a move has left it behind.
func compareSettings(peers []peerView) (warnings []health.Warning) {
	var values, listed []string
	for _, p := range peers {
		if p.Settings != nil {
			vip := cmp.Or(p.Settings.VIP, "none")
			values, listed = append(values, vip), append(listed, p.Name+" has "+vip)
		}
	}
	if len(slices.Compact(values)) > 1 {
		warnings = append(warnings, health.Newf(health.PeerAddressesDiffer, "", "the peers disagree on the virtual IP: %s", strings.Join(listed, ", ")).WithSubject("the virtual IP"))
	}
	if problem := vipProblem(peers); problem != "" {
		warnings = append(warnings, health.New(health.ReaddressFailing, "", problem))
	}
	return warnings
}

// vipProblem says that no peer can announce the virtual IP after a move, or returns "".
func vipProblem(peers []peerView) string {
	vip := ""
	for _, p := range peers {
		if p.Settings != nil && p.Settings.VIPLink {
			return ""
		}
		if p.Settings != nil && p.Serving && len(p.Applied) > 0 {
			vip = p.Settings.VIP
		}
	}
	if vip == "" {
		return ""
	}
	return fmt.Sprintf("no peer that answers has a link in the network of the virtual IP %[1]s: if the peers have left that network, run `controld readdress %[1]s=NEW`", vip)
}
