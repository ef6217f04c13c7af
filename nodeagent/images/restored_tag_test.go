package images

import (
	"context"
	"errors"
	"testing"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// taggedStore has one tag, whose content a pull replaces with that of the registry.
type taggedStore struct {
	*store
	cached, inRegistry string
	pulls              int
}

func (s *taggedStore) ImageStatus(context.Context, *runtimeapi.ImageSpec, bool) (*runtimeapi.ImageStatusResponse, error) {
	return &runtimeapi.ImageStatusResponse{Image: &runtimeapi.Image{Id: s.cached, RepoDigests: []string{"docker.io/library/shop@" + s.cached}}}, nil
}

func (s *taggedStore) PullImage(context.Context, *runtimeapi.ImageSpec, *runtimeapi.AuthConfig, *runtimeapi.PodSandboxConfig) (string, error) {
	s.pulls++
	if s.inRegistry == "" {
		return "", errors.New("blob not found")
	}
	s.cached = s.inRegistry
	return s.cached, nil
}

func TestEnsure_UsesTheContentThatARestoreGaveATag(t *testing.T) {
	const saved, newer = "sha256:saved", "sha256:newer"
	for name, c := range map[string]struct {
		policy               v1.PullPolicy
		restored, inRegistry string
		imported             bool
		want                 string
		wantPulls            int
		wantError            bool
	}{
		"restored":            {restored: saved, inRegistry: saved, want: saved, wantPulls: 1},
		"moved by a push":     {inRegistry: saved, want: newer},
		"content is gone":     {restored: saved, want: newer, wantPulls: 2, wantError: true},
		"never pulled":        {policy: v1.PullNever, restored: saved, inRegistry: saved, want: newer},
		"archive on the node": {restored: saved, inRegistry: saved, imported: true, want: newer},
	} {
		t.Run(name, func(t *testing.T) {
			s := &taggedStore{store: &store{}, cached: newer, inRegistry: c.inRegistry}
			p := s.puller(t)
			p.Images, p.Imported = s, func(string) bool { return c.imported }
			p.RestoredDigest = func(_ context.Context, tag string) (string, error) {
				return map[string]string{"docker.io/library/shop:1": c.restored}[tag], nil
			}
			for range 2 {
				got, err := p.Ensure(t.Context(), "shop:1", c.policy, Secrets{}, nil, nil)
				if err != nil || got.Image.Id != c.want || (got.RestoreError != nil) != c.wantError {
					t.Fatalf("got %+v, %v, want the content %s", got, err, c.want)
				}
			}
			if s.pulls != c.wantPulls {
				t.Errorf("got %d pulls for two containers, want %d", s.pulls, c.wantPulls)
			}
		})
	}
}
