// Package benchservices benchmarks Tripod's Service proxy against kube-proxy in nftables and iptables mode.
//
// Each proxy runs in turn as a process in its own network namespace. It watches the same ClusterIP Services, each with
// one TCP port and 10 remote endpoints, from a fake API server that holds them as encoded protobuf. Tripod's proxy is
// the test binary, with the packages and settings that noded uses. kube-proxy uses its defaults, except that
// minSyncPeriod is 1 ms instead of 1 s and it leaves the conntrack settings alone.
//
// A time ends when a TCP connection reaches the expected endpoint. Each step starts with an idle proxy. CPU time is
// counted until the proxy is idle again, and includes child processes but not kernel threads.
//
//   - First full sync: from process start with no rules until 20 evenly spaced Services respond.
//   - One endpoint: the median time from the watch event until the new endpoint responds.
//   - 1000 endpoints: from changing one endpoint in each of 1000 Services until 20 evenly spaced ones respond.
//   - First packet: the median over all Services of connect(2) from the node, which covers the whole handshake.
//   - Restart: from process start with existing rules until an endpoint that changed in between responds.
//   - Memory: idle RSS, and peak RSS plus that of the largest observed child process. Kernel memory is excluded.
//
// A proxy that exceeds TRIPOD_BENCH_LIMIT (default 5m) in a step is stopped. Its figure says "over" and its later steps
// are omitted. TRIPOD_BENCH_SERVICES sets the sizes (default 1000,10000), TRIPOD_BENCH_PEER is the path of kube-proxy,
// and TRIPOD_BENCH_PROFILES is a directory for Tripod's CPU profiles. Without TRIPOD_BENCH, the test is a smoke test of
// Tripod's proxy.
package benchservices
