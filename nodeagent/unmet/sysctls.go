package unmet

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/node/util/sysctl"
)

// safeSysctls is Kubernetes' list of sysctls that any pod may set. They are namespaced and cannot affect other pods.
var safeSysctls = []string{
	"kernel.shm_rmid_forced",
	"net.ipv4.ip_local_port_range", "net.ipv4.ip_local_reserved_ports", "net.ipv4.ip_unprivileged_port_start", "net.ipv4.ping_group_range",
	"net.ipv4.tcp_fin_timeout", "net.ipv4.tcp_keepalive_intvl", "net.ipv4.tcp_keepalive_probes", "net.ipv4.tcp_keepalive_time",
	"net.ipv4.tcp_notsent_lowat", "net.ipv4.tcp_rmem", "net.ipv4.tcp_slow_start_after_idle", "net.ipv4.tcp_syncookies", "net.ipv4.tcp_wmem",
}

// Sysctls is the allowlist of sysctls for the pods of this node.
type Sysctls struct{ allowed []sysctlRule }

type sysctlRule struct {
	name      string // the full name, or the prefix if isPrefix is set
	isPrefix  bool
	namespace sysctl.Namespace
}

// sysctlPattern matches a sysctl name separated by dots or slashes, with an optional trailing *.
var sysctlPattern = regexp.MustCompile(`^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[./])*([a-z0-9][-_a-z0-9]*)?[a-z0-9*]$`)

// AllowSysctls returns an allowlist of the safe sysctls plus the given unsafe ones. Each entry is a name, or a prefix
// followed by *.
func AllowSysctls(unsafe []string) (Sysctls, error) {
	var out Sysctls
	for _, s := range slices.Concat(safeSysctls, unsafe) {
		if !sysctlPattern.MatchString(s) {
			return out, fmt.Errorf("%q is not a sysctl name or a prefix followed by *, such as net.core.somaxconn or net.ipv4.tcp_*", s)
		}
		ns, name, prefix := sysctl.GetNamespace(s)
		if ns == sysctl.UnknownNamespace {
			return out, fmt.Errorf("%q is not namespaced: pods can set only namespaced sysctls, such as net.*, kernel.shm*, kernel.msg*, kernel.sem, fs.mqueue.*", s)
		}
		out.allowed = append(out.allowed, sysctlRule{name, prefix, ns})
	}
	return out, nil
}

func (a Sysctls) check(name string, spec *v1.PodSpec) error {
	name = sysctl.NormalizeName(name)
	i := slices.IndexFunc(a.allowed, func(s sysctlRule) bool { return s.name == name || s.isPrefix && strings.HasPrefix(name, s.name) })
	if i < 0 {
		return fmt.Errorf("%q not allowlisted", name)
	}
	// In a namespace that the pod shares with the host, the sysctl would change the host.
	ns := a.allowed[i].namespace
	if ns == sysctl.NetNamespace && spec.HostNetwork || ns == sysctl.IPCNamespace && spec.HostIPC || ns == sysctl.UserNamespace && (spec.HostUsers == nil || *spec.HostUsers) {
		return fmt.Errorf("%q not allowed with host %s enabled", name, ns)
	}
	return nil
}

// CheckDefaultSysctls returns an error unless each key names a different namespaced sysctl and has a value.
func CheckDefaultSysctls(values map[string]string) error {
	seen := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		namespace, normalized, isPrefix := sysctl.GetNamespace(name)
		switch {
		case isPrefix || !sysctlPattern.MatchString(name):
			return fmt.Errorf("%q is not a sysctl name, such as net.core.somaxconn", name)
		case namespace == sysctl.UnknownNamespace:
			return fmt.Errorf("%q is not namespaced: set it for the whole host in /etc/sysctl.d", name)
		case seen[normalized]:
			return fmt.Errorf("%q is given twice, with dots and with slashes: remove one", name)
		case values[name] == "":
			return fmt.Errorf("%q has no value: give one, or remove the name", name)
		}
		seen[normalized] = true
	}
	return nil
}
