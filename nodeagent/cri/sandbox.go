package cri

import (
	"fmt"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/node/util/sysctl"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/kube/resourcesum"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// SandboxOptions is what a sandbox's configuration needs beside the pod.
type SandboxOptions struct {
	Attempt      int
	CgroupParent string
	LogsRoot     string // PodLogsDir
	DNS          *runtimeapi.DNSConfig
	Domain       string // cluster domain
	// DefaultSysctls apply unless the pod sets them itself, or shares their namespace with the host.
	DefaultSysctls map[string]string
}

// Hostname returns a pod's host name and its domain below the cluster's
// domain, empty without a subdomain.
func Hostname(pod *v1.Pod, clusterDomain string) (host, domain string) {
	host = pod.Spec.Hostname
	if host == "" {
		host = pod.Name
	}
	if pod.Spec.HostnameOverride != nil {
		return *pod.Spec.HostnameOverride, ""
	}
	if len(host) > 63 {
		host = strings.TrimRight(host[:63], "-.")
	}
	if pod.Spec.Subdomain != "" {
		domain = pod.Spec.Subdomain + "." + pod.Namespace + ".svc." + clusterDomain
	}
	if domain != "" && pod.Spec.SetHostnameAsFQDN != nil && *pod.Spec.SetHostnameAsFQDN {
		host = host + "." + domain
	}
	return host, domain
}

// CheckHostname refuses a name that the kernel would: the runtime says no more than "invalid argument".
func CheckHostname(pod *v1.Pod, clusterDomain string) error {
	const longest = 64
	if host, _ := Hostname(pod, clusterDomain); len(host) > longest {
		return fmt.Errorf("failed to construct FQDN from pod hostname and cluster domain, FQDN %s is too long (%d characters is the max): shorten the pod's name or subdomain, or leave setHostnameAsFQDN out", host, longest)
	}
	return nil
}

// SandboxConfig is the runtime's configuration of a pod's sandbox.
func SandboxConfig(pod *v1.Pod, o SandboxOptions) *runtimeapi.PodSandboxConfig {
	ref := Ref{UID: pod.UID, Namespace: pod.Namespace, Name: pod.Name}
	cfg := &runtimeapi.PodSandboxConfig{
		Metadata:     &runtimeapi.PodSandboxMetadata{Name: pod.Name, Namespace: pod.Namespace, Uid: string(pod.UID), Attempt: uint32(o.Attempt)},
		LogDirectory: LogDir(o.LogsRoot, ref),
		DnsConfig:    o.DNS,
		Labels:       sandboxLabels(pod),
		Annotations:  pod.Annotations,
		Linux: &runtimeapi.LinuxPodSandboxConfig{
			CgroupParent:    o.CgroupParent,
			SecurityContext: sandboxSecurity(pod),
			Sysctls:         map[string]string{},
			Resources:       sandboxResources(pod),
			Overhead:        cpuAndMemory(pod.Spec.Overhead, pod.Spec.Overhead),
		},
	}
	if !pod.Spec.HostNetwork || pod.Spec.HostnameOverride != nil {
		cfg.Hostname, _ = Hostname(pod, o.Domain)
	}
	for name, value := range o.DefaultSysctls {
		if namespace, normalized, _ := sysctl.GetNamespace(name); hasOwnNamespace(pod, namespace) {
			cfg.Linux.Sysctls[normalized] = value
		}
	}
	if sc := pod.Spec.SecurityContext; sc != nil {
		for _, s := range sc.Sysctls {
			cfg.Linux.Sysctls[sysctl.NormalizeName(s.Name)] = s.Value
		}
	}
	if !pod.Spec.HostNetwork {
		for _, c := range allLongRunning(pod) {
			for _, p := range c.Ports {
				if p.HostPort <= 0 {
					continue
				}
				cfg.PortMappings = append(cfg.PortMappings, &runtimeapi.PortMapping{
					Protocol: protocol(p.Protocol), ContainerPort: p.ContainerPort, HostPort: p.HostPort, HostIp: p.HostIP})
			}
		}
	}
	return cfg
}

// hasOwnNamespace reports whether a sysctl of that namespace affects only the pod.
func hasOwnNamespace(pod *v1.Pod, namespace sysctl.Namespace) bool {
	switch namespace {
	case sysctl.NetNamespace, sysctl.UTSNamespace: // A pod on the host network also has the host's UTS namespace.
		return !pod.Spec.HostNetwork
	case sysctl.IPCNamespace:
		return !pod.Spec.HostIPC
	case sysctl.UserNamespace:
		return pod.Spec.HostUsers != nil && !*pod.Spec.HostUsers
	}
	return false
}

// sandboxResources are the sums of a pod's containers. Runtimes such as Kata Containers size their virtual machine by them.
func sandboxResources(pod *v1.Pod) *runtimeapi.LinuxContainerResources {
	own := pods.SumOptionsWithoutOverhead()
	return cpuAndMemory(resourcesum.Requests(pod, own), resourcesum.Limits(pod, own))
}

func cpuAndMemory(requests, limits v1.ResourceList) *runtimeapi.LinuxContainerResources {
	if len(requests)+len(limits) == 0 {
		return nil
	}
	return &runtimeapi.LinuxContainerResources{CpuShares: int64(Shares(requests.Cpu().MilliValue())),
		CpuQuota: quota(limits.Cpu().MilliValue(), quotaPeriod), CpuPeriod: quotaPeriod, MemoryLimitInBytes: limits.Memory().Value()}
}

// allLongRunning are the main containers and sidecars.
func allLongRunning(pod *v1.Pod) []v1.Container {
	var out []v1.Container
	for _, c := range pod.Spec.InitContainers {
		if c.RestartPolicy != nil && *c.RestartPolicy == v1.ContainerRestartPolicyAlways {
			out = append(out, c)
		}
	}
	return append(out, pod.Spec.Containers...)
}

func protocol(p v1.Protocol) runtimeapi.Protocol {
	switch p {
	case v1.ProtocolUDP:
		return runtimeapi.Protocol_UDP
	case v1.ProtocolSCTP:
		return runtimeapi.Protocol_SCTP
	default:
		return runtimeapi.Protocol_TCP
	}
}

func namespaces(pod *v1.Pod) *runtimeapi.NamespaceOption {
	n := &runtimeapi.NamespaceOption{Pid: runtimeapi.NamespaceMode_CONTAINER}
	if pod.Spec.HostNetwork {
		n.Network = runtimeapi.NamespaceMode_NODE
	}
	if pod.Spec.HostIPC {
		n.Ipc = runtimeapi.NamespaceMode_NODE
	}
	switch {
	case pod.Spec.HostPID:
		n.Pid = runtimeapi.NamespaceMode_NODE
	case pod.Spec.ShareProcessNamespace != nil && *pod.Spec.ShareProcessNamespace:
		n.Pid = runtimeapi.NamespaceMode_POD
	}
	return n
}

func sandboxSecurity(pod *v1.Pod) *runtimeapi.LinuxSandboxSecurityContext {
	out := &runtimeapi.LinuxSandboxSecurityContext{
		NamespaceOptions: namespaces(pod),
		// The pause process needs nothing that the default profile forbids, and
		// with it a pod may bring a profile tighter than pause could live with.
		Seccomp: &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_RuntimeDefault},
	}
	// Ephemeral containers count too: containerd checks the sandbox configuration that comes with each new container.
	for _, c := range pods.Containers(pod) {
		if c.SecurityContext != nil && c.SecurityContext.Privileged != nil && *c.SecurityContext.Privileged {
			out.Privileged = true
		}
	}
	sc := pod.Spec.SecurityContext
	if sc == nil {
		return out
	}
	if sc.RunAsUser != nil {
		out.RunAsUser = &runtimeapi.Int64Value{Value: *sc.RunAsUser}
	}
	if sc.RunAsGroup != nil && sc.RunAsUser != nil {
		out.RunAsGroup = &runtimeapi.Int64Value{Value: *sc.RunAsGroup}
	}
	out.SupplementalGroups = supplementalGroups(sc)
	out.SupplementalGroupsPolicy = groupsPolicy(sc)
	out.SelinuxOptions = selinux(sc.SELinuxOptions)
	return out
}

func supplementalGroups(sc *v1.PodSecurityContext) []int64 {
	if sc == nil {
		return nil
	}
	out := append([]int64(nil), sc.SupplementalGroups...)
	if sc.FSGroup != nil {
		out = append(out, *sc.FSGroup)
	}
	return out
}

func groupsPolicy(sc *v1.PodSecurityContext) runtimeapi.SupplementalGroupsPolicy {
	if sc != nil && sc.SupplementalGroupsPolicy != nil && *sc.SupplementalGroupsPolicy == v1.SupplementalGroupsPolicyStrict {
		return runtimeapi.SupplementalGroupsPolicy_Strict
	}
	return runtimeapi.SupplementalGroupsPolicy_Merge
}

func selinux(o *v1.SELinuxOptions) *runtimeapi.SELinuxOption {
	if o == nil {
		return nil
	}
	return &runtimeapi.SELinuxOption{User: o.User, Role: o.Role, Type: o.Type, Level: o.Level}
}

// PodRef is the reference of a pod object.
func PodRef(pod *v1.Pod) Ref {
	return Ref{UID: types.UID(pod.UID), Namespace: pod.Namespace, Name: pod.Name}
}
