//go:build cluster

package upgrade

import (
	"net/http"
	"sync"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/test/harness/catalog"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// storedPolicy has a kind whose storage version is v1beta1 in Kubernetes 1.36, and v1 in 1.37. It has no binding.
const storedPolicy = `
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: stored}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [podtemplates]}]
  mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{}"}}]
`

// TestMinorUpgrade_UnderLoad follows docs/operate/minor-upgrade.md. The first of its two releases is this tree, in packages that
// declare Kubernetes 1.36.
func TestMinorUpgrade_UnderLoad(t *testing.T) {
	bed := testbed.New(t, testbed.Spec{
		Name: "minor-upgrade", WaitLimit: 5 * time.Minute, Peers: 3, Images: []string{"web", "nginx", "client"}, Demo: true,
		Env: []string{"FLEET_EMULATED_VERSION=1.36"},
	})
	operator, app := bed.Host(1), catalog.On(bed)
	if !t.Run("prepare", func(t *testing.T) {
		checkServedMinor(t, bed, "36")
		bed.Apply(t, "", storedPolicy)
		operator.Run(t, "controld supply add /srv/repo")
		app.AddToSupply(t)
		app.Install(t, 1)
		bed.Local(t, `test/fleet/upgrade-bundle "$TRIPOD_FILES/earlier.tar" earlier v1.36.0 && test/fleet/upgrade-bundle "$TRIPOD_FILES/next.tar"`)
		operator.Run(t, "controld supply add /srv/files/earlier.tar")
		bed.AwaitNoWarnings(t)
		operator.Run(t, "controld upgrade", "+earlier")
		operator.Run(t, "controld supply add /srv/files/next.tar")
		bed.AwaitNoWarnings(t)
	}) {
		return
	}

	var peers []*rest.Config
	for _, h := range bed.Peers() {
		peers = append(peers, h.RESTConfig(t))
	}
	writer, inventory, earlierWrites := startWriter(t, peers), app.Inventory(t), 0
	install := func(t *testing.T, flags string) {
		operator.Run(t, "controld upgrade --check", "the preflight check passed")
		operator.Run(t, "controld upgrade "+flags, "+next", "keeps serving Kubernetes 1.36")
	}
	for _, step := range []struct {
		name, minor string
		run         func(*testing.T)
	}{
		{"packages", "36", func(t *testing.T) { install(t, "") }},
		{"rollback", "36", func(t *testing.T) { operator.Run(t, "controld upgrade back", "the hosts have the earlier packages") }},
		{"reinstall", "36", func(t *testing.T) {
			operator.ExpectFailure(t, "controld upgrade", "+next, was rolled back")
			install(t, "--to "+bed.Local(t, "dpkg-deb --field .tripod/deb/controld_*.deb Version")+"+next")
		}},
		{"finish", "37", func(t *testing.T) {
			// Only a rewrite in the store changes the resource version.
			const getVersion = "kubectl get mutatingadmissionpolicy stored -o jsonpath={.metadata.resourceVersion}"
			before := operator.Run(t, getVersion)
			t.Log(operator.Run(t, "controld upgrade finish", "the cluster serves Kubernetes 1.37"))
			if operator.Await(t, getVersion) == before {
				t.Errorf("the policy was not migrated:\n%s", operator.Run(t, "kubectl get storageversionmigrations -o yaml"))
			}
			operator.ExpectFailure(t, "controld upgrade back", "the upgrade to Kubernetes 1.37 is finished")
			operator.Await(t, "kubectl get clustertrustbundles", "kube-apiserver-serving")
		}},
	} {
		if !t.Run(step.name, func(t *testing.T) {
			startServiceLoad(t, bed)
			step.run(t)
			bed.AwaitNoWarnings(t)
			checkServedMinor(t, bed, step.minor)
			checkCallsBetweenHosts(t, bed)
			app.Check(t, "after the step "+step.name, 1)
			app.CheckUnchanged(t, inventory)
			gap, writes := writer.takeLongestGap()
			t.Logf("longest time without an acknowledged write %s, %d writes so far", gap.Round(time.Millisecond), writes)
			if writes == earlierWrites {
				t.Error("no write was acknowledged during this step")
			}
			earlierWrites = writes
		}) {
			break
		}
	}
	for _, h := range bed.Peers() {
		lost, err := writer.stopAndFindLostWrites(t.Context(), h.Client(t))
		testbed.Must(t, err)
		if len(lost) > 0 {
			t.Errorf("%s lacks %d acknowledged writes: %v", h, len(lost), lost)
		}
	}
}

func checkServedMinor(t *testing.T, bed *testbed.Testbed, want string) {
	for _, h := range bed.Peers() {
		client := h.Client(t)
		if got, err := client.ServerVersion(); err != nil || got.EmulationMinor != want {
			t.Errorf("%s: got %#v, %v, want the emulated minor version %s", h, got, err, want)
		}
		_, err := client.CertificatesV1().ClusterTrustBundles().List(t.Context(), metav1.ListOptions{})
		if want == "36" && !apierrors.IsNotFound(err) || want == "37" && err != nil {
			t.Errorf("%s lists ClusterTrustBundles in 1.%s: got %v, want NotFound in 1.36 and success in 1.37", h, want, err)
		}
	}
}

// startServiceLoad requests the demo's NodePort on each host until the test ends. Every request must succeed.
func startServiceLoad(t *testing.T, bed *testbed.Testbed) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, h := range bed.Peers() {
		client, url := bed.HTTPClient(10*time.Second), "http://"+h.Addr()+":30080/"
		running.Go(func() {
			for delay.Sleep(t.Context(), 100*time.Millisecond) {
				response, err := client.Get(url)
				if err == nil {
					response.Body.Close()
				}
				if err != nil || response.StatusCode != http.StatusOK {
					t.Errorf("%s at %s: got %v, %v, want status 200", url, time.Now().Format(time.TimeOnly), response, err)
					return
				}
			}
		})
	}
}
