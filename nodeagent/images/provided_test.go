package images

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/providers"
)

// provider notes each request, and has the user "u" for all but the token of a stranger.
const provider = `#!/bin/sh
request=$(cat)
echo "$request" >>"$NOTES"
case $request in *token-of-stranger*) echo "not for you" >&2; exit 3 ;; esac
echo '{"apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderResponse", "cacheKeyType": "Registry", "auth": {"*.example": {"username": "u", "password": "p"}}}'
`

// provided is a Puller with that provider, configured with more, and the requests so far.
func provided(t *testing.T, more string) (*Puller, func() []string) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"login": provider, "providers.yaml": `{apiVersion: kubelet.config.k8s.io/v1, kind: CredentialProviderConfig, providers: [{name: login,
 apiVersion: credentialprovider.kubelet.k8s.io/v1, matchImages: ["*.example/team"], defaultCacheDuration: 1h, env: [{name: NOTES, value: "` + dir + `/notes"}], ` + more + `}]}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	p := (&store{have: map[string]bool{}, user: "u"}).puller(t)
	var err error
	if p.Providers, err = providers.Load(dir, dir); err != nil {
		t.Fatal(err)
	}
	return p, func() []string {
		b, _ := os.ReadFile(dir + "/notes")
		return strings.Fields(string(b))
	}
}

func TestAProviderLogsTheNodeIn(t *testing.T) {
	p, asked := provided(t, "")
	got := ensure(p, private, "") + " " + ensure(p, "r.example/team/y:1", "") + " " + ensure(p, "r.example/others/z:1", "")
	if got != "pulled pulled ErrImagePull" || len(asked()) != 1 || !strings.Contains(asked()[0], `"image":"r.example/team/x"`) {
		t.Errorf("%s; it was asked %v", got, asked())
	}
	if p.Providers = nil; ensure(p, private, v1.PullNever) != "" {
		t.Error("the image is not there for all")
	}
}

func TestWhatAProviderOpensForAnAccountIsNotForOthers(t *testing.T) {
	p, asked := provided(t, "tokenAttributes: {serviceAccountTokenAudience: registry, cacheType: ServiceAccount, requireServiceAccount: true}")
	as := func(name string, away error) Secrets {
		return Secrets{AccountName: types.NamespacedName{Namespace: "ns", Name: name}, Account: func(_ context.Context, audience string) (*v1.ServiceAccount, string, error) {
			return &v1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name, UID: types.UID(name)}}, "token-of-" + name + "-for-" + audience, away
		}}
	}
	for i, c := range []struct {
		who  Secrets
		want string
	}{{as("owner", nil), "pulled"}, {as("owner", nil), ""}, {as("owner", context.DeadlineExceeded), ""}, {as("stranger", nil), "ErrImagePull"}, {as("friend", nil), "pulled"}} {
		if got := ensureWith(p, private, "", c.who); got != c.want {
			t.Errorf("pod %d: %q, want %q", i, got, c.want)
		}
	}
	if len(asked()) != 3 || !strings.Contains(asked()[0], "token-of-owner-for-registry") {
		t.Errorf("it was asked %v", asked())
	}
	if _, err := p.Ensure(t.Context(), private, "", as("stranger", nil), nil, nil); err == nil || !strings.Contains(err.Error(), "credential provider login: exit status 3: not for you") {
		t.Errorf("got %v", err)
	}
}
