package cri

import (
	"errors"
	"testing"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func TestRecursiveReadOnlyMounts(t *testing.T) {
	for _, c := range []struct {
		mode      v1.RecursiveReadOnlyMode
		supported bool
		err       error
		want      bool
		wantErr   bool
	}{
		{"", true, errors.New("unexpected call"), false, false},
		{v1.RecursiveReadOnlyDisabled, true, errors.New("unexpected call"), false, false},
		{v1.RecursiveReadOnlyIfPossible, true, nil, true, false},
		{v1.RecursiveReadOnlyIfPossible, false, nil, false, false},
		{v1.RecursiveReadOnlyEnabled, true, nil, true, false},
		{v1.RecursiveReadOnlyEnabled, false, nil, false, true},
		{v1.RecursiveReadOnlyEnabled, true, errors.New("runtime unavailable"), false, true},
	} {
		vm := v1.VolumeMount{Name: "v", MountPath: "/v", ReadOnly: true}
		if c.mode != "" {
			vm.RecursiveReadOnly = &c.mode
		}
		mounts := []*runtimeapi.Mount{{ContainerPath: "/v", Readonly: true}, {ContainerPath: "/other", Readonly: true}}
		err := RecursiveReadOnly(&v1.Container{VolumeMounts: []v1.VolumeMount{vm}}, mounts, func() (bool, error) { return c.supported, c.err })
		if (err != nil) != c.wantErr || mounts[0].RecursiveReadOnly != c.want || mounts[1].RecursiveReadOnly {
			t.Errorf("%q, supported %v: %v, %v", c.mode, c.supported, mounts, err)
		}
	}
}
