package daemon

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	baseversion "k8s.io/component-base/version"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/apisupport"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const childConfigVariable = "TRIPOD_TEST_PEER_CONFIG"

// startPeerProcess runs a peer in a copy of this test, because the emulated version applies to a whole process.
func startPeerProcess(t *testing.T, cfg peer.Config) (exited <-chan error) {
	config, err := json.Marshal(cfg)
	if err != nil {
		t.Fatal(err)
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), childConfigVariable+"="+string(config))
	done := make(chan error, 1)
	go func() {
		defer close(done)
		out, err := child.CombinedOutput()
		t.Logf("the peer's log:\n%s", out)
		done <- err
	}()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Logf("the peer ended with: %v", err)
		}
	})
	return done
}

func TestMinorUpgrade_PeerEmulatesUntilFinished(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	if config := os.Getenv(childConfigVariable); config != "" {
		var cfg peer.Config
		must(json.Unmarshal([]byte(config), &cfg))
		slog.SetLogLoggerLevel(slog.LevelWarn)
		must(Run(ctx, cfg, Options{Version: apiserver.DefaultVersion, Log: slog.Default(), RuntimeDir: filepath.Join(cfg.StateDir, "run")}))
		return
	}
	cfg := newPeerState(t)
	// The last two gates are new in 1.37, where they must be disabled together with the first.
	cfg.FeatureGates = map[string]bool{
		"PodLevelResources": false, "InPlacePodLevelResourcesVerticalScaling": false,
		"PodLevelResourcesFixDefaulting": false, "PodLevelResourcesFixKubeletQOSClass": false,
	}
	id, err := peer.ReadIdentity(cfg.StateDir)
	must(err)
	id.InitialKubernetesMinor = 36
	must(peer.WriteIdentity(cfg.StateDir, id))
	must(security.Save(cfg.StateDir, security.Settings{Profile: security.Standard}))
	path := filepath.Join(cfg.StateDir, "kubeconfig")
	must(kubeconfig.ForPeer(cfg, id).WriteAdmin(path, time.Now()))
	config, err := clientcmd.BuildConfigFromFlags(fmt.Sprintf("https://127.0.0.1:%d", cfg.APIPort), path)
	must(err)
	client, admin := kubernetes.NewForConfigOrDie(config), peer.NewAdmin(filepath.Join(cfg.StateDir, "run", "admin.sock"))
	await := func(what string, check func() error) {
		t.Helper()
		poll.UntilNoError(t, 2*time.Minute, what, check)
	}
	create := func(path, body string) error {
		return client.RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/json").Body([]byte(body)).Do(ctx).Error()
	}
	checkServes := func(minor string) {
		t.Helper()
		await("a Job is created", func() error {
			err := create("/apis/batch/v1/namespaces/default/jobs", `{"metadata": {"name": "v`+minor+`"},
			"spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "web"}]}}}}`)
			if apierrors.IsAlreadyExists(err) { // An attempt that timed out has taken effect.
				return nil
			}
			return err
		})
		await("the scheduler has tried the Job's pod", func() error {
			pods, err := client.CoreV1().Pods("default").List(ctx, metav1.ListOptions{LabelSelector: "job-name=v" + minor})
			if err == nil && (len(pods.Items) == 0 || len(pods.Items[0].Status.Conditions) == 0) {
				return fmt.Errorf("got the pods %v", pods.Items)
			}
			return err
		})
		await("all controllers are healthy", func() error {
			body, err := client.RESTClient().Get().AbsPath("/api/v1/componentstatuses/controller-manager").DoRaw(ctx)
			if err == nil && !bytes.Contains(body, []byte(`"True"`)) {
				return errors.New(string(body))
			}
			return err
		})
		if got, err := client.ServerVersion(); err != nil || got.EmulationMinor != minor {
			t.Errorf("got %#v, %v, want the emulated minor version %s", got, err, minor)
		}
		if _, err := client.CertificatesV1().ClusterTrustBundles().List(ctx, metav1.ListOptions{}); apierrors.IsNotFound(err) != (minor == "36") {
			t.Errorf("listing ClusterTrustBundles in 1.%s: got %v, want NotFound only in 1.36", minor, err)
		}
	}

	exited := startPeerProcess(t, cfg)
	checkServes("36")
	await("the upgrade is accepted", func() error {
		_, err := hostapi.Call(ctx, admin, upgrade.FinishRoute, hostapi.None{})
		return err
	})
	select {
	case err := <-exited:
		must(err)
	case <-time.After(2 * time.Minute):
		t.Fatal("the peer did not stop for its restart")
	}
	startPeerProcess(t, cfg)
	checkServes("37")
	await("the upgrade has ended", func() error {
		s, err := hostapi.Call(ctx, admin, upgrade.KubernetesRoute, hostapi.None{})
		if s.State != "" {
			return errors.New(s.Progress)
		}
		return err
	})
	_, err = client.StoragemigrationV1().StorageVersionMigrations().Get(ctx, "kubernetes-1.37-mutatingadmissionpolicies.admissionregistration.k8s.io", metav1.GetOptions{})
	must(err)
}

