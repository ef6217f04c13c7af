//go:build cluster

package upgrade

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/test/cluster"
)

const stepTimeout = 5 * time.Minute

// eventually polls until the condition returns nil.
func eventually(t *testing.T, what string, holds func() error) {
	t.Helper()
	poll.UntilNoError(t, stepTimeout, what, holds, poll.Every(200*time.Millisecond))
}

// TestUpgrade_UnderWrites upgrades a cluster of released packages, installed by test/upgrade/cluster, with apt, one
// host at a time and under write load. No acknowledged write is lost, writes stall about as long as for a peer restart,
// pods keep running, and the cluster works afterwards. The cluster is then hardened with no failed request.
func TestUpgrade_UnderWrites(t *testing.T) {
	testCluster, err := cluster.FromEnv()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	in := func(host int, script string) string {
		t.Helper()
		out, err := testCluster.Sh(ctx, host, script)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	var peers []*rest.Config
	var clients []kubernetes.Interface
	for i := 1; i <= cluster.Hosts; i++ {
		c, err := testCluster.RESTConfig(testCluster.Addr(i))
		if err != nil {
			t.Fatal(err)
		}
		k, err := kubernetes.NewForConfig(c)
		if err != nil {
			t.Fatal(err)
		}
		peers, clients = append(peers, c), append(clients, k)
	}
	awaitHealthy := func(when string) {
		t.Helper()
		eventually(t, when+": every peer says that all is well", func() error {
			for i := 1; i <= cluster.Hosts; i++ {
				if _, err := testCluster.In(ctx, i, "controld", "status"); err != nil {
					return err
				}
			}
			return nil
		})
	}
	before := controldVersions(in)
	awaitHealthy("before")
	var site *applicationFixture
	if before[0] != firstRelease {
		site = installApplicationFixture(t, testCluster)
	}
	pods := runningContainers(t, ctx, clients[0])
	w := startWriter(t, peers)

	// Measure the failover time of the released version on this machine as a baseline.
	for i := 1; i <= cluster.Hosts; i++ {
		in(i, "systemctl restart controld")
		awaitHealthy(fmt.Sprintf("controld of host %d restarted", i))
	}
	failover, _ := w.takeLongestGap()

	for i := 1; i <= cluster.Hosts; i++ {
		in(i, "/srv/repo/setup >/dev/null && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Options::=--force-confold --only-upgrade controld noded kubectl >/dev/null")
		awaitHealthy(fmt.Sprintf("host %d upgraded", i))
		gap, n := w.takeLongestGap()
		t.Logf("host %d upgraded: longest time without an acknowledged write %s, %d writes so far", i, gap.Round(time.Millisecond), n)
		if gap > 2*failover+5*time.Second { // the machine may be busy with something else
			t.Errorf("upgrading host %d kept writes waiting for %s; a restart of a peer does for %s", i, gap, failover)
		}
		if site != nil {
			site.checkUnchanged(fmt.Sprintf("host %d upgraded", i))
		}
	}
	after := controldVersions(in)
	for i := range after {
		if after[i] == before[i] || after[i] != after[0] {
			t.Errorf("host %d has %s, had %s", i+1, after[i], before[i])
		}
	}
	for i, k := range clients {
		var lost []string
		eventually(t, "list through host "+testCluster.Host(i+1), func() (err error) { lost, err = w.stopAndFindLostWrites(ctx, k); return err })
		if len(lost) > 0 {
			t.Errorf("host %d lacks %d acknowledged writes: %v", i+1, len(lost), lost)
		}
	}
	if now := runningContainers(t, ctx, clients[0]); !slices.Equal(pods, now) {
		t.Errorf("containers after the upgrade %v, before %v", now, pods)
	}

	if site != nil {
		site.checkChangesWork()
	}

	// A rollout exercises the API, the controllers, the scheduler, the node, the network and the Service.
	k := clients[cluster.Hosts-1]
	eventually(t, "a rollout begins", func() error {
		d, err := k.AppsV1().Deployments(namespace).Get(ctx, "hello", metav1.GetOptions{})
		if err != nil {
			return err
		}
		d.Spec.Template.Annotations = map[string]string{"upgraded": "yes"}
		_, err = k.AppsV1().Deployments(namespace).Update(ctx, d, metav1.UpdateOptions{})
		return err
	})
	eventually(t, "the rollout is through", func() error {
		d, err := k.AppsV1().Deployments(namespace).Get(ctx, "hello", metav1.GetOptions{})
		if err != nil {
			return err
		}
		if s := d.Status; s.ObservedGeneration < d.Generation || s.UpdatedReplicas != 3 || s.AvailableReplicas != 3 || s.Replicas != 3 {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
	web := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DialContext: testCluster.Dial, DisableKeepAlives: true}}
	for i := 1; i <= cluster.Hosts; i++ {
		eventually(t, "the page by the node port of "+testCluster.Host(i), func() error {
			resp, err := web.Get("http://" + testCluster.Addr(i) + ":30080/")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			b, err := io.ReadAll(resp.Body)
			if err != nil || !strings.Contains(string(b), "Tripod serves this page") {
				return fmt.Errorf("%q, %w", b, err)
			}
			return nil
		})
	}

	eventually(t, "the pods of the previous revision are gone", func() error {
		if pods = runningContainers(t, ctx, k); len(pods) != 3 {
			return fmt.Errorf("got %d containers, want 3", len(pods))
		}
		return nil
	})
	const snapshot = "/root/before-hardening.db"
	_, err = testCluster.Sh(t.Context(), 1, "controld snapshot save "+snapshot)
	must(t, err)
	alreadyHardened := before[0] != firstRelease && before[0] != lastReleaseWithoutHardening
	checkHardening(t, testCluster, alreadyHardened)
	awaitHealthy("after hardening")
	if now := runningContainers(t, ctx, k); !slices.Equal(pods, now) {
		t.Errorf("containers after hardening %v, before %v", now, pods)
	}
	if site != nil {
		site.checkWorking("after hardening", 2)
	}
	checkRestoreUndoesHardening(t, testCluster, snapshot, alreadyHardened)
}

// controldVersions returns the installed controld version of each host.
func controldVersions(in func(int, string) string) (out []string) {
	for i := 1; i <= cluster.Hosts; i++ {
		out = append(out, in(i, "dpkg-query -W -f '${Version}' controld"))
	}
	return out
}

// runningContainers returns the sorted container IDs of the application.
func runningContainers(t *testing.T, ctx context.Context, k kubernetes.Interface) (ids []string) {
	t.Helper()
	eventually(t, "list of pods", func() error {
		pods, err := k.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: "app=hello"})
		if err != nil {
			return err
		}
		ids = nil
		for _, p := range pods.Items {
			for _, c := range p.Status.ContainerStatuses {
				if c.State.Running == nil {
					return fmt.Errorf("%s does not run: %+v", p.Name, c.State)
				}
				ids = append(ids, c.ContainerID)
			}
		}
		slices.Sort(ids)
		return nil
	})
	return ids
}
