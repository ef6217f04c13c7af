package registry

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/relay"
	. "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func TestManifest_NamesRestoredContentUntilTheTagMoves(t *testing.T) {
	const tag = "docker.io/library/shop:1"
	p := Peers(t, 1, 1<<20)[0]
	url := startRegistry(t, p)
	saved, newer := NewImage(t, []byte("saved")), NewImage(t, []byte("newer"))
	push := func(image Image) {
		for d, blob := range image.Blobs {
			if d != image.Root.Digest {
				doRequest(t, http.MethodPost, url+"/v2/docker.io/library/shop/blobs/uploads/?digest="+d.String(), string(blob))
			}
		}
		manifest := string(image.Blobs[image.Root.Digest])
		response, body := doRequest(t, http.MethodPut, url+"/v2/docker.io/library/shop/manifests/1", manifest, "Content-Type", image.Root.MediaType)
		if response.StatusCode != http.StatusCreated {
			t.Fatalf("got %s: %s, want the image pushed", response.Status, body)
		}
	}
	want := func(when, digest string) {
		t.Helper()
		if got, err := relay.RestoredDigest(t.Context(), http.DefaultClient, url, tag); err != nil || got != digest {
			t.Errorf("%s: got the restored digest %q, %v, want %q", when, got, err, digest)
		}
	}
	push(newer)
	want("before a restore", "")

	// This is what a restore stores if the supply has collected the saved content.
	var item supply.Item
	version, err := p.Records.Get(supply.Dir+"items/"+tag, &item)
	Must(t, err)
	item.RestoredRoot = saved.Root.Digest
	Must(t, p.Records.Write(t.Context(), map[string]any{supply.Dir + "items/" + tag: item, supply.Dir + "changed": "restored"}, version))
	want("without the saved content", "")
	for _, when := range []string{"with the saved content", "when that is pushed again"} {
		push(saved)
		want(when, saved.Root.Digest.String())
	}
	push(newer)
	want("after the tag has moved", "")
	push(saved)
	want("after the tag has moved back", "")

	version, err = p.Records.Get(supply.Dir+"items/"+tag, &item)
	Must(t, err)
	item.RestoredRoot = item.Root
	Must(t, p.Records.Write(t.Context(), map[string]any{supply.Dir + "items/" + tag: item, supply.Dir + "changed": "restored again"}, version))
	Must(t, os.Remove(filepath.Join(p.Dir, item.Root.Algorithm().String(), item.Root.Encoded())))
	want("when the manifest is lost", saved.Root.Digest.String())
}
