// Package services benchmarks each mode of Tripod's Service proxy against the same mode of kube-proxy.
//
// Each proxy runs in turn as a process in its own network namespace. It watches the same ClusterIP Services, each with
// one TCP port and 10 remote endpoints, from a fake API server that holds them as encoded protobuf. Every tenth Service
// is dual-stack. Tripod's proxy is the test binary, with the packages and settings that noded uses. kube-proxy uses its
// defaults, except that minSyncPeriod is 1 ms and it leaves the conntrack settings alone. For IPVS mode, each proxy gets
// a new QEMU guest, and Tripod's nftables mode runs in a guest too. The guests run only the largest size.
//
// kube-proxy's iptables mode runs twice: with iptables-nft, and with iptables-legacy and a separate lock for each IP
// family.
//
// A time ends when a TCP connection reaches the expected endpoint. Each step starts with an idle proxy. CPU time is
// counted until the proxy is idle again, and includes child processes but not kernel threads.
//
//   - First full sync: from process start with no rules until 20 evenly spaced Services of both families respond.
//   - TCP handshake: the median duration of connect(2) from the node, over up to 1000 Services.
//   - One endpoint: the median time from the watch event until the new IPv4 endpoint responds, over 3 to 21 changes.
//   - 1000 endpoints: from changing one endpoint in each of 1000 Services until 20 evenly spaced ones respond.
//   - Policy churn: an endpoint changes in both families, 3 to 42 times with pauses of 50 ms, while another nftables
//     table changes five times a second.
//   - Restart: from process start with existing rules until 20 endpoints that changed in between respond.
//   - Memory: idle RSS, and peak RSS plus that of the largest observed child process. Kernel memory is excluded.
//
// A proxy that exceeds the limit in a step is stopped, and its later steps are omitted. The limit and the peak memory so
// far are reported as lower bounds. A change that kube-proxy has not applied after 10 s of policy churn is a lower bound
// too. A proxy that is idle at the limit, or that has logged a failed sync by then, is broken rather than slow, and fails
// the run.
//
// These environment variables control a run:
//
//   - TRIPOD_BENCH is the directory for the results. Without it, the run is a smoke test that needs no guest.
//   - TRIPOD_BENCH_MODES lists the modes (default nftables,iptables,ipvs).
//   - TRIPOD_BENCH_SERVICES lists the sizes (default 1000,10000).
//   - TRIPOD_BENCH_GUEST_MAX caps the size in the guest (default 1000).
//   - TRIPOD_BENCH_LIMIT is the limit for a step (default 3m).
//   - TRIPOD_BENCH_PEER is the path of kube-proxy, or none.
//   - TRIPOD_BENCH_PROFILES is a directory for Tripod's CPU profiles, except those in the guest.
package services
