package supply

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

func TestCollect_KeepsSupersededArtifacts(t *testing.T) {
	for mediaType, collected := range map[string]int{"application/vnd.cncf.helm.config.v1+json": 0, "application/vnd.cncf.flux.config.v1+json": 0,
		v1.MediaTypeEmptyJSON: 0, v1.MediaTypeImageConfig: 1, dockerImageConfig: 1} {
		t.Run(mediaType, func(t *testing.T) {
			manifest := fmt.Sprintf(`{"schemaVersion": 2, "config": {"mediaType": %q}}`, mediaType)
			items := []Item{{Name: "example.com/a:1", Root: digest.FromString(manifest)}, {Name: "example.com/a:2", Root: digest.FromString("2")}}
			k := newReplicator(t, items...)
			must(t, k.Shelf.Put(items[0].Root, strings.NewReader(manifest)))
			wantItemsAfterGC(t, k, 5, items[collected:]...)
		})
	}
}

func TestCollect_KeepsPushedLocalhostImageInUse(t *testing.T) {
	items := []Item{{Name: "tripod.local/localhost/a:1", Root: digest.FromString("1")}, {Name: "tripod.local/localhost/a:2", Root: digest.FromString("2")}}
	k, needs := newReplicator(t, items...), Needs{}
	needs.Image("localhost/a:1", "a pod")
	k.Needs = func(context.Context) (Needs, error) { return needs, nil }
	wantItemsAfterGC(t, k, 5, items...)
}
