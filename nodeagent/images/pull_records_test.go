package images

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const privateImage = "r.example/team/x:1"

// ensureImage requests an image with the given pull secrets. It returns "" if the cached image was used, "pulled", or the
// failure reason that kubectl shows.
func ensureImage(p *Puller, image string, policy v1.PullPolicy, secrets ...*v1.Secret) string {
	return ensureImageWithSecrets(p, image, policy, Secrets{Read: secrets})
}

func ensureImageWithSecrets(p *Puller, image string, policy v1.PullPolicy, secrets Secrets) string {
	out, err := p.Ensure(context.Background(), image, policy, secrets, nil, nil)
	for _, reason := range []error{ErrNeverPull, ErrPull, ErrInspect, ErrInvalidName} {
		if errors.Is(err, reason) {
			return reason.Error()
		}
	}
	if err != nil {
		return err.Error()
	}
	if out.Present {
		return ""
	}
	return "pulled"
}

func TestPullRecords_RequireMatchingCredential(t *testing.T) {
	s := &store{have: map[string]bool{}, user: "u"}
	p := s.puller(t)
	mine, same, other := pullSecret("mine", "r.example", "u"), pullSecret("same", "r.example", "u"), pullSecret("other", "r.example", "stranger")
	expect := func(desc, want, got string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %q, want %q", desc, got, want)
		}
	}
	expect("the first pod", "pulled", ensureImage(p, privateImage, "", mine))
	expect("the same secret", "", ensureImage(p, privateImage, "", mine))
	expect("another secret with the same credential", "", ensureImage(p, privateImage, "", same))
	expect("no secret", "ErrImagePull", ensureImage(p, privateImage, ""))
	expect("no secret, never pulled", "ErrImageNeverPull", ensureImage(p, privateImage, v1.PullNever))
	expect("a secret with the wrong credential", "ErrImagePull", ensureImage(p, privateImage, "", other))
	expect("the first pod with Never", "", ensureImage(p, privateImage, v1.PullNever, mine))

	// noded restarts while the registry is unreachable.
	s.fail = errors.New("no route")
	p.Pulled = OpenPullRecords(p.Pulled.path, slog.New(slog.DiscardHandler))
	expect("the same secret, after a restart", "", ensureImage(p, privateImage, "", mine))
	expect("the other secret, after a restart", "", ensureImage(p, privateImage, "", same))
	expect("no secret, after a restart", "ErrImagePull", ensureImage(p, privateImage, ""))
	changed := pullSecret("mine", "r.example", "u2")
	expect("the same secret with a new password", "", ensureImage(p, privateImage, "", changed))
	ensureOffline := func(namespace, name string) string {
		return ensureImageWithSecrets(p, privateImage, "", Secrets{Away: []types.NamespacedName{{Namespace: namespace, Name: name}}})
	}
	expect("the same secret, API server unreachable", "", ensureOffline(changed.Namespace, "mine"))
	expect("another secret, API server unreachable", "ErrImagePull", ensureOffline(changed.Namespace, "other"))
	expect("the same name in another namespace, API server unreachable", "ErrImagePull", ensureOffline("elsewhere", "mine"))
	s.fail = nil

	s.user = ""
	expect("no secret, after the image became public", "pulled", ensureImage(p, privateImage, ""))
	expect("any secret, after an anonymous pull", "", ensureImage(p, privateImage, "", other))
}

func TestPullRecords_PreloadedImagesArePublic(t *testing.T) {
	s := &store{have: map[string]bool{privateImage: true}, fail: errors.New("no route")}
	p := s.puller(t)
	if got := ensureImage(p, privateImage, ""); got != "" {
		t.Errorf("preloaded image: got %s, want the cached image", got)
	}
	s = &store{have: map[string]bool{}, user: "u"}
	p = s.puller(t)
	if got := ensureImage(p, privateImage, v1.PullAlways, pullSecret("s", "r.example", "u")); got != "pulled" {
		t.Fatal(got)
	}
	p.Imported = func(id string) bool { return id == "sha256:"+privateImage }
	if got := ensureImage(p, privateImage, ""); got != "" {
		t.Errorf("image that was both imported and pulled: got %s, want the cached image", got)
	}
}

// crashAfterPull simulates a crash of noded right after the runtime has pulled an image.
type crashAfterPull struct{ *store }

func (d crashAfterPull) PullImage(ctx context.Context, i *runtimeapi.ImageSpec, a *runtimeapi.AuthConfig, c *runtimeapi.PodSandboxConfig) (string, error) {
	if _, err := d.store.PullImage(ctx, i, a, c); err != nil {
		return "", err
	}
	panic("killed")
}

