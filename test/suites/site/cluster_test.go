//go:build cluster

package site

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const stepTimeout = 5 * time.Minute

// site is the testbed as one test or step uses it.
type site struct {
	*testing.T
	*testbed.Testbed
}

// newSite returns a testbed whose hosts the test boots later. An empty release selects the default.
func newSite(t *testing.T, name, release string) site {
	return site{t, testbed.New(t, testbed.Spec{Name: name, WaitLimit: 5 * time.Minute, Release: release, WithoutRepository: true})}
}

// buildBundles runs the script build-bundles, whose header lists the names.
func (s site) buildBundles(names ...string) {
	s.Helper()
	testbed.Must(s, s.Stream(s.Context(), `exec test/suites/site/build-bundles "$@"`, append([]string{s.Bundle(s)}, names...)...))
}

// step runs a subtest and stops the test if it fails, because later steps depend on it.
func (s site) step(name string, f func(site)) {
	if !s.Run(name, func(t *testing.T) { f(site{t, s.Testbed}) }) {
		s.FailNow()
	}
}

// runOnEach runs a script on hosts at the same time.
func (s site) runOnEach(numbers []int, script string) {
	s.Helper()
	var hosts []testbed.Host
	for _, number := range numbers {
		hosts = append(hosts, s.Host(number))
	}
	testbed.Must(s, testbed.InParallel(hosts, func(h testbed.Host) error {
		_, err := h.Try(script)
		return err
	}))
}

// bootHosts boots the hosts 1 to n.
func (s site) bootHosts(n int) {
	s.Helper()
	testbed.Must(s, s.Fleet.Up(s.Context(), n))
}

// copyToHost copies a file of the testbed's state directory to a host's /srv and returns its path there.
func (s site) copyToHost(host int, name string) string {
	s.Helper()
	path := "/srv/" + filepath.Base(name)
	s.Host(host).CopyFile(s, filepath.Join(s.State, name), path)
	return path
}

func (s site) addToSupply(host int, name string) {
	s.Helper()
	s.Host(host).Run(s, fmt.Sprintf("controld supply add %s; rm %[1]s", s.copyToHost(host, name)))
}

const aptInstallCommand = "apt-get install -y -qq -o Dpkg::Use-Pty=0 "

// nodeSettings are for hosts that share this machine.
const nodeSettings = `echo '{capacity: {cpu: "2", memory: 2Gi}, evictionHard: {nodefs.available: 1Gi, imagefs.available: 1Gi}}' >/etc/noded/noded.yaml`

// joinBareHosts installs noded on fresh hosts and joins them, using only the output of `controld token` on a peer.
func (s site) joinBareHosts(peer int, hosts ...int) {
	s.Helper()
	s.runOnEach(hosts, fmt.Sprintf("%s\n%s noded\n%s\nnoded join %s", s.Host(peer).Run(s, "controld token -o apt"), aptInstallCommand, nodeSettings, s.Host(peer).Run(s, "controld token --role node -o token")))
}

// getShopPage requests the sample application's page from outside the cluster.
func (s site) getShopPage(ctx context.Context) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.loadBalancerIP()+"/", nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Transport{DialContext: s.Fleet.Dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return string(b), err
}

func (s site) loadBalancerIP() string { return s.Fleet.Net + ".200" }

func (s site) awaitShopVersion(who string) {
	s.Helper()
	testbed.Await(s, "the shop is rolled out", func() error {
		_, err := s.Host(1).Try("kubectl -n shop rollout status deployment/shop --timeout=20s")
		return err
	})
	testbed.Await(s, "the shop answers", func() error {
		ctx, cancel := context.WithTimeout(s.Context(), time.Second)
		defer cancel()
		page, err := s.getShopPage(ctx)
		if err == nil && !strings.Contains(page, "="+who) {
			err = errors.New(page)
		}
		return err
	})
}

// shopContainerIDs returns the container IDs of the sample application.
func (s site) shopContainerIDs() (ids []string) {
	s.Helper()
	testbed.Await(s, "the shop's pods are three", func() error {
		pods, err := s.Client(s).CoreV1().Pods("shop").List(s.Context(), metav1.ListOptions{})
		ids = nil
		for _, p := range pods.Items {
			for _, c := range p.Status.ContainerStatuses {
				ids = append(ids, c.ContainerID)
			}
		}
		if err == nil && len(ids) != 3 {
			err = fmt.Errorf("%v", ids)
		}
		return err
	})
	return ids
}

// daemonVersions returns the controld version of each peer, followed by the noded version of each node. It waits until the
// installed binaries are the running ones.
func (s site) daemonVersions() (all []string) {
	s.Helper()
	for _, d := range []struct {
		name  string
		hosts int
	}{{"controld", 3}, {"noded", 4}} {
		for host := 1; host <= d.hosts; host++ {
			testbed.Await(s, d.name+" runs as it is installed", func() error {
				v, err := s.Host(host).Try(fmt.Sprintf(`[ /proc/$(systemctl show --value -p MainPID %[1]s)/exe -ef /usr/bin/%[1]s ]; [ -z "$(dpkg --audit)" ]; dpkg-query -W -f '${Version}' %[1]s`, d.name))
				if err == nil {
					all = append(all, v)
				}
				return err
			})
		}
	}
	return all
}

func (s site) wantVersion(version string) {
	s.Helper()
	if all := s.daemonVersions(); slices.ContainsFunc(all, func(v string) bool { return v != version }) {
		s.Fatalf("got the versions %v, want %s", all, version)
	}
}

func (s site) awaitHealthy() {
	s.Helper()
	testbed.Await(s, "all is well", func() error {
		for host := 1; host <= 3; host++ {
			if _, err := s.Host(host).Try("controld status"); err != nil {
				return err
			}
		}
		return nil
	})
}
