package registry

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/supply"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_Push_NeverChangesWhatRootHasAdded(t *testing.T) {
	p := st.Peers(t, 1, 1<<20)[0]
	url := startRegistry(t, p) + Path
	images := []st.Image{st.NewImage(t, []byte("one")), st.NewImage(t, []byte("two"))}
	for _, image := range images {
		for d, blob := range image.Blobs {
			st.Must(t, p.Shelf.Put(d, bytes.NewReader(blob)))
			p.Shelf.MarkPushed(d)
		}
	}
	count := 0
	property.Check(t, 40, func(rt *rapid.T) {
		count++
		repository := fmt.Sprint(rapid.SampledFrom([]string{"example.com/app", "localhost/app"}).Draw(rt, "repository"), count)
		roots := map[string]st.Image{}
		for range rapid.IntRange(1, 6).Draw(rt, "steps") {
			tag, image := rapid.SampledFrom([]string{"1", "2"}).Draw(rt, "tag"), images[rapid.IntRange(0, 1).Draw(rt, "image")]
			name := repository + ":" + tag
			own, isRoots := roots[tag]
			switch actor := rapid.SampledFrom([]string{"root", "signed bundle of 0.2.0", "pusher", "pusher"}).Draw(rt, "actor"); actor {
			case "pusher":
				response, body := doRequest(t, "PUT", url+repository+"/manifests/"+tag, string(image.Blobs[image.Root.Digest]))
				refused := isRoots && own.Root.Digest != image.Root.Digest
				if refused && (response.StatusCode != http.StatusForbidden || !strings.Contains(body, "root has added it")) || !refused && response.StatusCode != http.StatusCreated {
					rt.Fatalf("push of %s: got %s %s, want a refusal: %t", name, response.Status, body, refused)
				}
			default:
				item := image.Item(t, p, name)
				if actor == "root" {
					item.Source = supply.AddedByRoot
				} else {
					item.Signer = supply.Signer{Name: "site", Scope: supply.ApplicationScope}
				}
				st.Must(t, p.Add(t.Context(), item))
				roots[tag] = image
			}
			c, err := p.Catalog()
			st.Must(t, err)
			for tag, want := range roots {
				if got, _ := c.Resolve(repository + ":" + tag); got != want.Root.Digest {
					rt.Fatalf("%s:%s: got %s, want root's %s", repository, tag, got, want.Root.Digest)
				}
			}
		}
	})
	requestWantStatus(t, http.StatusForbidden, "PUT", url+"pause/manifests/1", string(images[0].Blobs[images[0].Root.Digest]))
}
