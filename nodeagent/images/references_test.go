package images

import (
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestCredentials_MatchDockerHubAliases(t *testing.T) {
	for server, want := range map[string]int{"registry-1.docker.io": 1, "https://index.docker.io/v1/": 1, "*.docker.io": 1, "registry.example": 0} {
		got, err := credentialsForImage([]*v1.Secret{pullSecret("s", server, "u")}, "registry-1.docker.io/team/app:1")
		if err != nil || len(got) != want {
			t.Errorf("%s: got %d credentials and %v, want %d", server, len(got), err, want)
		}
	}
}

func TestCredentials_AcceptsSecretWithByteOrderMark(t *testing.T) {
	s := pullSecret("s", "registry.example", "u")
	s.Data[v1.DockerConfigJsonKey] = append([]byte("\ufeff"), s.Data[v1.DockerConfigJsonKey]...)
	if got, err := credentialsForImage([]*v1.Secret{s}, "registry.example/app:1"); err != nil || len(got) != 1 {
		t.Errorf("got %d credentials and %v, want 1", len(got), err)
	}
}

// containerd reports an image with an invalid reference as absent, without an error.
func TestEnsure_RejectsInvalidImageReference(t *testing.T) {
	id := strings.Repeat("a", 64)
	for image, want := range map[string]string{"Team/App:1": "InvalidImageName", "http://registry.example/app": "InvalidImageName", "app@sha256:short": "InvalidImageName", id: ""} {
		s := &store{have: map[string]bool{id: true}}
		if got := ensureImage(s.puller(t), image, v1.PullIfNotPresent); got != want || len(s.pulled) > 0 {
			t.Errorf("%s: got %q after %d pulls, want %q and no pull", image, got, len(s.pulled), want)
		}
	}
}
