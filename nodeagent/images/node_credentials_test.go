package images

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/providers"
)

// providerScript is a credential provider that logs each request and returns the user "u", except for the
// ServiceAccount "stranger".
const providerScript = `#!/bin/sh
request=$(cat)
echo "$request" >>"$NOTES"
case $request in *team/hangs*) read -r _ <"$NOTES.pipe" ;; esac
case $request in *token-of-stranger*) echo "not for you" >&2; exit 3 ;; esac
echo '{"apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderResponse", "cacheKeyType": "Registry", "auth": {"*.example": {"username": "u", "password": "p"}}}'
`

// pullerWithProvider returns a Puller that uses providerScript, and a function that lists the provider's requests so
// far.
func pullerWithProvider(t *testing.T, extraConfig string) (*Puller, func() []string) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"login": providerScript, "providers.yaml": `{apiVersion: kubelet.config.k8s.io/v1, kind: CredentialProviderConfig, providers: [{name: login,
 apiVersion: credentialprovider.kubelet.k8s.io/v1, matchImages: ["*.example/team"], defaultCacheDuration: 1h, env: [{name: NOTES, value: "` + dir + `/notes"}], ` + extraConfig + `}]}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	p := (&store{have: map[string]bool{}, user: "u"}).puller(t)
	p.Logins = filepath.Join(dir, "config.docker")
	var err error
	if p.Providers, err = providers.Load(dir, dir); err != nil {
		t.Fatal(err)
	}
	return p, func() []string {
		b, _ := os.ReadFile(dir + "/notes")
		return strings.Fields(string(b))
	}
}

func TestProvider_NodeCredentials(t *testing.T) {
	p, requests := pullerWithProvider(t, "")
	got := ensureImage(p, privateImage, "") + " " + ensureImage(p, "r.example/team/y:1", "") + " " + ensureImage(p, "r.example/others/z:1", "")
	if got != "pulled pulled ErrImagePull" || len(requests()) != 1 || !strings.Contains(requests()[0], `"image":"r.example/team/x"`) {
		t.Errorf("got %s with provider requests %v, want two pulls, one failure and one request", got, requests())
	}
	if p.Providers = nil; ensureImage(p, privateImage, v1.PullNever) != "" {
		t.Error("an image pulled with node credentials is not available to all pods")
	}
}

func TestProvider_HangDoesNotBlockOtherPulls(t *testing.T) {
	p, requests := pullerWithProvider(t, "")
	pipe := filepath.Join(filepath.Dir(p.Logins), "notes.pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { _, err := p.Providers[0].Credentials(ctx, "r.example/team/hangs", nil); done <- err }()
	w, err := os.OpenFile(pipe, os.O_WRONLY, 0) // blocks until the provider opens the pipe
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if got := ensureImage(p, "r.example/team/hangs:1", "", pullSecret("s", "r.example", "u")) + " " + ensureImage(p, privateImage, ""); got != "pulled pulled" || len(requests()) != 2 {
		t.Errorf("got %s with provider requests %v, want two pulls and two requests", got, requests())
	}
	if cancel(); !errors.Is(<-done, context.Canceled) {
		t.Error("the provider call did not return context.Canceled after cancellation")
	}
}

func TestPuller_NodeCredentialsFile(t *testing.T) {
	p, _ := pullerWithProvider(t, "")
	p.Providers = nil
	for _, c := range [][2]string{{"{", "the node's file " + p.Logins}, {`{"auths": {"r.example": {"username": "x", "password": "p"}}}`, "with the login in "}, {`{"auths": {"r.example": {"auth": "dTpw"}}}`, ""}} {
		if err := os.WriteFile(p.Logins, []byte(c[0]), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Ensure(t.Context(), privateImage, "", Secrets{}, nil, nil); (err == nil) != (c[1] == "") || err != nil && !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: got %v, want %q", c[0], err, c[1])
		}
	}
}

func TestProvider_AccessIsPerServiceAccount(t *testing.T) {
	p, requests := pullerWithProvider(t, "tokenAttributes: {serviceAccountTokenAudience: registry, cacheType: ServiceAccount, requireServiceAccount: true}")
	as := func(name string, apiErr error) Secrets {
		return Secrets{AccountName: types.NamespacedName{Namespace: "ns", Name: name}, Account: func(_ context.Context, audience string) (*v1.ServiceAccount, string, error) {
			return &v1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name, UID: types.UID(name)}}, "token-of-" + name + "-for-" + audience, apiErr
		}}
	}
	for i, c := range []struct {
		secrets Secrets
		want    string
	}{{as("owner", nil), "pulled"}, {as("owner", nil), ""}, {as("owner", context.DeadlineExceeded), ""}, {as("stranger", nil), "ErrImagePull"}, {as("friend", nil), "pulled"}} {
		if got := ensureImageWithSecrets(p, privateImage, "", c.secrets); got != c.want {
			t.Errorf("pod %d: %q, want %q", i, got, c.want)
		}
	}
	if len(requests()) != 3 || !strings.Contains(requests()[0], "token-of-owner-for-registry") {
		t.Errorf("got provider requests %v, want three, starting with the owner's token", requests())
	}
	var journal strings.Builder
	p.Pulled.log = slog.New(slog.NewTextHandler(&journal, nil))
	if _, err := p.Ensure(t.Context(), privateImage, "", as("stranger", nil), nil, nil); err == nil || !strings.Contains(err.Error(), "credential provider login: exit status 3") ||
		strings.Contains(err.Error(), "not for you") || !strings.Contains(journal.String(), "not for you") {
		t.Errorf("got error %v and log %s, want the provider's stderr only in the log", err, &journal)
	}
}
