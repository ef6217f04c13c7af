package images

import (
	"errors"
	"maps"
	"slices"
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestCollect_RemovesUnusedImagesOnItsFirstCall(t *testing.T) {
	for used, want := range map[uint64][]string{50: {"kept", "unused"}, 99: {"kept"}} {
		svc := &store{have: map[string]bool{"kept": true, "unused": true}}
		c := &Collector{Images: svc, usage: func(string) (uint64, uint64, error) { return 100, used, nil }}
		removed, err := c.collectAnyAge(t.Context(), nil, map[string]bool{"sha256:kept": true})
		if got := slices.Sorted(maps.Keys(svc.have)); err != nil || !slices.Equal(got, want) || removed != 2-len(want) {
			t.Errorf("disk %d %% full: got %q after %d removals (%v), want %q", used, got, removed, err, want)
		}
	}
}

func TestEnsure_PullsWithASecretAndThenServesEveryCaller(t *testing.T) {
	const image = "registry.example/app:1"
	svc := &store{have: map[string]bool{}, user: "ada"}
	if _, err := Ensure(t.Context(), svc, image, "", nil, nil, nil); !errors.Is(err, ErrPull) {
		t.Fatalf("without the Secret: got %v, want %v", err, ErrPull)
	}
	secrets, pulls := []*v1.Secret{pullSecret("login", "registry.example", "ada")}, 0
	if got, err := Ensure(t.Context(), svc, image, "", secrets, nil, func() { pulls++ }); err != nil || got.Present || pulls != 1 {
		t.Fatalf("with the Secret: got %+v after %d pulls (%v), want a new image after 1", got, pulls, err)
	}
	if got, err := Ensure(t.Context(), svc, image, "", nil, nil, nil); err != nil || !got.Present {
		t.Errorf("after the pull, without the Secret: got %+v (%v), want the present image", got, err)
	}
}
