//go:build cluster

package site

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

func upgradeUnderLoad(s site) {
	earlier := s.daemonVersions()[0]
	if out := s.Host(2).Run(s, "controld upgrade 2>&1"); !strings.Contains(out, "nothing to do") {
		s.Errorf("without a newer version: %s", out)
	}
	s.addToSupply(3, "now.tar")
	s.Host(1).Run(s, `kubectl run bare --image=tripod.local/web:1; kubectl wait --for=condition=Ready pod/bare --timeout=2m; kubectl -n shop patch pdb shop -p '{"spec": {"minAvailable": 3}}'
		kubectl -n shop wait pdb/shop --for=jsonpath='{.status.disruptionsAllowed}'=0`)
	s.Host(4).Run(s, "apt-mark hold noded")
	s.Host(2).ExpectFailure(s, "controld upgrade --drain", "nothing has been changed", "pod default/bare has no controller", "budget shop/shop", "node "+s.Host(4).Name(), "Held")
	s.Host(4).Run(s, "apt-mark unhold noded")
	s.Host(1).Run(s, `kubectl delete pod bare; kubectl -n shop patch pdb shop -p '{"spec": {"minAvailable": 2}}'`)
	s.wantVersion(earlier)

	containers := s.shopContainerIDs()
	s.measureDowntimeDuring("an upgrade of three peers and four nodes", func() { s.Log(s.Host(2).Run(s, "controld upgrade 2>&1")) })
	now := s.daemonVersions()[0]
	if s.wantVersion(now); now == earlier || !slices.Equal(containers, s.shopContainerIDs()) {
		s.Errorf("%s after %s; the containers were %v, and are %v", now, earlier, containers, s.shopContainerIDs())
	}
	status := s.Host(1).Run(s, "controld upgrade --check >/dev/null; controld upgrade status 2>&1")
	_, snapshot, _ := strings.Cut(status, "the pre-upgrade snapshot is ")
	file, peer, _ := strings.Cut(strings.Split(snapshot, "\n")[0], " on ")
	s.Host(int(peer[len(peer)-1]-'0')).Run(s, "controld snapshot verify "+file)
	s.awaitHealthy()
}

func upgradeToBrokenVersion(s site, now string) {
	s.addToSupply(1, "broken-controld.tar")
	s.Host(1).ExpectFailure(s, "controld upgrade", "after 0 of 7 steps", "this version cannot start", "was rolled back")
	s.wantVersion(now)
	if s.Host(1).Run(s, "controld upgrade back; controld status"); testing.Short() {
		return
	}
	s.addToSupply(1, "broken-noded.tar")
	s.measureDowntimeDuring("an upgrade whose noded does not start, and back", func() {
		s.Host(1).ExpectFailure(s, "controld upgrade", "after 3 of 7 steps", "node "+s.Host(1).Name(), "this version cannot start", "was rolled back")
		broken := now + "+noded"
		if got := s.daemonVersions(); !slices.Equal(got, []string{broken, broken, broken, now, now, now, now}) {
			s.Errorf("the hosts have %v", got)
		}
		s.Host(4).Run(s, fmt.Sprintf("! grep -F ' upgrade noded:%s %s' /var/log/dpkg.log", s.Host(4).Run(s, "dpkg --print-architecture"), now))
		s.Host(3).ExpectFailure(s, "controld status", "an upgrade has stopped")
		s.Log(s.Host(3).Run(s, "controld upgrade back 2>&1"))
	})
	s.wantVersion(now)
	testbed.Await(s, "a new host would get the cluster's version", func() error {
		_, err := s.Host(4).Try(fmt.Sprintf("apt-get update -qq; apt-cache policy controld | grep -Fx '  Candidate: %s'", now))
		return err
	})
	s.awaitHealthy()
}
