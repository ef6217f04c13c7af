//go:build cluster

package site

import (
	"slices"
	"strings"
	"testing"
)

func upgradeUnderLoad(s site) {
	earlier := s.daemonVersions()[0]
	if out := s.runOn(2, "controld upgrade"); !strings.Contains(out, "nothing to do") {
		s.Errorf("without a newer version: %s", out)
	}
	s.addToSupply(3, "now.tar")
	s.runOn(1, `kubectl run bare --image=tripod.local/web:1; kubectl wait --for=condition=Ready pod/bare --timeout=2m; kubectl -n shop patch pdb shop -p '{"spec": {"minAvailable": 3}}'
		kubectl -n shop wait pdb/shop --for=jsonpath='{.status.disruptionsAllowed}'=0`)
	s.runOn(4, "apt-mark hold noded")
	s.wantFailure(2, "controld upgrade --drain", "nothing has been changed", "pod default/bare has no controller", "budget shop/shop", "node "+s.Host(4), "Held")
	s.runOn(4, "apt-mark unhold noded")
	s.runOn(1, `kubectl delete pod bare; kubectl -n shop patch pdb shop -p '{"spec": {"minAvailable": 2}}'`)
	s.wantVersion(earlier)

	containers := s.shopContainerIDs()
	s.measureDowntimeDuring("an upgrade of three peers and four nodes", func() { s.Log(s.runOn(2, "controld upgrade")) })
	now := s.daemonVersions()[0]
	if s.wantVersion(now); now == earlier || !slices.Equal(containers, s.shopContainerIDs()) {
		s.Errorf("%s after %s; the containers were %v, and are %v", now, earlier, containers, s.shopContainerIDs())
	}
	status := s.runOn(1, "controld upgrade --check >/dev/null; controld upgrade status")
	_, snapshot, _ := strings.Cut(status, "the pre-upgrade snapshot is ")
	file, peer, _ := strings.Cut(strings.Split(snapshot, "\n")[0], " on ")
	s.runOn(int(peer[len(peer)-1]-'0'), "controld snapshot verify %s", file)
	s.awaitHealthy()
}

func upgradeToBrokenVersion(s site, now string) {
	s.addToSupply(1, "broken-controld.tar")
	s.wantFailure(1, "controld upgrade", "after 0 of 7 steps", "this version cannot start", "was rolled back")
	s.wantVersion(now)
	if s.runOn(1, "controld upgrade back; controld status"); testing.Short() {
		return
	}
	s.addToSupply(1, "broken-noded.tar")
	s.measureDowntimeDuring("an upgrade whose noded does not start, and back", func() {
		s.wantFailure(1, "controld upgrade", "after 3 of 7 steps", "node "+s.Host(1), "this version cannot start", "was rolled back")
		broken := now + "+noded"
		if got := s.daemonVersions(); !slices.Equal(got, []string{broken, broken, broken, now, now, now, now}) {
			s.Errorf("the hosts have %v", got)
		}
		s.runOn(4, "! grep -F ' upgrade noded:%s %s' /var/log/dpkg.log", s.runOn(4, "dpkg --print-architecture"), now)
		s.wantFailure(3, "controld status", "an upgrade has stopped")
		s.Log(s.runOn(3, "controld upgrade back"))
	})
	s.wantVersion(now)
	s.await("a new host would get the cluster's version", func() error {
		_, err := s.tryRunOnHost(4, nil, "apt-get update -qq; apt-cache policy controld | grep -Fx '  Candidate: %s'", now)
		return err
	})
	s.awaitHealthy()
}
