package repository

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func TestApplicationPackages_AreForPeersOnly(t *testing.T) {
	p := st.Peers(t, 1, 1<<20)[0]
	for name, field := range map[string]string{"shop": "Tripod-Application: kubernetes 1.37.2\n", "noded": ""} {
		d := digest.FromString(name)
		st.Must(t, p.Shelf.Put(d, strings.NewReader(name)))
		st.Must(t, p.Add(t.Context(), supply.Item{Name: name + "_1_all", Root: d, Blobs: map[digest.Digest]int64{d: int64(len(name))},
			Control: apt.Paragraph("Package: " + name + "\nVersion: 1\nArchitecture: all\n" + field)}))
	}
	for _, forPeer := range []bool{false, true} {
		server := http.StripPrefix("/", Server{Keeper: p.Replicator, Applications: forPeer, Key: func() (apt.Key, error) { return apt.NewKey("test", nil) }})
		get := func(path string) *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			server.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
			return w
		}
		index := get("/Packages").Body.String()
		if release := get("/InRelease").Body.String(); !strings.Contains(release, digest.FromString(index).Encoded()) {
			t.Errorf("peer %t: got InRelease %q, want the hash of the index that the same client gets", forPeer, release)
		}
		for name, want := range map[string]bool{"shop": forPeer, "noded": true} {
			status := get("/pool/" + digest.FromString(name).Encoded() + "/" + name + ".deb").Code
			if listed := strings.Contains(index, "Package: "+name); listed != want || (status == http.StatusOK) != want || !want && status != http.StatusNotFound {
				t.Errorf("peer %t, package %s: listed %t, status %d, want available %t", forPeer, name, listed, status, want)
			}
		}
	}
}
