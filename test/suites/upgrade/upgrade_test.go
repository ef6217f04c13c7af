//go:build cluster

package upgrade

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/test/harness/catalog"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const releasedTool = "../../tools/released"

func requireHistory(t *testing.T) {
	t.Helper()
	if out, err := exec.Command(releasedTool, "history").CombinedOutput(); err != nil {
		prerequisite.Missing(t, "the released commits: %v: %s", err, out)
	}
}

// lastRelease returns the last released commit.
func lastRelease(t *testing.T) string {
	t.Helper()
	requireHistory(t)
	out, err := exec.Command(releasedTool, "last").Output()
	testbed.Must(t, err)
	return strings.TrimSpace(string(out))
}

// TestUpgrade_UnderWrites upgrades a cluster of the last release with apt, one host at a time and under write load. No
// acknowledged write is lost, writes stall about as long as for a peer restart, pods keep running, and the cluster works
// afterwards. The cluster is then hardened with no failed request.
func TestUpgrade_UnderWrites(t *testing.T) {
	bed := testbed.New(t, testbed.Spec{
		WaitLimit: 5 * time.Minute, Peers: 3, Version: lastRelease(t), Release: "bookworm", Images: []string{"nginx", "client"}, Demo: true,
	})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	var peers []*rest.Config
	var clients []kubernetes.Interface
	for _, h := range bed.Peers() {
		config, err := bed.Cluster().RESTConfig(h.Addr())
		testbed.Must(t, err)
		client, err := kubernetes.NewForConfig(config)
		testbed.Must(t, err)
		peers, clients = append(peers, config), append(clients, client)
	}
	before := controldVersions(t, bed)
	bed.AwaitNoWarnings(t)
	app := catalog.On(bed)
	app.AddToSupply(t)
	app.Install(t, 1)
	app.Check(t, "before the upgrade", 1)
	inventory := app.Inventory(t)
	t.Logf("before the upgrade:\n%s", inventory)
	bed.Local(t, `BUNDLE_RELEASES=bookworm packaging/build-repo .tripod/deb "$TRIPOD_STATE/repo"`)
	pods := runningContainers(t, ctx, clients[0])
	w := startWriter(t, peers)

	// Measure the failover time of the released version on this machine as a baseline.
	for _, h := range bed.Peers() {
		h.Run(t, "systemctl restart controld")
		bed.AwaitNoWarnings(t)
	}
	failover, _ := w.takeLongestGap()

	for _, h := range bed.Peers() {
		h.Run(t, "/srv/repo/setup >/dev/null && apt-get install -y -qq -o Dpkg::Options::=--force-confold --only-upgrade controld noded kubectl >/dev/null")
		bed.AwaitNoWarnings(t)
		gap, n := w.takeLongestGap()
		t.Logf("%s upgraded: longest time without an acknowledged write %s, %d writes so far", h, gap.Round(time.Millisecond), n)
		if gap > 2*failover+5*time.Second { // the machine may be busy with something else
			t.Errorf("upgrading %s kept writes waiting for %s; a restart of a peer does for %s", h, gap, failover)
		}
		app.Check(t, h.Name()+" upgraded", 1)
		app.CheckUnchanged(t, inventory)
	}
	after := controldVersions(t, bed)
	for i := range after {
		if after[i] == before[i] || after[i] != after[0] {
			t.Errorf("host %d has %s, had %s", i+1, after[i], before[i])
		}
	}
	for i, k := range clients {
		var lost []string
		testbed.Await(t, "list through host "+bed.Host(i+1).Name(), func() (err error) { lost, err = w.stopAndFindLostWrites(ctx, k); return err })
		if len(lost) > 0 {
			t.Errorf("host %d lacks %d acknowledged writes: %v", i+1, len(lost), lost)
		}
	}
	if now := runningContainers(t, ctx, clients[0]); !slices.Equal(pods, now) {
		t.Errorf("containers after the upgrade %v, before %v", now, pods)
	}

	// The new version must use what the release stored: the volume, and the supply's package and image.
	bed.Kubectl(t, "-n", catalog.Namespace, "delete", "pod", catalog.VolumePod)
	app.Install(t, 2)
	app.Check(t, "after the application's update", 2)

	// A rollout exercises the API, the controllers, the scheduler, the node, the network and the Service.
	k := clients[len(clients)-1]
	testbed.Await(t, "a rollout begins", func() error {
		d, err := k.AppsV1().Deployments(namespace).Get(ctx, "hello", metav1.GetOptions{})
		if err != nil {
			return err
		}
		d.Spec.Template.Annotations = map[string]string{"upgraded": "yes"}
		_, err = k.AppsV1().Deployments(namespace).Update(ctx, d, metav1.UpdateOptions{})
		return err
	})
	testbed.Await(t, "the rollout is through", func() error {
		d, err := k.AppsV1().Deployments(namespace).Get(ctx, "hello", metav1.GetOptions{})
		if err != nil {
			return err
		}
		if s := d.Status; s.ObservedGeneration < d.Generation || s.UpdatedReplicas != 3 || s.AvailableReplicas != 3 || s.Replicas != 3 {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
	web := bed.HTTPClient(5 * time.Second)
	for _, h := range bed.Peers() {
		testbed.Await(t, "the page by the node port of "+h.Name(), func() error {
			resp, err := web.Get("http://" + h.Addr() + ":30080/")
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

	testbed.Await(t, "the pods of the previous revision are gone", func() error {
		if pods = runningContainers(t, ctx, k); len(pods) != 3 {
			return fmt.Errorf("got %d containers, want 3", len(pods))
		}
		return nil
	})
	const snapshot = "/root/before-hardening.db"
	bed.Host(1).Run(t, "controld snapshot save "+snapshot)
	checkHardening(t, bed)
	bed.AwaitNoWarnings(t)
	if now := runningContainers(t, ctx, k); !slices.Equal(pods, now) {
		t.Errorf("containers after hardening %v, before %v", now, pods)
	}
	app.Check(t, "after hardening", 2)
	checkRestoreUndoesHardening(t, bed, snapshot)
}

// controldVersions returns the installed controld version of each host.
func controldVersions(t *testing.T, bed *testbed.Testbed) (out []string) {
	for _, h := range bed.Peers() {
		out = append(out, h.Run(t, "dpkg-query -W -f '${Version}' controld"))
	}
	return out
}

// runningContainers returns the sorted container IDs of the application.
func runningContainers(t *testing.T, ctx context.Context, k kubernetes.Interface) (ids []string) {
	t.Helper()
	testbed.Await(t, "list of pods", func() error {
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
