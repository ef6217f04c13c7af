# /etc/noded/noded.yaml: what an operator decides about this node. Every key is
# here with its default. Remove the # before a key to change it, then run
# `systemctl reload noded` (proxy and logLevel) or `systemctl restart noded` (the
# rest); neither touches running pods. `noded config` prints the file over
# the defaults: what the next start takes up. The manual: /usr/share/doc/noded/docs/noded.md.
# What noded writes itself (certificates, pods, volumes) is under /var/lib/noded.

# Name of the Node. Empty: what the host joined as; at joining, its host name.
#nodeName: ""

# Address by which other nodes reach this one, or one of each family with a comma.
# Empty: the first addresses of the interface that leads to the API.
#nodeIP: ""

# Labels of the Node, for example {rack: r1}; values are text: "3" in quotes. A role
# (node-role.kubernetes.io/db) is set from outside: kubectl label node NAME KEY=.
#labels: {}

# Taints, as KEY=VALUE:EFFECT, set when the node registers for the first time.
#taints: []

# What the node offers to pods instead of what is measured, for example
# {cpu: "4", memory: 8Gi, ephemeral-storage: 20Gi, pid: 30000}.
#capacity: {}

# What is kept from pods for the host itself, in the same form. Of processes, 4096 are
# unless pid says otherwise.
#systemReserved: {}

# What must be left of resources, or the node is under pressure and evicts pods, as
# kubelet's evictionHard: a percentage or an amount, 0 for none. What is not named keeps
# its default: {memory.available: 100Mi, nodefs.available: "10%", nodefs.inodesFree: "5%",
# imagefs.available: "15%", imagefs.inodesFree: "5%", pid.available: "5%"}.
#evictionHard: {}

# Thresholds in the same form that end pods only after a time, for example
# {memory.available: 1Gi} and {memory.available: 2m}; and the most seconds that a pod
# then has to end.
#evictionSoft: {}
#evictionSoftGracePeriod: {}
#evictionMaxPodGracePeriod: 30

# How much more than a threshold must be left before evictions stop.
#evictionMinimumReclaim: {}

# How long there must have been enough before the node takes new pods again.
#evictionPressureTransitionPeriod: 5m

# On cgroup v2. TieredReservation keeps the kernel from taking back memory that pods
# request. A factor above 0 slows a container down at that part of the way from its
# request to its limit.
#memoryReservationPolicy: None
#memoryThrottlingFactor: 0

# NoSwap keeps pods out of the host's swap. With LimitedSwap, on cgroup v2, a container of a
# Burstable pod may have the same part of it as it requests of the memory.
#memorySwap:
#  swapBehavior: NoSwap

# Most processes and threads of one pod. -1: any number.
#podPidsLimit: -1

# Containers without a seccomp profile get the runtime's default one.
#seccompDefault: false

# How long a shutdown of the host waits for its pods to end. 0s: it does not.
#shutdownGracePeriod: 2m

# Pods in the files of this directory run without any API. Empty: none.
#staticPodPath: /etc/noded/pods

# What is kept on the disk for pods to start at power-on while no peer answers: none,
# withoutSecrets (pods that need a Secret wait), or all.
#rememberPods: withoutSecrets

# Most pods at a time.
#maxPods: 110

# Sysctls that pods may set beside those that are safe for all: names, or beginnings
# that end in *, for example [net.core.somaxconn, "kernel.msg*"].
#allowedUnsafeSysctls: []

# Pods with hostUsers: false, which need containerd 2. Each has so many user and group
# IDs of the host for itself: a multiple of 65536.
#userNamespaces:
#  idsPerPod: 65536

# static gives containers of Guaranteed pods that ask for whole CPUs some of their own
# (/usr/share/doc/noded/docs/cpu-management.md). It needs reservedSystemCPUs, for example
# "0-1", or cpu in systemReserved.
# Options, each "true" or "false": full-pcpus-only, strict-cpu-reservation,
# distribute-cpus-across-numa, prefer-align-cpus-by-uncorecache.
#cpuManagerPolicy: none
#cpuManagerPolicyOptions: {}
#reservedSystemCPUs: ""

