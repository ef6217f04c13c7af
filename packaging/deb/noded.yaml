# /etc/noded/noded.yaml configures this node. Every key is listed with its default. To
# change a key, remove the # before it. Then run `systemctl reload noded` for proxy and
# logLevel, or `systemctl restart noded` for any other key. Pods keep running in both
# cases. `noded config` prints the values that the next start will use. See
# /usr/share/doc/noded/docs/operate/noded.md.
# A key in this file wins over the section `nodes` of the site file, even if it has its
# default. To give many nodes a value, use `controld config apply` on a peer instead.
# noded keeps its certificates, pods and volumes under /var/lib/noded.

# Name of the Node. If empty, the host joins with its host name and keeps that name.
#nodeName: ""

# Address at which other nodes reach this one; for dual-stack, one per IP family,
# separated by a comma. If empty, noded uses the source address of the route to the
# peers.
#nodeIP: ""

# Labels of the Node, for example {rack: r1}. Values are strings, so quote numbers: "3".
# Set a role label (node-role.kubernetes.io/db) with `kubectl label node NAME KEY=`.
#labels: {}

# Taints, as KEY=VALUE:EFFECT, set when the node registers for the first time.
#taints: []

# Overrides for the detected node capacity, for example
# {cpu: "4", memory: 8Gi, ephemeral-storage: 20Gi, pid: 30000}.
#capacity: {}

# Resources reserved for the host, in the same form. pid defaults to 4096.
#systemReserved: {}

# Hard eviction thresholds, as in kubelet. Each is a percentage or a quantity that must
# stay available, and 0 disables it. A signal that is not listed keeps
# its default: {memory.available: 100Mi, nodefs.available: "10%", nodefs.inodesFree: "5%",
# imagefs.available: "15%", imagefs.inodesFree: "5%", pid.available: "5%"}.
#evictionHard: {}

# Soft eviction thresholds and their grace periods, for example {memory.available: 1Gi}
# and {memory.available: 2m}, and the maximum termination grace period of the evicted
# pods, in seconds.
#evictionSoft: {}
#evictionSoftGracePeriod: {}
#evictionMaxPodGracePeriod: 30

# Amount to reclaim beyond a threshold before evictions stop.
#evictionMinimumReclaim: {}

# Time without resource pressure before the node accepts new pods again.
#evictionPressureTransitionPeriod: 5m

# Memory QoS, which needs cgroup v2. TieredReservation protects the memory that pods
# request from reclaim. A factor above 0 throttles a container at that fraction of the
# range from its memory request to its limit.
#memoryReservationPolicy: None
#memoryThrottlingFactor: 0

# NoSwap prevents pods from swapping. With LimitedSwap, which needs cgroup v2, a container
# of a Burstable pod gets swap in proportion to its memory request.
#memorySwap:
#  swapBehavior: NoSwap

# Maximum number of processes and threads per pod. 0 means no limit. -1 means 4096 in a
# cluster with the CIS profile, and no limit otherwise.
#podPidsLimit: -1

# Whether CPU limits are enforced, and over which period, from 1ms to 1s. Drain the node
# before you change the period.
#cpuCFSQuota: true
#cpuCFSQuotaPeriod: 100ms

# The size at which a container's log is rotated, and the number of log files per
# container, including the current one.
#containerLogMaxSize: 10Mi
#containerLogMaxFiles: 5

# The syslog server to which container logs are forwarded, as udp://HOST, tcp://HOST or
# tls://HOST with an optional port, and the PEM certificates that verify a tls:// server
# instead of the host's CAs. A reload applies both.
#containerLogSyslog: ""
#containerLogSyslogCA: ""

# How long the logs of ended containers are kept for `kubectl tripod logs`, and the most
# space that they take. With 0 for either, none are kept.
#endedContainerLogMaxAge: 168h
#endedContainerLogMaxSize: 1Gi

# Containers without a seccomp profile get the runtime's default one. This is always on
# in a cluster with the CIS profile.
#seccompDefault: false

# The longest delay before a container that keeps failing is restarted, from 1s to 5m.
#crashLoopBackOff:
#  maxContainerRestartPeriod: 5m

# How long a host shutdown waits for pods to terminate. 0s disables the wait.
#shutdownGracePeriod: 2m

# Directory of static pod manifests, which run without the API. Empty disables them.
#staticPodPath: /etc/noded/pods

# Which pods are saved on disk, so that they start after a reboot while no peer is
# reachable: none, withoutSecrets (pods that need a Secret wait), or all.
#rememberPods: withoutSecrets

# Maximum number of pods on this node.
#maxPods: 110

# Unsafe sysctls that pods may set, as names or as prefixes that end in *, for example
# [net.core.somaxconn, "kernel.msg*"].
#allowedUnsafeSysctls: []

# Sysctls for each new pod that does not set them itself, for example
# {net.core.somaxconn: 8192}. If the kernel refuses one, new pods do not start.
#defaultPodSysctls: {}

# Number of host user and group IDs for each pod with hostUsers: false. It must be a
# multiple of 65536. Such pods need containerd 2.
#userNamespaces:
#  idsPerPod: 65536

# The static policy gives exclusive CPUs to Guaranteed containers that request whole CPUs
# (/usr/share/doc/noded/docs/workloads/cpu-management.md). It needs reservedSystemCPUs, for example
# "0-1", or cpu in systemReserved.
# Options, each "true" or "false": full-pcpus-only, strict-cpu-reservation,
# distribute-cpus-across-numa, prefer-align-cpus-by-uncorecache.
#cpuManagerPolicy: none
#cpuManagerPolicyOptions: {}
#reservedSystemCPUs: ""

