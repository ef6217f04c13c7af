//go:build cluster

package site

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/test/cluster"
	"github.com/tripod-cluster/tripod/test/fleet"
)

const stepTimeout = 5 * time.Minute

// site gives one test access to the fleet that test/site/run configured.
type site struct {
	*testing.T
	cluster.Cluster
}

func newSite(t *testing.T) site {
	s := site{t, cluster.Cluster{State: os.Getenv("TRIPOD_STATE"), Fleet: fleet.Fleet{Dir: os.Getenv("FLEET_DIR"), Net: os.Getenv("FLEET_NET"), Prefix: os.Getenv("FLEET_PREFIX")}}}
	if _, err := os.Stat(filepath.Join(s.State, "earlier.tar")); err != nil {
		t.Fatalf("%v: run `make site`", err)
	}
	return s
}

// step runs a subtest and stops the test if it fails, because later steps depend on it.
func (s site) step(name string, f func(site)) {
	if !s.Run(name, func(t *testing.T) { f(site{t, s.Cluster}) }) {
		s.FailNow()
	}
}

func (s site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// tryRunOnHost runs a script on a host, with a standard input, and returns all that it printed.
func (s site) tryRunOnHost(host int, in io.Reader, script string, args ...any) (string, error) {
	ctx, cancel := context.WithTimeout(s.Context(), 3*stepTimeout)
	defer cancel()
	script = fmt.Sprintf(script, args...)
	c := s.Command(ctx, "in", fmt.Sprint(host), "env", "DEBIAN_FRONTEND=noninteractive", "KUBECONFIG=/etc/controld/admin.kubeconfig", "sh", "-euc", script)
	c.Stdin = in
	out, err := c.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("on host %d: %s: %w\n%s", host, script, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func (s site) runOn(host int, script string, args ...any) string {
	s.Helper()
	out, err := s.tryRunOnHost(host, nil, script, args...)
	s.must(err)
	return out
}

// wantFailure runs a script that must fail and print all the given strings.
func (s site) wantFailure(host int, script string, words ...string) (output string) {
	s.Helper()
	out, err := s.tryRunOnHost(host, nil, "%s", script)
	if err == nil || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(out, w) }) {
		s.Fatalf("%s should fail with %q, and says (%v):\n%s", script, words, errors.Unwrap(err), out)
	}
	return out
}

// runOnEach runs a script on hosts at the same time.
func (s site) runOnEach(hosts []int, script string, args ...any) {
	s.Helper()
	errs := make([]error, len(hosts))
	var wg sync.WaitGroup
	for i, host := range hosts {
		wg.Go(func() { _, errs[i] = s.tryRunOnHost(host, nil, script, args...) })
	}
	wg.Wait()
	s.must(errors.Join(errs...))
}

func (s site) runFleetCommand(args ...any) {
	s.Helper()
	if out, err := s.Command(s.Context(), strings.Fields(fmt.Sprintln(args...))...).CombinedOutput(); err != nil {
		s.Fatalf("fleet %v: %v\n%s", args, err, out)
	}
}

// bootHosts boots the hosts 1 to n. They get curl if test/site/run has downloaded it for an earlier version.
func (s site) bootHosts(n int) {
	s.Helper()
	s.runFleetCommand("up", n)
	packages, err := filepath.Glob(filepath.Join(s.State, "curl", "*.deb"))
	s.must(err)
	for host := 1; host <= n && len(packages) > 0; host++ {
		var files []string
		for _, p := range packages {
			files = append(files, s.copyToHost(host, "curl/"+filepath.Base(p)))
		}
		s.runOn(host, "command -v curl || dpkg -i %s; rm %[1]s", strings.Join(files, " "))
	}
}

// copyToHost copies a file built by test/site/run to a host's /srv and returns its path there.
func (s site) copyToHost(host int, name string) string {
	s.Helper()
	f, err := os.Open(filepath.Join(s.State, name))
	s.must(err)
	defer f.Close()
	_, err = s.tryRunOnHost(host, f, "cat >/srv/%s", filepath.Base(name))
	s.must(err)
	return "/srv/" + filepath.Base(name)
}

func (s site) addToSupply(host int, name string) {
	s.Helper()
	s.runOn(host, "controld supply add %s; rm %[1]s", s.copyToHost(host, name))
}

func (s site) await(what string, f func() error) {
	s.Helper()
	cluster.Eventually(s, stepTimeout, what, f)
}

func (s site) api() *kubernetes.Clientset {
	s.Helper()
	k, err := s.Client("")
	s.must(err)
	return k
}

const aptInstallCommand = "apt-get install -y -qq -o Dpkg::Use-Pty=0 "

// nodeSettings are for hosts that share this machine.
const nodeSettings = `echo '{capacity: {cpu: "2", memory: 2Gi}, evictionHard: {nodefs.available: 1Gi, imagefs.available: 1Gi}}' >/etc/noded/noded.yaml`

// joinBareHosts installs noded on fresh hosts and joins them, using only the output of `controld token` on a peer.
func (s site) joinBareHosts(peer int, hosts ...int) {
	s.Helper()
	s.runOnEach(hosts, "%s\n%s noded\n%s\nnoded join %s", s.runOn(peer, "controld token -o apt"), aptInstallCommand, nodeSettings, s.runOn(peer, "controld token --role node -o token"))
}

// getShopPage requests the sample application's page from outside the cluster.
func (s site) getShopPage(ctx context.Context) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.loadBalancerIP()+"/", nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Transport{DialContext: s.Dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return string(b), err
}

func (s site) loadBalancerIP() string { return s.Net + ".200" }

func (s site) awaitShopVersion(who string) {
	s.Helper()
	s.await("the shop is rolled out", func() error {
		_, err := s.tryRunOnHost(1, nil, "kubectl -n shop rollout status deployment/shop --timeout=20s")
		return err
	})
	s.await("the shop answers", func() error {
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
	s.await("the shop's pods are three", func() error {
		pods, err := s.api().CoreV1().Pods("shop").List(s.Context(), metav1.ListOptions{})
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
			s.await(d.name+" runs as it is installed", func() error {
				v, err := s.tryRunOnHost(host, nil, `[ /proc/$(systemctl show --value -p MainPID %[1]s)/exe -ef /usr/bin/%[1]s ]; [ -z "$(dpkg --audit)" ]; dpkg-query -W -f '${Version}' %[1]s`, d.name)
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
	s.await("all is well", func() error {
		for host := 1; host <= 3; host++ {
			if _, err := s.tryRunOnHost(host, nil, "controld status"); err != nil {
				return err
			}
		}
		return nil
	})
}
