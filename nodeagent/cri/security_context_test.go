package cri

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func TestContainerConfig_ImageUserAfterRestart(t *testing.T) {
	for _, image := range []*runtimeapi.Image{{Uid: &runtimeapi.Int64Value{Value: 1000}}, {Username: "app"}} {
		for attempt := range 2 {
			config, err := ContainerConfig(&v1.Pod{}, &v1.Container{Name: "c"}, ContainerOptions{Image: image, Attempt: attempt})
			if err != nil {
				t.Fatal(err)
			}
			got := config.Linux.SecurityContext
			if (got.RunAsUser == nil) != (image.Uid == nil) || got.RunAsUser.GetValue() != image.Uid.GetValue() || got.RunAsUsername != image.Username {
				t.Errorf("attempt %d: got UID %v and user name %q, want %v", attempt, got.RunAsUser, got.RunAsUsername, image)
			}
		}
	}
}

func TestContainerConfig_EmptySeccompProfileIsNotUnconfined(t *testing.T) {
	for name, path := range map[string]*string{"missing": nil, "empty": ptr("")} {
		profile := &v1.SeccompProfile{Type: v1.SeccompProfileTypeLocalhost, LocalhostProfile: path}
		container := &v1.Container{Name: "c", SecurityContext: &v1.SecurityContext{SeccompProfile: profile}}
		config, err := ContainerConfig(&v1.Pod{}, container, ContainerOptions{SeccompRoot: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		if got := config.Linux.SecurityContext.Seccomp.GetProfileType(); got != runtimeapi.SecurityProfile_Localhost {
			t.Errorf("%s path: got profile type %v, want Localhost", name, got)
		}
	}
}