func TestPullRecords_InterruptedPullGrantsNoAccess(t *testing.T) {
	s := &store{have: map[string]bool{}, user: "u"}
	p := s.puller(t)
	func() {
		defer func() { _ = recover() }()
		p.Images = crashAfterPull{s}
		ensureImage(p, privateImage, "", pullSecret("s", "r.example", "u"))
	}()
	p.Images, p.Pulled = s, OpenPullRecords(p.Pulled.path, slog.New(slog.DiscardHandler))
	if !s.have[privateImage] {
		t.Fatal("the image was not pulled")
	}
	if got := ensureImage(p, privateImage, ""); got != "ErrImagePull" {
		t.Errorf("without a secret: got %q, want ErrImagePull", got)
	}
	if got := ensureImage(p, privateImage, "", pullSecret("s", "r.example", "u")); got != "pulled" {
		t.Errorf("with the secret: got %q, want pulled", got)
	}
}

func TestPullRecords_PruneAndCorruptFile(t *testing.T) {
	s := &store{have: map[string]bool{}, user: "u"}
	p := s.puller(t)
	if got := ensureImage(p, privateImage, "", pullSecret("s", "r.example", "u")); got != "pulled" {
		t.Fatal(got)
	}
	b, err := os.ReadFile(p.Pulled.path)
	if err != nil {
		t.Fatal(err)
	}
	if fi, err := os.Stat(p.Pulled.path); err != nil || fi.Mode().Perm() != 0o600 || strings.Contains(string(b), `"u"`) {
		t.Errorf("got %v, %v, content %s; want mode 0600 and no user name", fi, err, b)
	}
	if err := p.Pulled.Prune(context.Background(), s); err != nil || len(p.Pulled.Images) != 1 {
		t.Errorf("Prune with the image present: got %v, %v; want one record", p.Pulled.Images, err)
	}
	delete(s.have, privateImage)
	if err := p.Pulled.Prune(context.Background(), s); err != nil || len(p.Pulled.Images) != 0 {
		t.Errorf("Prune with the image removed: got %v, %v; want no records", p.Pulled.Images, err)
	}
	bad := filepath.Join(t.TempDir(), "bad.json")
	if err := os.WriteFile(bad, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	p.Pulled, s.have[privateImage], s.fail = OpenPullRecords(bad, slog.New(slog.DiscardHandler)), true, errors.New("no route")
	for range 2 {
		if got := ensureImage(p, privateImage, ""); got != "ErrImagePull" {
			t.Errorf("unreadable records: got %q, want ErrImagePull", got)
		}
		if err := p.Pulled.Prune(context.Background(), s); err != nil {
			t.Fatal(err)
		}
		p.Pulled = OpenPullRecords(bad, slog.New(slog.DiscardHandler))
	}
	if s.have["later:1"] = true; ensureImage(p, "later:1", "") != "" {
		t.Error("an image loaded after the records were rebuilt is not available to all pods")
	}
}

func TestPullRecords_PruneRepeatsAFailedWrite(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "missing")
	records := OpenPullRecords(filepath.Join(dir, "pulled.json"), slog.New(slog.DiscardHandler))
	s := &store{have: map[string]bool{privateImage: true}}
	images, err := s.ListImages(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	records.recordPullSuccess(privateImage, images[0].Id, nil)
	if err := errors.Join(os.Mkdir(dir, 0o700), records.Prune(t.Context(), s)); err != nil {
		t.Fatal(err)
	}
	if got := OpenPullRecords(records.path, records.log).Images; got[images[0].Id] == nil {
		t.Errorf("got the records %v after a restart, want the pulled image", got)
	}
}

func TestPuller_ErrorMentionsSecrets(t *testing.T) {
	s := &store{have: map[string]bool{}, user: "u"}
	bad := pullSecret("bad", "r.example", "u")
	bad.Data[v1.DockerConfigJsonKey] = []byte(`{"auths":{"r.example":{"auth":"u:p"}}}`)
	_, err := s.puller(t).Ensure(context.Background(), privateImage, "", Secrets{Read: []*v1.Secret{pullSecret("one", "r.example", "x"), bad}}, nil, nil)
	if err == nil || strings.Contains(err.Error(), "\n") {
		t.Fatal(err)
	}
	for _, want := range []string{"with pull secret one: 401", "pull secret team/bad: server r.example: auth is not in base64"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