func TestCheckConfig_UsesTheEmulatedVersion(t *testing.T) {
	dir := os.Getenv(childConfigVariable)
	if dir == "" { // CheckConfig changes the version of the process.
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), childConfigVariable+"="+t.TempDir())
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	initial := peer.Config{StateDir: dir, FeatureGates: map[string]bool{"ClusterTrustBundleProjection": true}}
	if err := CheckFeatureGates(initial, 36); !strings.Contains(fmt.Sprint(err), "depends on features that are disabled") {
		t.Errorf("join or restore: got %v, want an error about the gate's dependencies", err)
	}
	if err := CheckFeatureGates(initial, 37); err != nil {
		t.Errorf("join or restore in 1.37: got %v, want no error", err)
	}
	if err := CheckConfigForInit(initial, "", "1.36"); !strings.Contains(fmt.Sprint(err), "depends on features that are disabled") {
		t.Errorf("init: got %v, want an error about the gate's dependencies", err)
	}
	if err := clusterversion.SaveCopy(dir, 36); err != nil {
		t.Fatal(err)
	}
	for gate, want := range map[string]string{
		"ClusterTrustBundleProjection":   "depends on features that are disabled", // Only 1.37 enables them by default.
		"PodLevelResourcesFixDefaulting": "auditPolicy",                           // A postponed gate must not hide a bad file.
	} {
		cfg := peer.Config{StateDir: dir, FeatureGates: map[string]bool{gate: true}, AuditPolicy: filepath.Join(dir, clusterversion.FileName)}
		if err := CheckConfigForEnrollment(cfg, ""); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want an error with %q", gate, err, want)
		}
	}
}

func TestPackageFields_DeclareAPIsAndSettings(t *testing.T) {
	fields := apiserver.Support(kubeversion.Built).Fields()
	fields["Tripod-Kubernetes"] = apiserver.DefaultVersion
	s, err := apisupport.ParseSupport(func(name string) string { return fields[name] })
	if err != nil || s.Version != kubeversion.Built || s.Version.String() != baseversion.DefaultKubeBinaryVersion {
		t.Errorf("got %s, %v, want both %s and %s", s.Version, err, kubeversion.Built, baseversion.DefaultKubeBinaryVersion)
	}
	if !s.Served.Has("apps/v1", "Deployment") || !s.StorageOnly.Has("apps/v1beta1", "Deployment") || !s.AdmissionPlugins.Has("NodeRestriction") ||
		!s.AllowsGate("WatchList", true) || s.AllowsGate("Unknown", true) {
		t.Errorf("got the incomplete fields %v", fields)
	}
	if got := s.UnmetDependencies(nil); len(got) > 0 {
		t.Errorf("got the unmet dependencies %q for the default gates, want none", got)
	}
	if got := s.UnmetDependencies(map[string]bool{"DynamicResourceAllocation": false}); len(got) == 0 {
		t.Error("got no unmet dependency without DynamicResourceAllocation, want the gates that need it")
	}
}
