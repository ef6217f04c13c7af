//go:build cluster

package site

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"

	"oras.land/oras-go/v2"
	"oras.land/oras-go/v2/content/oci"
	"oras.land/oras-go/v2/registry/remote"
	"oras.land/oras-go/v2/registry/remote/auth"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// push copies the one image of an archive into a repository.
func (s site) push(archive string, to *remote.Repository) error {
	from, err := oci.NewFromTar(s.Context(), archive)
	testbed.Must(s, err)
	var tag string
	testbed.Must(s, from.Tags(s.Context(), "", func(tags []string) error { tag = tags[0]; return nil }))
	_, err = oras.Copy(s.Context(), from, tag, to, "1", oras.DefaultCopyOptions)
	return err
}

// repository returns a client for a repository in the supply that authenticates with the token.
func (s site) repository(path, token string) *remote.Repository {
	conf, err := s.Cluster().RESTConfig("")
	testbed.Must(s, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(conf.CAData)
	r, err := remote.NewRepository(s.Fleet.VIP() + ":6443/" + path)
	testbed.Must(s, err)
	r.Client = &auth.Client{Client: &http.Client{Transport: &http.Transport{DialContext: s.Fleet.Dial, TLSClientConfig: &tls.Config{RootCAs: roots}}}, Cache: auth.NewCache(),
		Credential: auth.StaticCredential(r.Reference.Registry, auth.Credential{Username: "any", Password: token})}
	return r
}

func (s site) pusherToken() (token string) {
	return s.Host(1).Run(s, `{ kubectl create namespace image-builds; kubectl -n image-builds create serviceaccount builder
		kubectl create clusterrolebinding builder --clusterrole=tripod:image-pusher --serviceaccount=image-builds:builder; } >/dev/null
		kubectl -n image-builds create token builder`)
}

func checkImagePush(s site) {
	archive := filepath.Join(s.State, "pushed.tar")
	apt := s.Host(4).Run(s, "sed -n '$s/.* //p' /etc/apt/auth.conf.d/tripod-supply.conf")
	for token, want := range map[string]string{"wrong": "401", apt: "401", s.Host(1).Run(s, "kubectl create token default"): "403"} {
		r := s.repository("docker.io/library/pushed", token)
		_, pull := s.repository("shop.example/shop", token).Resolve(s.Context(), "1")
		for _, err := range []error{s.push(archive, r), pull} {
			if err == nil || !strings.Contains(err.Error(), want) {
				s.Errorf("want %s, got %v", want, err)
			}
		}
	}
	r := s.repository("docker.io/library/pushed", s.pusherToken())
	testbed.Await(s, "the push", func() error { return s.push(archive, r) }) // the role's binding takes a moment
	s.Host(1).Run(s, fmt.Sprintf(`kubectl run pushed --image=pushed:1 --image-pull-policy=Always --overrides='{"spec": {"nodeName": "%s"}}'; kubectl wait --for=condition=Ready pod/pushed --timeout=2m`, s.Host(4).Name()))
	s.Host(2).ExpectFailure(s, "controld supply remove pushed:1", "needed by pod default/pushed")
	s.Host(2).Run(s, "kubectl delete pod pushed; controld supply keep pushed:1")
	s.Host(1).ExpectFailure(s, "controld supply remove pushed:1", "is pinned")
	s.Host(2).Run(s, "controld supply keep --undo pushed:1; controld supply remove pushed:1")
	s.Host(2).Run(s, "kubectl run absent --image=absent:1")
	testbed.Await(s, "the pod's events explain how to add the missing image", func() error {
		_, err := s.Host(2).Try("kubectl describe pod absent | grep 'controld supply add'; kubectl delete pod absent")
		return err
	})
}
