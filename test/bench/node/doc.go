// Package node benchmarks noded against upstream's kubelet and kube-proxy in one cluster. One host of `make up`
// keeps noded. On another, the kubelet and kube-proxy replace it, with the same certificate, containerd, pod network
// and image. Both hosts are drained first, and their agents and containerd are restarted. `make bench NAME=node` writes
// node.json, and PART=pods selects one part. `make suite NAME=e2e` runs a smoke test with a few pods on noded only, and asserts no
// figure.
//
// The kubelet uses its defaults, except for cgroup v1 where this machine has it and the evictionHard of
// test/fleet/noded.yaml. It requires three sysctl values that a fleet host must not change, because they are global to
// this machine, so files with those values are bind-mounted over them. It connects to the virtual IP, which the leader
// holds. kube-proxy uses its defaults in nftables mode, with a ServiceAccount bound to system:node-proxier. Nothing on
// that host replaces noded's other work: cluster DNS, routes to other nodes' pods, network policies and failure
// detection.
//
// BASELINE=07cc3d6 runs the noded of that release in place of the kubelet and kube-proxy, and writes node-07cc3d6.json.
// BASELINE can also be the absolute path of a noded binary.
//
// # rest
//
// Both nodes are measured at the same time: for 2 minutes without pods, then for 5 minutes with 100 pods each, starting
// 100 s after the last pod is ready. The pods are idle servers with a token and no probe.
//
//   - Memory is the PSS of noded plus its standby, or of the kubelet plus kube-proxy, averaged over ten samples.
//   - CPU time includes the agents' child processes. containerd's is reported separately, without its shims.
//   - Writes are create, update, patch and delete requests, counted by the API servers. The benchmark creates a
//     FlowSchema per node and kind of write, and reads apiserver_flowcontrol_dispatched_requests_total. It counts
//     Leases and Events with a watch.
//
// Writes are reported per hour. Five minutes contain 30 kubelet Lease renewals and about one node status update, so one
// write more or less changes the result by 12 per hour. They contain no pod token renewal, which both agents request
// after 48 minutes: 125 per hour with 100 pods. TRIPOD_BENCH_REST=1h counts for a full hour, with one renewal of each
// token.
//
// # pods
//
// The nodes take turns to start 50 pods sequentially, 10 with a readiness probe, and 100 concurrently. The time runs
// from the create request (the first one, for the 100) until a watch sees the pod Running, and Ready. It includes
// scheduling. The pod is then deleted with its grace period and timed until the watch sees the deletion. Its process
// exits on SIGTERM. With 50 pods, p99 is the maximum.
//
// The HTTP probe has Kubernetes' defaults, and the server listens half a second after it starts. This shows how an
// agent handles a failed first probe, when the next is due after 10 s.
//
// # volumes
//
// One DaemonSet runs test/tools/csidriver on both nodes. The volumes and their PersistentVolumes already exist. A PVC and its
// pod are created together, and the time runs from the PVC's create request until:
//
//   - a watch sees the pod bound, which is control plane work that both nodes share
//   - the driver records that NodePublishVolume has mounted the volume
//   - the container has created a file on the volume, according to the file's timestamp
//   - a watch sees the pod Running
//
// The hosts have one clock. The pods have a token of their ServiceAccount, as pods have by default. They are deleted in
// batches, and the next pod is created only when the agents have stopped them and unmounted their volumes.
//
// # streams
//
// This part measures exec, logs, port-forward and kubectl cp, and writes wide-streams.json instead of node.json.
// docs/benchmarks/speed-wide.md describes its method.
//
// For shorter runs, TRIPOD_BENCH_PODS=20 sets the pods per node and TRIPOD_BENCH_REST=30s the idle measurement time.
package node
