package unmet

import (
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func ptr[T any](v T) *T { return &v }

func pod(change func(*v1.PodSpec, *v1.Container)) *v1.Pod {
	p := &v1.Pod{Spec: v1.PodSpec{SecurityContext: &v1.PodSecurityContext{}, Containers: []v1.Container{{Name: "a", SecurityContext: &v1.SecurityContext{}}}}}
	if change != nil {
		change(&p.Spec, &p.Spec.Containers[0])
	}
	return p
}

func newSysctlAllowlist(t *testing.T, unsafe ...string) Sysctls {
	t.Helper()
	s, err := AllowSysctls(unsafe)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestRefuse_UsesKubeletReasons(t *testing.T) {
	volume := func(s v1.VolumeSource) func(*v1.PodSpec, *v1.Container) {
		return func(p *v1.PodSpec, _ *v1.Container) { p.Volumes = []v1.Volume{{Name: "v", VolumeSource: s}} }
	}
	strict := func(p *v1.PodSpec, _ *v1.Container) {
		p.SecurityContext.SupplementalGroupsPolicy = ptr(v1.SupplementalGroupsPolicyStrict)
	}
	confined := func(p *v1.PodSpec, _ *v1.Container) {
		p.SecurityContext.AppArmorProfile = &v1.AppArmorProfile{Type: v1.AppArmorProfileTypeRuntimeDefault}
	}
	for name, c := range map[string]struct {
		change func(*v1.PodSpec, *v1.Container)
		host   Host
		want   string // the reason, followed by a substring of the message
	}{
		"nothing": {nil, Host{}, ""},
		"merged groups": {func(p *v1.PodSpec, _ *v1.Container) {
			p.SecurityContext.SupplementalGroupsPolicy = ptr(v1.SupplementalGroupsPolicyMerge)
		}, Host{}, ""},
		"strict groups":                 {strict, Host{}, "SupplementalGroupsPolicyNotSupported SupplementalGroupsPolicy=Strict is not supported in this node"},
		"strict groups, containerd 2":   {strict, Host{GroupsPolicy: func() bool { return true }}, ""},
		"AppArmor":                      {confined, Host{AppArmor: true}, ""},
		"AppArmor on a host without it": {confined, Host{}, "AppArmor Cannot enforce AppArmor: AppArmor is not enabled on the host"},
		"AppArmor with an unconfined container": {func(p *v1.PodSpec, c *v1.Container) {
			confined(p, c)
			c.SecurityContext.AppArmorProfile = &v1.AppArmorProfile{Type: v1.AppArmorProfileTypeUnconfined}
		}, Host{}, ""},
		"AppArmor of an init container": {func(p *v1.PodSpec, _ *v1.Container) {
			p.InitContainers = []v1.Container{{SecurityContext: &v1.SecurityContext{AppArmorProfile: &v1.AppArmorProfile{Type: v1.AppArmorProfileTypeLocalhost, LocalhostProfile: ptr("x")}}}}
		}, Host{}, "AppArmor Cannot"},
		"AppArmor without a name": {func(_ *v1.PodSpec, c *v1.Container) {
			c.SecurityContext.AppArmorProfile = &v1.AppArmorProfile{Type: v1.AppArmorProfileTypeLocalhost}
		}, Host{AppArmor: true}, "AppArmor Cannot enforce AppArmor: container a names no profile"},
		"a restart of all containers": {func(_ *v1.PodSpec, c *v1.Container) {
			c.RestartPolicyRules = []v1.ContainerRestartRule{{Action: v1.ContainerRestartRuleActionRestartAllContainers}}
		}, Host{}, "PodFeatureUnsupported Pod requires node features that are not available: RestartAllContainersOnContainerExits"},
		"a restart of all containers, declared": {func(_ *v1.PodSpec, c *v1.Container) {
			c.RestartPolicyRules = []v1.ContainerRestartRule{{Action: v1.ContainerRestartRuleActionRestartAllContainers}}
		}, Host{Declared: []string{"RestartAllContainersOnContainerExits"}}, ""},
		"mount options": {func(_ *v1.PodSpec, c *v1.Container) {
			c.VolumeMounts = []v1.VolumeMount{{BindMountOptions: []string{"noexec"}}}
		}, Host{}, "PodFeatureUnsupported"},
		"scheduling group":          {func(p *v1.PodSpec, _ *v1.Container) { p.SchedulingGroup = &v1.PodSchedulingGroup{} }, Host{}, "PodFeatureUnsupported schedulingGroup"},
		"projected token with user": {volume(v1.VolumeSource{Projected: &v1.ProjectedVolumeSource{Sources: []v1.VolumeProjection{{}, {ServiceAccountToken: &v1.ServiceAccountTokenProjection{User: ptr(int64(1))}}}}}), Host{}, ""},
	} {
		h := c.host
		if h.GroupsPolicy == nil {
			h.GroupsPolicy = func() bool { return false }
		}
		h.Sysctls = newSysctlAllowlist(t)
		got := ""
		if r := Refuse(pod(c.change), h); r != nil {
			got = r.Reason + " " + r.Message
		}
		reason, message, _ := strings.Cut(c.want, " ")
		if (got == "") != (c.want == "") || !strings.HasPrefix(got, reason) || !strings.Contains(got, message) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestSysctls_Allowlist(t *testing.T) {
	for _, c := range []struct {
		allow, name string
		host        func(*v1.PodSpec)
		want        string
	}{
		{"", "net.ipv4.ip_unprivileged_port_start", nil, ""},
		{"", "net/ipv4/tcp_syncookies", nil, ""},
		{"", "kernel.shm_rmid_forced", nil, ""},
		{"", "net.core.somaxconn", nil, `"net.core.somaxconn" not allowlisted`},
		{"", "kernel.msgmax", nil, `not allowlisted`},
		{"", "vm.swappiness", nil, `not allowlisted`},
		{"net.core.somaxconn", "net.core.somaxconn", nil, ""},
		{"net.core.somaxconn", "net.core.somaxconn2", nil, "not allowlisted"},
		{"kernel.msg*", "kernel.msgmax", nil, ""},
		{"net.*", "net.ipv4.conf.eth0.forwarding", nil, ""},
		{"net/ipv4/conf/eth0.100/forwarding", "net.ipv4.conf.eth0/100.forwarding", nil, ""},
		{"", "net.ipv4.tcp_syncookies", func(p *v1.PodSpec) { p.HostNetwork = true }, `"net.ipv4.tcp_syncookies" not allowed with host Net enabled`},
		{"kernel.shm*", "kernel.shm_next_id", func(p *v1.PodSpec) { p.HostIPC = true }, "not allowed with host IPC enabled"},
		{"user.*", "user.max_user_namespaces", nil, "not allowed with host User enabled"},
	} {
		var unsafe []string
		if c.allow != "" {
			unsafe = []string{c.allow}
		}
		p := pod(func(s *v1.PodSpec, _ *v1.Container) {
			s.SecurityContext.Sysctls = []v1.Sysctl{{Name: c.name, Value: "1"}}
		})
		if c.host != nil {
			c.host(&p.Spec)
		}
		r := Refuse(p, Host{Sysctls: newSysctlAllowlist(t, unsafe...)})
		switch {
		case c.want == "" && r != nil:
			t.Errorf("%s with %q allowed: got %v, want no refusal", c.name, c.allow, r)
		case c.want != "" && (r == nil || r.Reason != "SysctlForbidden" || !strings.HasPrefix(r.Message, "forbidden sysctl: ") || !strings.Contains(r.Message, c.want)):
			t.Errorf("%s with %q allowed: got %v, want %q", c.name, c.allow, r, c.want)
		}
	}
	const notNamespaced, malformed = "is not namespaced", "is not a sysctl name"
	for bad, want := range map[string]string{"vm.swappiness": notNamespaced, "kernel.*": notNamespaced, "*": notNamespaced,
		"net.*.x": malformed, "Net.Core": malformed, "net core": malformed, "": malformed, "net..x": malformed} {
		if _, err := AllowSysctls([]string{bad}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", bad, err, want)
		}
	}
}

func TestUserNamespace_ErrorMentionsTheFix(t *testing.T) {
	supported := &runtimeapi.RuntimeHandlerFeatures{UserNamespaces: true}
	containerd2 := []*runtimeapi.RuntimeHandler{{Features: supported}, {Name: "runc", Features: supported}, {Name: "gpu"}}
	for name, c := range map[string]struct {
		handlers      []*runtimeapi.RuntimeHandler
		handler, want string
	}{
		"containerd 1":            {nil, "", "containerd 2.0"},
		"containerd 1, a class":   {nil, "gpu", "containerd 2.0"},
		"containerd 2, runc 1.1":  {[]*runtimeapi.RuntimeHandler{{Features: &runtimeapi.RuntimeHandlerFeatures{}}}, "", "runc 1.2"},
		"containerd 2":            {containerd2, "", ""},
		"handler with support":    {containerd2, "runc", ""},
		"handler without support": {containerd2, "gpu", `handler "gpu" does not support`},
		"unknown handler":         {containerd2, "other", `no RuntimeClass handler "other"`},
	} {
		err := UserNamespace(&runtimeapi.StatusResponse{RuntimeHandlers: c.handlers}, c.handler)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestIgnoredSettings_StopSignalAndBandwidth(t *testing.T) {
	if got := IgnoredSettings(pod(nil)); len(got) > 0 {
		t.Errorf("plain pod: got %q, want none", got)
	}
	p := pod(func(p *v1.PodSpec, c *v1.Container) {
		c.Lifecycle = &v1.Lifecycle{StopSignal: ptr(v1.SIGUSR1)}
	})
	p.ObjectMeta = metav1.ObjectMeta{Annotations: map[string]string{"kubernetes.io/ingress-bandwidth": "1M"}}
	p.Spec.HostNetwork = true
	want := []string{"stopSignal of container a, unless containerd is 2.3 or newer", "annotation kubernetes.io/ingress-bandwidth, because the pod uses the host network"}
	if got := IgnoredSettings(p); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
