package hardening

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

func TestStartupSecurity_PrefersPeerThenSavedCopy(t *testing.T) {
	const cis = `{"format":1,"profile":"cis"}`
	for name, tc := range map[string]struct {
		file   string
		status int
		want   security.Profile
		fails  bool
	}{
		"hardened while the node was down": {status: http.StatusOK, want: security.CIS},
		"peer denies the settings":         {status: http.StatusForbidden},
		"role was deleted":                 {file: cis, status: http.StatusForbidden, want: security.CIS},
		"no quorum":                        {file: cis, status: http.StatusServiceUnavailable, want: security.CIS},
		"damaged copy":                     {file: "{", status: http.StatusOK, want: security.CIS},
		"damaged copy and no quorum":       {file: "{", status: http.StatusServiceUnavailable, fails: true},
	} {
		dir := t.TempDir()
		if tc.file != "" {
			if err := os.WriteFile(filepath.Join(dir, security.FileName), []byte(tc.file), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(tc.status)
			fmt.Fprint(w, cis)
		}))
		t.Cleanup(peer.Close)
		client, err := kubernetes.NewForConfig(&rest.Config{Host: peer.URL})
		if err != nil {
			t.Fatal(err)
		}
		got, err := StartupSettings(dir, client.CoreV1().RESTClient(), slog.New(slog.DiscardHandler))
		if saved, _ := security.Load(dir); (err != nil) != tc.fails || got.Profile != tc.want || saved != got {
			t.Errorf("%s: got %q, saved %q, error %v; want %+v", name, got, saved, err, tc)
		}
	}
}

func TestWithSecurityProfile_KeepsConfiguredPIDLimit(t *testing.T) {
	for _, tc := range []struct {
		profile          security.Profile
		configured, want int
	}{{security.Standard, -1, -1}, {security.CIS, -1, security.PodPIDLimit}, {security.CIS, 0, 0}, {security.CIS, 9000, 9000}} {
		got := WithProfile(config.Config{PodPidsLimit: tc.configured}, security.Settings{Profile: tc.profile})
		if got.PodPidsLimit != tc.want || got.SeccompDefault != (tc.profile == security.CIS) {
			t.Errorf("got the limit %d and seccompDefault %t, want %+v", got.PodPidsLimit, got.SeccompDefault, tc)
		}
	}
}

func TestManager_ReportsAFailureToApplyAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := &fake.Clientset{}
		n := &feature.Node{Name: "a", Log: slog.New(slog.DiscardHandler), Kube: client, Informers: informers.NewSharedInformerFactory(client, 0),
			Config: func() config.Config { return config.Config{} }}
		if err := n.Informers.Core().V1().Nodes().Informer().GetStore().Add(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: n.Name}}); err != nil {
			t.Fatal(err)
		}
		m := &Manager{Node: n, ProbeSourceChecks: func(context.Context) error { return nil }}
		reporter := m.Feature().Tasks[1]
		go func() { _ = reporter.Run(t.Context()) }()
		err := m.applyAndReport(t.Context(), &security.Record{Format: security.Format + 1})
		synctest.Wait()
		requests := client.Actions()
		if err == nil || len(requests) != 1 {
			t.Fatalf("got the error %v and %d requests, want an error and one patch", err, len(requests))
		}
		if patch := string(requests[0].(clienttesting.PatchAction).GetPatch()); !strings.Contains(patch, err.Error()) {
			t.Errorf("got the patch %s, want it to report %q", patch, err)
		}
	})
}
