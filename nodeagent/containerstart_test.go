package nodeagent

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/images"
)

// fakeImportingImageService has every image once importDone is closed, and no registry.
type fakeImportingImageService struct {
	internalapi.ImageManagerService
	importDone       chan struct{}
	imageStatusCalls chan struct{} // receives a value for each ImageStatus call before importDone is closed
}

func (s fakeImportingImageService) ImageStatus(context.Context, *runtimeapi.ImageSpec, bool) (*runtimeapi.ImageStatusResponse, error) {
	select {
	case <-s.importDone:
		return &runtimeapi.ImageStatusResponse{Image: &runtimeapi.Image{Id: "app"}}, nil
	case s.imageStatusCalls <- struct{}{}:
		return &runtimeapi.ImageStatusResponse{}, nil
	}
}

func TestEnsureImage_WaitsForARunningImport(t *testing.T) {
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	store, dir, began := fakeImportingImageService{importDone: make(chan struct{}), imageStatusCalls: make(chan struct{})}, t.TempDir(), make(chan struct{})
	archive := filepath.Join(dir, "app.tar")
	if err := os.WriteFile(archive, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(archive, time.Time{}, time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	n.images.puller.Images, n.images.importer.Images, n.images.importer.Dirs, n.images.importer.Pin = store, store, []string{dir}, nil
	n.images.importer.Import = func(ctx context.Context, _ string) ([]string, error) {
		close(began)
		select { // The import ends after the pod has found its image missing.
		case <-store.imageStatusCalls:
		case <-ctx.Done():
		}
		close(store.importDone)
		return []string{"app:1"}, nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { n.images.importer.Run(ctx) })
	<-began
	n.watch.onPodAddedOrChanged(p)
	sandbox := func() *runtimeapi.PodSandboxConfig { return n.workers.get(p.UID).sandboxConfig(p, 0) }
	if got, err := n.images.ensure(ctx, p, "a", v1.ImageVolumeSource{Reference: "app:1", PullPolicy: v1.PullNever}, images.Secrets{}, sandbox, false); err != nil || got.Image.GetId() != "app" {
		t.Errorf("got %v and %v, want the imported image", got, err)
	}
}

func TestObjects_NewPodGetsTheCurrentSecret(t *testing.T) {
	n := agentOn(t, newHost(t), t.TempDir())
	secrets := n.cfg.Client.CoreV1().Secrets("ns")
	secret := &v1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "s"}}
	if _, err := secrets.Create(t.Context(), secret, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"old", "rotated"} {
		secret.Data = map[string][]byte{"k": []byte(want)}
		if _, err := secrets.Update(t.Context(), secret, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		p := podOf(want, "-/-/-/-")
		n.watch.onPodAddedOrChanged(p)
		got, err := n.env.facts(p).Objects.Secret(t.Context(), "ns", "s")
		if err != nil || string(got.Data["k"]) != want {
			t.Errorf("got %v and %v, want the value %q", got, err, want)
		}
	}
}

func TestLinkedServices_BeforeServicesAreListed(t *testing.T) {
	n, p := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-")
	p.Spec.EnableServiceLinks = new(false)
	if _, err := n.cfg.Client.CoreV1().Services("default").Create(t.Context(), &v1.Service{ObjectMeta: metav1.ObjectMeta{Name: "kubernetes"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if got, err := n.env.linkedServices(p, nil); err != nil || len(got) != 1 {
		t.Errorf("got %v and %v, want the Service kubernetes", got, err)
	}
}

// commandRecorder is a runtime that passes on the command of each exec probe.
type commandRecorder chan []string

func (r commandRecorder) ExecSync(ctx context.Context, _ string, cmd []string, _ time.Duration) (_, _ []byte, _ error) {
	select {
	case r <- cmd:
	case <-ctx.Done():
	}
	return nil, nil, nil
}

func TestWorker_ExecProbeCommandIsExpanded(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	c := &p.Spec.Containers[0]
	c.Env = []v1.EnvVar{{Name: "PORT", Value: "5432"}}
	c.ReadinessProbe = &v1.Probe{PeriodSeconds: 1, ProbeHandler: v1.ProbeHandler{Exec: &v1.ExecAction{Command: []string{"--port=$(PORT)", "$$(PORT)", "$(OTHER)"}}}}
	h.run(p)
	n, commands := agentOn(t, h, t.TempDir()), make(commandRecorder)
	n.probes.Exec = commands
	defer n.probes.Forget(p.UID)
	n.tell(p)
	if got, want := <-commands, []string{"--port=5432", "$(PORT)", "$(OTHER)"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestHook_HTTPSFallsBackToHTTP(t *testing.T) {
	seen := make(chan http.Header, 1)
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header }))
	defer s.Close()
	n, p, at := agentOn(t, newHost(t), t.TempDir()), podOf("p", "-/-/-/-"), netip.MustParseAddrPort(s.Listener.Addr().String())
	get := &v1.HTTPGetAction{Scheme: v1.URISchemeHTTPS, Port: intstr.FromInt32(int32(at.Port())), HTTPHeaders: []v1.HTTPHeader{{Name: "Authorization", Value: "secret"}}}
	if err := newWorker(n.workers.deps, cri.PodRef(p)).hook(t.Context(), p, &p.Spec.Containers[0], &v1.LifecycleHandler{HTTPGet: get}, "p-a", at.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if got := (<-seen).Get("Authorization"); got != "" {
		t.Errorf("the request without TLS has the Authorization %q, want none", got)
	}
}