# Static sets memory and huge pages of Guaranteed pods aside on NUMA nodes. reservedMemory is
# kept from pods, for example [{numaNode: 0, limits: {memory: 1Gi}}].
#memoryManagerPolicy: None
#reservedMemory: []

# How near to each other CPUs, memory and devices must be: none, best-effort, restricted or
# single-numa-node; for each container, or for the pod. Options: prefer-closest-numa-nodes,
# max-allowable-numa-nodes.
#topologyManagerPolicy: none
#topologyManagerScope: container
#topologyManagerPolicyOptions: {}

# Name servers of pods with dnsPolicy ClusterFirst. Empty: noded itself, at the
# tenth address of the Services'; it asks the host's for names outside the cluster.
#clusterDNS: []
#clusterDomain: cluster.local

# All pods of the cluster, and all Services. Empty: what the cluster says (`controld networks`).
# A range here takes the place of that of its family, as for a CNI plugin with ranges of its own.
#clusterCIDR: ""
#serviceCIDR: ""

# This node's pods, a range for each family. Empty: what the cluster assigns.
#podCIDR: ""

# The built-in pod network. Another CNI configuration in cniConfDir wins over it.
#network:
# auto, or none (somebody else's network, always).
#  mode: auto
# MTU of pods. 0: from the host's interface.
#  mtu: 0
# Tunnel: auto (to nodes on other segments), always, never.
#  vxlan: auto
#  vxlanPort: 8472
#  cniConfDir: /etc/cni/net.d
# Directories with CNI plugins. noded links them into the one that containerd searches.
#  cniBinDirs: [/usr/lib/cni, /opt/cni/bin]
# Network policies: auto (enforced on the built-in network), or none (left to
# another program).
#  policies: auto

# How Services are programmed.
#proxy:
# nftables, iptables, ipvs, or none for a CNI that replaces kube-proxy.
#  mode: nftables
# Scheduler of ipvs: rr, wrr, lc, sh.
#  scheduler: rr
# Give every connection to a Service the node's address.
#  masqueradeAll: false
# Bit of the packet mark that asks for masquerading, 0 to 31.
#  masqueradeBit: 14
# Ranges of the node's addresses that serve NodePorts. Empty: all.
#  nodePortAddresses: []
# NodePorts on 127.0.0.1 too, for what runs on the host itself, such as containerd
# with a registry in the cluster. IPv4; not in mode ipvs.
#  localhostNodePorts: true
# /healthz and /livez for load balancers outside, on all addresses. 0: none.
#  healthPort: 10256
# /proxyMode, on 127.0.0.1. 0: none.
#  statusPort: 10249

# Pools of this host's own disks, of which claims get volumes: each is the StorageClass
# `local`, or `local-NAME`, on all hosts that have one of that name. A directory is on a
# disk that you mounted; an empty one is disks in stateDir, for one pool. volumeGroup is
# a volume group of LVM in its place, or GROUP/POOL for a thin pool in it. [] is none.
# A volume reserves its whole size. With an overcommitRatio above 1, new volumes of a
# directory take space only as they are written, and their sizes may add up to that many
# times the disk's space: when the disk is full, writes fail in all of them.
#storage:
#  pools:
#  - name: default
#    directory: ""
#    volumeGroup: ""
#    overcommitRatio: 0

#stateDir: /var/lib/noded

# Image archives dropped here are imported.
#imagesDir: /var/lib/noded/images

# Programs that have the logins of registries: kubelet's CredentialProviderConfig, as
# a file or a directory of files, and where the programs are.
#imageCredentialProviderConfig: ""
#imageCredentialProviderBinDir: /usr/local/bin

# The container runtime. cgroupDriver: auto, cgroupfs or systemd, as containerd's
# SystemdCgroup says.
#criEndpoint: unix:///run/containerd/containerd.sock
#cgroupDriver: auto
#sandboxImage: tripod.local/pause:1

# The node's API (logs, exec, metrics; empty address: every address), and health
# on 127.0.0.1.
#address: ""
#port: 10250
#healthPort: 10248

# debug, info, warn or error.
#logLevel: info
