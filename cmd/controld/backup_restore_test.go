package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

func TestBackupRestore_RejectsAmbiguousFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"":                              "choose what to restore",
		"--pvc data":                    "choose what to restore",
		"--namespace=":                  "not a valid namespace name",
		"-n shop --pvc=":                "not a valid name",
		"-n shop --pvc data --to a/b":   "not a valid name",
		"-n shop --to copy":             "--to does not apply",
		"-n shop --include=":            "--include is empty",
		"-n shop --site":                "--namespace does not apply",
		"-n shop --pvc data --size big": "is not a size",
		"-n shop --pvc data --size=":    "is not a size",
		"-n shop --size 1Gi":            "--size does not apply",
		"--site -o json":                "--recovery-key FILE",
		"--site":                        "--recovery-key FILE",
	} {
		c := root()
		c.SetArgs(append([]string{"backup", "restore", "latest", "--yes"}, strings.Fields(flags)...))
		if err := c.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", flags, err, want)
		}
	}
}

func TestSiteRestore_TestRestorePrintsJSON(t *testing.T) {
	c, _, err := root().Find([]string{"backup", "restore"})
	requireNoError(t, err)
	requireNoError(t, c.Flags().Set("output", "json"))
	var out strings.Builder
	c.SetOut(&out)
	c.SetContext(t.Context())
	site := siteRestore{setState: sitebackup.Complete}
	site.options.Alone, site.options.BackupSet = true, &sitebackup.Set{ID: "first"}
	requireNoError(t, site.finish(c))
	if got, want := strings.Join(strings.Fields(out.String()), ""), `{"source":"first","alone":true}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestBackupRestore_WaitEndsOnlyForTheBoundRestoredPVC(t *testing.T) {
	for _, c := range []struct {
		token   string
		claim   corev1.PersistentVolumeClaimPhase
		restore sitebackup.Phase
		want    string
	}{
		{"token", corev1.ClaimBound, "", `"" <nil>`},
		{"other", corev1.ClaimBound, "", "was deleted"},
		{"token", corev1.ClaimPending, "", "was deleted"},
		{"token", corev1.ClaimPending, sitebackup.PhaseWaiting, "until a pod is scheduled"},
		{"token", corev1.ClaimPending, sitebackup.PhaseCancelled, "has stopped: PVC shop/data: cancelled"},
	} {
		claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "data"}}
		restoreclaim.SetSource(claim, c.token, "")
		claim.Status.Phase = c.claim
		restores := []sitebackup.Restore{{Claim: sitebackup.Claim{Namespace: "shop", Name: "data"}, Token: "token", Phase: c.restore}}
		r := volumeRestore{client: fake.NewClientset(claim), started: restores}
		if c.restore == "" {
			restores = nil
		}
		state, err := r.describeRemaining(t.Context(), restores)
		if got := fmt.Sprintf("%q %v", state, err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestBackupRestore_NewPVCHasTheAccessModesOfItsClass(t *testing.T) {
	class := func(name, driver string) *storagev1.StorageClass {
		return &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Provisioner: driver, Parameters: map[string]string{disks.ParameterPool: name}}
	}
	for _, c := range []struct {
		class string
		block bool
		want  string
	}{
		{"", false, "ReadWriteMany"}, {"replicated", true, "ReadWriteOnce"}, {"local", false, "ReadWriteOnce"},
		{"shared", true, "has no raw block volumes"}, {"nfs", false, "does not belong to"},
	} {
		client := fake.NewClientset(class("shared", cephapi.Driver), class("replicated", cephapi.Driver), class("local", disks.Driver), class("nfs", "nfs"))
		source := sitebackup.Volume{StorageClass: "shared", AccessModes: []string{"ReadWriteMany"}, Block: c.block}
		claim, err := (&volumeRestore{client: client, storageClass: c.class}).newClaim(t.Context(), source, metav1.ObjectMeta{Namespace: "shop", Name: "data"})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(claim.Spec.AccessModes)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("class %q: got %s, want %s", c.class, got, c.want)
		}
	}
}

func TestBackupRestore_PVCWithoutItsMetadataIsDegraded(t *testing.T) {
	saved := sitebackup.Volume{Claim: sitebackup.Claim{Namespace: "shop", Name: "data"}, CapacityBytes: 1 << 30}
	saved.Outcome = sitebackup.Saved
	daemon := &fakeDaemon{handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == sitebackup.SnapshotRoute.Path {
			http.Error(w, "the repository is damaged", http.StatusInternalServerError)
			return
		}
		_ = json.NewEncoder(w).Encode([]sitebackup.Restore{{Token: "a"}})
	})}
	for to, wantCode := range map[string]int{"data": cli.ExitDegraded, "copy": 0} {
		client := fake.NewClientset(&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "local"}, Provisioner: disks.Driver})
		client.PrependReactor("create", "*", func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, nil })
		r := volumeRestore{client: client, from: "data", to: to}
		r.objects.source.namespace, r.set.Volumes = "shop", []sitebackup.Volume{saved}
		program := root()
		command, _, err := program.Find([]string{"backup", "restore"})
		if err != nil {
			t.Fatal(err)
		}
		command.RunE = func(c *cobra.Command, _ []string) error { return r.restoreClaim(c, &flags{config: "config"}) }
		out := daemon.runProgram(t, program, "backup restore latest --yes", "")
		if got := exitCodeOf(out.Err); got != wantCode || len(r.started) != 1 {
			t.Errorf("--to %s: got the exit code %d for %v and %d restores, want %d and one", to, got, out.Err, len(r.started), wantCode)
		}
	}
}
