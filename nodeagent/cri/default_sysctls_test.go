package cri

import (
	"fmt"
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestSandboxConfig_DefaultSysctls(t *testing.T) {
	defaults := map[string]string{"net/core/somaxconn": "1", "kernel.msgmax": "2", "kernel.domainname": "d", "user.max_user_namespaces": "3"}
	own := &v1.PodSecurityContext{Sysctls: []v1.Sysctl{{Name: "net.core.somaxconn", Value: "9"}}}
	for name, c := range map[string]struct {
		spec v1.PodSpec
		want string
	}{
		"ordinary pod":   {want: "map[kernel.domainname:d kernel.msgmax:2 net.core.somaxconn:1]"},
		"own value":      {spec: v1.PodSpec{SecurityContext: own}, want: "map[kernel.domainname:d kernel.msgmax:2 net.core.somaxconn:9]"},
		"host network":   {spec: v1.PodSpec{HostNetwork: true}, want: "map[kernel.msgmax:2]"},
		"host IPC":       {spec: v1.PodSpec{HostIPC: true}, want: "map[kernel.domainname:d net.core.somaxconn:1]"},
		"user namespace": {spec: v1.PodSpec{HostUsers: new(false)}, want: "map[kernel.domainname:d kernel.msgmax:2 net.core.somaxconn:1 user.max_user_namespaces:3]"},
	} {
		if got := fmt.Sprint(SandboxConfig(&v1.Pod{Spec: c.spec}, SandboxOptions{DefaultSysctls: defaults}).Linux.Sysctls); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
