// Package benchnode measures noded beside upstream's kubelet and kube-proxy, as nodes of one cluster: of the hosts of
// `make up`, one keeps its noded, and on another these two take noded's place, with the same certificate, containerd, pod
// network and image. Both hosts are emptied before, and their agents and containerd started anew. `make bench-node` runs it
// and writes node.json; one part alone: make bench-node PART=pods. `make e2e` runs it with a few pods on noded alone, to know
// that it works, and asserts no figure.
//
// The kubelet has its defaults but for what the hosts are: control groups of version 1 where this machine has them, and
// evictionHard of test/fleet/noded.yaml. It insists on three kernel settings that such a host may not change, since they are
// this machine's: files with the values that it wants lie over them on that host. It speaks to the virtual address, which
// is the leader's. kube-proxy has its defaults too, in mode nftables, with a ServiceAccount of the role system:node-proxier.
// Nothing on that host does what else noded does: the cluster's DNS, routes to other nodes' pods, network policies, pings.
//
// # rest
//
// Both nodes at the same time: 2 minutes without a pod, then 5 minutes with 100 pods each, from 100 s after the last
// one was ready. The pods are idle servers with a token and no probe.
//
//   - Memory is the proportional set size of noded, and the sum of the kubelet's and kube-proxy's, in the mean of ten readings.
//   - Processor time is theirs with that of the programs that they run; and apart, containerd's without its shims.
//   - Writes are the requests that create, update, patch or delete, as the API's peers count them: the part makes a
//     FlowSchema for each node and kind of write, and reads apiserver_flowcontrol_dispatched_requests_total.
//
// Writes are given an hour. Five minutes hold 30 of the kubelet's renewals of its Lease and about one status of a node, so
// that one more or less is 12 an hour. They hold no renewal of a pod's token, which both ask for after 48 minutes: 125 an
// hour with 100 pods, on either side. TRIPOD_BENCH_REST=1h counts for the whole hour, with one renewal of each.
//
// # pods
//
// The nodes in turn: 50 pods one by one, 10 with a readiness probe, and 100 at once. From the request that creates a pod, or
// the first of those that create the hundred, it is measured until a watch sees it Running, and Ready; the scheduler's part
// is in it. Then it is deleted with its grace, and measured until the watch sees it gone. Its process ends at SIGTERM. Of
// 50 pods p99 is the slowest.
//
// The probe has Kubernetes' defaults, and asks by HTTP a server that listens half a second after its start. So it shows what
// an agent does when the first probe fails: the next one is due after 10 s.
//
// # volumes
//
// Both nodes have test/csidriver, from one DaemonSet. The volumes are there, and a PersistentVolume for each. A claim and a
// pod with it are created at once, and from the request that creates the claim it is measured until
//
//   - the pod is bound to its node, as a watch sees it: the control plane's part, which both share
//   - the driver has answered NodePublishVolume, by the driver: the volume is mounted
//   - the container's process has made a file on it, by the file's time
//   - the pod is Running, as a watch sees it
//
// The hosts have one clock. The pods have a token of their ServiceAccount, as pods have by default.
//
// For who makes it faster: TRIPOD_BENCH_PODS=20 is how many pods each node gets, TRIPOD_BENCH_REST=30s how long it rests.
package benchnode