# The Static policy pins the memory and huge pages of Guaranteed pods to NUMA nodes.
# reservedMemory is not available to pods, for example
# [{numaNode: 0, limits: {memory: 1Gi}}].
#memoryManagerPolicy: None
#reservedMemory: []

# NUMA alignment of CPUs, memory and devices: none, best-effort, restricted or
# single-numa-node. The scope is container or pod. The options are
# prefer-closest-numa-nodes and max-allowable-numa-nodes.
#topologyManagerPolicy: none
#topologyManagerScope: container
#topologyManagerPolicyOptions: {}

# DNS servers for pods with dnsPolicy ClusterFirst. If empty, noded serves DNS at the
# tenth address of the Service CIDR, and forwards external names to the host's resolvers.
#clusterDNS: []
#clusterDomain: cluster.local

# Pod and Service CIDRs. If empty, the cluster's values apply (`controld networks`). A
# CIDR here overrides that of the same IP family, for example for a CNI plugin with its
# own ranges.
#clusterCIDR: ""
#serviceCIDR: ""

# Pod CIDRs of this node, one per IP family. If empty, the cluster assigns them.
#podCIDR: ""

# The built-in pod network. Another CNI configuration in cniConfDir takes precedence.
#network:
# auto, or none to always leave the pod network to another CNI plugin.
#  mode: auto
# MTU of pod interfaces. 0 derives it from the host's interface.
#  mtu: 0
# When to use VXLAN: auto (to nodes on other L2 networks), always or never.
#  vxlan: auto
#  vxlanPort: 8472
#  cniConfDir: /etc/cni/net.d
# Directories with CNI plugins. noded links them into the one that containerd searches.
#  cniBinDirs: [/usr/lib/cni, /opt/cni/bin]
# Network policies: auto (enforced on the built-in network), or none (left to
# another program).
#  policies: auto

# The Service proxy, which replaces kube-proxy.
#proxy:
# nftables, iptables, ipvs, or none for a CNI that replaces kube-proxy.
#  mode: nftables
# Scheduler of ipvs: rr, wrr, lc, wlc, lblc, lblcr, sh, dh, sed, nq, mh.
#  scheduler: rr
# Apply source NAT to all Service traffic.
#  masqueradeAll: false
# Bit of the packet mark that asks for masquerading, 0 to 31.
#  masqueradeBit: 14
# Ranges of the node's addresses that serve NodePorts. Empty: all.
#  nodePortAddresses: []
# Also serve NodePorts on 127.0.0.1, for example so that containerd can reach a registry
# in the cluster. This works only for IPv4, and not in ipvs mode.
#  localhostNodePorts: true
# Port of /healthz and /livez for external load balancers, on all addresses. 0 disables
# it.
#  healthPort: 10256
# Port of /proxyMode, on 127.0.0.1. 0 disables it.
#  statusPort: 10249

# Storage pools for local PersistentVolumes; [] disables them. Pools with the same name on
# all hosts form one StorageClass, `local` or `local-NAME`. Set directory to a path on a
# disk that you mounted. One pool may leave it empty to use stateDir/disks. Alternatively,
# set volumeGroup to an LVM volume group, or to GROUP/POOL for a thin pool.
# A volume reserves its whole size. With an overcommitRatio above 1, new volumes in a
# directory take space only as they are written, and their sizes may add up to that
# multiple of the disk's space. When the disk is full, writes fail in all of them.
#storage:
#  pools:
#  - name: default
#    directory: ""
#    volumeGroup: ""
#    overcommitRatio: 0

# The fencing agent, which runs after `controld fencing enable`. port is the TCP port on
# which it renews other nodes' leases. watchdog is auto, none or a device. allowedPorts stay
# open when an expired lease blocks the host's traffic. Apply a change with
# `systemctl restart noded-fencing`.
#fencing:
#  port: 10261
#  watchdog: auto
#  allowedPorts: []

#stateDir: /var/lib/noded

# Image archives dropped here are imported.
#imagesDir: /var/lib/noded/images

# Unused images are removed when the image file system reaches the high percentage, until
# it is below the low one. 100 disables that. An image is also removed when it has been
# unused for imageMaximumGCAge, unless that is 0s.
#imageGCHighThresholdPercent: 85
#imageGCLowThresholdPercent: 80
#imageMaximumGCAge: 0s

# Image credential providers: kubelet's CredentialProviderConfig, as a file or a directory
# of files, and the directory of the provider binaries.
#imageCredentialProviderConfig: ""
#imageCredentialProviderBinDir: /usr/local/bin

# The container runtime. cgroupDriver is auto, cgroupfs or systemd, and must match
# containerd's SystemdCgroup setting.
#criEndpoint: unix:///run/containerd/containerd.sock
#cgroupDriver: auto
#sandboxImage: tripod.local/pause:1

# The program that starts containers: runc or crun. For crun, install its package first.
# After a change, run "noded join" again, which configures containerd. Pods keep running.
#ociRuntime: runc

# Address and port of the kubelet API (logs, exec, metrics). An empty address means all
# addresses. healthPort is served on 127.0.0.1.
#address: ""
#port: 10250
#healthPort: 10248

# Serves the files in /var/log at /logs/ of the node's API. `kubectl logs` does not need it.
#enableSystemLogHandler: true

# Also answers queries of the host's journal at /logs/?query=SERVICE.
#enableSystemLogQuery: false

# debug, info, warn or error.
#logLevel: info
